//! The one reader of `/proc`: processes, their threads, and the machine's load (proc(5)).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io::Read as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::{fs, io};

use nix::sys::signal::Signal;

/// The folder of a process or a thread. It need not exist: a process may exit between any two reads.
#[derive(Clone, Debug)]
pub struct Process(PathBuf);

/// The fields of proc_pid_stat(5) that squall uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stat {
    pub pid: i32,
    /// The state letter, such as `T` for stopped.
    pub state: char,
    pub parent: i32,
    pub session: i32,
    /// The CPU time so far, in hundredths of a second.
    pub cpu_ticks: u64,
    /// That of the descendants that were waited for.
    pub reaped_ticks: u64,
}

/// A file of `Name: value` lines, such as `status`.
#[derive(Debug, Default)]
pub struct Fields(String);

/// A line of proc_pid_maps(5).
#[derive(Debug, PartialEq, Eq)]
pub struct Mapping {
    pub range: Range<u64>,
    pub is_executable: bool,
    pub offset: u64,
    /// The device and the inode of the file.
    pub id: String,
    /// The path of the file, a name such as `[vdso]`, or empty.
    pub path: String,
}

/// The time that a processor has spent so far, in hundredths of a second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticks {
    pub idle: u64,
    pub total: u64,
}

impl Process {
    /// The calling process.
    pub fn own() -> Process {
        Process::of("self")
    }

    /// The process or thread with this id.
    pub fn of(id: impl Display) -> Process {
        Process(format!("/proc/{id}").into())
    }

    /// One thread of this process. Its `stat` counts only its own CPU time.
    pub fn thread(&self, id: i32) -> Process {
        Process(self.path(format_args!("task/{id}")))
    }

    /// The ids of the threads, in ascending order.
    pub fn threads(&self) -> io::Result<Vec<i32>> {
        ids(&self.path("task"))
    }

    /// The processes in the `/proc` that this process sees, which may be that of another pid namespace.
    pub fn visible(&self) -> io::Result<Vec<Process>> {
        let folder = self.path("root/proc");
        Ok(ids(&folder)?.into_iter().map(|pid| Process(folder.join(pid.to_string()))).collect())
    }

    /// The path of an entry that is opened or followed, such as `mem` or `fd/3`.
    pub fn path(&self, entry: impl Display) -> PathBuf {
        self.0.join(entry.to_string())
    }

    /// The text of an entry.
    pub fn read(&self, entry: &str) -> io::Result<String> {
        read(self.path(entry))
    }

    /// The number of TCP connections that were opened from its network namespace, and were not refused.
    pub fn connections_opened(&self) -> Option<u64> {
        let snmp = self.read("net/snmp").ok()?;
        let mut tcp = snmp.lines().filter(|line| line.starts_with("Tcp:")).map(str::split_whitespace);
        let counters = BTreeMap::from_iter(tcp.next()?.zip(tcp.next()?));
        let begun: u64 = counters.get("ActiveOpens")?.parse().ok()?;
        let failed: u64 = counters.get("AttemptFails")?.parse().ok()?;
        Some(begun.saturating_sub(failed))
    }

    /// The words of `cmdline` or `environ`.
    pub fn words(&self, entry: &str) -> Option<Vec<String>> {
        Some(self.read(entry).ok()?.split_terminator('\0').map(str::to_owned).collect())
    }

    /// An entry of `Name: value` lines, such as `fdinfo/3`.
    pub fn fields(&self, entry: &str) -> Option<Fields> {
        self.read(entry).ok().map(Fields)
    }

    /// The fields of proc_pid_status(5). `None` if the process is gone.
    pub fn status(&self) -> Option<Fields> {
        self.fields("status")
    }

    /// `None` if the process is gone.
    pub fn stat(&self) -> Option<Stat> {
        Stat::parse(&self.read("stat").ok()?)
    }

    /// Whether every thread has let go of its program. The first process of a pid namespace stays so, without becoming
    /// a zombie, until all others there are reaped.
    pub fn is_exiting(&self) -> bool {
        self.threads()
            .unwrap_or_default()
            .into_iter()
            .all(|id| fs::read_link(self.thread(id).path("exe")).is_err())
    }

