//! The parts of TLS that the relay and the outside services share.

use std::sync::{Arc, LazyLock};

use rustls::crypto::CryptoProvider;
use x509_cert::Certificate;
use x509_cert::der::Decode as _;

#[expect(deprecated, reason = "the traffic of a test needs no post-quantum key exchange")]
pub(crate) static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(rustls::crypto::ring::default_provider()));

/// Whether a certificate names itself as its issuer. The signature is not verified.
pub(crate) fn is_self_signed(der: &[u8]) -> bool {
    Certificate::from_der(der).is_ok_and(|it| it.tbs_certificate().issuer() == it.tbs_certificate().subject())
}
