//! TLS for the built-in clients, using rustls.

mod certificate;
pub(crate) mod rsa;
#[cfg(test)]
mod tests;
mod verifier;

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use anyhow::{Context as _, Result, anyhow, ensure};
use rustls::client::Resumption;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, Error};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use self::certificate::Certificate;
use self::verifier::Verifier;
use super::stream::Stream;

/// The trusted authorities and the client's own certificate. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Tls {
    connector: TlsConnector,
    verifier: Arc<Verifier>,
}

impl Tls {
    /// Trusts the authorities in the file `ca`, or else those of the machine. `identity` names the files with the
    /// client's certificate and its key.
    pub(crate) fn new(ca: Option<&Path>, identity: Option<(&Path, &Path)>) -> Result<Tls> {
        let trusted = match ca {
            Some(path) => certificates(path)?,
            None => rustls_native_certs::load_native_certs().certs,
        };
        #[expect(
            deprecated,
            reason = "ring has no post-quantum key exchange, but aws-lc takes far longer to build"
        )]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let verifier = Arc::new(Verifier::new(trusted, provider.signature_verification_algorithms));
        let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let builder = builder.dangerous().with_custom_certificate_verifier(verifier.clone());
        let mut config = match identity {
            Some((cert, key)) => builder.with_client_cert_resolver(Arc::new(client_identity(cert, key)?)),
            None => builder.with_no_client_auth(),
        };
        // Disable session resumption, because sessions are cached by host name, which several nodes may share.
        config.resumption = Resumption::disabled();
        Ok(Tls { connector: Arc::new(config).into(), verifier })
    }

    /// Encrypts a connection to a server whose certificate must be valid for `host`, a name or an IP address.
    pub(crate) async fn encrypt(&self, stream: TcpStream, host: &str) -> Result<Stream> {
        let stream = self.connector.connect(server_name(host)?, stream).await;
        let stream = stream.map_err(|error| anyhow!(explain(&error, host)))?;
        Ok(Stream::Encrypted(Box::new(stream)))
    }

    /// The settings for a client that makes its own connections, at any address, to a server whose certificate must be
    /// valid for `host`.
    pub(crate) fn config_for(&self, host: &str) -> Result<ClientConfig> {
        let verifier = self.verifier.expecting(server_name(host)?);
        let mut config = ClientConfig::clone(self.connector.config());
        config.dangerous().set_certificate_verifier(Arc::new(verifier));
        Ok(config)
    }
}

fn server_name(host: &str) -> Result<ServerName<'static>> {
    ServerName::try_from(host.to_owned()).with_context(|| format!("TLS with {host}"))
}

/// Says why a handshake with `host` has failed.
pub(crate) fn explain(error: &io::Error, host: &str) -> String {
    let reason = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(Error::General(reason)) => {
            format!("{reason} (option ca names the file of the authority that the servers trust)")
        }
        Some(Error::InvalidMessage(_)) => "the server's answer is not TLS".to_owned(),
        Some(other) => other.to_string(),
        None => "the server does not answer the handshake".to_owned(),
    };
    format!("TLS with {host}: {reason}")
}

/// Reads a file with certificates in PEM, or with one certificate in DER.
fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let bytes = fs::read(path)?;
    let mut all: Vec<_> = CertificateDer::pem_slice_iter(&bytes).flatten().collect();
    all.extend(Certificate::parse(&bytes).map(|_| bytes.clone().into()));
    ensure!(!all.is_empty(), "{} contains no certificate", path.display());
    Ok(all)
}

/// Loads the client's certificate chain and key. `with_client_auth_cert` would reject a certificate of version 1.
fn client_identity(cert: &Path, key: &Path) -> Result<SingleCertAndKey> {
    let chain = certificates(cert)?;
    let bytes = fs::read(key)?;
    let der = PrivateKeyDer::from_pem_slice(&bytes).ok().or_else(|| bytes.try_into().ok());
    let der = der.with_context(|| format!("{} contains no unencrypted private key", key.display()))?;
    let signer = any_supported_type(&der).map_err(|_| {
        anyhow!("{}: the key must be RSA of 2048 to 4096 bits, P-256, P-384 or Ed25519", key.display())
    })?;
    let matches = Certificate::parse(&chain[0]).map(|own| own.public_key)
        == signer.public_key().map(|key| key.to_vec());
    ensure!(matches, "{} is not the key of {}", key.display(), cert.display());
    Ok(CertifiedKey::new(chain, signer).into())
}
