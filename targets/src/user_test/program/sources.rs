//! Identifies an assertion by the text of its line, which unlike the line's number survives edits elsewhere.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use squall_history::parallel::Locked as _;
use squall_history::text::shortened;

use super::Launch;

/// The length at which a line is cut.
const LINE_CHARS: usize = 200;

/// The source files of a test program. Clones share the lines that were read.
#[derive(Clone)]
pub(super) struct Sources {
    /// The working folder of the program, and the folder of its file. Some languages report only a file's name.
    folders: [PathBuf; 2],
    known: Arc<Mutex<BTreeMap<String, String>>>,
}

impl Sources {
    pub(super) fn of(Launch { name, folder }: &Launch) -> Sources {
        let beside = folder.join(Path::new(name).parent().unwrap_or(Path::new("")));
        Sources { folders: [folder.clone(), beside], known: Arc::default() }
    }

    /// The text at a place such as `test.py:12`, or the place itself if the file cannot be read.
    pub(super) fn line_at(&self, place: &str) -> String {
        let read = || self.read(place).unwrap_or_else(|| shortened(place, LINE_CHARS));
        self.known.locked().entry(place.to_owned()).or_insert_with(read).clone()
    }

    fn read(&self, place: &str) -> Option<String> {
        let (file, number) = place.rsplit_once(':')?;
        let path = self.folders.iter().map(|folder| folder.join(file)).find(|path| path.is_file())?;
        let text = std::fs::read_to_string(path).ok()?;
        let lines: Vec<String> = text.lines().map(|line| shortened(line.trim(), LINE_CHARS)).collect();
        let (line, earlier) = lines.get(..number.parse().ok()?)?.split_last()?;
        Some(match earlier.iter().filter(|other| *other == line).count() {
            0 => line.clone(),
            equal => format!("{line} (number {})", equal + 1),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_lines_are_numbered_and_an_unreadable_place_stands_for_itself() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("t.py"), "assert a\n  assert b\n  assert a\n").unwrap();
        let sources = Sources::of(&Launch { name: "t.py".into(), folder: folder.path().into() });
        let lines =
            ["t.py:1", "t.py:2", "t.py:3", "t.py:4", "t.py:0", "u.py:1"].map(|place| sources.line_at(place));
        assert_eq!(lines, ["assert a", "assert b", "assert a (number 2)", "t.py:4", "t.py:0", "u.py:1"]);
    }
}