    /// The mount points of the process's mount namespace. Blanks in them stay escaped.
    pub(crate) fn mount_points(&self) -> io::Result<Vec<PathBuf>> {
        Ok(self.read("mountinfo")?.lines().filter_map(|line| Some(line.split(' ').nth(4)?.into())).collect())
    }

    /// The memory mappings. A zombie has none.
    pub fn mappings(&self) -> io::Result<Vec<Mapping>> {
        Ok(self.read("maps")?.lines().filter_map(Mapping::parse).collect())
    }

    /// The mappings with the code of its program and its libraries.
    pub fn code_mappings(&self) -> io::Result<Vec<Mapping>> {
        Ok(self.mappings()?.into_iter().filter(|it| it.is_executable && it.path.starts_with('/')).collect())
    }
}

impl Stat {
    /// Whether the process has exited, and is not reaped yet.
    pub fn is_zombie(self) -> bool {
        matches!(self.state, 'Z' | 'X')
    }

    /// The name, in parentheses, may itself contain spaces and parentheses.
    fn parse(text: &str) -> Option<Stat> {
        let fields = Vec::from_iter(text.rsplit_once(')')?.1.split_ascii_whitespace());
        let number = |at: usize| fields.get(at)?.parse::<i64>().ok();
        Some(Stat {
            pid: text.split_once(' ')?.0.parse().ok()?,
            state: fields.first()?.chars().next()?,
            parent: number(1)? as i32,
            session: number(3)? as i32,
            cpu_ticks: (number(11)? + number(12)?) as u64,
            reaped_ticks: (number(13)? + number(14)?) as u64,
        })
    }
}

impl Fields {
    /// The value of a field.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.0.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.trim()))
    }

    /// The numbers in a field, such as the ids of a process in nested pid namespaces (`NSpid`), outermost first.
    pub fn numbers(&self, name: &str) -> Vec<i32> {
        self.text(name).unwrap_or_default().split_whitespace().flat_map(str::parse).collect()
    }

    /// A field in kB, in bytes.
    pub fn bytes(&self, name: &str) -> Option<u64> {
        Some(self.text(name)?.strip_suffix(" kB")?.parse::<u64>().ok()? << 10)
    }

    /// A hexadecimal field, such as a set of signals or capabilities; 0 if it is missing.
    pub fn mask(&self, name: &str) -> u64 {
        self.text(name).and_then(|hex| u64::from_str_radix(hex, 16).ok()).unwrap_or(0)
    }

    /// Whether a set of signals, such as `SigIgn`, contains this one.
    pub fn has_signal(&self, name: &str, signal: Signal) -> bool {
        self.mask(name) >> (signal as i32 - 1) & 1 == 1
    }
}

impl Mapping {
    /// Parses a line such as `55d0c0a00000-55d0c0b16000 r-xp 0005c000 fe:00 1234 /usr/bin/redis-server`.
    fn parse(line: &str) -> Option<Mapping> {
        let mut fields = line.splitn(6, ' ');
        let (start, end) = fields.next()?.split_once('-')?;
        let is_executable = fields.next()?.contains('x');
        let [start, end, offset] = [start, end, fields.next()?].map(|hex| u64::from_str_radix(hex, 16).ok());
        let id = format!("{} {}", fields.next()?, fields.next()?);
        let path = fields.next().unwrap_or_default().trim_start().to_owned();
        Some(Mapping { range: start?..end?, is_executable, offset: offset?, id, path })
    }
}

/// All processes, in the order of their ids.
pub fn processes() -> impl Iterator<Item = Process> {
    ids(Path::new("/proc")).unwrap_or_default().into_iter().map(Process::of)
}

/// The process table, in the order of the ids.
pub fn table() -> Vec<Stat> {
    processes().filter_map(|process| process.stat()).collect()
}

/// The `roots`, and their descendants in `table`.
pub fn family(table: &[Stat], roots: impl IntoIterator<Item = i32>) -> BTreeSet<i32> {
    let mut found = BTreeSet::from_iter(roots);
    loop {
        let before = found.len();
        for stat in table {
            found.extend(found.contains(&stat.parent).then_some(stat.pid));
        }
        if found.len() == before {
            return found;
        }
    }
}

/// A file on the whole machine, such as `vmstat`; empty if it cannot be read.
pub fn of_machine(name: &str) -> String {
    read(Path::new("/proc").join(name)).unwrap_or_default()
}

