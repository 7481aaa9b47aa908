//! Tests of the faulty file system through a real FUSE mount, with and without root.

mod ext4;

use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use nix::fcntl::{FallocateFlags, Flock, FlockArg, fallocate};
use nix::libc;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::Whence;
use squall_testkit::{has, has_fuse, tries};

use super::super::testnet;
use super::server::Mounted;
use super::*;

/// Runs a test in namespaces of its own, if it may mount a disk there.
fn in_namespaces(test: &str, body: impl FnOnce()) {
    if has_fuse() {
        testnet::in_namespaces(test, body);
    }
}

/// A test fixture: a faulty disk that is mounted on a temporary directory.
struct Bench {
    mounted: Option<Mounted>,
    folder: tempfile::TempDir,
}

impl Bench {
    fn new() -> Bench {
        let folder = tempfile::tempdir().unwrap();
        let mounted = Mounted::new(folder.path(), 0).unwrap();
        Bench { mounted: Some(mounted), folder }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn file(&self, name: &str, bytes: &[u8]) -> File {
        let path = self.path(name);
        let mut file =
            File::options().read(true).write(true).create(true).truncate(false).open(path).unwrap();
        file.write_all(bytes).unwrap();
        file
    }

    fn read(&self, name: &str) -> Option<Vec<u8>> {
        fs::read(self.path(name)).ok()
    }

    fn fail(&self, profile: &str) -> Counts {
        let profile = if profile.is_empty() { DiskProfile::default() } else { profile.parse().unwrap() };
        self.disk().set(profile, 1)
    }

    fn disk(&self) -> &state::Disk {
        &self.mounted.as_ref().unwrap().disk
    }

    /// Waits until a call has been delayed for 50 ms.
    fn until_held(&self) {
        while self.disk().lock().waiting.is_empty() {
            std::thread::sleep(Duration::from_millis(1));
        }
        std::thread::sleep(Duration::from_millis(50));
    }

    /// Simulates a power failure as the agent does: flushes the page cache to the disk, then drops unsaved data.
    fn lose(&self, tearing: Option<u64>) -> Lost {
        flush_maps(self.folder.path()).unwrap();
        self.disk().lose(tearing)
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        // Unmount first, so that the folder can be deleted.
        self.mounted = None;
    }
}

#[test]
fn only_data_that_was_not_fsynced_is_lost() {
    in_namespaces("disk::tests::only_data_that_was_not_fsynced_is_lost", || {
        let bench = Bench::new();
        let mut file = bench.file("f", b"saved");
        file.sync_all().unwrap();
        file.write_all(b" and not").unwrap();
        bench.file("g", b"never");
        assert_eq!(bench.read("f").unwrap(), b"saved and not", "programs see what was written");
        drop(file);
        let lost = bench.lose(None);
        assert_eq!((lost.bytes, lost.files, lost.names, lost.survived), (13 + 5, 2, 1, 0));
        assert_eq!((bench.read("f").unwrap(), bench.read("g")), (b"saved".to_vec(), None));
        assert_eq!(fs::metadata(bench.path("f")).unwrap().len(), 5);
        assert_eq!(bench.lose(None), Lost::default());

        // Try each way of making data durable.
        for (name, flags) in [("sync", libc::O_SYNC), ("dsync", libc::O_DSYNC)] {
            let mut options = OpenOptions::new();
            let mut file =
                options.write(true).create(true).custom_flags(flags).open(bench.path(name)).unwrap();
            file.write_all(b"at once").unwrap();
        }
        bench.file("data", b"fdatasync").sync_data().unwrap();
        fs::create_dir(bench.path("d")).unwrap();
        bench.file("d/f", b"lost").flush().unwrap();
        File::open(bench.path("d")).unwrap().sync_all().unwrap();
        bench.lose(None);
        assert_eq!(bench.read("sync").unwrap(), b"at once");
        assert_eq!(bench.read("dsync").unwrap(), b"at once");
        assert_eq!(bench.read("data").unwrap(), b"fdatasync");
        assert_eq!(bench.read("d/f").unwrap(), b"", "the name is saved with its directory, the data is not");

        // O_DIRECT bypasses the kernel's page cache but not the disk's cache, so the data is not durable.
        let direct =
            OpenOptions::new().write(true).custom_flags(libc::O_DIRECT).open(bench.path("sync")).unwrap();
        let aligned: Vec<u8> = vec![b'x'; 8192];
        let start = aligned.as_ptr().align_offset(512);
        direct.write_all_at(&aligned[start..start + 4096], 0).unwrap();
        drop(direct);
        assert_eq!(bench.read("sync").unwrap(), [b'x'; 4096]);
        bench.lose(None);
        assert_eq!(bench.read("sync").unwrap(), b"at once");
    });
}

#[test]
fn the_faulty_disk_behaves_as_a_file_system() {
    in_namespaces("disk::tests::the_faulty_disk_behaves_as_a_file_system", || {
        let bench = Bench::new();
        // A rename replaces the destination atomically.
        bench.file("f", b"old").sync_all().unwrap();
        bench.file("f.new", b"new").sync_all().unwrap();
        fs::rename(bench.path("f.new"), bench.path("f")).unwrap();
        assert_eq!(bench.read("f").unwrap(), b"new");
        bench.lose(None);
        assert_eq!(
            (bench.read("f").unwrap(), bench.read("f.new").unwrap()),
            (b"old".to_vec(), b"new".to_vec())
        );
        fs::rename(bench.path("f.new"), bench.path("f")).unwrap();
        File::open(bench.folder.path()).unwrap().sync_all().unwrap();
        bench.lose(None);
        assert_eq!((bench.read("f").unwrap(), bench.read("f.new")), (b"new".to_vec(), None));

        // Hard links and symbolic links.
        fs::hard_link(bench.path("f"), bench.path("hard")).unwrap();
        symlink("hard", bench.path("soft")).unwrap();
        assert_eq!(fs::metadata(bench.path("f")).unwrap().nlink(), 2);
        assert_eq!(bench.read("soft").unwrap(), b"new");
        assert_eq!(fs::read_link(bench.path("soft")).unwrap(), Path::new("hard"));

        // An unlinked file stays usable while it is open.
        let mut file = bench.file("ghost", b"boo");
        fs::remove_file(bench.path("ghost")).unwrap();
        file.seek(SeekFrom::Start(0)).unwrap();
        let mut text = String::new();
        file.read_to_string(&mut text).unwrap();
        assert_eq!(text, "boo");
        assert!(File::options().create_new(true).write(true).open(bench.path("f")).is_err());

        // File sizes, holes and free space.
        let file = bench.file("big", b"");
        file.set_len(1 << 20).unwrap();
        file.write_all_at(b"data", 500_000).unwrap();
        assert_eq!(fs::metadata(bench.path("big")).unwrap().blocks(), 8);
        let seek = |offset, whence| nix::unistd::lseek(&file, offset, whence).unwrap();
        assert_eq!(seek(0, Whence::SeekData), 500_000 / 4096 * 4096);
        assert_eq!(seek(500_000, Whence::SeekHole), (500_000 / 4096 + 1) * 4096);
        fallocate(&file, FallocateFlags::empty(), 0, 2 << 20).unwrap();
        assert_eq!(fs::metadata(bench.path("big")).unwrap().len(), 2 << 20);
        fallocate(
            &file,
            FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE,
            0,
            1 << 20,
        )
        .unwrap();
        assert_eq!(fs::metadata(bench.path("big")).unwrap().blocks(), (1 << 20) / 512);
        file.set_len(3).unwrap();
        assert_eq!(bench.read("big").unwrap(), [0; 3]);
        let room = nix::sys::statvfs::statvfs(bench.folder.path()).unwrap();
        assert!(room.blocks_available() > 0 && room.blocks_available() < room.blocks());

        // Locks.
        let lock =
            |file: &str| Flock::lock(File::open(bench.path(file)).unwrap(), FlockArg::LockExclusiveNonblock);
        let held = lock("f").unwrap();
        assert!(lock("f").is_err());
        drop(held);
        assert!(lock("f").is_ok());

        // Directories can be emptied while they are read.
        fs::create_dir_all(bench.path("many/deep")).unwrap();
        for number in 0..2000 {
            bench.file(&format!("many/{number}"), b"");
        }
        assert_eq!(fs::read_dir(bench.path("many")).unwrap().count(), 2001);
        assert_eq!(fs::remove_dir(bench.path("many")).unwrap_err().kind(), ErrorKind::DirectoryNotEmpty);
        fs::remove_dir_all(bench.path("many")).unwrap();
        fs::set_permissions(bench.path("f"), std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
        assert_eq!(fs::metadata(bench.path("f")).unwrap().mode() & 0o7777, 0o600);
    });
}

#[test]
fn calls_fail_and_wait_as_configured() {
    in_namespaces("disk::tests::calls_fail_and_wait_as_configured", || {
        let bench = Bench::new();
        let eio = |result: std::io::Result<()>| result.unwrap_err().raw_os_error() == Some(libc::EIO);
        let mut file = bench.file("f", b"one");
        file.sync_all().unwrap();

        bench.fail("eio-fsync=100%");
        file.write_all(b" two").unwrap();
        assert!(eio(file.sync_all()));
        let counts = bench.fail("");
        assert_eq!((counts.fsyncs, counts.fsyncs_failed), (1, 1));
        file.sync_all().unwrap();
        assert_eq!(bench.read("f").unwrap(), b"one two");
        drop(file);
        bench.lose(None);
        assert_eq!(
            bench.read("f").unwrap(),
            b"one\0\0\0\0",
            "the fsync after the failed one saved the size alone"
        );

        bench.fail("eio-write=100%+eio-read=100%");
        let mut file = File::options().read(true).write(true).open(bench.path("f")).unwrap();
        assert!(eio(file.write_all(b"X")) && eio(file.read(&mut [0; 3]).map(drop)));
        bench.fail("");
        file.read_exact(&mut [0; 3]).unwrap();

        let counts = bench.fail("room=0MiB");
        assert!(counts.reads_failed == 0 && counts.reads > 0, "healthy again: {counts:?}");
        file.write_all_at(b"over what is there", 0).unwrap();
        let full = file.write_all_at(&[1; 8192], 4096).unwrap_err();
        assert_eq!(full.kind(), ErrorKind::StorageFull);
        assert_eq!(nix::sys::statvfs::statvfs(bench.folder.path()).unwrap().blocks_available(), 0);
        assert_eq!(fs::create_dir(bench.path("d")).unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!(file.write_at(&[1; 200], 4000).unwrap(), 96, "the rest of the last page is filled");
        assert_eq!(bench.fail("").refused, 3);
        file.write_all_at(&[1; 8192], 4096).unwrap();

        bench.fail("slow-fsync=150ms");
        let begin = Instant::now();
        file.sync_all().unwrap();
        assert!(begin.elapsed() >= Duration::from_millis(150));
        let counts = bench.fail("slow-fsync=5s");
        assert_eq!(counts.held, [1, 0, 0]);
        assert!(counts.held_us >= 150_000, "{counts:?}");

        // Healing releases delayed calls at once. A power failure makes a delayed fsync fail without saving.
        file.write_all_at(b"late", 0).unwrap();
        std::thread::scope(|scope| {
            let (begin, waiting) = (Instant::now(), scope.spawn(|| file.sync_all()));
            bench.until_held();
            bench.disk().lose(None);
            assert!(waiting.join().unwrap().is_err());
            assert!(begin.elapsed() < Duration::from_secs(4));
            bench.fail("slow-fsync=4s");
            let waiting = scope.spawn(|| file.sync_all());
            bench.until_held();
            // The fsync is released early. It counts as delayed under this profile, and under no later one.
            let counts = bench.fail("slow-fsync=4s+eio-fsync=100%");
            waiting.join().unwrap().unwrap();
            assert!(begin.elapsed() < Duration::from_secs(4));
            assert!((counts.fsyncs, counts.held) == (1, [1, 0, 0]), "{counts:?}");
            assert!((50_000..4_000_000).contains(&counts.held_us), "{counts:?}");
            let waiting = scope.spawn(|| file.sync_all());
            bench.until_held();
            let counts = bench.fail("");
            assert!(waiting.join().unwrap().is_err());
            assert_eq!((counts.fsyncs, counts.fsyncs_failed, counts.held), (1, 1, [1, 0, 0]));
            assert_eq!(bench.fail(""), Counts::default());
        });
    });
}

/// Regression: each write through O_SYNC or O_DSYNC was fsynced twice, so it waited twice and failed too often.
#[test]
fn a_write_that_waits_for_the_disk_is_one_fsync() {
    in_namespaces("disk::tests::a_write_that_waits_for_the_disk_is_one_fsync", || {
        let bench = Bench::new();
        let bytes = vec![b'x'; 8192];
        let start = bytes.as_ptr().align_offset(4096);
        for flags in [libc::O_SYNC, libc::O_DSYNC, libc::O_DSYNC | libc::O_DIRECT] {
            let path = bench.path(&format!("f{flags}"));
            let file = File::options().write(true).create(true).custom_flags(flags).open(path).unwrap();
            bench.fail("slow-fsync=20ms");
            for n in 0..10 {
                file.write_all_at(&bytes[start..start + 4096], n * 4096).unwrap();
            }
            let counts = bench.fail("");
            assert_eq!((counts.writes, counts.fsyncs, counts.held), (10, 10, [10, 0, 0]), "flags {flags:o}");
            bench.fail("eio-fsync=50%");
            let failed =
                (0..400).filter(|_| file.write_all_at(&bytes[start..start + 4096], 0).is_err()).count();
            let counts = bench.fail("");
            assert_eq!((counts.fsyncs, counts.fsyncs_failed), (400, failed as u64));
            assert!((140..260).contains(&failed), "{failed} of 400");
        }
    });
}

/// Regression: the file system panicked when it could not spawn a thread for a delayed call, and the disk was gone.
#[test]
fn a_call_without_a_free_thread_is_not_delayed() {
    in_namespaces("disk::tests::a_call_without_a_free_thread_is_not_delayed", || {
        let bench = Bench::new();
        let mut file = bench.file("f", b"");
        bench.fail("slow-fsync=5s");
        // Each FUSE thread allocates a buffer before its first read, which must happen before memory is limited.
        let is_reading = |task: &fs::DirEntry| {
            let text = |name| fs::read_to_string(task.path().join(name)).unwrap();
            text("comm").starts_with("fuser-") && text("syscall").starts_with(&format!("{} ", libc::SYS_read))
        };
        while fs::read_dir("/proc/self/task").unwrap().flatten().filter(is_reading).count() < server::THREADS
        {
            std::thread::sleep(Duration::from_millis(1));
        }
        // Limit the address space, so that the stack of another thread cannot be allocated.
        let status = fs::read_to_string("/proc/self/status").unwrap();
        let has = status.lines().find_map(|line| line.strip_prefix("VmSize:")).unwrap();
        let has: u64 = has.trim().trim_end_matches(" kB").parse::<u64>().unwrap() << 10;
        let (_, hard) = getrlimit(Resource::RLIMIT_AS).unwrap();
        setrlimit(Resource::RLIMIT_AS, has + (1 << 20), hard).unwrap();
        file.write_all(b"saved").unwrap();
        let begin = Instant::now();
        let synced = file.sync_all();
        setrlimit(Resource::RLIMIT_AS, hard, hard).unwrap();
        synced.unwrap();
        assert!(begin.elapsed() < Duration::from_secs(4), "{:?}", begin.elapsed());
        // Once threads can be spawned again, calls are delayed as usual.
        let counts = bench.fail("slow-fsync=100ms");
        assert_eq!((counts.fsyncs, counts.held, counts.held_us), (1, [0; 3], 0));
        file.sync_all().unwrap();
        assert_eq!(bench.fail("").held, [1, 0, 0]);
        drop(file);
        bench.lose(None);
        assert_eq!(bench.read("f").unwrap(), b"saved");
    });
}

/// Delayed calls must not confirm a fault that should also have failed many calls but failed none.
#[test]
fn delayed_calls_do_not_confirm_a_fault_whose_errors_never_occurred() {
    let base = Counts { fsyncs: 50, held: [50, 0, 0], ..Counts::default() };
    let full = Counts { writes: 100, refused: 100, ..Counts::default() };
    for (profile, counts, confirmed) in [
        ("slow-fsync=20ms", base, true),
        ("slow-fsync=20ms+eio-read=100%", base, true),
        ("slow-fsync=20ms+eio-read=50%", Counts { reads: 100, ..base }, false),
        ("slow-fsync=20ms+eio-read=50%", Counts { reads: 100, reads_failed: 1, ..base }, true),
        ("slow-fsync=20ms+eio-read=50%", Counts { reads: 10, ..base }, true),
        ("slow-fsync=20ms+slow-read=1ms", Counts { reads: 100, ..base }, false),
        ("eio-fsync=100%+slow-fsync=20ms", Counts { held: [0; 3], fsyncs_failed: 50, ..base }, true),
        ("slow-fsync=20ms+room=0MiB", Counts { writes: 100, ..base }, true),
        ("slow-write=20ms+room=0MiB", full, true),
        ("eio-read=100%", Counts::default(), false),
    ] {
        assert_eq!(receipt(&profile.parse().unwrap(), &counts).confirmed, confirmed, "{profile}: {counts:?}");
    }
}

fn run(program: &str, args: &[&str]) -> Output {
    Command::new(program).args(args).output().unwrap()
}

/// A memory map is written back by msync, and by the kernel at any time, even after its process has died.
#[test]
fn writes_through_a_memory_map_are_saved_by_msync() {
    if !has(&["python3"]) {
        return;
    }
    in_namespaces("disk::tests::writes_through_a_memory_map_are_saved_by_msync", || {
        let bench = Bench::new();
        let file = bench.path("map");
        let script = format!(
            "import mmap, os, signal\nf = open('{0}', 'w+b'); f.truncate(8192); os.fsync(f.fileno())\n\
             m = mmap.mmap(f.fileno(), 8192); m[0:5] = b'saved'; m.flush(); m[4096:4100] = b'lost'\n\
             os.kill(os.getpid(), signal.SIGKILL)",
            file.display()
        );
        run("python3", &["-c", &script]);
        let bytes = bench.read("map").unwrap();
        assert_eq!((&bytes[..5], &bytes[4096..4100]), (b"saved".as_slice(), b"lost".as_slice()));
        let lost = bench.lose(None);
        assert_eq!(lost.bytes, 4096, "{lost:?}");
        let bytes = bench.read("map").unwrap();
        assert_eq!((&bytes[..5], &bytes[4096..4100]), (b"saved".as_slice(), [0; 4].as_slice()));
        assert_eq!(bench.lose(None), Lost::default(), "nothing comes later");
    });
}

/// sqlite3 guarantees that a commit with `synchronous=EXTRA` survives a power failure. (With FULL, the last commit can
/// be rolled back in journal mode `delete`, because the directory is not fsynced. That does happen on this disk.)
#[test]
fn sqlite_keeps_what_it_committed() {
    if !squall_testkit::runs_long_tests() {
        return;
    }
    if !has(&["sqlite3"]) {
        return;
    }
    in_namespaces("disk::tests::sqlite_keeps_what_it_committed", || {
        for mode in ["delete", "truncate", "persist", "wal"] {
            for tearing in [None, Some(1), Some(2), Some(3)] {
                let bench = Bench::new();
                let database = bench.path("db").display().to_string();
                let begin = format!(
                    "PRAGMA journal_mode={mode}; PRAGMA synchronous=EXTRA; CREATE TABLE t (n INTEGER, text TEXT);"
                );
                let insert = |n: u32| format!("INSERT INTO t VALUES ({n}, hex(randomblob(600)));");
                let safe: String = (0..100).map(insert).collect();
                // The shell kills itself, so that nothing is cleaned up.
                let unsafe_ones: String = (100..150).map(insert).collect();
                let script = format!(
                    "{begin}{safe} PRAGMA synchronous=OFF; {unsafe_ones} SELECT count(*) FROM t;\n.shell \
                     kill -9 $PPID\n"
                );
                fs::write(bench.folder.path().with_extension("sql"), script).unwrap();
                let script = bench.folder.path().with_extension("sql");
                let read = format!(".read {}", script.display());
                let output = run("sqlite3", &[&database, &read]);
                fs::remove_file(script).unwrap();
                assert!(String::from_utf8_lossy(&output.stdout).contains("150"), "{output:?}");
                let lost = bench.lose(tearing);
                let check =
                    "PRAGMA integrity_check; SELECT count(*) FROM t; SELECT count(*) FROM t WHERE n < 100;";
                let output = run("sqlite3", &[&database, check]);
                let said = String::from_utf8_lossy(&output.stdout).into_owned();
                println!(
                    "sqlite {mode}, tearing {tearing:?}: {lost:?}: {:?}",
                    said.lines().collect::<Vec<_>>()
                );
                let lines: Vec<&str> = said.lines().collect();
                if tearing.is_none() {
                    assert_eq!(lines, ["ok", "100", "100"], "{output:?}");
                } else if mode == "wal" {
                    // An unsynced WAL just ends where it is torn. The other modes may be corrupted, as documented.
                    assert_eq!((lines[0], lines[2]), ("ok", "100"), "{output:?}");
                }
            }
        }
    });
}

/// Starts redis, sets 200 keys, kills it and simulates a power failure. Returns the number of keys after a restart.
fn redis(fsync: &str) -> usize {
    let bench = Bench::new();
    let socket = bench.folder.path().with_extension("sock").display().to_string();
    let folder = bench.folder.path().display().to_string();
    let serve = || {
        let args =
            ["--dir", &folder, "--appendonly", "yes", "--appendfsync", fsync, "--save", "", "--port", "0"];
        let child = Command::new("redis-server")
            .args(args)
            .args(["--unixsocket", &socket])
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let begin = Instant::now();
        while !run("redis-cli", &["-s", &socket, "dbsize"]).stdout.starts_with(b"0")
            && !bench.path("done").exists()
        {
            assert!(begin.elapsed() < Duration::from_secs(30), "redis does not answer");
        }
        child
    };
    let mut server = serve();
    let keys: String = (0..200).map(|key| format!("set k{key} {key}\n")).collect();
    let mut client =
        Command::new("redis-cli").args(["-s", &socket]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    client.as_mut().unwrap().stdin.take().unwrap().write_all(keys.as_bytes()).unwrap();
    let said = client.unwrap().wait_with_output().unwrap();
    server.kill().unwrap();
    server.wait().unwrap();
    assert_eq!(String::from_utf8_lossy(&said.stdout).matches("OK").count(), 200);
    println!("redis, appendfsync {fsync}: {:?}", bench.lose(None));
    bench.file("done", b"").sync_all().unwrap();
    let mut server = serve();
    let size = loop {
        let said = String::from_utf8(run("redis-cli", &["-s", &socket, "dbsize"]).stdout).unwrap();
        if let Ok(size) = said.trim().parse() {
            break size;
        }
    };
    server.kill().unwrap();
    server.wait().unwrap();
    fs::remove_file(&socket).unwrap();
    size
}

#[test]
fn redis_keeps_what_it_always_syncs_and_loses_what_it_syncs_each_second() {
    if !has(&["redis-server", "redis-cli"]) {
        return;
    }
    let name = "disk::tests::redis_keeps_what_it_always_syncs_and_loses_what_it_syncs_each_second";
    in_namespaces(name, || {
        assert_eq!(redis("always"), 200);
        // Retry, because the once-per-second fsync may happen just after the last key is set.
        let kept = tries(0..5, "Redis had just synced").map(|_| redis("everysec")).find(|kept| *kept < 200);
        assert!(kept.is_some(), "nothing was lost in five tries");
        println!("everysec kept {kept:?} of 200");
    });
}

/// Regression: after a failed fsync and a restart, a node read its log from the page cache, acknowledged those entries,
/// and lost them in a power failure. A failed fsync marks the pages clean, so no later fsync writes them.
#[test]
fn data_that_refkv_reads_at_startup_is_durable() {
    use squall_refkv::catalog::Bugs;
    use squall_refkv::protocol::Record;
    use squall_refkv::runtime::wal::Wal;
    in_namespaces("disk::tests::data_that_refkv_reads_at_startup_is_durable", || {
        let bench = Bench::new();
        let data = bench.path("data");
        let open = || {
            let mut read = Vec::new();
            let mut replay = |json: &[u8]| {
                read.push(json.to_vec());
                Ok(())
            };
            let wal = Wal::recover(&data, Bugs::default(), &mut replay).unwrap();
            (wal, read)
        };
        let (mut wal, _) = open();
        wal.push(&[Record { replaces_all: false, json: b"7".to_vec() }]).unwrap();
        bench.fail("eio-fsync=100%");
        assert!(wal.sync().is_err());
        bench.fail("");
        drop(wal);
        let (wal, read) = open();
        assert_eq!(read, [b"7"]);
        drop(wal);
        bench.lose(None);
        assert_eq!(open().1, read);
    });
}

/// Prints the overhead of the file system: `cargo test -p squall-faults --lib file_system_overhead -- --nocapture`.
#[test]
fn file_system_overhead_is_measured() {
    in_namespaces("disk::tests::file_system_overhead_is_measured", || {
        let plain = tempfile::tempdir().unwrap();
        nix::mount::mount(
            Some("tmpfs"),
            plain.path(),
            Some("tmpfs"),
            nix::mount::MsFlags::empty(),
            None::<&str>,
        )
        .unwrap();
        let bench = Bench::new();
        for (name, folder) in [("tmpfs", plain.path()), ("squall", bench.folder.path())] {
            let mut file = File::create(folder.join("log")).unwrap();
            let mut took: Vec<Duration> = (0..2000)
                .map(|_| {
                    let begin = Instant::now();
                    file.write_all(&[7; 200]).unwrap();
                    file.sync_data().unwrap();
                    begin.elapsed()
                })
                .collect();
            took.sort_unstable();
            let begin = Instant::now();
            let mut file = File::create(folder.join("big")).unwrap();
            (0..256).for_each(|_| file.write_all(&[7; 1 << 18]).unwrap());
            let wrote = 64.0 / begin.elapsed().as_secs_f64();
            let begin = Instant::now();
            assert_eq!(fs::read(folder.join("big")).unwrap().len(), 64 << 20);
            let read = 64.0 / begin.elapsed().as_secs_f64();
            let begin = Instant::now();
            (0..500).for_each(|number| drop(File::create(folder.join(number.to_string())).unwrap()));
            let made = begin.elapsed() / 500;
            println!(
                "{name}: write + fdatasync of 200 bytes {:?} median, {:?} p99; writes {wrote:.0} MiB/s, \
                 reads {read:.0} MiB/s; create {made:?}",
                took[1000], took[1980]
            );
        }
        let begin = Instant::now();
        let lost = bench.disk().lose(None);
        println!("drop of {lost:?}: {:?}", begin.elapsed());
        assert_eq!(lost.files, 1);
    });
}
