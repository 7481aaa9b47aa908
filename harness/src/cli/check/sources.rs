//! Finds the histories in other tools' run folders, and turns flags into options for reading them.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};

use squall_checkers::history::ReadOptions;
use squall_workloads::workload::MAELSTROM;

use crate::cli::BadArgument;
use crate::cli::args::CheckArgs;

/// Jepsen logs its command line within this many lines of the start of its log.
const LOG_LINES: usize = 200;

/// The options for reading that these flags give.
pub(super) fn read_options(args: &CheckArgs) -> Result<ReadOptions, BadArgument> {
    let mut options = ReadOptions::default().format(args.format);
    let no_key = (args.key == Some(false)).then_some(("key", ""));
    for (field, name) in args.field.iter().map(|(field, name)| (field.as_str(), name.as_str())).chain(no_key)
    {
        options = options.field(field, name).map_err(|unknown| {
            BadArgument(format!("--field {field}={name}: squall's name comes first, and {unknown}"))
        })?;
    }
    for (name, function) in &args.function {
        if function.is_empty() {
            return Err(BadArgument(format!("--function {name}= lacks the function, as in {name}=read")));
        }
        options = options.function(name, function);
    }
    Ok(args.time_unit.into_iter().fold(options, |options, unit| options.time_unit_ns(unit as u64)))
}

/// The most informative history file in the folder of a Jepsen run. It may be compressed.
pub(super) fn jepsen_history(folder: &Path) -> Option<PathBuf> {
    const NAMES: [&str; 5] = ["history.edn", "history.txt", "test.jepsen", "jepsen.log", "history.json"];
    const ENDINGS: [&str; 4] = ["", ".gz", ".zst", ".xz"];
    let mut files =
        NAMES.iter().flat_map(|name| ENDINGS.map(|ending| folder.join(format!("{name}{ending}"))));
    files.find(|file| file.is_file())
}

/// The workload and the models that the folder of a run of Jepsen or Maelstrom names.
#[derive(Default)]
pub(super) struct Named {
    /// A Maelstrom workload. Jepsen's workloads are not used: their names match squall's, but their meanings differ.
    pub(super) workload: Option<&'static str>,
    /// The consistency models that the transactions were expected to satisfy.
    pub(super) models: Vec<String>,
}

impl Named {
    /// Reads the names from the command line in `jepsen.log`, or from the parent folder, as in `store/g-counter/TIME`.
    pub(super) fn of(folder: &Path) -> Named {
        let log =
            File::open(folder.join("jepsen.log")).into_iter().flat_map(|log| BufReader::new(log).lines());
        let mut lines = log.take(LOG_LINES).map_while(Result::ok);
        let command = lines.find(|line| line.ends_with("Command line:")).and_then(|_| lines.next());
        let words: Vec<&str> = command.iter().flat_map(|line| line.split([' ', '='])).collect();
        let value = |flags: &[&str]| Some(words.windows(2).find(|pair| flags.contains(&pair[0]))?[1]);
        let above = folder.canonicalize().ok().and_then(|path| Some(path.parent()?.file_name()?.to_owned()));
        let name = match value(&["--bin"]) {
            None if command.is_some() => None,
            _ => value(&["-w", "--workload"]).or(above.as_deref().and_then(|name| name.to_str())),
        };
        let models = value(&["--consistency-models", "--expected-consistency-model"]).into_iter();
        Named {
            workload: MAELSTROM.iter().map(|entry| entry.name).find(|known| Some(*known) == name),
            models: models.flat_map(|models| models.split(',')).map(str::to_owned).collect(),
        }
    }
}

/// The files of operations, one for each client, in the folder of a report of etcd's robustness tests.
pub(super) fn etcd_report(folder: &Path) -> Vec<PathBuf> {
    let clients = fs::read_dir(folder).into_iter().flatten().flatten();
    let clients = clients.filter(|entry| entry.file_name().to_string_lossy().starts_with("client-"));
    let mut files: Vec<PathBuf> = clients.map(|entry| entry.path().join("operations.json")).collect();
    files.retain(|file| file.is_file());
    files.sort();
    files
}

pub(super) fn one_after_the_other(files: &[PathBuf]) -> io::Result<io::Cursor<Vec<u8>>> {
    let texts = files.iter().map(fs::read).collect::<io::Result<Vec<_>>>()?;
    Ok(io::Cursor::new(texts.concat()))
}
