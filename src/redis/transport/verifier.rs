//! Checks a server's certificate: a trusted CA has signed it, or it is itself listed as
//! trusted, perhaps as a renewal with the same key.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::basic_constraints::is_end_entity;

#[derive(Debug)]
pub(super) struct Verifier {
    /// The CAs that may vouch for a server.
    roots: RootCertStore,
    /// The certificates in `tls_ca_file`, or else the system's end-entity certificates.
    listed: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub(super) fn new(
        roots: RootCertStore,
        listed: Vec<CertificateDer<'static>>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Self {
        Self { roots, listed, algorithms }
    }

    /// Checks all but the issuer of a certificate.
    fn verify_alone(
        &self,
        certificate: &ParsedCertificate<'_>,
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        // Name no possible issuer: one with the same name and another key would be a fault.
        let none = RootCertStore::empty();
        match verify_server_cert_signed_by_trust_anchor(
            certificate,
            &none,
            &[],
            now,
            self.algorithms.all,
        ) {
            Err(Error::InvalidCertificate(fault)) if lacks_only_an_issuer(&fault) => {}
            verdict => verdict?,
        }
        verify_server_name(certificate, name)
    }

    /// Whether a listed end-entity certificate has the same key, and is valid for this server.
    /// That trusts nobody new: the key's owner could show the listed certificate itself.
    fn lists_key_of(
        &self,
        shown: &ParsedCertificate<'_>,
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> bool {
        let key = shown.subject_public_key_info();
        let fits = |listed: ParsedCertificate<'_>| {
            listed.subject_public_key_info() == key && self.verify_alone(&listed, name, now).is_ok()
        };
        self.listed
            .iter()
            .any(|one| ParsedCertificate::try_from(one).is_ok_and(fits) && is_end_entity(one))
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(own)?;
        if self.listed.iter().any(|one| one == own) || self.lists_key_of(&parsed, name, now) {
            self.verify_alone(&parsed, name, now)?;
        } else {
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.roots,
                chain,
                now,
                self.algorithms.all,
            )?;
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// webpki reports these faults only after it has accepted the certificate's dates.
fn lacks_only_an_issuer(fault: &CertificateError) -> bool {
    match fault {
        CertificateError::UnknownIssuer => true,
        CertificateError::Other(other) => {
            other.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity)
        }
        _ => false,
    }
}
