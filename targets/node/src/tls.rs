//! The parts of TLS that the relay and the outside services share.

use std::sync::{Arc, LazyLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{DigitallySignedStruct, Error, SignatureScheme};
use x509_cert::Certificate;
use x509_cert::der::Decode as _;

#[expect(deprecated, reason = "the traffic of a test needs no post-quantum key exchange")]
pub(crate) static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(rustls::crypto::ring::default_provider()));

/// Whether a certificate names itself as its issuer. The signature is not verified.
pub(crate) fn is_self_signed(der: &[u8]) -> bool {
    Certificate::from_der(der).is_ok_and(|it| it.tbs_certificate().issuer() == it.tbs_certificate().subject())
}

/// Whether a file has a private key that needs a password: in PEM, or in a key store of the formats PKCS #12 and JKS.
pub(crate) fn has_locked_key(file: &[u8]) -> bool {
    // The object identifiers of `pkcs8ShroudedKeyBag` and of the algorithm with which JKS protects keys.
    const MARKS: [&[u8]; 4] = [
        b"-----BEGIN ENCRYPTED PRIVATE KEY-----",
        b"Proc-Type: 4,ENCRYPTED",
        b"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02",
        b"\x06\x0a\x2b\x06\x01\x04\x01\x2a\x02\x11\x01\x01",
    ];
    MARKS.iter().any(|mark| memchr::memmem::find(file, mark).is_some())
}

/// The methods that both kinds of verifier have.
macro_rules! accept_signatures {
    () => {
        accept_signatures!(verify_tls12_signature);
        accept_signatures!(verify_tls13_signature);

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            PROVIDER.signature_verification_algorithms.supported_schemes()
        }
    };
    ($name:ident) => {
        fn $name(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Ok(HandshakeSignatureValid::assertion())
        }
    };
}
pub(crate) use accept_signatures;

/// Accepts the certificate of any server.
#[derive(Debug)]
pub(crate) struct AnyServer;

impl ServerCertVerifier for AnyServer {
    accept_signatures!();

    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }
}
