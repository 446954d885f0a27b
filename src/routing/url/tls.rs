//! The TLS parameters of a URL: those of this library, and those of redis-py (`ssl_…`) and go-redis
//! (`skip_verify`).

use percent_encoding::percent_decode_str;

use super::error::invalid;
use crate::base::error::{Error, Result};
use crate::base::options::TlsOptions;
use crate::base::pem_source::PemSource;

/// What a parameter sets.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Setting {
    CaFile,
    CertFile,
    KeyFile,
    ServerName,
    Verification,
    HostCheck,
}

const KNOWN: [(&str, Setting); 12] = [
    ("tls_ca_file", Setting::CaFile),
    ("ssl_ca_certs", Setting::CaFile),
    ("ssl_ca_path", Setting::CaFile),
    ("tls_cert_file", Setting::CertFile),
    ("ssl_certfile", Setting::CertFile),
    ("tls_key_file", Setting::KeyFile),
    ("ssl_keyfile", Setting::KeyFile),
    ("tls_server_name", Setting::ServerName),
    ("tls_insecure_no_verification", Setting::Verification),
    ("skip_verify", Setting::Verification),
    ("ssl_cert_reqs", Setting::Verification),
    ("ssl_check_hostname", Setting::HostCheck),
];

/// Parameters of other libraries that are not supported, with the advice to give instead.
const REFUSED: [(&str, &str); 2] = [
    ("ssl_ca_data", "write the certificates to a file, and set tls_ca_file to its path"),
    ("ssl_password", "use a key without a passphrase; openssl pkey -in FILE -out NEW removes it"),
];

/// A parameter with its decoded value.
struct TlsParameter {
    name: &'static str,
    setting: Setting,
    value: String,
}

/// Removes the TLS parameters from the part after the scheme. Returns the rest, and the options
/// with those parameters, if there were any.
pub(super) fn take(rest: &str, options: &TlsOptions) -> Result<(String, Option<TlsOptions>)> {
    let Some((before, query)) = rest.split_once('?') else {
        return Ok((rest.to_owned(), None));
    };
    let (query, fragment) = query.split_at(query.find('#').unwrap_or(query.len()));
    let (mut given, mut kept) = (Vec::new(), Vec::new());
    for pair in query.split('&') {
        match read(pair)? {
            Some(parameter) => given.push(parameter),
            None => kept.push(pair),
        }
    }
    if given.is_empty() {
        return Ok((rest.to_owned(), None));
    }
    let mark = if kept.is_empty() { "" } else { "?" };
    let rest = format!("{before}{mark}{}{fragment}", kept.join("&"));
    Ok((rest, Some(apply(&given, options)?)))
}

/// All parameters that are about TLS.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    KNOWN.iter().map(|(name, _)| *name).chain(REFUSED.iter().map(|(name, _)| *name))
}

/// Reads one parameter. `None` if it is not about TLS.
fn read(pair: &str) -> Result<Option<TlsParameter>> {
    let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
    if let Some((name, instead)) = REFUSED.iter().find(|(refused, _)| *refused == name) {
        return Err(invalid(format!("{name} in the URL is not supported: {instead}")));
    }
    let Some((name, setting)) = KNOWN.into_iter().find(|(known, _)| *known == name) else {
        return Ok(None);
    };
    // A plus sign stands for itself, because most values are file names.
    let value = percent_decode_str(value).decode_utf8();
    match value {
        Ok(value) if !value.is_empty() => {
            Ok(Some(TlsParameter { name, setting, value: value.into_owned() }))
        }
        Ok(_) => Err(invalid(format!("{name} in the URL has no value"))),
        Err(_) => Err(invalid(format!("{name} in the URL is not valid UTF-8"))),
    }
}

