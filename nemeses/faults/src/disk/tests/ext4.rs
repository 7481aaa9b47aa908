//! Holds the faulty disk against a real ext4. Random sequences of file operations run on both, and then the power
//! fails. Neither may break a guarantee, and whatever ext4 loses, the faulty disk must be able to lose too.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::fcntl::{FallocateFlags, fallocate};
use nix::mount::{MsFlags, mount, umount};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::syncfs;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use squall_testkit::{has, has_fuse, has_root, skip};

use super::Bench;

/// The first three files exist, with their data on disk, before a sequence begins.
const FILES: [&str; 5] = ["x/a", "x/b", "y/c", "x/d", "y/e"];
const FOLDERS: [&str; 2] = ["x", "y"];
const FIRST_BYTES: usize = 6_000;

/// The number of seeds with which a torn power failure is tried.
const TEARINGS: u64 = 60;

#[derive(Clone, Copy, Debug)]
enum Step {
    Create(&'static str),
    /// Writes this many bytes at this offset.
    Write(&'static str, usize, u64),
    Append(&'static str),
    Truncate(&'static str, u64),
    Allocate(&'static str, i64),
    Rename(&'static str, &'static str),
    Link(&'static str, &'static str),
    Remove(&'static str),
    Fsync(&'static str),
    Fdatasync(&'static str),
    SyncFolder(&'static str),
    Syncfs,
}

/// The content of each file that exists.
type State = BTreeMap<&'static str, Vec<u8>>;

fn random_step(rng: &mut ChaCha8Rng) -> Step {
    let [one, other] = [(); 2].map(|()| FILES[rng.random_range(0..FILES.len())]);
    match rng.random_range(0..26) {
        0..2 => Step::Create(one),
        2..7 => Step::Write(
            one,
            [10, 4_096][rng.random_range(0..2)],
            [0, 100, 4_096, 20_000][rng.random_range(0..4)],
        ),
        7..9 => Step::Append(one),
        9 => Step::Truncate(one, [0, 100, 9_000][rng.random_range(0..3)]),
        10 => Step::Allocate(one, 30_000),
        11..15 => Step::Rename(one, other),
        15 => Step::Link(one, other),
        16 => Step::Remove(one),
        17..20 => Step::Fsync(one),
        20..24 => Step::Fdatasync(one),
        24 => Step::SyncFolder(FOLDERS[rng.random_range(0..2)]),
        _ => Step::Syncfs,
    }
}

/// Performs a step, which writes bytes of the value `byte`. It fails if a file is missing, or is in the way.
fn perform(step: Step, byte: u8, root: &Path, sync_all: &dyn Fn()) -> std::io::Result<()> {
    let open = |name| File::options().write(true).open(root.join(name));
    match step {
        Step::Create(name) => File::create_new(root.join(name)).map(drop),
        Step::Write(name, length, offset) => open(name)?.write_all_at(&vec![byte; length], offset),
        Step::Append(name) => open(name)?.write_all_at(&[byte; 300], fs::metadata(root.join(name))?.len()),
        Step::Truncate(name, length) => open(name)?.set_len(length),
        Step::Allocate(name, length) => Ok(fallocate(open(name)?, FallocateFlags::empty(), 0, length)?),
        Step::Rename(from, to) => fs::rename(root.join(from), root.join(to)),
        Step::Link(from, to) => fs::hard_link(root.join(from), root.join(to)),
        Step::Remove(name) => fs::remove_file(root.join(name)),
        Step::Fsync(name) => open(name)?.sync_all(),
        Step::Fdatasync(name) => open(name)?.sync_data(),
        Step::SyncFolder(name) => File::open(root.join(name))?.sync_all(),
        Step::Syncfs => {
            sync_all();
            Ok(())
        }
    }
}

fn state(root: &Path) -> State {
    FILES.into_iter().filter_map(|name| Some((name, fs::read(root.join(name)).ok()?))).collect()
}

/// The guarantees of POSIX and ext4 after a sequence: which names and contents were synced, and not changed since.
struct Guarantees {
    /// The file behind each name.
    files: BTreeMap<&'static str, usize>,
    /// For each file, whether its content is on disk.
    is_saved: Vec<bool>,
    /// For each name that was changed since it was synced, whether that change created its file.
    unsaved_names: BTreeMap<&'static str, bool>,
}

impl Guarantees {
    fn after(steps: &[Step]) -> Guarantees {
        let files = FILES.into_iter().zip(0..3).collect();
        let mut all = Guarantees { files, is_saved: vec![true; 3], unsaved_names: BTreeMap::new() };
        steps.iter().for_each(|&step| all.add(step));
        all
    }

    fn add(&mut self, step: Step) {
        let Guarantees { files, is_saved, unsaved_names } = self;
        match step {
            Step::Create(name) => {
                files.insert(name, is_saved.len());
                is_saved.push(false);
                unsaved_names.insert(name, true);
            }
            Step::Write(name, ..)
            | Step::Append(name)
            | Step::Truncate(name, _)
            | Step::Allocate(name, _) => {
                is_saved[files[name]] = false;
            }
            Step::Rename(from, to) if files.get(from) == files.get(to) => {}
            Step::Rename(from, to) | Step::Link(from, to) => {
                files.insert(to, files[from]);
                unsaved_names.insert(to, false);
                if matches!(step, Step::Rename(..)) {
                    self.add(Step::Remove(from));
                }
            }
            Step::Remove(name) => {
                files.remove(name);
                unsaved_names.insert(name, false);
            }
            // On ext4, fsync saves the names of its file, and fdatasync its creation.
            Step::Fsync(name) | Step::Fdatasync(name) => {
                let (file, is_full) = (files[name], matches!(step, Step::Fsync(_)));
                is_saved[file] = true;
                unsaved_names.retain(|name, is_new| files.get(name) != Some(&file) || !(is_full || *is_new));
            }
            Step::SyncFolder(folder) => unsaved_names.retain(|name, _| !name.starts_with(folder)),
            Step::Syncfs => {
                is_saved.fill(true);
                unsaved_names.clear();
            }
        }
    }

    #[track_caller]
    fn assert_kept(&self, written: &State, found: &State, context: &str) {
        for name in FILES.into_iter().filter(|name| !self.unsaved_names.contains_key(name)) {
            assert_eq!(found.contains_key(name), written.contains_key(name), "the name {name} {context}");
            let is_saved = self.files.get(name).is_some_and(|&file| self.is_saved[file]);
            assert!(!is_saved || found.get(name) == written.get(name), "the content of {name} {context}");
        }
    }
}

/// Runs a sequence in a new folder. Returns the steps that succeeded, and the state that programs see then.
fn run(steps: &[Step], root: &Path, sync_all: &dyn Fn()) -> (Vec<Step>, State) {
    FOLDERS.iter().for_each(|folder| fs::create_dir_all(root.join(folder)).unwrap());
    (200..)
        .zip(&FILES[..3])
        .for_each(|(byte, name)| fs::write(root.join(name), [byte; FIRST_BYTES]).unwrap());
    sync_all();
    let done = steps.iter().zip(1..).filter(|&(&step, byte)| perform(step, byte, root, sync_all).is_ok());
    (done.map(|(&step, _)| step).collect(), state(root))
}

/// An ext4 file system in an image file.
struct Ext4 {
    folder: tempfile::TempDir,
}

impl Ext4 {
    /// Mounts it in a new namespace of the calling thread. `None` if this machine cannot, which skips the test.
    fn new_or_skip() -> Option<Ext4> {
        if !(has_root() && has_fuse() && has(&["mkfs.ext4", "mount"])) {
            return None;
        }
        if unshare(CloneFlags::CLONE_NEWNS).is_err() {
            skip("it may not mount file systems");
            return None;
        }
        mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>).unwrap();
        let ext4 = Ext4 { folder: tempfile::tempdir().unwrap() };
        // In memory, because every fsync of the sequences reaches the image.
        mount(Some("tmpfs"), ext4.folder.path(), Some("tmpfs"), MsFlags::empty(), None::<&str>).unwrap();
        fs::create_dir(ext4.root()).unwrap();
        let mut format = Command::new("mkfs.ext4");
        format.env("PATH", "/usr/sbin:/sbin:/usr/bin:/bin").args(["-q", "-b", "4096"]);
        assert!(format.arg(ext4.folder.path().join("image")).arg("32M").output().unwrap().status.success());
        if !ext4.mount() {
            skip("there is no loop device");
            return None;
        }
        Some(ext4)
    }

    fn root(&self) -> PathBuf {
        self.folder.path().join("root")
    }

    fn mount(&self) -> bool {
        let image = self.folder.path().join("image");
        Command::new("mount").args(["-o", "loop"]).arg(image).arg(self.root()).status().unwrap().success()
    }

    /// Returns the steps that succeeded, and the states before and after the power failure.
    fn crash_after(&self, steps: &[Step]) -> (Vec<Step>, State, State) {
        let (root, folder) = (File::open(self.root()).unwrap(), self.root().join("sequence"));
        let (done, written) = run(steps, &folder, &|| syncfs(&root).unwrap());
        crate::sys::crash_ext4(&root).unwrap();
        drop(root);
        umount(&self.root()).unwrap();
        assert!(self.mount());
        let found = state(&folder);
        fs::remove_dir_all(folder).unwrap();
        (done, written, found)
    }
}

impl Drop for Ext4 {
    fn drop(&mut self) {
        let _ = (umount(&self.root()), umount(self.folder.path()));
    }
}

/// The states of the faulty disk before and after a power failure.
fn crash_after(bench: &Bench, steps: &[Step], tearing: Option<u64>) -> (State, State) {
    let folder = bench.path("sequence");
    let (_, written) = run(steps, &folder, &|| bench.disk().lock().tree.save_all());
    bench.lose(tearing);
    let found = state(&folder);
    fs::remove_dir_all(folder).unwrap();
    (written, found)
}

/// Regression: every fsync and fdatasync saved all earlier renames, which ext4 loses if the file was only overwritten.
#[test]
fn the_disk_keeps_what_ext4_guarantees_and_can_lose_what_ext4_loses() {
    let Some(ext4) = Ext4::new_or_skip() else { return };
    let long = std::env::var("SQUALL_LONG").ok().map(|seed| seed.parse().unwrap_or(1));
    let (bench, rng) = (Bench::new(), &mut ChaCha8Rng::seed_from_u64(long.unwrap_or(0)));
    let random = |_| Vec::from_iter((0..rng.random_range(2..12)).map(|_| random_step(rng)));
    let unsynced = vec![Step::Rename("x/a", "x/d"), Step::Write("x/b", 10, 0), Step::Fdatasync("x/b")];
    // The new size is committed before the rename, so the fdatasync has nothing to commit.
    let grown =
        vec![Step::Append("y/c"), Step::SyncFolder("y"), Step::Rename("y/c", "x/d"), Step::Fdatasync("x/d")];
    let sequences =
        Vec::from_iter((2..if long.is_some() { 2_000 } else { 30 }).map(random).chain([unsynced, grown]));
    let mut losses = 0;
    for (steps, seed) in sequences.iter().zip(0..) {
        let (done, written, on_ext4) = ext4.crash_after(steps);
        let guarantees = Guarantees::after(&done);
        guarantees.assert_kept(&written, &on_ext4, &format!("on ext4 after {done:?}"));
        let on_ours = |tearing| {
            let (seen, found) = crash_after(&bench, steps, tearing);
            assert!(seen == written, "programs see other files after {done:?}");
            guarantees.assert_kept(&written, &found, &format!("with tearing {tearing:?} after {done:?}"));
            found
        };
        let first = [None, Some(seed)].map(on_ours);
        for name in FILES.into_iter().filter(|name| on_ext4.get(name) != written.get(name)) {
            let mut all = first.iter().cloned().chain((0..TEARINGS).map(|seed| on_ours(Some(seed))));
            assert!(
                all.any(|found| found.get(name) != written.get(name)),
                "only ext4 loses {name} after {done:?}"
            );
            losses += 1;
        }
    }
    println!(
        "{} sequences; ext4 lost {losses} names or contents, and so did the faulty disk",
        sequences.len()
    );
    assert!(losses > 0, "the crash of ext4 had no effect");
}

/// Regression: a full disk dropped pages of a memory map when they were written back. PySyncObj then could not read its
/// journal, which cannot happen on ext4.
#[test]
fn a_full_disk_keeps_every_store_to_a_memory_map_that_completed() {
    const PAGES: usize = 64;
    if !has(&["python3"]) {
        return;
    }
    let Some(ext4) = Ext4::new_or_skip() else { return };
    let bench = Bench::new();
    // Stores a byte in each page of a sparse file on a full disk. Returns the numbers of the stores that completed, and
    // of those that the file has afterwards.
    let store = |file: PathBuf, fill: &dyn Fn()| {
        let script = "import mmap, os, sys\nm = mmap.mmap(os.open(sys.argv[1], os.O_RDWR), 0)\n\
                      for at in range(0, len(m), 4096): m[at] = 1; os.write(1, b'.')";
        File::create(&file).unwrap().set_len(PAGES as u64 * 4096).unwrap();
        fill();
        let completed =
            Command::new("python3").args(["-c", script]).arg(&file).output().unwrap().stdout.len();
        File::open(&file).unwrap().sync_all().unwrap();
        (completed, fs::read(&file).unwrap().iter().filter(|&&byte| byte == 1).count())
    };

    let (completed, kept) = store(ext4.root().join("map"), &|| {
        let mut filler = File::create(ext4.root().join("filler")).unwrap();
        while filler.write_all(&[1; 4096]).is_ok() {}
        filler.set_len(filler.metadata().unwrap().len() - 8 * 4096).unwrap();
    });
    assert!((1..PAGES).contains(&completed), "ext4 ends the process with SIGBUS, after {completed} stores");
    assert_eq!(kept, completed);

    assert_eq!(store(bench.path("map"), &|| _ = bench.fail("room=0MiB")), (PAGES, PAGES));
}
