//! Finds the private key of a certificate among the files of the node that has shown it. Keys stay in memory.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Shutdown};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, thread};

use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SigningKey};
use squall_history::parallel::Locked as _;

use crate::agent::process_table;
use crate::isolation::mounts::SHARED;
use crate::procfs::Process;
use crate::tls::has_locked_key;
use crate::wiring::{Wiring, is_outside, numbered};
use crate::{outside, supervision};

/// The limits of a search: the number of paths, and the size of a file.
const PATHS_MAX: usize = 30_000;
const FILE_MAX: u64 = 256 << 10;
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// Folders that are not searched, because they hold programs.
const SKIPPED: [&str; 12] = [
    "proc",
    "sys",
    "dev",
    "bin",
    "sbin",
    "include",
    "doc",
    "man",
    "locale",
    "zoneinfo",
    "node_modules",
    "site-packages",
];

type Key = Arc<dyn SigningKey>;

pub(in crate::agent::points) struct Keys {
    wiring: Wiring,
    /// The arguments and variables with which the node's processes were started. Some servers overwrite their own.
    pub(in crate::agent::points) words: Arc<Mutex<BTreeSet<String>>>,
    /// The results of earlier searches, by certificate.
    found: Mutex<BTreeMap<Vec<u8>, Option<Key>>>,
}

fn socket_of(node: &str) -> PathBuf {
    Path::new(SHARED).join(format!(".{node}-keys"))
}

impl Keys {
    pub(super) fn new(wiring: &Wiring) -> Keys {
        Keys { wiring: wiring.clone(), words: Arc::default(), found: Mutex::default() }
    }

    /// Searches for the other agents of the cell, from now on. `node` is this node's numbered name.
    pub(in crate::agent::points) fn serve(&self, node: &str) -> io::Result<()> {
        let (path, words) = (socket_of(node), self.words.clone());
        // An earlier cluster in this cell may have left it.
        let _ = fs::remove_file(&path);
        let listener = UnixListener::bind(&path)?;
        fs::set_permissions(path, fs::Permissions::from_mode(0o600))?;
        let answer = move |mut agent: UnixStream| {
            let (certificate, words) = (read(&agent)?, words.locked().clone());
            agent.write_all(&search(&certificate, &process_table::target_pids(), &words).unwrap_or_default())
        };
        // An agent that gets no answer reports that the key is missing.
        let serve = move || listener.incoming().map_while(Result::ok).for_each(|agent| _ = answer(agent));
        thread::Builder::new().name("keys".into()).spawn(serve).map(drop)
    }

    /// A chain with its key. That is sought on the node with the address `owner`, and then among the caller's files.
    pub(super) fn of(
        &self,
        chain: &[CertificateDer<'static>],
        owner: Option<IpAddr>,
        caller: i32,
    ) -> Option<CertifiedKey> {
        let certificate = chain.first()?;
        let ask = || {
            if owner.is_some_and(is_outside) {
                return outside::server_key();
            }
            let mut agent = UnixStream::connect(socket_of(&numbered(self.wiring.owner(owner?)?))).ok()?;
            agent.write_all(certificate).and_then(|()| agent.shutdown(Shutdown::Write)).ok()?;
            read(&agent).ok().filter(|file| !file.is_empty())
        };
        let words = self.words.locked().clone();
        let find = || key_in(&ask().or_else(|| search(certificate, &[caller], &words))?, certificate);
        let key = self.found.locked().entry(certificate.to_vec()).or_insert_with(find).clone()?;
        Some(CertifiedKey::new(chain.to_vec(), key))
    }

    /// Whether a caller's files have a key that needs a password, apart from that of an authority.
    pub(super) fn has_locked_key(&self, caller: i32) -> bool {
        let words = self.words.locked().clone();
        let is_wanted = |path: &Path, file: &[u8]| has_locked_key(file) && !is_of_authority(path);
        let find = || search_files(&Process::of(caller), &words, &[], &mut BTreeSet::new(), is_wanted);
        supervision::directly(find).is_ok_and(|file| file.is_some())
    }
}

/// Whether a file has a name such as `ca.key` or `rootCA-key.pem`.
fn is_of_authority(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    name.split(['.', '-', '_']).any(|word| ["ca", "cakey", "rootca"].contains(&word))
}

fn read(agent: &UnixStream) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    agent.set_read_timeout(Some(ANSWER_WITHIN))?;
    agent.take(FILE_MAX).read_to_end(&mut bytes).map(|_| bytes)
}

