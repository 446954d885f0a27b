//! Describes TLS errors for users.

use std::io;

use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};

/// Describes the TLS error that ended a connection. `None` if something else ended it.
pub(crate) fn tls_error_text(error: &io::Error) -> Option<String> {
    let error = error.get_ref()?.downcast_ref::<Error>()?;
    Some(match error {
        Error::InvalidCertificate(fault) => format!("the server's certificate {}", flaw(fault)),
        Error::InvalidMessage(_) => "the server does not speak TLS there".to_owned(),
        Error::AlertReceived(alert) => {
            format!("the server refused the TLS connection: {}", reason(*alert))
        }
        Error::PeerIncompatible(what) => {
            format!("there are no common TLS settings: {}", difference(what))
        }
        _ => "the server, or a proxy in between, violates the TLS protocol".to_owned(),
    })
}

/// The reason that the server's alert gives.
fn reason(alert: AlertDescription) -> &'static str {
    use AlertDescription::*;
    match alert {
        CertificateRequired | NoCertificate => "it requires a client certificate",
        // Servers send `DecryptError` if an authority has the name of a trusted one, but another
        // key.
        UnknownCA | DecryptError => {
            "it does not trust the CA that signed this client's certificate"
        }
        CertificateExpired => "this client's certificate has expired",
        CertificateRevoked => "this client's certificate is revoked",
        UnsupportedCertificate => {
            "this client's certificate is not valid for clients, or its type is not supported"
        }
        BadCertificate | CertificateUnknown => {
            "it does not accept this client's certificate, or requires one"
        }
        AccessDenied => "this client may not connect",
        ProtocolVersion => "it speaks neither TLS 1.2 nor TLS 1.3",
        HandshakeFailure | InsufficientSecurity => {
            "it has no cipher in common with this client, or requires a client certificate"
        }
        UnrecognisedName => "it has no certificate for the name that it was asked for",
        InternalError => "it failed; its log may say why",
        _ => "the reason is unknown",
    }
}

/// Describes what the client needs and the server does not support.
fn difference(what: &PeerIncompatible) -> &'static str {
    use PeerIncompatible::*;
    match what {
        ServerDoesNotSupportTls12Or13 | ServerTlsVersionIsDisabledByOurConfig => {
            "the server speaks neither TLS 1.2 nor TLS 1.3"
        }
        NoCipherSuitesInCommon
        | NoKxGroupsInCommon
        | NoSignatureSchemesInCommon
        | NoCertificateRequestSignatureSchemesInCommon => {
            "the server has no cipher, key exchange or signature in common with this client"
        }
        _ => "the server lacks something that this client needs",
    }
}

/// Describes what is wrong with the server's certificate.
fn flaw(fault: &CertificateError) -> String {
    use CertificateError::*;
    let words = match fault {
        // `BadSignature`: an authority has the name of a trusted one, but another key. The issuer
        // is also unknown if it is listed, but does not count as a CA.
        UnknownIssuer | BadSignature => {
            "is not signed by a trusted CA; give the certificate of its CA as tls_ca_file, or the server's own certificate if the signer is not marked as a CA (CA:TRUE)"
        }
        Expired | ExpiredContext { .. } => "has expired",
        NotValidYet | NotValidYetContext { .. } => "is not valid yet",
        NotValidForNameContext { expected, presented } if presented.is_empty() => {
            let expected = expected.to_str();
            return format!(
                "has no host in its subjectAltName, so it is not valid for {expected:?}"
            );
        }
        NotValidForNameContext { expected, .. } => {
            return format!("is not valid for {:?}", expected.to_str());
        }
        NotValidForName => "is valid only for another name",
        Revoked => "is revoked",
        InvalidPurpose | InvalidPurposeContext { .. } => {
            "is not for servers: its extendedKeyUsage lacks serverAuth"
        }
        UnsupportedSignatureAlgorithmContext { .. }
        | UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "is signed in a way that is not supported"
        }
        BadEncoding => "cannot be read",
        // The verifier has no variants for these errors. Only their names tell them apart.
        Other(other) => match other.0.to_string().as_str() {
            "CaUsedAsEndEntity" => {
                "belongs to a CA (CA:TRUE); put that very certificate in tls_ca_file (SSL_CERT_FILE is not enough), or give the server its own certificate (CA:FALSE), signed by that CA"
            }
            "UnsupportedCertVersion" => "is X.509 version 1; issue a version 3 certificate",
            "EndEntityUsedAsCa" => {
                "is signed with a certificate that is not a CA certificate (CA:FALSE)"
            }
            _ => UNACCEPTABLE,
        },
        _ => UNACCEPTABLE,
    };
    words.to_owned()
}

const UNACCEPTABLE: &str = "cannot be accepted; openssl verify may say why";

#[cfg(test)]
mod tests {
    use super::*;

    fn text_of(error: Error) -> String {
        tls_error_text(&io::Error::new(io::ErrorKind::InvalidData, error)).unwrap()
    }

    /// Whether a text contains identifiers of rustls, such as `UnknownCA` or `Other(…)`.
    fn has_names(text: &str) -> bool {
        let is_name = |word: &str| {
            let inner = word.chars().zip(word.chars().skip(1));
            inner.filter(|(one, next)| one.is_lowercase() && next.is_uppercase()).count() > 0
        };
        text.contains(['(', '{']) && !text.contains("(CA:") || text.split(' ').any(is_name)
    }

    #[test]
    fn every_alert_has_a_readable_description() {
        for number in 0..=u8::MAX {
            let text = text_of(Error::AlertReceived(number.into()));
            assert!(!has_names(&text) && text.len() > 50, "{number}: {text}");
        }
        assert!(has_names("UnknownCA") && has_names("Other(OtherError(Flaw))"));
    }

    #[test]
    fn rare_errors_have_a_readable_description() {
        for error in [
            Error::General("Some(Thing)".to_owned()),
            Error::PeerMisbehaved(rustls::PeerMisbehaved::IncorrectBinder),
            Error::PeerIncompatible(PeerIncompatible::NullCompressionRequired),
            Error::PeerIncompatible(PeerIncompatible::NoKxGroupsInCommon),
            Error::InvalidCertificate(CertificateError::InvalidOcspResponse),
            Error::InvalidCertificate(CertificateError::Other(rustls::OtherError(
                std::sync::Arc::new(io::Error::other("PathLenConstraintViolated")),
            ))),
        ] {
            let text = text_of(error.clone());
            assert!(!has_names(&text), "{error:?}: {text}");
        }
    }
}
