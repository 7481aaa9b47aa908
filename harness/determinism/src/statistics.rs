//! Steady contents for the files of `/proc` that tell how busy the machine is. Servers size their caches by them, and
//! their mere length changes the number of calls that read them.

use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::OnceLock;

use nix::sys::uio::pread;
use squall_node::procfs;
use squall_node::supervision::EPOCH_UNIX_S;

/// The uptime of the machine at the start of a run.
pub(crate) const BOOTED_S: u64 = 100_000;

/// The width of the ids in `mountinfo`.
const ID_DIGITS: usize = 7;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Statistics {
    Memory,
    Paging,
    Processors,
    Load,
    Disks,
}

/// The fields of proc_meminfo(5) that do not change, and those that show half of the memory. All others show 0.
const CONSTANT: [&str; 4] = ["MemTotal", "CommitLimit", "VmallocTotal", "Hugepagesize"];
const FREE: [&str; 2] = ["MemFree", "MemAvailable"];

impl Statistics {
    /// The statistics behind a file that a process has open. In an image, its path begins with that of the root.
    pub(crate) fn at(path: &Path, process: &procfs::Process) -> Option<Statistics> {
        let statistics = Statistics::named(path.file_name()?.to_str()?)?;
        (path.parent()? == std::fs::read_link(process.path("root")).ok()?.join("proc")).then_some(statistics)
    }

    fn named(name: &str) -> Option<Statistics> {
        match name {
            "meminfo" => Some(Statistics::Memory),
            "vmstat" => Some(Statistics::Paging),
            "stat" => Some(Statistics::Processors),
            "loadavg" => Some(Statistics::Load),
            "diskstats" => Some(Statistics::Disks),
            _ => None,
        }
    }

    pub(crate) fn text(self) -> &'static str {
        static TEXTS: [OnceLock<String>; 5] = [const { OnceLock::new() }; 5];
        TEXTS[self as usize].get_or_init(|| self.compose())
    }

    fn compose(self) -> String {
        let edited = |file: &str, edit: &dyn Fn(&str) -> Option<String>| {
            procfs::of_machine(file).lines().filter_map(edit).map(|line| line + "\n").collect()
        };
        match self {
            Statistics::Memory => {
                let half_kb = procfs::memory().bytes("MemTotal").unwrap_or_default() / 2048;
                edited("meminfo", &|line| {
                    let (name, unit) =
                        (line.split_once(':')?.0, if line.ends_with("kB") { " kB" } else { "" });
                    let value = if FREE.contains(&name) { half_kb } else { 0 };
                    Some(if CONSTANT.contains(&name) {
                        line.to_owned()
                    } else {
                        format!("{name}: {value:>8}{unit}")
                    })
                })
            }
            Statistics::Paging => edited("vmstat", &|line| Some(format!("{} 0", line.split_once(' ')?.0))),
            Statistics::Processors => {
                let (times, boot) =
                    (format!("0 0 0 {} 0 0 0 0 0 0", 100 * BOOTED_S), EPOCH_UNIX_S - BOOTED_S);
                format!(
                    "cpu  {times}\ncpu0 {times}\nintr 0\nctxt 0\nbtime {boot}\nprocesses 1\nprocs_running 1\n\
                     procs_blocked 0\nsoftirq 0 0 0 0 0 0 0 0 0 0 0\n"
                )
            }
            Statistics::Load => "0.00 0.00 0.00 1/1 1\n".to_owned(),
            // Each line begins with the two numbers and the name of a device.
            Statistics::Disks => edited("diskstats", &|line| {
                let words = line.split_whitespace().enumerate();
                Some(Vec::from_iter(words.map(|(at, word)| if at < 3 { word } else { "0" })).join(" "))
            }),
        }
    }
}

/// Whether an open file is the `mountinfo` of a process or a thread.
pub(crate) fn is_mount_table(path: &Path, process: &procfs::Process) -> bool {
    let is_in_proc =
        || std::fs::read_link(process.path("root")).is_ok_and(|root| path.starts_with(root.join("proc")));
    path.ends_with("mountinfo") && is_in_proc()
}

/// An open `mountinfo`, with leading zeros in the ids of mounts, devices and peer groups. These ids grow with the
/// mounts of the whole machine, and their length changes when a JVM compiles the code that parses them.
pub(crate) fn padded_mounts(file: &OwnedFd) -> nix::Result<Vec<u8>> {
    let (mut table, mut part) = (Vec::new(), [0; 8192]);
    while let length @ 1.. = pread(file, &mut part, table.len() as i64)? {
        table.extend(&part[..length]);
    }
    let pad = |line: &[u8]| {
        let mut words = Vec::from_iter(line.split(|&byte| byte == b' ').map(<[u8]>::to_vec));
        // The root, the mount point and the options are the fields 3 to 5.
        let ids = words
            .iter_mut()
            .take_while(|word| **word != b"-")
            .enumerate()
            .filter(|(at, _)| !(3..6).contains(at));
        for (_, word) in ids {
            let digits = word.iter().rev().take_while(|byte| byte.is_ascii_digit()).count();
            if (1..ID_DIGITS).contains(&digits) {
                let at = word.len() - digits;
                word.splice(at..at, vec![b'0'; ID_DIGITS - digits]);
            }
        }
        words.join(&b' ')
    };
    Ok(Vec::from_iter(table.split(|&byte| byte == b'\n').map(pad)).join(&b'\n'))
}
