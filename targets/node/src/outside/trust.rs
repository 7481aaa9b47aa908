//! Adds the authority of a run to the trust that each program would have had anyway.
//!
//! Variables do not suffice, because many client libraries bring their own bundle of root certificates. Some variables
//! also overrule a program's own settings. So every [store](super::stores) is replaced by a copy that also has the
//! authority: by a mount in the cell, or in a container's overlay. No file of the user changes.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::Result;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use squall_base::fnv;
use squall_history::parallel::Locked as _;
use x509_cert::Certificate;
use x509_cert::der::{Any, Decode as _};

use super::stores::{self, Authority};
use crate::containers::{Container, Storage, Volume, make_folders, resolve};
use crate::isolation::mounts::{self, SHARED};

/// The bundles that OpenSSL and Go read by default, in the order in which they are sought.
const DEFAULT_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// An image without any of these has no place in which its OpenSSL would seek roots by itself.
const OPENSSL_DEFAULTS: [&str; 3] = ["/usr/lib/ssl/certs", "/etc/ssl/cert.pem", "/etc/pki/tls/cert.pem"];

const OF_OPENSSL: &str = "SSL_CERT_FILE";
const OF_NODE: &str = "NODE_EXTRA_CA_CERTS";

/// The variables with which a service names a bundle of its own.
const VARIABLES: [&str; 9] = [
    OF_OPENSSL,
    OF_NODE,
    "REQUESTS_CA_BUNDLE",
    "CURL_CA_BUNDLE",
    "AWS_CA_BUNDLE",
    "HTTPLIB2_CA_CERTS",
    "GIT_SSL_CAINFO",
    "NIX_SSL_CERT_FILE",
    "DENO_CERT",
];

/// The list from which `update-ca-certificates` makes a new bundle, and the folder to which that list refers.
const DEBIAN_LIST: &str = "/etc/ca-certificates.conf";
const DEBIAN_SOURCES: &str = "/usr/share/ca-certificates";
/// The folder from which `update-ca-trust` does so.
const FEDORA_SOURCES: &str = "/usr/share/pki/ca-trust-source/anchors";
const SOURCE: &str = "squall.crt";

/// The new files of an image by their paths, each with the file that has its content.
type Patches = BTreeMap<PathBuf, PathBuf>;

/// The means by which programs get to trust an authority.
pub struct Trust {
    authority: Authority,
    /// Has the copies, and is visible to all processes.
    folder: PathBuf,
    of_images: Mutex<BTreeMap<PathBuf, Patches>>,
}

impl Trust {
    /// Covers the usual stores of the machine, and those in these folders.
    pub(super) fn new(authority: &[u8], folders: &[PathBuf]) -> Result<Trust> {
        let (authority, folder) = (Authority::new(authority), Path::new(SHARED).join(".trust"));
        make_folders(&folder)?;
        let searched = [folders, &stores::usual_folders()].concat();
        let searched = BTreeSet::from_iter(searched.iter().filter_map(|it| it.canonicalize().ok()));
        let found = BTreeMap::from_iter(searched.iter().flat_map(|it| authority.added_below(it, &searched)));
        for (nth, (path, content)) in found.iter().enumerate() {
            let copy = Path::new(SHARED).join(format!(".store-{nth}"));
            write_for_all(&copy, content)?;
            mounts::bind(&copy, &path.to_string_lossy())?;
        }
        Ok(Trust { authority, folder, of_images: Mutex::default() })
    }

    /// Completes the variables of a process that has no image.
    pub fn grant_to_process(&self, env: &mut BTreeMap<String, String>) -> Result<()> {
        for (name, value) in crate::inherited::variables() {
            if let Some(name) = VARIABLES.into_iter().find(|it| name == *it) {
                env.entry(name.to_owned()).or_insert(value.to_string_lossy().into_owned());
            }
        }
        // Some builds of OpenSSL read only a folder of certificates, to which a mount cannot add a file.
        if let Some(bundle) = DEFAULT_BUNDLES.into_iter().find(|it| Path::new(it).exists()) {
            env.entry(OF_OPENSSL.to_owned()).or_insert(bundle.to_owned());
        }
        self.complete(env, |path| fs::read(path).ok().filter(|_| path.is_absolute()))
    }

