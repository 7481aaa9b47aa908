//! Receives the records of the Antithesis SDKs from the processes of local nodes.
//!
//! Each node has a folder in the cell's memory, which the controller reads. Records are thus beyond the reach of disk
//! faults and of kills. The SDKs write in three ways:
//!
//! | file | writers |
//! |---|---|
//! | `library.jsonl` | our library, which only appends |
//! | `sdk.jsonl` | scripts, some of which truncate it, so it is a FIFO |
//! | `local-N.jsonl` | SDKs without the library. Some truncate it and refuse a FIFO, so each start has its own |

mod record;
mod spec;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use squall_history::parallel::Locked as _;
use squall_history::text::shortened;
use squall_history::{Remark, Subject};
use squall_node::containers::SHARED;
use tokio::sync::watch;
use tokio::time::sleep;

use self::record::Record;
pub(crate) use self::spec::SdkSpec;
use super::ledger::Ledger;
use crate::step::tail::{LINE_MAX, Tail};

/// The pause between two looks at the files, and the one while records keep coming.
const POLL: Duration = Duration::from_millis(100);
const POLL_BUSY: Duration = Duration::from_millis(5);

/// The most reads of a file that is read to its end, since its writers may never stop.
const READS_MAX: usize = 70;

/// The name of the library in a node's folder.
const LIBRARY: &str = "libvoidstar.so";

/// The receiver of one run. Clones share it.
#[derive(Clone, Default)]
pub struct Sdk(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    sources: BTreeMap<PathBuf, Source>,
    nodes: BTreeSet<String>,
    /// The local file of each process, by node and name.
    latest: BTreeMap<(String, String), PathBuf>,
    files: u64,
    findings: Findings,
}

struct Source {
    node: String,
    tail: Tail,
}

/// The effects of the records so far.
#[derive(Default)]
struct Findings {
    ledger: Ledger,
    is_set_up: bool,
    quiet_until: watch::Sender<Option<Instant>>,
    remarks: BTreeSet<Remark>,
}

/// The settings with which a process reports.
pub(crate) struct Connection {
    pub(crate) env: BTreeMap<String, String>,
    /// The node's folder, which the process must see at this path.
    pub(crate) folder: PathBuf,
    /// `None` on an architecture without a library.
    pub(crate) library: Option<PathBuf>,
    /// The file that only this process and its children write to.
    pub(super) local: PathBuf,
}

impl Sdk {
    /// Sets the ledger of the run. Called before the target is started.
    pub fn report_to(&self, ledger: &Ledger) {
        self.0.locked().findings.ledger = ledger.clone();
    }

    pub(crate) fn ledger(&self) -> Ledger {
        self.0.locked().findings.ledger.clone()
    }

    /// Prepares the files for a start of a process, in place of those of its last start.
    pub(crate) fn connect_process(&self, node: &str, process: &str) -> Result<Connection> {
        let connection = self.connect(node)?;
        let earlier = self.0.locked().latest.insert((node.into(), process.into()), connection.local.clone());
        earlier.inspect(|earlier| self.disconnect(earlier));
        Ok(connection)
    }

    /// Prepares the files for a new process on a node.
    pub(super) fn connect(&self, node: &str) -> Result<Connection> {
        let mut state = self.0.locked();
        if state.nodes.is_empty() {
            self.spawn_reader();
        }
        state.connect(node).context("making the files for assertions")
    }

    /// Reads the local file of a process that has ended, and removes it.
    pub(super) fn disconnect(&self, local: &Path) {
        let state = &mut *self.0.locked();
        if let Some(mut source) = state.sources.remove(local) {
            source.drain(&mut state.findings);
            source.tail.flush(|line| state.findings.take(&source.node, line));
            // The file vanishes with the cell in any case.
            let _ = fs::remove_file(local);
        }
    }

    fn spawn_reader(&self) {
        let state = Arc::downgrade(&self.0);
        let read = |state: Arc<Mutex<State>>| {
            let State { sources, findings, .. } = &mut *state.locked();
            sources.values_mut().map(|source| usize::from(source.read(findings))).sum::<usize>() > 0
        };
        tokio::spawn(async move {
            while let Some(is_busy) = state.upgrade().map(read) {
                sleep(if is_busy { POLL_BUSY } else { POLL }).await;
            }
        });
    }

    /// Passes all records that have been written to the ledger. Returns the remarks so far.
    pub fn drain(&self) -> Vec<Remark> {
        let State { sources, findings, .. } = &mut *self.0.locked();
        sources.values_mut().for_each(|source| source.drain(findings));
        findings.remarks.iter().cloned().collect()
    }

