//! The files and byte ranges that power failures and file faults changed, from their receipts.

use maud::{Markup, html};
use serde::Deserialize;
use squall_history::text::thousands;
use squall_history::{Effects, FaultEvent};

use super::moment;

/// The maximum number of changes shown. The fault journal has them all.
pub(in crate::report) const SHOWN: usize = 8;

/// An entry of `changed_files` in a receipt.
#[derive(Deserialize)]
struct ChangedFile {
    file: String,
    #[serde(default)]
    ranges: Vec<[u64; 2]>,
    undone: Option<String>,
}

pub(in crate::report) struct Change<'a> {
    pub(in crate::report) time_ns: i64,
    pub(in crate::report) node: &'a str,
    pub(in crate::report) file: String,
    /// A description of the change, such as `power: bytes 4,096 to 4,120 changed`.
    pub(in crate::report) what: String,
}

/// The changes up to `until_ns`, latest first.
pub(in crate::report) fn before(journal: &[FaultEvent], until_ns: i64) -> Vec<Change<'_>> {
    let mut changes = Vec::new();
    for event in journal.iter().rev().filter(|event| event.time_ns as i64 <= until_ns) {
        for (node, measured) in event.receipt.iter().flat_map(|receipt| &receipt.measured) {
            for changed in Vec::<ChangedFile>::deserialize(&measured["changed_files"]).unwrap_or_default() {
                let how = if event.effects().contains(Effects::LOSES_UNSYNCED) { "lost" } else { "changed" };
                let what = format!("{}: {}", event.fault, changed.describe(how));
                changes.push(Change { time_ns: event.time_ns as i64, node, file: changed.file, what });
            }
        }
    }
    changes
}

impl ChangedFile {
    fn describe(&self, how: &str) -> String {
        let range = |&[from, to]: &[u64; 2]| match to.saturating_sub(from) {
            0 | 1 => thousands(from),
            _ => format!("{} to {}", thousands(from), thousands(to - 1)),
        };
        let ranges: Vec<String> = self.ranges.iter().take(3).map(range).collect();
        let more = if self.ranges.len() > ranges.len() { " and more" } else { "" };
        let bytes = (!ranges.is_empty()).then(|| format!("bytes {}{more} {how}", ranges.join(", ")));
        let name = self.undone.as_ref().map(|change| format!("its {change} was undone"));
        Vec::from_iter(name.into_iter().chain(bytes)).join("; ")
    }
}

pub(super) fn render(changes: &[Change<'_>]) -> Markup {
    html! {
        @if !changes.is_empty() {
            h4 { "Files changed by earlier faults" }
            ul.lines.changes {
                @for change in changes.iter().take(SHOWN) {
                    li {
                        time { (moment(change.time_ns)) } " " b { (change.node) } " "
                        span { code { (change.file) } " " (change.what) }
                    }
                }
            }
            @if changes.len() > SHOWN { p.quiet { "and " (changes.len() - SHOWN) " more, in faults.jsonl" } }
        }
    }
}
