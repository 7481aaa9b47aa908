//! Deprecated types from the first release, which are exhaustive and cannot be extended. They forward to the current
//! types.
#![expect(deprecated)]

use std::fmt;

use super::FileFormat;

#[doc(hidden)]
#[deprecated(note = "use `FileFormat`")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Format {
    Jsonl,
    JsonArray,
    Edn,
    KvEdn,
    JepsenLog,
    AwditTest,
    PlumeText,
    Dbcop,
    DbcopJson,
    DbcopText,
    Fastlin,
}

impl Format {
    pub const ALL: [Format; 11] = [
        Format::Jsonl,
        Format::JsonArray,
        Format::Edn,
        Format::KvEdn,
        Format::JepsenLog,
        Format::AwditTest,
        Format::PlumeText,
        Format::Dbcop,
        Format::DbcopJson,
        Format::DbcopText,
        Format::Fastlin,
    ];

    pub fn name(self) -> &'static str {
        self.today().name()
    }

    pub fn from_name(name: &str) -> Option<Format> {
        Format::of(FileFormat::from_name(name)?)
    }

    pub fn detect(text: &[u8]) -> Option<Format> {
        Format::of(FileFormat::detect(text)?)
    }

    /// Converts to the current type. Indexing works because `FileFormat::ALL` begins with the same formats in order.
    pub(super) fn today(self) -> FileFormat {
        FileFormat::ALL[self as usize]
    }

    fn of(format: FileFormat) -> Option<Format> {
        Format::ALL.into_iter().find(|released| released.today() == format)
    }

    /// Maps a format added since the first release to the released format with the same kind of events.
    pub(super) fn nearest(format: FileFormat) -> Format {
        Format::of(format).unwrap_or(if format == FileFormat::JepsenTest {
            Format::Edn
        } else {
            Format::Jsonl
        })
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.today().fmt(f)
    }
}