/// Adds the parameters to the options. Fails if they contradict each other.
fn apply(given: &[TlsParameter], options: &TlsOptions) -> Result<TlsOptions> {
    let find = |setting| -> Result<Option<&TlsParameter>> {
        let mut all = given.iter().filter(|given| given.setting == setting);
        match (all.next(), all.next()) {
            (Some(_), Some(second)) => Err(twice(second.name)),
            (first, _) => Ok(first),
        }
    };
    let mut tls = options.clone();
    if let Some(TlsParameter { name, value, .. }) = find(Setting::CaFile)? {
        put(&mut tls.ca, name, PemSource::file(value))?;
    }
    match (find(Setting::CertFile)?, find(Setting::KeyFile)?) {
        (Some(certificate), key) => {
            // Without a key file, the certificate's file has to contain the key too.
            let (certificate_file, key_file) =
                (&certificate.value, &key.unwrap_or(certificate).value);
            let files = (PemSource::file(certificate_file), PemSource::file(key_file));
            put(&mut tls.client_certificate, certificate.name, files)?;
        }
        (None, Some(key)) => {
            let name = key.name;
            return Err(invalid(format!("{name} in the URL needs a certificate: tls_cert_file")));
        }
        (None, None) => {}
    }
    if let Some(TlsParameter { name, value, .. }) = find(Setting::ServerName)? {
        put(&mut tls.server_name, name, value.clone())?;
    }
    if let Some(verification) = find(Setting::Verification)? {
        let unverified = !verifies(verification)?;
        if tls.unverified && !unverified {
            return Err(twice(verification.name));
        }
        tls.unverified = unverified;
    }
    // Refuse `ssl_check_hostname=false` instead of ignoring it: rustls always checks the host name
    // when it checks a certificate.
    if let Some(check) = find(Setting::HostCheck)?
        && !is_yes(check)?
        && !tls.unverified
    {
        return Err(invalid(
            "ssl_check_hostname in the URL can be false only if no certificate is checked; \
             tls_server_name sets the name in the certificate",
        ));
    }
    Ok(tls)
}

/// Sets a value. Fails if it is already set.
fn put<T>(slot: &mut Option<T>, name: &str, value: T) -> Result<()> {
    match slot.replace(value) {
        Some(_) => Err(twice(name)),
        None => Ok(()),
    }
}

fn twice(name: &str) -> Error {
    invalid(format!("{name} in the URL is set twice: it is repeated, or also set by an option"))
}

/// Whether the parameter turns the check of the server's certificate on.
fn verifies(given: &TlsParameter) -> Result<bool> {
    if given.name != "ssl_cert_reqs" {
        return Ok(!is_yes(given)?);
    }
    // For a client, Python's `ssl` treats optional and required alike.
    match given.value.to_ascii_lowercase().trim_start_matches("cert_") {
        "required" | "optional" => Ok(true),
        "none" => Ok(false),
        _ => Err(invalid("ssl_cert_reqs in the URL has to be required, optional or none")),
    }
}

fn is_yes(given: &TlsParameter) -> Result<bool> {
    yes_or_no(given.name, &given.value)
}

