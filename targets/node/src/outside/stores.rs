//! Finds the files in which programs keep their root certificates: bundles in PEM, and the trust stores of Java.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::{env, fs};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::key_store;
use crate::programs;
use crate::tls::is_self_signed;

/// The most folders that are searched below one.
const FOLDERS_MAX: usize = 100_000;

/// The folders in which distributions keep their stores.
const OF_SYSTEM: [&str; 3] = ["/etc/ssl", "/etc/pki", "/etc/ca-certificates"];

/// The usual installations of Python and Java, which a script may start. A `*` is any name, and `~` the home folder.
const INSTALLATIONS: [&str; 9] = [
    "/usr/lib/jvm/*",
    "/opt/*",
    "/opt/*/jdk",
    "~/.local",
    "~/.pyenv/versions/*",
    "~/.cache/pypoetry/virtualenvs/*",
    "~/.local/share/virtualenvs/*",
    "~/.sdkman/candidates/java/*",
    "~/.gradle/jdks/*",
];

/// The folders of an installation that have stores.
const IN_INSTALLATION: [&str; 5] =
    ["lib/*/site-packages/certifi", "lib/*/dist-packages/certifi", "lib/security", "jre/lib/security", "ssl"];

/// The extensions of Java's stores, and the words in the names of those that have another or none.
const JAVA_EXTENSIONS: [&str; 6] = ["jks", "p12", "pfx", "pkcs12", "keystore", "ks"];
const JAVA_WORDS: [&str; 2] = ["cacerts", "trust"];

/// A larger file is no store.
const STORE_MAX: u64 = 4 << 20;

/// The certificate of an authority.
pub(super) struct Authority {
    pub(super) der: Vec<u8>,
    pub(super) pem: String,
}

impl Authority {
    pub(super) fn new(der: &[u8]) -> Authority {
        let lines = String::from_iter(der.chunks(48).map(|line| BASE64_STANDARD.encode(line) + "\n"));
        let pem = format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n");
        Authority { der: der.to_vec(), pem }
    }

    pub(super) fn is_in(&self, bundle: &[u8]) -> bool {
        memchr::memmem::find(bundle, self.pem.as_bytes()).is_some()
    }

    pub(super) fn appended_to(&self, bundle: &[u8]) -> Vec<u8> {
        [bundle, b"\n", self.pem.as_bytes()].concat()
    }

    /// The stores below a folder, each with its content and this authority. The subfolders that are `searched` by
    /// themselves are left out. Links are not followed: they could lead out of an image.
    pub(super) fn added_below(&self, top: &Path, searched: &BTreeSet<PathBuf>) -> BTreeMap<PathBuf, Vec<u8>> {
        let (mut found, mut folders) = (BTreeMap::new(), VecDeque::from([top.to_owned()]));
        for _ in 0..FOLDERS_MAX {
            let Some(folder) = folders.pop_front() else { break };
            for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
                let (path, Ok(kind)) = (entry.path(), entry.file_type()) else { continue };
                let is_skipped =
                    || searched.contains(&path) || path.ends_with(".git") || path.ends_with("results/runs");
                if kind.is_dir() && !is_skipped() {
                    folders.push_back(path);
                } else if kind.is_file()
                    && let Some(content) = self.added_to(&path)
                {
                    found.insert(path, content);
                }
            }
        }
        found
    }

    /// The content of a file with this authority, if the file is a store.
    fn added_to(&self, path: &Path) -> Option<Vec<u8>> {
        let name = path.file_name()?.to_str()?.to_lowercase();
        let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
        let read =
            || fs::metadata(path).ok().filter(|it| it.len() < STORE_MAX).and_then(|_| fs::read(path).ok());
        if ["pem", "crt"].contains(&extension) {
            read().filter(|text| is_bundle(text)).map(|text| self.appended_to(&text))
        } else if JAVA_EXTENSIONS.contains(&extension) || JAVA_WORDS.iter().any(|word| name.contains(word)) {
            key_store::with_certificate(&read()?, &self.der)
        } else {
            None
        }
    }
}

/// Whether a file has several root certificates. The chain that a server shows has at most one.
fn is_bundle(text: &[u8]) -> bool {
    let all = CertificateDer::pem_slice_iter(text).map_while(Result::ok);
    all.filter(|it| is_self_signed(it)).nth(1).is_some()
}

/// The folders of this machine in which any process may find stores. Some do not exist.
pub(super) fn usual_folders() -> Vec<PathBuf> {
    let listed = |name| Vec::from_iter(env::split_paths(&env::var_os(name).unwrap_or_default()));
    let mut installations = ["JAVA_HOME", "VIRTUAL_ENV", "CONDA_PREFIX"].map(listed).concat();
    installations.extend(listed("PATH").iter().filter_map(|bin| bin.parent()).map(Path::to_owned));
    let java = programs::find_in(&env::var("PATH").unwrap_or_default(), "java");
    installations
        .extend(java.and_then(|java| Some(java.canonicalize().ok()?.parent()?.parent()?.to_owned())));
    installations.extend(listed("PYENV_ROOT").iter().flat_map(|root| expand(root, "versions/*")));
    let home = env::home_dir().unwrap_or_default();
    installations.extend(INSTALLATIONS.iter().flat_map(|it| expand(&home, it.trim_start_matches("~/"))));

    let mut folders = [OF_SYSTEM.map(PathBuf::from).to_vec(), listed("PYTHONPATH")].concat();
    for installation in installations.iter().filter(|it| it.is_absolute()) {
        folders.extend(IN_INSTALLATION.iter().flat_map(|pattern| expand(installation, pattern)));
    }
    folders
}

/// The paths that a pattern stands for, starting at a folder.
fn expand(start: &Path, pattern: &str) -> Vec<PathBuf> {
    let mut paths = vec![start.to_owned()];
    for part in Path::new(pattern) {
        paths = if part == "*" {
            paths.iter().flat_map(fs::read_dir).flatten().flatten().map(|entry| entry.path()).collect()
        } else {
            paths.iter().map(|path| path.join(part)).collect()
        };
    }
    paths
}
