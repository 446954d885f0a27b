//! PEM files as people save them, and files that change.

use std::fs::{copy, read_to_string, write};
use std::path::Path;

use portalock::{Client, ClientOptions, Result, Status};

use super::{of_version_1, run_openssl};
use crate::support::tls::{Authority, Secure};
use crate::{LONG, failure, status};

fn client(secure: &Secure, ca: &Path, certificate: &Path, key: &Path) -> Result<Client> {
    let mut options = ClientOptions::new();
    options.tls_ca_file(ca).tls_client_certificate(certificate, key);
    Client::new(&secure.url(), options)
}

#[test]
fn no_section_of_a_pem_file_is_lost_by_the_way_it_is_saved() {
    needs!(Tls);
    let (authority, other) = (Authority::new(), Authority::new());
    let secure = Secure::start(&authority, "yes");
    let (certificate, key) = authority.certify("client", |_| {});
    let forms: [fn(String) -> Vec<u8>; 4] = [
        |text| format!("\u{feff}{}", text.replace('\n', "\r\n")).into(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| format!("  {}", text.replace('\n', " \n  ")).into(),
        |text| text.trim_end().into(),
    ];
    let folder = tempfile::tempdir().unwrap();
    let (bundle, both) = (folder.path().join("bundle"), authority.file("both"));
    for form in forms {
        let join =
            |files: [&Path; 2]| files.map(|file| form(read_to_string(file).unwrap())).concat();
        write(&bundle, join([&authority.ca(), &other.ca()])).unwrap();
        write(&both, join([&key, &certificate])).unwrap();
        for ca in [&bundle, folder.path()] {
            client(&secure, ca, &both, &both).unwrap().ping(LONG).unwrap();
        }
    }
}

#[test]
fn a_certificate_of_version_1_works_and_p521_is_named() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::start(&authority, "yes");
    let (certificate, key) = of_version_1(&authority, "P-521");
    let error = failure(client(&secure, &authority.ca(), &certificate, &key));
    assert!(error.message().contains("P-521 is not supported"));
    let (certificate, key) = of_version_1(&authority, "P-256");
    let client = client(&secure, &authority.ca(), &certificate, &key).unwrap();
    secure.server.run::<()>(&["CONFIG", "SET", "tls-ca-cert-file", certificate.to_str().unwrap()]);
    client.ping(LONG).unwrap();
}

#[test]
fn a_key_with_a_wrong_label_or_a_missing_line_is_not_called_unsupported() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::start(&authority, "yes");
    let (certificate, key) = authority.certify("client", |_| {});
    let text = read_to_string(&key).unwrap();
    for (changed, cause) in [
        (text.replace("PRIVATE KEY", "RSA PRIVATE KEY"), "label"),
        (text.replace("PRIVATE KEY", "EC PRIVATE KEY"), "label"),
        (text.replace(&format!("{}\n", text.lines().nth(2).unwrap()), ""), "damaged"),
    ] {
        write(&key, changed).unwrap();
        let error = failure(client(&secure, &authority.ca(), &certificate, &key));
        assert!(error.message().contains(cause), "{error}");
    }
}

#[test]
fn a_trusted_certificate_section_is_named_with_a_command_that_converts_it() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::start(&authority, "no");
    let (certificate, key) = authority.certify("client", |_| {});
    run_openssl(
        &authority,
        "mkdir trusted && openssl x509 -in ca.pem -addtrust serverAuth -trustout -out trusted/ca.pem",
    );
    let file = authority.file("trusted/ca.pem");
    let mut with_text = ClientOptions::new();
    with_text.tls_ca_pem(read_to_string(&file).unwrap());
    for outcome in [
        client(&secure, &file, &certificate, &key),
        client(&secure, &authority.file("trusted"), &certificate, &key),
        client(&secure, &authority.ca(), &file, &key),
        Client::new(&secure.url(), with_text),
    ] {
        let error = failure(outcome);
        assert_eq!(error.status(), Status::Invalid, "{error}");
        assert!(error.message().contains("TRUSTED CERTIFICATE"), "{error}");
    }
    let as_key = failure(client(&secure, &authority.ca(), &certificate, &file));
    assert!(!as_key.message().contains("TRUSTED"), "{as_key}");

    run_openssl(&authority, "openssl x509 -in trusted/ca.pem -out plain.pem");
    client(&secure, &authority.file("plain.pem"), &certificate, &key).unwrap().ping(LONG).unwrap();
}

#[test]
fn renewed_files_are_used_as_soon_as_they_fit_together() {
    needs!(Tls);
    let (old, new) = (Authority::new(), Authority::new());
    let secure = Secure::start(&new, "yes");
    let [own, renewed] = [&old, &new].map(|authority| authority.certify("client", |_| {}));
    let client = client(&secure, &old.ca(), &own.0, &own.1).unwrap();
    for (from, to) in [(&new.ca(), &old.ca()), (&renewed.0, &own.0), (&renewed.1, &own.1)] {
        assert_eq!(status(client.ping(LONG)), Status::Tls);
        copy(from, to).unwrap();
    }
    client.ping(LONG).unwrap();

    write(&own.0, &read_to_string(&own.0).unwrap()[..200]).unwrap();
    // A refusal makes the client read the files.
    let other = Authority::new();
    for (trusted, works) in [(other.ca(), false), (new.ca(), true)] {
        secure.server.run::<()>(&["CONFIG", "SET", "tls-ca-cert-file", trusted.to_str().unwrap()]);
        assert_eq!(client.ping(LONG).is_ok(), works);
    }
}
