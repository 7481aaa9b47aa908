//! The file formats of histories.

use std::fmt;

/// The formats in which histories are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum FileFormat {
    /// One JSON object per line. This is the format that squall writes.
    Jsonl,
    /// One JSON array of objects, as elle-cli reads.
    JsonArray,
    /// Jepsen's EDN: maps or `[process type f value]` tuples, bare or in one vector or list.
    Edn,
    /// EDN maps with a separate `:key` field, as in Porcupine's key-value test data.
    KvEdn,
    /// Jepsen's console log, in the current or the 2014 layout (`INFO  jepsen.util - PROCESS :type :f VALUE`), and
    /// Jepsen's `history.txt`.
    JepsenLog,
    /// AWDIT's test format: `w KEY VALUE` and `r KEY VALUE`, dashes between transactions, equals signs between
    /// sessions.
    AwditTest,
    /// The text format of Plume and PolySI: one `r(KEY,VALUE,SESSION,TXN)` per line.
    PlumeText,
    /// dbcop's binary format of 2019.
    Dbcop,
    /// dbcop's JSON: sessions of transactions of events.
    DbcopJson,
    /// dbcop's text: `[x:=1 y==2]`, dashes between sessions.
    DbcopText,
    /// fastlin's format: a header that names one object type (`# queue`), then `METHOD VALUE START END` rows.
    Fastlin,
    /// Jepsen's `test.jepsen`: the whole test in blocks of Fressian.
    JepsenTest,
    /// A table with a header such as `process,type,f,value`.
    Csv,
}

/// Alternative names of formats.
const ALIASES: [(&str, FileFormat); 13] = [
    ("elle-json", FileFormat::JsonArray),
    ("edn", FileFormat::Edn),
    ("jepsen", FileFormat::Edn),
    ("knossos", FileFormat::Edn),
    ("elle", FileFormat::Edn),
    ("awdit", FileFormat::AwditTest),
    ("plume", FileFormat::PlumeText),
    ("polysi", FileFormat::PlumeText),
    ("jepsen-log", FileFormat::JepsenLog),
    ("history.txt", FileFormat::JepsenLog),
    ("test.jepsen", FileFormat::JepsenTest),
    ("dbcop-bincode", FileFormat::Dbcop),
    ("table", FileFormat::Csv),
];

impl FileFormat {
    /// Every format.
    pub const ALL: &[FileFormat] = &[
        FileFormat::Jsonl,
        FileFormat::JsonArray,
        FileFormat::Edn,
        FileFormat::KvEdn,
        FileFormat::JepsenLog,
        FileFormat::AwditTest,
        FileFormat::PlumeText,
        FileFormat::Dbcop,
        FileFormat::DbcopJson,
        FileFormat::DbcopText,
        FileFormat::Fastlin,
        FileFormat::JepsenTest,
        FileFormat::Csv,
    ];

    /// The name with which a user selects this format.
    pub fn name(self) -> &'static str {
        match self {
            FileFormat::Jsonl => "jsonl",
            FileFormat::JsonArray => "json",
            FileFormat::Edn => "jepsen-edn",
            FileFormat::KvEdn => "porcupine-kv",
            FileFormat::JepsenLog => "jepsen-log-2014",
            FileFormat::JepsenTest => "jepsen-test",
            FileFormat::AwditTest => "awdit-test",
            FileFormat::PlumeText => "plume-text",
            FileFormat::Dbcop => "dbcop",
            FileFormat::DbcopJson => "dbcop-json",
            FileFormat::DbcopText => "dbcop-text",
            FileFormat::Fastlin => "fastlin",
            FileFormat::Csv => "csv",
        }
    }

    /// Looks up a format by name. The name of a tool that writes the format is accepted too.
    pub fn from_name(name: &str) -> Option<FileFormat> {
        let alias = ALIASES.iter().find(|(alias, _)| *alias == name).map(|(_, format)| *format);
        FileFormat::ALL.iter().copied().find(|format| format.name() == name).or(alias)
    }
}

impl fmt::Display for FileFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
