//! Verifies the certificates of servers.
//!
//! webpki does the work. It follows the rules of the public web, and so rejects three kinds of certificate that OpenSSL
//! accepts and that the manuals of databases tell people to make:
//!
//! - version 1, which `openssl x509 -req` writes when it is given no extensions;
//! - a server certificate with `CA:TRUE`, which `openssl req -x509` writes;
//! - a host name in the common name only.
//!
//! The first two are accepted if a trusted authority signed them directly. webpki checks neither the
//! trusted authority itself nor key usages, so this module does. Errors have the wording of OpenSSL, which users can
//! search for.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};
use webpki::{EndEntityCert, KeyUsage, RawPublicKeyEntity};

use super::certificate::Certificate;

/// Verifies server certificates, and reports a rejection as [`Error::General`] with the reason.
#[derive(Clone, Debug)]
pub(super) struct Verifier {
    trusted: Arc<[(CertificateDer<'static>, Certificate)]>,
    algorithms: WebPkiSupportedAlgorithms,
    /// The name that a certificate must have, whichever name the connection was opened with.
    name: Option<ServerName<'static>>,
}

impl Verifier {
    pub(super) fn new(
        trusted: Vec<CertificateDer<'static>>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Verifier {
        let trusted = trusted.into_iter().filter_map(|der| Certificate::parse(&der).map(|it| (der, it)));
        Verifier { trusted: trusted.collect(), algorithms, name: None }
    }

    pub(super) fn expecting(&self, name: ServerName<'static>) -> Verifier {
        Verifier { name: Some(name), ..self.clone() }
    }

    fn has_signed(&self, root: &Certificate, cert: &Certificate) -> bool {
        let algorithms = self.algorithms.all.iter().filter(|it| *it.signature_alg_id() == *cert.algorithm);
        cert.names_as_issuer(root)
            && !root.constrains_names()
            && verifies(&root.public_key, algorithms, &cert.signed, &cert.signature)
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        use webpki::Error::{CaUsedAsEndEntity, UnknownIssuer, UnsupportedCertVersion};

        let name = self.name.as_ref().unwrap_or(name);
        let cert = parse(der)?;
        let modern = EndEntityCert::try_from(der);
        // A trusted certificate that is not a CA is trusted only as the server's own certificate.
        let can_sign = |it: &Certificate| it.is_authority() && it.validity().contains(&now.as_secs());
        let (fit, unfit): (Vec<_>, Vec<_>) =
            self.trusted.iter().partition(|(bytes, root)| bytes[..] == der[..] || can_sign(root));
        let roots = Vec::from_iter(fit.iter().flat_map(|(bytes, _)| webpki::anchor_from_trusted_cert(bytes)));
        let path = modern.as_ref().map_err(Clone::clone).and_then(|it| {
            it.verify_for_usage(self.algorithms.all, &roots, chain, now, KeyUsage::server_auth(), None, None)
                .map(drop)
        });
        let has_name = modern.as_ref().is_ok_and(|it| it.verify_is_valid_for_subject_name(name).is_ok());
        let has_dns_names = modern.as_ref().is_ok_and(|it| it.valid_dns_names().next().is_some());
        let is_self_signed = |der| Certificate::parse(der).is_some_and(|it| it.names_as_issuer(&it));
        let is_signed = || fit.iter().any(|(_, root)| self.has_signed(root, &cert));

        let path = path.or_else(|error| match error {
            UnsupportedCertVersion | CaUsedAsEndEntity if is_signed() => Ok(()),
            UnsupportedCertVersion | CaUsedAsEndEntity => Err(UnknownIssuer),
            other => Err(other),
        });
        let reason = match (path, name) {
            _ if now.as_secs() < *cert.validity().start() => "certificate is not yet valid",
            _ if now.as_secs() > *cert.validity().end() => "certificate has expired",
            _ if !cert.is_for_servers() => "unsuitable certificate purpose",
            (Err(UnknownIssuer), _) if unfit.iter().any(|(_, root)| cert.names_as_issuer(root)) => {
                "invalid CA certificate: it has expired, or may not sign certificates"
            }
            (Err(UnknownIssuer), _) if is_self_signed(der) => "self-signed certificate",
            (Err(UnknownIssuer), _) if chain.iter().any(|it| is_self_signed(it)) => {
                "self-signed certificate in certificate chain"
            }
            (Err(UnknownIssuer), _) => "unable to get local issuer certificate",
            (Err(other), _) => &format!("invalid certificate: {other}"),
            _ if has_name => return Ok(ServerCertVerified::assertion()),
            (_, ServerName::DnsName(host)) if !has_dns_names && cert.has_common_name(host.as_ref()) => {
                return Ok(ServerCertVerified::assertion());
            }
            (_, ServerName::DnsName(_)) => "hostname mismatch",
            _ => "IP address mismatch",
        };
        Err(Error::General(reason.to_owned()))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let is_valid =
            verifies(&parse(der)?.public_key, schemes.flat_map(|(_, all)| *all), message, signed.signature());
        is_valid.then(HandshakeSignatureValid::assertion).ok_or(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &parse(der)?.public_key.into(), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn parse(der: &[u8]) -> Result<Certificate, CertificateError> {
    Certificate::parse(der).ok_or(CertificateError::BadEncoding)
}

/// Whether the owner of `public_key` signed `message` with one of the `algorithms`.
fn verifies<'a>(
    public_key: &[u8],
    mut algorithms: impl Iterator<Item = &'a &'static dyn SignatureVerificationAlgorithm>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    RawPublicKeyEntity::try_from(&public_key.into()).is_ok_and(|key| {
        algorithms.any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
    })
}