    pub(crate) fn remark(&self, remark: Remark) {
        self.0.locked().findings.remarks.insert(remark);
    }

    /// Waits until a process has signalled that the set-up is complete.
    pub(crate) async fn set_up(&self) {
        while !self.0.locked().findings.is_set_up {
            sleep(POLL).await;
        }
    }

    /// The time until which the processes have asked for no faults.
    pub fn quiet_until(&self) -> watch::Receiver<Option<Instant>> {
        self.0.locked().findings.quiet_until.subscribe()
    }
}

impl State {
    fn connect(&mut self, node: &str) -> std::io::Result<Connection> {
        // A volume's name cannot begin with a point.
        let folder = Path::new(SHARED).join(".sdk").join(node);
        let (library, records) = (folder.join(LIBRARY), folder.join("library.jsonl"));
        let mut add = |path: PathBuf, create: fn(&Path) -> std::io::Result<Tail>| {
            create(&path).map(|tail| drop(self.sources.insert(path, Source { node: node.to_owned(), tail })))
        };
        if self.nodes.insert(node.to_owned()) {
            // An earlier cluster in this cell may have left the folder.
            let _ = fs::remove_dir_all(&folder);
            fs::create_dir_all(&folder)?;
            fs::set_permissions(&folder, Permissions::from_mode(0o1777))?;
            if let Some(content) = squall_node::sdk::library(&records) {
                fs::write(&library, content)?;
                fs::set_permissions(&library, Permissions::from_mode(0o755))?;
                fs::hard_link(&library, folder.join("stop-faults"))?;
            }
            add(records, Tail::of_file)?;
            add(folder.join("sdk.jsonl"), Tail::of_fifo)?;
        }
        self.files += 1;
        let local = folder.join(format!("local-{}.jsonl", self.files));
        add(local.clone(), Tail::of_file)?;
        let library = library.exists().then_some(library);
        let paths =
            [("ANTITHESIS_OUTPUT_DIR", folder.clone()), ("ANTITHESIS_SDK_LOCAL_OUTPUT", local.clone())];
        let stop = library.iter().map(|_| ("ANTITHESIS_STOP_FAULTS", folder.join("stop-faults")));
        let env = paths.into_iter().chain(stop).map(|(name, path)| (name.into(), path.display().to_string()));
        Ok(Connection { env: env.collect(), folder, library, local })
    }
}

impl Source {
    /// Returns whether there was new text.
    fn read(&mut self, findings: &mut Findings) -> bool {
        let Source { node, tail } = self;
        let has_read = tail.read(|line| findings.take(node, line));
        // A script may leave out the end of the line.
        if has_read && serde_json::from_slice::<serde::de::IgnoredAny>(tail.unfinished()).is_ok() {
            tail.flush(|line| findings.take(node, line));
        }
        if std::mem::take(&mut tail.has_skipped) {
            findings.ledger.test_error(format!("{node} wrote SDK records faster than they could be read"));
        }
        if std::mem::take(&mut tail.was_emptied) {
            let sentence = format!(
                "processes on {node} emptied the file of ANTITHESIS_SDK_LOCAL_OUTPUT, so assertions may be \
                 missing: use a newer SDK, or a build that loads the library"
            );
            findings.ledger.obligations().lack(Subject::Rule, &format!("assertions of {node}"), &sentence);
        }
        has_read
    }

    fn drain(&mut self, findings: &mut Findings) {
        for _ in 0..READS_MAX {
            if !self.read(findings) {
                break;
            }
        }
    }
}

impl Findings {
    fn take(&mut self, node: &str, line: &[u8]) {
        for record in record::parse(line) {
            match record {
                Record::Assertion(mut evaluation) => {
                    evaluation.node = Some(node.to_owned());
                    self.ledger.record(evaluation);
                }
                Record::SetUp => self.is_set_up = true,
                Record::StopFaults(time) => {
                    self.quiet_until.send_modify(|until| *until = Some(Instant::now() + time).max(*until));
                }
                Record::Malformed => {
                    let what = match line.len() {
                        LINE_MAX => "is longer than 1 MiB",
                        _ => "is not one line of JSON with a message, a type and a condition",
                    };
                    let start = String::from_utf8_lossy(line);
                    self.ledger
                        .test_error(format!("an assertion on {node} {what}: {}", shortened(&start, 200)));
                }
            }
        }
    }
}
