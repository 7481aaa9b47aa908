//! Writes node logs with timestamps, in the form that a run stores them.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

/// Writes the file `name` of a node in the folder of a run. Each line has its time in nanoseconds since 1970.
pub fn write_stamped(run: &Path, node: &str, name: &str, lines: impl IntoIterator<Item = (u64, String)>) {
    let (folder, mut text, mut times) = (run.join("nodes").join(node), String::new(), String::new());
    for (time_ns, line) in lines {
        writeln!(text, "{line}").unwrap();
        writeln!(times, "{time_ns} {}", text.len()).unwrap();
    }
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join(name), text).unwrap();
    fs::write(folder.join(format!("{name}.times")), times).unwrap();
}
