//! *Outside services*: the hosts that an application calls by their public names, such as `api.stripe.com`.
//!
//! The controller stands in for them. Each name has an address of its own on the bridge, so that its calls can be told
//! apart, and all have one certificate, from an authority that exists only for this cell.

mod key_store;
mod lookups;
mod receptions;
mod stores;
mod trust;

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use anyhow::{Result, anyhow, ensure};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ClientConfig, ServerConfig};

pub(crate) use self::lookups::note_lookup;
pub use self::lookups::{is_public_name, unanswered};
pub use self::receptions::{Reception, refusals};
pub use self::trust::Trust;
use crate::isolation::mounts::SHARED;
use crate::wiring::{OUTSIDE, ip};

/// The most outside names of a run.
pub const NAMES_MAX: usize = (*OUTSIDE.end() - *OUTSIDE.start() + 1) as usize;

static OF_CELL: OnceLock<(Vec<String>, Trust)> = OnceLock::new();

/// Gives these names their addresses and their certificate, and returns the settings of a server that shows it. The
/// programs in these `folders` of the machine will trust it. Call this in the cell, before its nodes start.
pub fn set_up(names: Vec<String>, folders: &[PathBuf]) -> Result<ServerConfig> {
    ensure!(crate::isolation::cell::inside(), "only a local cluster has outside services");
    let (mut of_authority, authority_key) = (CertificateParams::default(), KeyPair::generate()?);
    of_authority.distinguished_name.push(DnType::CommonName, "squall's authority for one run");
    of_authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    of_authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let trust = Trust::new(of_authority.self_signed(&authority_key)?.der(), folders)?;

    let (mut of_server, key) = (CertificateParams::new(names.clone())?, KeyPair::generate()?);
    of_server.distinguished_name.push(DnType::CommonName, "squall's outside services");
    of_server.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    // Python verifies strictly from 3.13 on, and then demands it.
    of_server.use_authority_key_identifier_extension = true;
    let certificate = of_server.signed_by(&key, &Issuer::new(of_authority, authority_key))?;
    fs::write(key_file(), key.serialize_der())?;
    OF_CELL.set((names, trust)).map_err(|_| anyhow!("this cell has its outside services already"))?;

    let server = ServerConfig::builder_with_provider(crate::tls::PROVIDER.clone());
    let server = server.with_safe_default_protocol_versions()?.with_no_client_auth();
    Ok(server
        .with_single_cert(vec![certificate.into()], PrivatePkcs8KeyDer::from(key.serialize_der()).into())?)
}

/// The settings of a client of the services that stand in. Their own certificates are not verified.
pub fn client_of_stand_ins() -> Result<ClientConfig, rustls::Error> {
    let builder = ClientConfig::builder_with_provider(crate::tls::PROVIDER.clone());
    let builder = builder.with_safe_default_protocol_versions()?.dangerous();
    Ok(builder.with_custom_certificate_verifier(Arc::new(crate::tls::AnyServer)).with_no_client_auth())
}

/// The names that were set up, with their addresses.
pub fn addresses() -> impl Iterator<Item = (&'static String, Ipv4Addr)> {
    OF_CELL.get().into_iter().flat_map(|(names, _)| names).zip(OUTSIDE.map(ip))
}

/// `None` if the run has no outside services.
pub fn trust() -> Option<&'static Trust> {
    OF_CELL.get().map(|(_, trust)| trust)
}

fn key_file() -> PathBuf {
    Path::new(SHARED).join(".outside-key")
}

/// The key of the certificate, with which an agent reads the calls.
pub(crate) fn server_key() -> Option<Vec<u8>> {
    fs::read(key_file()).ok()
}