pub(super) fn yes_or_no(name: &str, value: &str) -> Result<bool> {
    match value.to_ascii_lowercase().as_str() {
        "yes" | "true" | "1" => Ok(true),
        "no" | "false" | "0" => Ok(false),
        _ => Err(invalid(format!("{name} in the URL has to be yes or no"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(query: &str, options: &TlsOptions) -> (String, TlsOptions) {
        let (rest, tls) = take(&format!("//h/1{query}"), options).expect(query);
        (rest, tls.unwrap_or_else(|| options.clone()))
    }

    #[test]
    fn tls_parameters_are_removed_and_the_rest_is_unchanged() {
        for (query, rest) in [
            ("", ""),
            ("?", "?"),
            ("?a=1&&b#x?tls_ca_file=y", "?a=1&&b#x?tls_ca_file=y"),
            ("?tls_ca_file=x", ""),
            ("?a=1&skip_verify=no&b=%2F", "?a=1&b=%2F"),
            ("?ssl_cert_reqs=required#x", "#x"),
        ] {
            assert_eq!(taken(query, &TlsOptions::default()).0, format!("//h/1{rest}"));
        }
    }

    #[test]
    fn tls_parameters_of_other_libraries_have_the_same_effect() {
        let whole = TlsOptions {
            ca: Some(PemSource::file("/a b/c+a.pem")),
            client_certificate: Some((PemSource::file("c.pem"), PemSource::file("k.pem"))),
            server_name: None,
            unverified: false,
        };
        for query in [
            "?tls_ca_file=/a%20b/c+a.pem&tls_cert_file=c.pem&tls_key_file=k.pem",
            "?ssl_ca_certs=%2Fa%20b%2Fc%2Ba.pem&ssl_certfile=c.pem&ssl_keyfile=k.pem&ssl_cert_reqs=required",
            "?tls_ca_file=/a%20b/c+a.pem&ssl_keyfile=k.pem&ssl_certfile=c.pem&ssl_check_hostname=True",
        ] {
            assert_eq!(taken(query, &TlsOptions::default()).1, whole, "{query}");
        }
        for (query, unverified) in [
            ("?ssl_cert_reqs=none", true),
            ("?ssl_cert_reqs=CERT_NONE&ssl_check_hostname=False", true),
            ("?ssl_cert_reqs=CERT_OPTIONAL", false),
            ("?skip_verify=true", true),
            ("?skip_verify=0", false),
            ("?tls_insecure_no_verification=yes", true),
            ("?tls_insecure_no_verification=no", false),
        ] {
            let wanted = TlsOptions { unverified, ..Default::default() };
            assert_eq!(taken(query, &TlsOptions::default()).1, wanted, "{query}");
        }
        let both = taken("?ssl_certfile=b.pem", &TlsOptions::default()).1.client_certificate;
        assert_eq!(both, Some((PemSource::file("b.pem"), PemSource::file("b.pem"))));
        let options = TlsOptions { ca: Some(PemSource::file("o.pem")), ..Default::default() };
        let wanted = TlsOptions { server_name: Some("n".into()), ..options.clone() };
        assert_eq!(taken("?tls_server_name=n", &options).1, wanted);
    }

    #[test]
    fn errors_for_wrong_tls_parameters_contain_no_secret() {
        let options = TlsOptions {
            ca: Some(PemSource::file("o.pem")),
            client_certificate: Some((PemSource::file("c.pem"), PemSource::file("k.pem"))),
            server_name: Some("o".into()),
            unverified: true,
        };
        for (query, options, part) in [
            ("tls_ca_file", TlsOptions::default(), "tls_ca_file in the URL has no value"),
            ("tls_ca_file=%ff", TlsOptions::default(), "UTF-8"),
            ("ssl_ca_data=hunter2", TlsOptions::default(), "tls_ca_file"),
            ("ssl_keyfile=k&ssl_password=hunter2", TlsOptions::default(), "openssl pkey"),
            ("ssl_ca_path=hunter2&ssl_ca_certs=b", TlsOptions::default(), "set twice"),
            ("ssl_ca_certs=hunter2&tls_ca_file=b", TlsOptions::default(), "set twice"),
            ("tls_server_name=hunter2&tls_server_name=b", TlsOptions::default(), "set twice"),
            ("skip_verify=true&ssl_cert_reqs=none", TlsOptions::default(), "set twice"),
            ("tls_key_file=hunter2", TlsOptions::default(), "needs a certificate"),
            ("skip_verify=hunter2", TlsOptions::default(), "skip_verify in the URL has to be"),
            ("ssl_cert_reqs=hunter2", TlsOptions::default(), "ssl_cert_reqs in the URL has to be"),
            ("ssl_check_hostname=no", TlsOptions::default(), "tls_server_name"),
            ("ssl_ca_certs=hunter2", options.clone(), "ssl_ca_certs in the URL is set twice"),
            ("ssl_certfile=hunter2", options.clone(), "set twice"),
            ("tls_server_name=hunter2", options.clone(), "set twice"),
            ("ssl_cert_reqs=required", options, "set twice"),
        ] {
            let error = take(&format!("//h?{query}"), &options).expect_err(query).to_string();
            assert!(error.contains(part) && !error.contains("hunter2"), "{query}: {error}");
        }
    }
}
