//! Ranks the log lines around an anomaly: the rarer a kind of line, the likelier it names the cause.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet};

use maud::{Markup, html};
use serde_json::Value;
use squall_history::node_names;
use squall_history::text::{count, printable, shortened};

use super::{Window, moment};
use crate::store::evidence::Evidence;
use crate::store::evidence::line_kinds::line_kind;
use crate::store::evidence::logs::{Level, LogLine, Logs};

/// The maximum number of line kinds shown, and the maximum length of each line.
const SHOWN: usize = 14;
const CHARS: usize = 300;

/// Start-up lines and stack frames are shown only to fill the list up to this length.
const FILLED: usize = 4;

/// The fields of a JSON log line that do not describe the event, and the fields that hold its message.
const NOISE: [&str; 7] = ["level", "ts", "time", "timestamp", "t", "caller", "logger"];
const MESSAGE: [&str; 2] = ["msg", "message"];

/// How common each kind of line is in a run.
#[derive(Default)]
pub(super) struct Clues {
    /// The kind of each line of the run.
    kinds: Vec<u32>,
    counts: HashMap<u32, usize>,
    /// The kinds that nodes also write during their start-up, and so after every restart.
    at_start: HashSet<u32>,
    /// The kinds that never appeared in valid runs.
    unusual: HashSet<u32>,
}

/// The lines of one kind around an anomaly.
pub(in crate::report) struct Clue<'a> {
    /// The first of these lines.
    pub(in crate::report) line: &'a LogLine,
    /// The position of that line in the run.
    pub(in crate::report) position: usize,
    /// Whether it is a start-up line or a frame of a stack trace.
    is_routine: bool,
    here: usize,
    in_run: usize,
    nodes: BTreeSet<usize>,
    is_unusual: bool,
}

impl Clues {
    pub(super) fn of(lines: &[LogLine], evidence: &Evidence) -> Clues {
        let unusual = evidence.unusual_lines.iter().flatten().copied().collect();
        let mut clues = Clues { unusual, ..Clues::default() };
        for line in lines {
            let kind = line_kind(&line.text);
            clues.kinds.push(kind);
            *clues.counts.entry(kind).or_default() += 1;
            clues.at_start.extend((line.time_ns < 0).then_some(kind));
        }
        clues
    }

    /// The kinds of lines in a window that are worth showing, the most informative first.
    pub(super) fn around<'a>(&self, lines: &'a [LogLine], window: &Window) -> Vec<Clue<'a>> {
        let mut clues: HashMap<u32, Clue<'a>> = HashMap::new();
        for (position, line) in lines.iter().enumerate().filter(|(_, line)| window.contains(line)) {
            let kind = self.kinds[position];
            let clue = clues.entry(kind).or_insert_with(|| Clue {
                line,
                position,
                is_routine: self.at_start.contains(&kind) || line.text.starts_with(char::is_whitespace),
                here: 0,
                in_run: self.counts[&kind],
                nodes: BTreeSet::new(),
                is_unusual: self.unusual.contains(&kind),
            });
            clue.here += 1;
            clue.nodes.insert(line.node);
        }
        let mut clues: Vec<Clue<'a>> = clues.into_values().collect();
        clues.sort_by_key(|clue| {
            // A kind that occurs only in this window is rare, however often it repeats here. Counts are compared on a
            // log scale, so that lines of similar rarity stay in time order.
            let elsewhere = (clue.in_run - clue.here + 1).ilog2().div_ceil(2);
            let is_error = clue.line.level == Level::Error;
            (clue.is_routine, !clue.is_unusual, !is_error, elsewhere, Reverse(clue.line.level), clue.position)
        });
        let telling = clues.partition_point(|clue| !clue.is_routine);
        clues.truncate(telling.clamp(FILLED, SHOWN));
        clues
    }
}

impl Window {
    fn contains(&self, line: &LogLine) -> bool {
        (self.times[0]..=self.times[1]).contains(&line.time_ns) && self.nodes.contains(&line.node)
    }
}

