//! Reads certificates and keys from PEM files and texts. The messages of the PEM reader are not
//! used, because they can contain parts of a key.

use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use super::pem_repair::{Flaw, NO_SECTION, NOT_PEM, repair};
use crate::base::descriptors;
use crate::base::error::{Error, Result, Status};
use crate::base::first_time::warn_once;
use crate::base::pem_source::PemSource;

const MAX_BYTES: usize = 16 << 20;
/// The object identifier of the curve P-521, in DER.
const P521: &[u8] = &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x23];
/// What messages call a certificate.
const CERTIFICATE: &str = "certificate";

/// The client's certificates with their key.
pub(super) fn identity(certificate: &PemSource, key: &PemSource) -> Result<CertifiedKey> {
    let chain = certificates(certificate)?;
    let secret = items::<PrivateKeyDer>("private key", key)?.swap_remove(0);
    let signer = any_supported_type(&secret)
        .map_err(|_| unreadable("private key", key, &flaw_of_key(&secret)))?;
    // Check that the certificate contains the key's public part. The check in rustls cannot parse
    // certificates of version 1, which servers accept.
    let fits_key = |chain: &[CertificateDer]| {
        signer.public_key().is_none_or(|public| contains(&chain[0], &public))
    };
    if fits_key(&chain) {
        return Ok(CertifiedKey::new(chain, signer));
    }
    // A quote before a chain hides only the first certificate, which is the one for the key.
    if let Some(chain) = repaired_certificates(certificate)
        && fits_key(&chain)
    {
        return Ok(CertifiedKey::new(chain, signer));
    }
    let text =
        format!("{certificate} and {key} do not match: the key belongs to another certificate");
    Err(Error::new(Status::Invalid, text))
}

/// Says why a key cannot be used for signing.
fn flaw_of_key(key: &PrivateKeyDer<'_>) -> String {
    let bytes = key.secret_der();
    // `try_from` goes by the contents, as OpenSSL does, and the PEM reader by the label.
    if PrivateKeyDer::try_from(bytes).is_ok_and(|actual| any_supported_type(&actual).is_ok()) {
        return "the PEM label in its BEGIN line does not match the key's format; \
                openssl pkey -in FILE -out NEW corrects it"
            .to_owned();
    }
    if yasna::parse_ber(bytes, |reader| reader.read_der()).is_err() {
        return "it is damaged; a line of it may be missing".to_owned();
    }
    let kind = if contains(bytes, P521) { "the curve P-521" } else { "its type or size" };
    format!("{kind} is not supported; use P-256, P-384, Ed25519, or RSA with 2048 to 4096 bits")
}

/// The certificates of the trusted CAs. A text that is usable in part gets a warning and no repair,
/// because a repair would make a working client trust further CAs.
pub(super) fn authorities(source: &PemSource) -> Result<Vec<CertificateDer<'static>>> {
    let found = certificates(source)?;
    if repaired_certificates(source).is_some_and(|all| all.len() > found.len()) {
        warn_once!(
            target: "portalock::setup",
            "a certificate in tls_ca_pem is ignored; remove the quotes and escapes from the string"
        );
    }
    Ok(found)
}

/// The certificates of all files in a directory.
pub(super) fn directory(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let mut found = Vec::new();
    let mut flaw = None;
    for text in files_in(path).filter_map(|file| text_of(CERTIFICATE, &PemSource::File(file)).ok())
    {
        found.extend(CertificateDer::pem_slice_iter(text.as_bytes()).map_while(|item| item.ok()));
        flaw = flaw.or_else(|| trusted_format(&text));
    }
    if found.is_empty() {
        let source = PemSource::file(path);
        Err(unreadable("directory of certificates", &source, &flaw.unwrap_or(NO_SECTION)))
    } else {
        Ok(found)
    }
}

/// The regular files in a directory. Empty if the path is no directory.
pub(super) fn files_in(path: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    path.read_dir()
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.is_file())
}

pub(super) fn certificates(source: &PemSource) -> Result<Vec<CertificateDer<'static>>> {
    items(CERTIFICATE, source)
}

/// The certificates of a text after its repair. `None` for a file, or if the repair fails.
fn repaired_certificates(source: &PemSource) -> Option<Vec<CertificateDer<'static>>> {
    let PemSource::Text { .. } = source else { return None };
    let text = text_of(CERTIFICATE, source).ok()?;
    parse(CERTIFICATE, &repair(&text).ok()?).ok()
}

/// Reads all items of one kind. Fails if there is none. A text that cannot be read as it stands is
/// repaired. A file is not, so that it means the same to other programs that read it.
fn items<T: PemObject>(what: &str, source: &PemSource) -> Result<Vec<T>> {
    let text = text_of(what, source)?;
    let mut found = parse(what, &text);
    if found.is_err() && matches!(source, PemSource::Text { .. }) {
        found = repair(&text).and_then(|repaired| parse(what, &repaired));
    }
    found.map_err(|flaw| unreadable(what, source, &flaw))
}

fn parse<T: PemObject>(what: &str, text: &str) -> std::result::Result<Vec<T>, Flaw> {
    match T::pem_slice_iter(text.as_bytes()).collect::<std::result::Result<Vec<_>, _>>() {
        Ok(found) if !found.is_empty() => Ok(found),
        _ if text.contains("ENCRYPTED") => {
            Err("it has a passphrase; openssl pkey -in FILE -out NEW removes it")
        }
        Ok(_) if what == CERTIFICATE => Err(trusted_format(text).unwrap_or(NO_SECTION)),
        Ok(_) => Err(NO_SECTION),
        Err(pem::Error::MissingSectionEnd { .. }) => Err("it is not valid PEM: its end is missing"),
        Err(_) => Err(NOT_PEM),
    }
}

/// The flaw of a text with a certificate in OpenSSL's own format. Such a certificate is not read,
/// because its trust settings may forbid its use for servers, and rustls would ignore them.
fn trusted_format(text: &str) -> Option<Flaw> {
    text.contains("-----BEGIN TRUSTED CERTIFICATE").then_some(
        "OpenSSL's TRUSTED CERTIFICATE format is not supported; \
         convert each certificate with openssl x509 -in FILE -out NEW",
    )
}

/// Reads a source, and removes stray bytes and white space that would make the PEM reader skip a
/// section.
fn text_of(what: &str, source: &PemSource) -> Result<String> {
    let mut bytes = Vec::new();
    let mut read = |input: &mut dyn Read| input.take(MAX_BYTES as u64).read_to_end(&mut bytes);
    let length = match source {
        PemSource::File(path) => File::open(path).and_then(|mut file| read(&mut file)),
        PemSource::Text { bytes: text, .. } => read(&mut &text[..]),
    };
    if length.map_err(|error| unreadable(what, source, &error))? == MAX_BYTES {
        return Err(unreadable(what, source, &"it is too large"));
    }
    // PEM is ASCII. This removes byte-order marks, also between joined files, and the zeros of
    // UTF-16.
    bytes.retain(|byte| matches!(byte, 1..=127));
    let text = String::from_utf8_lossy(&bytes).replace("----------BEGIN", "-----\n-----BEGIN");
    Ok(text.split(['\r', '\n']).flat_map(|line| [line.trim(), "\n"]).collect())
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

pub(super) fn unreadable(what: &str, source: &PemSource, error: &dyn fmt::Display) -> Error {
    let unusable =
        Error::new(Status::Invalid, format!("the {what} in {source} cannot be used: {error}"));
    match source {
        PemSource::File(_) => descriptors::lacking_now().unwrap_or(unusable),
        PemSource::Text { .. } => unusable,
    }
}