    /// Replaces the stores in the image of a container, and completes its variables.
    pub fn grant_to_container(&self, container: &mut Container) -> Result<()> {
        container.patches = match self.of_images.locked().entry(container.image.clone()) {
            Entry::Occupied(known) => known.get().clone(),
            Entry::Vacant(new) => new.insert(self.patches(&container.image)?).clone(),
        };
        let mut env = container.env.clone();
        let has = |path: &&str| resolve(&container.image, Path::new(path)).is_ok_and(|it| it.exists());
        if let Some(bundle) = DEFAULT_BUNDLES.into_iter().find(has)
            && !OPENSSL_DEFAULTS.iter().any(has)
        {
            env.entry(OF_OPENSSL.to_owned()).or_insert(bundle.to_owned());
        }
        self.complete(&mut env, |path| read_in(container, path))?;
        container.env = env;
        let (target, source) = (self.folder.clone(), Some(self.folder.clone()));
        container.volumes.push(Volume { target, source, storage: Storage::Shared, is_read_only: true });
        Ok(())
    }

    fn patches(&self, image: &Path) -> Result<Patches> {
        let mut contents = self.authority.added_below(image, &BTreeSet::new());
        // The sources keep the authority in the bundle if the entry point makes that anew.
        let in_image = |path: &str| resolve(image, Path::new(path));
        let hashed = hashed_name(&self.authority.der)?;
        for (folder, name) in
            [(DEBIAN_SOURCES, SOURCE), (FEDORA_SOURCES, SOURCE), ("/etc/ssl/certs", &hashed)]
        {
            if let Some(folder) = in_image(folder).ok().filter(|it| it.is_dir()) {
                contents.insert(folder.join(name), self.authority.pem.clone().into_bytes());
            }
        }
        if let Ok(list) = in_image(DEBIAN_LIST)
            && let Ok(text) = fs::read_to_string(&list)
        {
            contents.insert(list, format!("{}\n{SOURCE}\n", text.trim_end()).into_bytes());
        }
        let mut patches = Patches::new();
        for (path, content) in contents {
            patches.insert(Path::new("/").join(path.strip_prefix(image)?), self.store(&content)?);
        }
        Ok(patches)
    }

    /// Makes each variable that names a bundle name one that also has the authority. `read` gives the content of a
    /// file as the process sees it.
    fn complete(
        &self,
        env: &mut BTreeMap<String, String>,
        read: impl Fn(&Path) -> Option<Vec<u8>>,
    ) -> Result<()> {
        for name in VARIABLES {
            let own = match env.get(name).filter(|path| !path.is_empty()) {
                // A file that does not exist yet keeps its variable, since the service may be about to make it.
                Some(path) => read(Path::new(path)),
                None if name == OF_OPENSSL => {
                    Some(DEFAULT_BUNDLES.iter().find_map(|path| read(Path::new(path))).unwrap_or_default())
                }
                None => (name == OF_NODE).then(Vec::new),
            };
            if let Some(bundle) = own.filter(|bundle| !self.authority.is_in(bundle)) {
                let copy = self.store(&self.authority.appended_to(&bundle))?;
                env.insert(name.to_owned(), copy.display().to_string());
            }
        }
        Ok(())
    }

    /// The path of a file with this content.
    fn store(&self, content: &[u8]) -> Result<PathBuf> {
        let path = self.folder.join(format!("{:016x}", fnv::hash_64(content.iter().copied())));
        if !path.exists() {
            write_for_all(&path, content)?;
        }
        Ok(path)
    }
}

fn write_for_all(path: &Path, content: &[u8]) -> std::io::Result<()> {
    fs::write(path, content)?;
    fs::set_permissions(path, Permissions::from_mode(0o644))
}

/// The content that a file has when a container starts.
fn read_in(container: &Container, path: &Path) -> Option<Vec<u8>> {
    let inside = |path: &Path| {
        let real = resolve(&container.image, path).ok()?;
        Some(Path::new("/").join(real.strip_prefix(&container.image).ok()?))
    };
    let path = inside(&container.workdir.join(path))?;
    let mounted = container.volumes.iter().filter_map(|volume| {
        Some((volume.source.as_ref()?, path.strip_prefix(inside(&volume.target)?).ok()?))
    });
    let file = match mounted.min_by_key(|(_, rest)| rest.components().count()) {
        Some((source, rest)) if rest.as_os_str().is_empty() => source.clone(),
        Some((source, rest)) => resolve(source, rest).ok()?,
        None => container.patches.get(&path).cloned().or_else(|| resolve(&container.image, &path).ok())?,
    };
    fs::read(file).ok()
}

/// The name under which OpenSSL seeks a certificate in a folder. Its subject must be canonical: UTF-8 in lower case.
fn hashed_name(certificate: &[u8]) -> Result<String> {
    let subject = Any::encode_from(Certificate::from_der(certificate)?.tbs_certificate().subject())?;
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, subject.value());
    Ok(format!("{:08x}.0", u32::from_le_bytes(hash.as_ref()[..4].try_into()?)))
}
