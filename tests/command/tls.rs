//! `portalock run` with a server that speaks TLS.

use std::fs::{read_to_string, write};
use std::path::Path;

use rcgen::{BasicConstraints, IsCa};

use crate::process::{Ended, Program};
use crate::support::tls::{Authority, Secure};

fn run(secure: &Secure, words: &[&str]) -> Ended {
    let program =
        Program::new(env!("CARGO_BIN_EXE_portalock")).args(&["run", "--url", &secure.url()]);
    program.args(words).args(&["job", "echo", "inside"]).run()
}

#[test]
fn tls_can_be_set_up_by_options() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::showing(&authority, &authority.certify("locks.example", |_| {}), "yes");
    let (certificate, key) = authority.certify("client", |_| {});
    let [ca, certificate, key] =
        [authority.ca(), certificate, key].map(|path| path.display().to_string());
    let trusted = ["--tls-ca", &ca, "--tls-server-name", "locks.example"];
    let shown = ["--tls-cert", &certificate, "--tls-key", &key];
    let both = format!("{key}.both");
    write(&both, [&key, &certificate].map(|file| std::fs::read(file).unwrap()).concat()).unwrap();
    for words in [
        [&trusted[..], &["--tls-cert", &both]].concat(),
        [&trusted[..], &shown].concat(),
        [&["--tls-insecure"][..], &shown].concat(),
    ] {
        let ended = run(&secure, &words);
        assert_eq!((ended.code(), ended.out.as_str()), (0, "inside\n"), "{ended:?}");
    }
    for (words, code, says) in [
        ([&trusted[..2], &shown].concat(), 69, "certificate is not valid for"),
        ([&trusted[2..], &shown].concat(), 69, "not signed by a trusted CA"),
        (trusted.to_vec(), 69, "refused the TLS connection"),
        ([&trusted[..], &shown[..2]].concat(), 64, "the private key in"),
        ([&trusted[..], &shown[2..]].concat(), 64, "--tls-key needs --tls-cert"),
        (vec!["--tls-ca", &key], 64, "cannot be used"),
    ] {
        let ended = run(&secure, &words);
        assert_eq!((ended.code(), ended.out.as_str()), (code, ""), "{words:?}: {ended:?}");
        assert!(ended.err.contains(says), "{words:?}: {ended:?}");
    }
}

/// Runs with the system's CAs, which only this variable overrides.
fn run_with_variable(secure: &Secure, variable: &str, path: &Path) -> Ended {
    let mut program = Program::new(env!("CARGO_BIN_EXE_portalock"));
    program.command().env_remove("SSL_CERT_FILE").env_remove("SSL_CERT_DIR").env(variable, path);
    program.args(&["run", "--url", &secure.url(), "job", "true"]).run()
}

#[test]
fn a_byte_order_mark_hides_no_certificate_in_ssl_cert_file() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::start(&authority, "no");
    let own = read_to_string(authority.ca()).unwrap();
    let other = read_to_string(Authority::new().ca()).unwrap();
    let file = authority.file("bundle.pem");
    for text in
        [format!("\u{feff}{own}"), format!("\u{feff}{own}{other}"), format!("{other}\u{feff}{own}")]
    {
        write(&file, text).unwrap();
        let ended = run_with_variable(&secure, "SSL_CERT_FILE", &file);
        assert_eq!(ended.code(), 0, "{ended:?}");
    }
    // OpenSSL ignores a certificate that is indented or commented out.
    for disabled in [format!("  {}", own.replace('\n', "\n  ")), format!("# \u{feff}{own}")] {
        write(&file, format!("\u{feff}{other}{disabled}")).unwrap();
        assert_eq!(run_with_variable(&secure, "SSL_CERT_FILE", &file).code(), 69);
    }
}

/// OpenSSL accepts this, so the message has to say that the variable does not help.
#[test]
fn a_server_that_shows_a_ca_certificate_from_ssl_cert_file_is_refused_with_advice() {
    needs!(Tls);
    let authority = Authority::new();
    let own = authority.certify("127.0.0.1", |params| {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    });
    let ended =
        run_with_variable(&Secure::showing(&authority, &own, "no"), "SSL_CERT_FILE", &own.0);
    assert_eq!(ended.code(), 69, "{ended:?}");
    assert!(ended.err.contains("SSL_CERT_FILE") && ended.err.contains("tls_ca_file"), "{ended:?}");
}

#[test]
fn an_end_entity_certificate_of_the_system_vouches_only_for_itself() {
    needs!(Tls);
    let signer = Authority::with_constraint(IsCa::ExplicitNoCa);
    let authority = Authority::new();
    let own = authority.certify("127.0.0.1", |_| {});
    let (listed, other) = (Secure::showing(&authority, &own, "no"), Secure::start(&signer, "no"));
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("bundle.pem");
    let unparsable = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    let [signer, own] = [signer.ca(), own.0].map(|path| read_to_string(path).unwrap());
    write(&file, format!("{unparsable}{signer}{own}")).unwrap();
    for (variable, path) in [("SSL_CERT_FILE", &*file), ("SSL_CERT_DIR", folder.path())] {
        let ended = run_with_variable(&other, variable, path);
        assert!(ended.code() == 69 && ended.err.contains("CA:FALSE"), "{variable}: {ended:?}");
        assert_eq!(run_with_variable(&listed, variable, path).code(), 0, "{variable}");
    }
}

#[test]
fn a_variable_that_leads_to_no_ca_is_named() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::start(&authority, "no");
    let trusted = authority.file("trusted.pem");
    let text = read_to_string(authority.ca()).unwrap();
    write(&trusted, text.replace(" CERTIFICATE", " TRUSTED CERTIFICATE")).unwrap();
    for (variable, path, cause) in [
        ("SSL_CERT_FILE", trusted, "TRUSTED CERTIFICATE"),
        ("SSL_CERT_FILE", authority.file("missing"), "no CA certificates"),
        ("SSL_CERT_DIR", authority.file("missing"), "no CA certificates"),
    ] {
        let ended = run_with_variable(&secure, variable, &path);
        assert_eq!(ended.code(), 69, "{ended:?}");
        assert!(ended.err.contains(variable) && ended.err.contains(cause), "{ended:?}");
    }
}