impl Clue<'_> {
    /// The line, shortened. A JSON line is shown with its message first, and without its time and level.
    pub(in crate::report) fn text(&self) -> String {
        let fields =
            serde_json::from_str::<serde_json::Map<String, Value>>(&self.line.text).unwrap_or_default();
        let Some(message) = MESSAGE.iter().find_map(|name| fields.get(*name)?.as_str()) else {
            return shortened(&self.line.text, CHARS);
        };
        let others =
            fields.iter().filter(|(name, _)| !NOISE.iter().chain(&MESSAGE).any(|known| known == name));
        let others = others.map(|(name, value)| format!(" {name}={value}"));
        shortened(&printable(&format!("{message}{}", String::from_iter(others))), CHARS)
    }

    /// How rare the line is: `not seen in any valid run; 3 times here, also on n2; nowhere else in this run`.
    pub(in crate::report) fn rarity(&self, nodes: &[String], scope: &str) -> String {
        let others = self.nodes.iter().filter(|&&node| node != self.line.node).map(|&node| &nodes[node]);
        let others: Vec<&String> = others.collect();
        let also = if others.is_empty() {
            String::new()
        } else {
            format!(", also on {}", node_names::brief(&others, ", "))
        };
        let parts = [
            self.is_unusual.then(|| "not seen in any valid run".to_owned()),
            (self.here > 1).then(|| format!("{} times here{also}", self.here)),
            Some(match self.in_run - self.here {
                0 => format!("nowhere else in {scope}"),
                elsewhere => format!("{} elsewhere in {scope}", count(elsewhere, "time")),
            }),
        ];
        Vec::from_iter(parts.into_iter().flatten()).join("; ")
    }
}

pub(super) fn render(clues: &[Clue<'_>], logs: &Logs, window: &Window, nodes: &[String]) -> Markup {
    let [from_ns, to_ns] = window.times;
    let scope = if logs.omitted == 0 { "this run" } else { "this report" };
    let all = logs.lines.iter().filter(|line| window.contains(line)).count();
    html! {
        h4 { "Log lines around it" @if !clues.is_empty() { " " small { "the rarest first" } } }
        @if clues.is_empty() {
            p.quiet { "The logs in " (scope) " have no line from " (moment(from_ns)) " to " (moment(to_ns)) "." }
        } @else {
            ul.lines.clues tabindex="0" {
                @for clue in clues {
                    li.warn[clue.line.level == Level::Warning].error[clue.line.level == Level::Error] {
                        time { (moment(clue.line.time_ns)) } " " b { (nodes[clue.line.node]) } " "
                        span {
                            code { (clue.text()) } " "
                            small.unusual[clue.is_unusual] { (clue.rarity(nodes, scope)) }
                        }
                    }
                }
            }
            button.link type="button" data-logs-from=(from_ns) {
                "Read " (count(all, "line")) " in order of time"
            }
        }
        @if logs.omitted > 0 {
            p.quiet { "The logs are too long for this report. " code { "squall logs" } " lists all their lines." }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stack_frames_do_not_crowd_out_messages_and_json_begins_with_its_message() {
        let line = |text: String| LogLine { time_ns: 1, node: 0, level: Level::Normal, text };
        let mut lines: Vec<_> = ('a'..='z').map(|name| line(format!("\tat {name}"))).collect();
        lines.push(line(r#"{"level":"info","ts":"now","index":7,"msg":"applied"}"#.to_owned()));
        let window = Window { times: [0, 2], nodes: [0].into() };
        let clues = Clues::of(&lines, &Evidence::default()).around(&lines, &window);
        assert_eq!(
            Vec::from_iter(clues.iter().map(Clue::text)),
            ["applied index=7", "\tat a", "\tat b", "\tat c"]
        );
    }

    #[test]
    fn lines_that_valid_runs_lack_come_first_then_rare_ones_then_routine() {
        let line =
            |time_ns, text: &str| LogLine { time_ns, node: 0, level: Level::Normal, text: text.into() };
        let mut lines = vec![line(-5, "listening on 1")];
        lines.extend((0..20).map(|at| line(at, "applied 7")));
        let late = ["listening on 2", "applied 9", "became leader", "installed a snapshot"];
        lines.extend(late.iter().zip(100..).map(|(text, at)| line(at, text)));
        let evidence = Evidence { unusual_lines: Some(vec![line_kind(late[3])]), ..Evidence::default() };
        let clues =
            Clues::of(&lines, &evidence).around(&lines, &Window { times: [50, 200], nodes: [0].into() });
        let texts: Vec<&str> = clues.iter().map(|clue| clue.line.text.as_str()).collect();
        assert_eq!(texts, [late[3], late[2], late[1], late[0]]);
        assert_eq!(clues[0].rarity(&[], "this run"), "not seen in any valid run; nowhere else in this run");
        assert_eq!(clues[2].rarity(&[], "this run"), "20 times elsewhere in this run");
    }
}
