//! The programs and libraries of a run, each with the pause points that this run uses.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::ops::Range;

use squall_history::pauses::Choice;
use squall_node::agent::points::{Code, functions_of_stopped};
use squall_node::procfs::Mapping;

use super::blocks;
use crate::chance::mix;
use crate::tracee::Tid;

/// A run uses about this many bytes of a file's functions, which its seed chooses. The first hit of each point costs a
/// stop, and a run has time to pause at only some hundred points anyway.
const CODE_MAX: u64 = 512 << 10;

/// The number of frames that stand for a place.
const FRAMES_MAX: usize = 6;

/// The dynamic linker runs before a program has a second thread.
const LINKERS: [&str; 2] = ["ld-linux", "ld-musl"];

pub(super) struct CodeFile {
    pub(super) code: Code,
    /// The names by which `--pauses` can choose it.
    names: Vec<String>,
    pub(super) is_go: bool,
    /// The functions that have points, in the order of their addresses.
    pub(super) functions: Vec<Function>,
    /// The points that `--pauses` names one by one.
    pub(super) named: BTreeSet<u64>,
    pub(super) reached: RefCell<BTreeSet<u64>>,
    pub(super) paused: RefCell<BTreeSet<u64>>,
}

pub(super) struct Function {
    pub(super) range: Range<u64>,
    pub(super) bytes: Vec<u8>,
    pub(super) points: Vec<u64>,
}

impl CodeFile {
    /// The file of a thread's mapping; `None` if it has no points that are chosen.
    pub(super) fn open(
        thread: Tid,
        program: &str,
        mapping: &Mapping,
        choices: &[Choice],
        seed: u64,
    ) -> Option<CodeFile> {
        let name = mapping.path.rsplit('/').next()?;
        // A program may have been started through a symbolic link, as Debian's `redis-server` is.
        let is_program =
            fs::read_link(thread.procfs().path("exe")).is_ok_and(|it| it.as_os_str() == &*mapping.path);
        let names =
            Vec::from_iter([name].into_iter().chain(is_program.then_some(program)).map(str::to_owned));
        let is_whole = choices.iter().any(|choice| match choice {
            Choice::All => !LINKERS.iter().any(|linker| name.starts_with(linker)),
            Choice::Files(start) => names.iter().any(|name| name.starts_with(start)),
            Choice::None | Choice::Point(..) => false,
        });
        let mut named = BTreeSet::from_iter(choices.iter().filter_map(|choice| match choice {
            Choice::Point(file, address) if file == name => Some(*address),
            _ => None,
        }));
        if !is_whole && named.is_empty() {
            return None;
        }
        let code = Code::open(&mapping.path, open_mapped(thread, mapping)?)?;
        let (all, is_go) = (code.functions(), code.is_go());
        let size = all.iter().map(|range| range.end - range.start).sum::<u64>().max(1);
        let function = |range: Range<u64>| {
            let is_drawn = is_whole
                && mix(seed, range.start) % size < CODE_MAX
                && !(is_go && code.is_go_runtime(range.start));
            let bytes =
                (is_drawn || named.range(range.clone()).next().is_some()).then(|| code.bytes(&range))??;
            let mut points = blocks::points(range.start, bytes);
            points.retain(|point| is_drawn || named.contains(point));
            (!points.is_empty()).then(|| Function { range, bytes: bytes.to_vec(), points })
        };
        let functions = Vec::from_iter(all.into_iter().filter_map(function));
        named.retain(|point| functions.iter().any(|function| function.points.contains(point)));
        let (reached, paused) = Default::default();
        Some(CodeFile { is_go, code, names, functions, named, reached, paused })
    }

    /// The original code from a point to the end of its function; `None` if the address is no point.
    pub(super) fn code_at(&self, address: u64) -> Option<&[u8]> {
        let function = self.functions.get(self.functions.partition_point(|it| it.range.end <= address))?;
        function.points.binary_search(&address).ok()?;
        Some(&function.bytes[(address - function.range.start) as usize..])
    }

    /// Whether this file is, or has, what an item of `--pauses` asks for.
    pub(super) fn serves(&self, choice: &Choice) -> bool {
        match choice {
            Choice::None | Choice::All => true,
            Choice::Files(start) => self.names.iter().any(|name| name.starts_with(start)),
            Choice::Point(file, address) => file == self.code.name() && self.named.contains(address),
        }
    }
}

/// The functions on a thread's stack, unless the supervisor cannot open all its code.
pub(super) fn stack(thread: Tid) -> Option<String> {
    let code = thread.procfs().code_mappings().ok()?;
    let functions =
        code.iter().all(|it| open_mapped(thread, it).is_some()).then(|| functions_of_stopped(thread.0))?;
    (!functions.is_empty()).then(|| functions[..functions.len().min(FRAMES_MAX)].join(" < "))
}

/// Opens the file of a mapping, unless it is on a FUSE file system, whose server cannot answer while the supervisor
/// waits.
fn open_mapped(thread: Tid, mapping: &Mapping) -> Option<File> {
    let (major, minor) = mapping.id.split(' ').next()?.split_once(':')?;
    let device = format!("{}:{}", u32::from_str_radix(major, 16).ok()?, u32::from_str_radix(minor, 16).ok()?);
    let is_fuse = |mount: &str| mount.split(' ').nth(2) == Some(&device) && mount.contains(" - fuse");
    if thread.procfs().read("mountinfo").ok()?.lines().any(is_fuse) {
        return None;
    }
    // After chroot(2), the path of a mapping begins with that of the root.
    let root = thread.procfs().path("root");
    let path = std::path::Path::new(&mapping.path);
    File::open(root.join(path.strip_prefix(fs::read_link(&root).ok()?).ok()?)).ok()
}
