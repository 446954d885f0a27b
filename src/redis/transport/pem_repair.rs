//! Restores a PEM text that a shell, an `.env` file or a vault has mangled.
//!
//! A repair must not guess, because the result decides whom the client trusts. So a text with
//! several possible meanings gets a [`Flaw`].

use percent_encoding::percent_decode_str;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

const BEGIN: &str = "-----BEGIN";
const DASHES: &str = "-----";

/// The escapes that JSON encoders write in a PEM text, without their backslash.
const ESCAPES: [(&str, &str); 8] = [
    ("n", "\n"),
    ("r", "\n"),
    ("t", " "),
    ("/", "/"),
    ("u002B", "+"),
    ("u002b", "+"),
    ("u003D", "="),
    ("u003d", "="),
];

/// Why a text cannot be read, as the end of a message. It is static, so it cannot show a key.
pub(super) type Flaw = &'static str;

pub(super) const NO_SECTION: Flaw = "it has none in PEM format";
pub(super) const NOT_PEM: Flaw = "it is not valid PEM";
const EMPTY: Flaw = "it has none, because the string is empty; check that its variable is set";
const PLACEHOLDER: Flaw =
    "it has none in PEM format, and looks like a variable that is not set or not expanded";
const PATH: Flaw =
    "it has none in PEM format, and looks like a path; the options for files do not end in _pem";
const OTHER_BASE64: Flaw =
    "it has none in PEM format, and its base64 is cut off or encodes something else";
const NO_BEGIN: Flaw = "it has none in PEM format: its BEGIN line is missing or damaged";
const COMMENTED_OUT: Flaw =
    "it is not valid PEM: a BEGIN line is commented out, or has other text before it";
const CUT_OFF: Flaw =
    "it is not valid PEM: its end is missing; a variable with several lines needs quotes";
const LOST_BACKSLASHES: Flaw =
    "it is not valid PEM: each \\n has lost its backslash; put the value in single quotes";

/// Returns the sections of a text as plain PEM.
pub(super) fn repair(text: &str) -> Result<String, Flaw> {
    let text = plain(text)?;
    if text.contains(BEGIN) {
        return sections(&text);
    }
    let Some(bytes) = from_base64(&text) else { return Err(flaw_without_section(&text)) };
    if let Some(label) = label_of(&bytes) {
        return Ok(section(label, &text));
    }
    let decoded = String::from_utf8_lossy(&bytes);
    if !decoded.contains(BEGIN) {
        return Err(flaw_without_section(&text));
    }
    sections(&plain(&decoded)?)
}

/// Removes the quotes around a text, and resolves its escapes.
fn plain(text: &str) -> Result<String, Flaw> {
    let text = unquoted(text);
    // Where a text has real line breaks, a comment lasts until the next one. An escaped line break
    // must not end it early.
    let hides_section = |line: &str| line.contains(BEGIN) && !line.trim().starts_with(DASHES);
    if text.contains('\n') && text.lines().any(hides_section) {
        return Err(COMMENTED_OUT);
    }
    let resolved = if text.contains('%') && !text.contains(char::is_whitespace) {
        percent_decoded(text)
    } else {
        unescaped(text)
    };
    // The inner quotes of a text that was quoted twice were escaped until now.
    Ok(unquoted(&resolved).to_owned())
}

fn unquoted(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || matches!(c, '"' | '\'' | '`' | '\u{feff}'))
}

fn percent_decoded(text: &str) -> String {
    // Only the encoding for HTML forms writes a space as `+`. Otherwise a `+` is part of the base64.
    let text = if text.contains("-BEGIN+") { text.replace('+', " ") } else { text.to_owned() };
    percent_decode_str(&text).decode_utf8_lossy().into_owned()
}

