//! PEM texts in the forms in which they arrive from the environment.

use portalock::{Client, ClientOptions, Status};

use super::texts::{identity, read};
use super::{Clients, refusal};
use crate::support::tls::{Authority, Secure};
use crate::{LONG, failure};

fn base64(text: &str) -> String {
    const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut encoded = String::new();
    for chunk in text.as_bytes().chunks(3) {
        let mut bytes = [0; 4];
        bytes[1..=chunk.len()].copy_from_slice(chunk);
        let bits = u32::from_be_bytes(bytes) as usize;
        for shift in &[18, 12, 6, 0][..=chunk.len()] {
            encoded.push(DIGITS[(bits >> shift) & 63].into());
        }
        encoded.push_str(&"=".repeat(3 - chunk.len()));
    }
    encoded
}

fn escaped(text: &str) -> String {
    text.replace('\n', "\\n")
}

/// A section without its first and last lines.
fn body(text: &str) -> &str {
    text.split("-----").nth(2).unwrap().trim()
}

/// The forms that have only one meaning.
const FORMS: [fn(&str) -> String; 15] = [
    escaped,
    base64,
    |text| body(text).to_owned(),
    |text| text.replace('\n', "\\r\\n"),
    |text| text.replace('\n', "\\n\n"),
    |text| text.replace('\n', " "),
    |text| text.replace('\n', ""),
    |text| format!("'{text}'"),
    |text| format!("{text:?}").replace('/', "\\/").replace('+', "\\u002B"),
    |text| format!("{:?}", format!("{text:?}")),
    |text| escaped(&format!("# A title\n{text}")),
    |text| text.replace('\n', "%0A").replace(' ', "%20"),
    |text| url::form_urlencoded::byte_serialize(text.as_bytes()).collect(),
    |text| format!("\"{}\n{}\"\n", base64(&text[..57]), base64(&text[57..])),
    |text| base64(&escaped(text)),
];

/// Returns why no client can be made with these options.
fn why_invalid(options: &ClientOptions) -> String {
    let error = failure(Client::new("rediss://127.0.0.1:1", options.clone()));
    assert_eq!(error.status(), Status::Invalid, "{error}");
    error.message().to_owned()
}

#[test]
fn a_mangled_text_with_one_meaning_is_accepted() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::start(&authority, "yes");
    let ca = read(authority.ca());
    let (certificate, key) = identity(&authority);
    let chain = certificate + &ca;
    for form in FORMS {
        let client = secure.client(|options| {
            options.tls_ca_pem(form(&ca)).tls_client_certificate_pem(form(&chain), form(&key));
        });
        client.ping(LONG).unwrap_or_else(|error| panic!("{}: {error}", form(&ca)));
    }
}

#[test]
fn a_file_is_not_repaired() {
    needs!(Tls);
    let authority = Authority::new();
    let ca = read(authority.ca());
    for form in FORMS {
        std::fs::write(authority.ca(), form(&ca)).unwrap();
        why_invalid(ClientOptions::new().tls_ca_file(authority.ca()));
    }
}

#[test]
fn a_text_that_is_usable_as_it_stands_gains_no_ca() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::start(&authority, "no");
    let ca = read(authority.ca());
    let other = read(Authority::new().ca());
    for text in [format!("\"{ca}{other}\""), format!("# {ca}{other}")] {
        let client = secure.client(|options| {
            options.tls_ca_pem(&text);
        });
        assert!(refusal(&client).contains("is not signed by a trusted CA"));
    }
}

#[test]
fn a_section_that_is_commented_out_is_not_repaired() {
    needs!(Tls);
    let ca = read(Authority::new().ca());
    let flat = ca.replace('\n', " ");
    for mark in ["#", "# ", "// ", ";", "-- ", "old: "] {
        for text in [
            format!("{mark}{ca}"),
            format!("{mark}{flat}{flat}"),
            format!("{flat}{mark}{flat}"),
            format!("{flat}\n{mark}title\\n{flat}"),
            escaped(&format!("{mark}{ca}{ca}")),
            base64(&format!("{mark}{ca}")),
        ] {
            let why = why_invalid(ClientOptions::new().tls_ca_pem(&text));
            assert!(why.contains("commented out"), "{text}: {why}");
        }
        why_invalid(ClientOptions::new().tls_ca_pem(format!("{mark}{}", base64(&ca))));
    }
}

#[test]
fn the_error_says_what_has_arrived() {
    needs!(Tls);
    let (certificate, key) = identity(&Authority::new());
    let (first_line, other_lines) = key.split_once('\n').unwrap();
    for (text, cause) in [
        ("", "is empty"),
        (" \"\"\n", "is empty"),
        ("${REDIS_KEY}", "not expanded"),
        ("undefined", "not set"),
        ("/run/secrets/key", "like a path"),
        ("-----BEGIN", "needs quotes"),
        (first_line, "needs quotes"),
        (other_lines, "BEGIN line is missing"),
        (&key.replace('\n', "n"), "lost its backslash"),
        (&format!("KEY={key}"), "other text before it"),
        (&body(&key)[..64], "cut off"),
        (&base64(&key[..99]), "its end is missing"),
        (&base64(&key.replace("PRIVATE", "ENCRYPTED PRIVATE")), "passphrase"),
    ] {
        for why in [
            why_invalid(ClientOptions::new().tls_ca_pem(text)),
            why_invalid(ClientOptions::new().tls_client_certificate_pem(&certificate, text)),
        ] {
            assert!(why.contains(cause), "{text}: {why}");
        }
    }
}

#[test]
fn a_key_in_the_wrong_option_is_not_shown() {
    needs!(Tls);
    let authority = Authority::new();
    let (_, key) = identity(&authority);
    for text in FORMS.map(|form| form(&key)) {
        let secret = &text[text.len() / 2..][..16];
        for options in [
            ClientOptions::new().tls_client_certificate(authority.ca(), &text),
            ClientOptions::new().tls_client_certificate_pem(&text, &key),
            ClientOptions::new().tls_ca_file(format!("/app/{text}")),
            ClientOptions::new().tls_ca_file(authority.ca()).tls_server_name(&text),
        ] {
            let why = why_invalid(options);
            assert!(!why.contains(secret), "{why}");
        }
    }
    let path = "/nonexistent/Application/releases/20260101/config/certificates/REDIS_CA.pem";
    assert!(why_invalid(ClientOptions::new().tls_ca_file(path)).contains(path));
}
