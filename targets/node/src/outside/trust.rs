//! Makes unchanged programs trust the authority of a run.
//!
//! Variables do not suffice, because many client libraries bring their own bundle of root certificates. So every bundle
//! is covered by a copy that also has the authority. These are mounts in the cell: no file of the user changes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::Result;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use squall_history::parallel::Locked as _;

use crate::containers::{Container, Storage, Volume};
use crate::isolation::mounts::{self, SHARED};
use crate::tls::is_self_signed;

/// The most folders that are searched below one.
const FOLDERS_MAX: usize = 100_000;

/// The folders in which distributions keep their bundles.
const OF_SYSTEM: [&str; 3] = ["/etc/ssl", "/etc/pki", "/etc/ca-certificates"];

/// The authority alone, in PEM and as a key store for Java.
const PEM: &str = "authority.pem";
const KEY_STORE: &str = "authority.jks";

/// Bundles by their paths, each with its text and the authority.
type Bundles = BTreeMap<PathBuf, String>;

/// The means by which programs get to trust an authority.
pub struct Trust {
    pem: String,
    folder: PathBuf,
    of_machine: Bundles,
    of_images: Mutex<BTreeMap<PathBuf, Bundles>>,
}

impl Trust {
    /// Covers the bundles of the system and those in these folders.
    pub(super) fn new(authority: &[u8], folders: &[PathBuf]) -> Result<Trust> {
        let lines = String::from_iter(authority.chunks(48).map(|line| BASE64_STANDARD.encode(line) + "\n"));
        let pem = format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n");
        let folder = Path::new(SHARED).join(".trust");
        fs::create_dir_all(&folder)?;
        fs::write(folder.join(PEM), &pem)?;
        fs::write(folder.join(KEY_STORE), key_store(authority))?;
        let searched = folders.iter().map(PathBuf::as_path).chain(OF_SYSTEM.map(Path::new));
        let searched = BTreeSet::from_iter(searched.filter_map(|it| it.canonicalize().ok()));
        let of_machine = Bundles::from_iter(searched.iter().flat_map(|it| bundles(it, &searched, &pem)));
        for (nth, (path, text)) in of_machine.iter().enumerate() {
            let copy = Path::new(SHARED).join(format!(".bundle-{nth}"));
            fs::write(&copy, text)?;
            mounts::bind(&copy, &path.to_string_lossy())?;
        }
        Ok(Trust { pem, folder, of_machine, of_images: Mutex::default() })
    }

    /// Completes the variables of a process that has no image.
    pub fn grant_to_process(&self, env: &mut BTreeMap<String, String>) {
        self.complete(env, &self.of_machine);
    }

    /// Covers the bundles in the image of a container, and completes its variables.
    pub fn grant_to_container(&self, container: &mut Container) {
        let (mut of_images, image) = (self.of_images.locked(), &container.image);
        let inside =
            |(path, text): (PathBuf, _)| Some((Path::new("/").join(path.strip_prefix(image).ok()?), text));
        let found = of_images.entry(image.clone()).or_insert_with(|| {
            bundles(image, &BTreeSet::new(), &self.pem).into_iter().filter_map(inside).collect()
        });
        container.files.extend(found.clone());
        self.complete(&mut container.env, found);
        let (target, source) = (self.folder.clone(), Some(self.folder.clone()));
        container.volumes.push(Volume { target, source, storage: Storage::Shared, is_read_only: true });
    }

    fn complete(&self, env: &mut BTreeMap<String, String>, bundles: &Bundles) {
        let own = self.folder.join(PEM);
        let of_system = bundles.iter().filter(|(path, _)| OF_SYSTEM.iter().any(|it| path.starts_with(it)));
        let whole = of_system.max_by_key(|(_, text)| text.len()).map_or(&own, |(path, _)| path);
        for (name, file) in
            [("SSL_CERT_FILE", whole), ("REQUESTS_CA_BUNDLE", whole), ("NODE_EXTRA_CA_CERTS", &own)]
        {
            env.entry(name.to_owned()).or_insert_with(|| file.display().to_string());
        }
        // The last setting counts, so the user's own store stays in use.
        let store = format!("-Djavax.net.ssl.trustStore={} ", self.folder.join(KEY_STORE).display());
        env.entry("JAVA_TOOL_OPTIONS".to_owned()).or_default().insert_str(0, &store);
    }
}

/// The bundles below a folder, without the subfolders that are `searched` by themselves. Links are not followed: they
/// could lead out of an image.
fn bundles(top: &Path, searched: &BTreeSet<PathBuf>, authority: &str) -> Bundles {
    let (mut found, mut folders) = (Bundles::new(), VecDeque::from([top.to_owned()]));
    for _ in 0..FOLDERS_MAX {
        let Some(folder) = folders.pop_front() else { break };
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let (path, Ok(kind)) = (entry.path(), entry.file_type()) else { continue };
            let is_skipped =
                || searched.contains(&path) || path.ends_with(".git") || path.ends_with("results/runs");
            if kind.is_dir() && !is_skipped() {
                folders.push_back(path);
            } else if kind.is_file()
                && path.extension().is_some_and(|it| it == "pem" || it == "crt")
                && let Some(text) = fs::read_to_string(&path).ok().filter(|text| is_bundle(text))
            {
                found.insert(path, format!("{text}\n{authority}"));
            }
        }
    }
    found
}

/// Whether a file has several root certificates. The chain that a server shows has at most one.
fn is_bundle(text: &str) -> bool {
    let all = CertificateDer::pem_slice_iter(text.as_bytes()).map_while(Result::ok);
    all.filter(|it| is_self_signed(it)).nth(1).is_some()
}

/// A store in the format JKS with one trusted certificate. Without a password, Java reads no checksum.
fn key_store(certificate: &[u8]) -> Vec<u8> {
    // The magic number, the version, the number of entries, and the tag of a trusted certificate.
    let head = [0xfeed_feed, 2, 1, 2].map(u32::to_be_bytes).concat();
    let (alias, date, kind) = (b"\0\x06squall", [0; 8], b"\0\x05X.509");
    [&head[..], alias, &date, kind, &(certificate.len() as u32).to_be_bytes(), certificate].concat()
}
