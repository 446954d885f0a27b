//! Certificates and keys that the program passes as texts.

use std::path::Path;

use portalock::{Client, ClientOptions, Status};

use super::{Clients, refusal};
use crate::support::tls::{Authority, Secure};
use crate::support::wait_until;
use crate::{LONG, failure, lock, wait};

pub(super) fn read(file: impl AsRef<Path>) -> String {
    std::fs::read_to_string(file).unwrap()
}

/// Returns the texts of a new certificate and of its key.
pub(super) fn identity(authority: &Authority) -> (String, String) {
    let (certificate, key) = authority.certify("me", |_| {});
    (read(certificate), read(key))
}

#[test]
fn texts_take_the_place_of_files() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::start(&authority, "yes");
    let (certificate, key) = identity(&authority);
    let both = format!("\u{feff}{key}{certificate}").replace('\n', "\r\n");
    for (certificate, key) in [(&certificate, &key), (&both, &both)] {
        let client = secure.client(|options| {
            options.tls_ca_file("/nonexistent").tls_ca_pem(read(authority.ca()));
            options.tls_client_certificate_pem(certificate, key);
        });
        lock(&client, "job").acquire(wait(30_000)).unwrap();
    }
    let distrustful = secure.client(|options| {
        options.tls_ca_pem(read(Authority::new().ca()));
        options.tls_client_certificate_pem(&certificate, &key);
    });
    assert!(refusal(&distrustful).contains("is not signed by a trusted CA"));
}

#[test]
fn a_file_beside_texts_is_still_read_again() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::start(&authority, "yes");
    let (certificate, key) = identity(&authority);
    let other = Authority::new();
    let client = secure.client(|options| {
        options.tls_ca_file(other.ca()).tls_client_certificate_pem(&certificate, &key);
    });
    assert_eq!(failure(client.ping(LONG)).status(), Status::Tls);
    std::fs::copy(authority.ca(), other.ca()).unwrap();
    assert!(wait_until(LONG, || client.ping(LONG).is_ok()));
}

#[test]
fn texts_are_checked_as_files_are_and_are_never_shown() {
    needs!(Tls);
    let authority = Authority::new();
    let ca = read(authority.ca());
    let (certificate, key) = identity(&authority);
    let (other, _) = identity(&authority);
    let secret = key.lines().nth(1).unwrap();
    let assert_refused = |url: &str, options: &ClientOptions, cause: &str| {
        let error = failure(Client::new(url, options.clone()));
        assert_eq!(error.status(), Status::Invalid, "{error}");
        assert!(error.message().contains(cause), "{error}");
        assert!(!format!("{error:?} {options:?}").contains(secret), "{cause}");
    };
    const URL: &str = "rediss://127.0.0.1:1";
    let cut_off = key.replace("-----END", "");
    let protected = key.replace("PRIVATE", "ENCRYPTED PRIVATE");
    let huge = key.clone() + &" ".repeat(16 << 20);
    for (ca, certificate, key, cause) in [
        (&key, &certificate, &key, "in tls_ca_pem cannot be used: it has none"),
        (&String::new(), &certificate, &key, "in tls_ca_pem cannot be used: it has none"),
        (&ca, &key, &certificate, "the certificate in the first string"),
        (&ca, &certificate, &certificate, "the private key in the second string"),
        (&ca, &other, &key, "do not match"),
        (&ca, &certificate, &cut_off, "its end is missing"),
        (&ca, &certificate, &protected, "passphrase"),
        (&ca, &certificate, &huge, "too large"),
    ] {
        let mut options = ClientOptions::new();
        options.tls_ca_pem(ca).tls_client_certificate_pem(certificate, key);
        assert_refused(URL, &options, cause);
    }

    let mut options = ClientOptions::new();
    options.tls_ca_pem(&ca).tls_client_certificate_pem(&certificate, &key);
    assert_refused("redis://127.0.0.1:1", &options, "need a URL with TLS");
    assert_refused(&format!("{URL}?tls_ca_file=ca.pem"), &options, "set twice");
    let shown = format!("{:?}", Client::new(URL, options.clone()).unwrap());
    assert!(!shown.contains(secret));

    options.tls_client_certificate(authority.ca(), &key);
    assert_refused(URL, &options, "path is PEM text");
}