/// The machine's memory (proc_meminfo(5)).
pub fn memory() -> Fields {
    Fields(of_machine("meminfo"))
}

/// The number and the times of each processor that is online (proc_stat(5)).
pub fn processors() -> Vec<(usize, Ticks)> {
    let row = |line: &str| {
        let (number, times) = line.strip_prefix("cpu")?.split_once(' ')?;
        // The further fields are the time in guests, which the first ones include.
        let times = Vec::from_iter(times.split(' ').flat_map(str::parse::<u64>).take(8));
        Some((number.parse().ok()?, Ticks { idle: *times.get(3)?, total: times.iter().sum() }))
    };
    of_machine("stat").lines().filter_map(row).collect()
}

/// The names of processes and files need not be UTF-8.
fn read(path: impl AsRef<Path>) -> io::Result<String> {
    // These files report a size of 0, with which `fs::read` begins with reads of 32 bytes. `take` hides the size.
    let mut bytes = Vec::with_capacity(4096);
    fs::File::open(path)?.take(u64::MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn ids(folder: &Path) -> io::Result<Vec<i32>> {
    let names = fs::read_dir(folder)?.flatten().map(|entry| entry.file_name());
    let mut ids = Vec::from_iter(names.filter_map(|name| name.to_str()?.parse().ok()));
    ids.sort_unstable();
    Ok(ids)
}

#[cfg(test)]
mod tests {
    use nix::sys::prctl::set_name;
    use nix::unistd::{getpid, getppid, getsid, gettid};

    use super::*;

    #[test]
    fn a_name_with_spaces_and_parentheses_does_not_shift_the_fields() {
        let stat = Stat::parse("7 (a) R (b) Z 3 4 5 0 -1 4194560 0 0 0 0 20 2 30 3");
        assert_eq!(
            stat,
            Some(Stat { pid: 7, state: 'Z', parent: 3, session: 5, cpu_ticks: 22, reaped_ticks: 33 })
        );
    }

    #[test]
    fn descendants_are_found_at_any_depth_and_in_any_order() {
        let stat =
            |(pid, parent)| Stat { pid, parent, session: 0, state: 'S', cpu_ticks: 0, reaped_ticks: 0 };
        let table = [(2, 9), (5, 1), (7, 5), (9, 7), (11, 3)].map(stat);
        assert_eq!(family(&table, [5]), BTreeSet::from([2, 5, 7, 9]));
    }

    /// Regression: a process whose name was not UTF-8 counted as gone, so faults skipped it.
    #[test]
    fn a_thread_is_read_whatever_its_name() {
        let look = || {
            set_name(c"caf\xe9").unwrap();
            let (own, id) = (Process::own(), gettid().as_raw());
            assert!(own.threads().unwrap().contains(&id));
            let stat = own.thread(id).stat().unwrap();
            let expected = (id, 'R', getppid().as_raw(), getsid(None).unwrap().as_raw());
            assert_eq!((stat.pid, stat.state, stat.parent, stat.session), expected);
            assert_eq!(own.thread(id).status().unwrap().numbers("Tgid"), [getpid().as_raw()]);
        };
        std::thread::spawn(look).join().unwrap();
    }

    #[test]
    fn this_process_and_this_machine_are_described() {
        let (own, status) = (Process::own(), Process::own().status().unwrap());
        assert_eq!(own.words("cmdline").unwrap(), Vec::from_iter(std::env::args()));
        assert!(
            status.has_signal("SigIgn", Signal::SIGPIPE) && !status.has_signal("SigIgn", Signal::SIGKILL)
        );
        assert!((1 << 16..memory().bytes("MemTotal").unwrap()).contains(&status.bytes("VmRSS").unwrap()));
        let code = processors as *const () as u64;
        let mapping = own.code_mappings().unwrap().into_iter().find(|it| it.range.contains(&code)).unwrap();
        assert!(mapping.is_executable && Path::new(&mapping.path) == std::env::current_exe().unwrap());
        assert!(table().iter().any(|stat| stat.pid == getpid().as_raw()));
        assert!(processors().first().is_some_and(|(_, ticks)| ticks.idle < ticks.total));
        assert!(Process::of(i32::MAX).stat().is_none());
    }
}
