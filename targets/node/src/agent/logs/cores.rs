//! Lets the target's processes dump core, and moves the first dump of a node into its log folder.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::resource::{Resource, getrlimit, setrlimit};

use super::data::copy_file;

/// The kernel cuts a dump off at this size.
const CORE_MAX: u64 = 256 << 20;

const COPY_MAX: Duration = Duration::from_secs(10);

/// The file name prefix of core dumps, if the kernel writes them into the working directory of the process. Dumps that
/// go to a program or to a fixed folder are left to the machine's own settings.
fn prefix() -> Option<String> {
    let pattern = fs::read_to_string("/proc/sys/kernel/core_pattern").ok()?;
    let prefix = pattern.trim().split('%').next()?;
    (prefix.starts_with("core") && !pattern.contains('/')).then(|| prefix.to_owned())
}

/// Sets the limit on dumps that processes inherit from the agent.
fn set_limit(bytes: u64) {
    if let Ok((_, hard)) = getrlimit(Resource::RLIMIT_CORE) {
        let _ = setrlimit(Resource::RLIMIT_CORE, bytes.min(hard), hard);
    }
}

/// Lets the processes that are started from now on dump core.
pub(in crate::agent) fn allow() {
    if prefix().is_some() {
        set_limit(CORE_MAX);
    }
}

/// After a crash, removes core dumps from the data directory, where the target and the file faults would otherwise see
/// them. The first dump is kept as `core` in the log folder.
pub(in crate::agent) fn collect(data: &Path, logs: &Path) {
    let Some(prefix) = prefix() else { return };
    for entry in fs::read_dir(data).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(&prefix) && is_dump(&entry.path()) {
            if !logs.join("core").exists() {
                let _ = copy_file(&entry.path(), &logs.join("core"), CORE_MAX, Instant::now() + COPY_MAX);
            }
            let _ = fs::remove_file(entry.path());
            set_limit(0);
        }
    }
}

/// Whether a file is an ELF file of the type `ET_CORE`.
fn is_dump(path: &Path) -> bool {
    use std::io::Read as _;
    let mut header = [0; 18];
    let is_read =
        path.is_file() && fs::File::open(path).and_then(|mut file| file.read_exact(&mut header)).is_ok();
    is_read && header.starts_with(b"\x7fELF") && u16::from_ne_bytes([header[16], header[17]]) == 4
}