/// The key of a certificate, if a file in PEM or DER has it.
fn key_in(file: &[u8], certificate: &[u8]) -> Option<Key> {
    let keys = PrivateKeyDer::pem_slice_iter(file)
        .map_while(Result::ok)
        .chain(PrivateKeyDer::try_from(file).map(|key| key.clone_key()));
    let fits =
        |key: &Key| key.public_key().is_some_and(|it| memchr::memmem::find(certificate, &it).is_some());
    keys.filter_map(|key| any_supported_type(&key).ok()).find(fits)
}

/// The content of the file with the key of a certificate.
fn search(certificate: &[u8], pids: &[i32], words: &BTreeSet<String>) -> Option<Vec<u8>> {
    if let Some(word) = words.iter().find(|word| key_in(word.as_bytes(), certificate).is_some()) {
        return Some(word.clone().into_bytes());
    }
    let mut seen = BTreeSet::new();
    let has_key = |_: &Path, file: &[u8]| key_in(file, certificate).is_some();
    // The number of files must not change the course of a deterministic run.
    supervision::directly(|| {
        pids.iter().find_map(|&pid| search_files(&Process::of(pid), words, &["tmp", ""], &mut seen, has_key))
    })
    .ok()?
}

/// Searches the files that a process or its configuration names, their folders, its working directory, and then the
/// `further` folders of its root.
fn search_files(
    process: &Process,
    words: &BTreeSet<String>,
    further: &[&str],
    seen: &mut BTreeSet<(u64, u64)>,
    is_wanted: impl Fn(&Path, &[u8]) -> bool,
) -> Option<Vec<u8>> {
    let (root, identity) = (process.path("root"), |it: fs::Metadata| (it.dev(), it.ino()));
    let paths =
        |text: &str| {
            let words = text
                .split(|c: char| c.is_whitespace() || "=,:;\"'&".contains(c))
                .filter(|it| it.contains(['/', '.']));
            Vec::from_iter(words.map(|word| {
                word.strip_prefix('/').map_or(process.path("cwd").join(word), |it| root.join(it))
            }))
        };
    let named = Vec::from_iter(
        words.iter().chain(&process.words("cmdline").unwrap_or_default()).flat_map(|word| paths(word)),
    );
    let folders = Vec::from_iter(
        named.iter().filter(|path| path.is_file()).filter_map(|path| path.parent().map(Path::to_owned)),
    );
    let further = Vec::from_iter(further.iter().map(|folder| root.join(folder)));
    let mut queue = VecDeque::from([named, vec![process.path("cwd")], folders, further].concat());
    // The root is searched only if it is that of an image.
    seen.extend(fs::metadata("/").map(identity));
    while let Some(path) = queue.pop_front().filter(|_| seen.len() < PATHS_MAX) {
        let Some(metadata) = fs::metadata(&path).ok().filter(|it| seen.insert(identity(it.clone()))) else {
            continue;
        };
        if metadata.is_dir() && !SKIPPED.iter().any(|name| path.ends_with(name)) {
            let entries = fs::read_dir(&path).into_iter().flatten().flatten().take(PATHS_MAX);
            let is_visible = |it: &fs::DirEntry| !it.file_name().as_encoded_bytes().starts_with(b".");
            let is_inside = |it: &PathBuf| !it.is_symlink() || !it.is_dir();
            queue.extend(BTreeSet::from_iter(
                entries.filter(is_visible).map(|it| it.path()).filter(is_inside),
            ));
        } else if metadata.is_file()
            && (1..FILE_MAX).contains(&metadata.len())
            && let Ok(file) = fs::read(&path)
        {
            if is_wanted(&path, &file) {
                return Some(file);
            }
            let lines = str::from_utf8(&file).unwrap_or_default().lines();
            let named = lines.filter(|line| line.contains(".key") || line.contains(".pem")).flat_map(paths);
            named.filter(|path| path.is_file()).for_each(|path| queue.push_front(path));
        }
    }
    None
}