/// Resolves the [`ESCAPES`]. PEM has no backslashes, so it does not matter how often they were
/// doubled.
fn unescaped(text: &str) -> String {
    let mut parts = text.split('\\');
    let mut resolved = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        if let Some((escape, meaning)) = ESCAPES.iter().find(|(its, _)| part.starts_with(its)) {
            resolved.push_str(meaning);
            resolved.push_str(&part[escape.len()..]);
        } else {
            // An unknown escape keeps its backslash, which may be there to disable a section.
            if !part.is_empty() && !part.starts_with(['"', '\'', '\n', ' ']) {
                resolved.push('\\');
            }
            resolved.push_str(part);
        }
    }
    resolved
}

/// Writes each section anew, because its line breaks may be missing, or may have become spaces.
fn sections(text: &str) -> Result<String, Flaw> {
    let mut repaired = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(BEGIN) {
        // The whole text is refused: without its own line breaks, nothing shows how many sections a
        // comment covers.
        let start_of_line = before.rsplit('\n').next().unwrap_or_default();
        if !start_of_line.trim().is_empty() {
            return Err(COMMENTED_OUT);
        }
        let (label, after) = after.split_once(DASHES).ok_or(CUT_OFF)?;
        let (body, after) = after.split_once("-----END").ok_or(CUT_OFF)?;
        let (end_label, after) = after.split_once(DASHES).ok_or(CUT_OFF)?;
        if body.contains(BEGIN) {
            return Err(CUT_OFF);
        }
        if label != end_label {
            return Err(NOT_PEM);
        }
        // The base64 of a certificate or a key begins with `M`. Further on, an `n` may be either a
        // line break or a digit.
        if body.starts_with("nM") || body.starts_with("rnM") {
            return Err(LOST_BACKSLASHES);
        }
        repaired.push_str(&section(label.trim(), body));
        rest = after;
    }
    Ok(repaired)
}

fn section(label: &str, body: &str) -> String {
    let body: String = body.split_whitespace().collect();
    format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
}

/// Decodes base64 with the PEM reader, whose decoder for keys is made for secrets.
fn from_base64(text: &str) -> Option<Vec<u8>> {
    let decoded = PrivatePkcs8KeyDer::from_pem_slice(section("PRIVATE KEY", text).as_bytes());
    Some(decoded.ok()?.secret_pkcs8_der().to_vec())
}

/// The label for a section that has lost its first and last lines. The content decides, and not the
/// option, so that a key is never sent to the server as a certificate.
fn label_of(der: &[u8]) -> Option<&'static str> {
    if webpki::anchor_from_trusted_cert(&CertificateDer::from(der)).is_ok() {
        return Some("CERTIFICATE");
    }
    // rustls looks only at the first bytes of a key, and would take one that is cut off.
    yasna::parse_der(der, |reader| reader.read_der()).ok()?;
    match PrivateKeyDer::try_from(der).ok()? {
        PrivateKeyDer::Pkcs1(_) => Some("RSA PRIVATE KEY"),
        PrivateKeyDer::Sec1(_) => Some("EC PRIVATE KEY"),
        _ => Some("PRIVATE KEY"),
    }
}

/// Says what has arrived in place of a PEM text.
fn flaw_without_section(text: &str) -> Flaw {
    let begins = |starts: &[&str]| starts.iter().any(|start| text.starts_with(start));
    let has_extension = [".pem", ".crt", ".cer", ".key"].iter().any(|end| text.ends_with(end));
    if text.is_empty() {
        EMPTY
    } else if begins(&["$", "{{", "<%"]) || matches!(text, "null" | "undefined" | "nil" | "None") {
        PLACEHOLDER
    } else if text.contains("BEGIN ") || text.contains("-END ") {
        NO_BEGIN
    } else if begins(&["/", "./", "../", "~/"]) || has_extension {
        PATH
    } else if begins(&["LS0t", "MI", "MH", "MC"]) {
        // So begins the base64 of dashes, and that of the DER of certificates and keys.
        OTHER_BASE64
    } else {
        NO_SECTION
    }
}
