//! Ranks the log lines around an anomaly: the rarer a kind of line, the likelier it names the cause.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet};

use maud::{Markup, html};
use squall_history::node_names;
use squall_history::text::count;

use super::{Window, moment};
use crate::report::html::shortened;
use crate::store::evidence::Evidence;
use crate::store::evidence::line_kinds::line_kind;
use crate::store::evidence::logs::{Level, LogLine};

/// The kinds of lines that are shown, and the characters of each.
pub(in crate::report) const SHOWN: usize = 14;
const CHARS: usize = 400;

/// How common each kind of line is in a run.
#[derive(Default)]
pub(super) struct Clues {
    /// The kind of each line of the run.
    kinds: Vec<u32>,
    counts: HashMap<u32, usize>,
    /// The kinds that nodes also write during their start-up, and so after every restart.
    at_start: HashSet<u32>,
    /// The kinds that valid runs did not have.
    unusual: HashSet<u32>,
}

/// The lines of one kind around an anomaly.
pub(in crate::report) struct Clue<'a> {
    /// The first of them.
    pub(in crate::report) line: &'a LogLine,
    kind: u32,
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

    /// The kinds of lines in a window, the most telling first.
    pub(super) fn around<'a>(&self, lines: &'a [LogLine], window: &Window) -> Vec<Clue<'a>> {
        let mut clues: HashMap<u32, Clue<'a>> = HashMap::new();
        for (line, &kind) in lines.iter().zip(&self.kinds).filter(|(line, _)| window.contains(line)) {
            let (in_run, is_unusual) = (self.counts[&kind], self.unusual.contains(&kind));
            let clue = clues.entry(kind).or_insert(Clue {
                line,
                kind,
                here: 0,
                in_run,
                nodes: BTreeSet::new(),
                is_unusual,
            });
            clue.here += 1;
            clue.nodes.insert(line.node);
        }
        let mut clues: Vec<Clue<'a>> = clues.into_values().collect();
        clues.sort_by_key(|clue| {
            // A kind that the run has only here is rare however often it repeats. Counts are compared roughly, so
            // that lines of similar rarity stay in order of time.
            let elsewhere = (clue.in_run - clue.here + 1).ilog2().div_ceil(2);
            let is_routine = self.at_start.contains(&clue.kind);
            (!clue.is_unusual, is_routine, elsewhere, Reverse(clue.line.level), clue.line.time_ns, clue.kind)
        });
        clues
    }
}

impl Window {
    fn contains(&self, line: &LogLine) -> bool {
        (self.times[0]..=self.times[1]).contains(&line.time_ns) && self.nodes.contains(&line.node)
    }
}

impl Clue<'_> {
    /// How rare the line is: `in no valid run; 3 times here, also on n2; nowhere else in this run`.
    pub(in crate::report) fn rarity(&self, nodes: &[String]) -> String {
        let others = self.nodes.iter().filter(|&&node| node != self.line.node).map(|&node| &nodes[node]);
        let others: Vec<&String> = others.collect();
        let also = if others.is_empty() {
            String::new()
        } else {
            format!(", also on {}", node_names::brief(&others, ", "))
        };
        let parts = [
            self.is_unusual.then(|| "in no valid run".to_owned()),
            (self.here > 1).then(|| format!("{} times here{also}", self.here)),
            Some(match self.in_run - self.here {
                0 => "nowhere else in this run".to_owned(),
                elsewhere => format!("{} elsewhere in this run", count(elsewhere, "time")),
            }),
        ];
        Vec::from_iter(parts.into_iter().flatten()).join("; ")
    }
}

pub(super) fn render(clues: &[Clue<'_>], lines: &[LogLine], window: &Window, nodes: &[String]) -> Markup {
    let [from_ns, to_ns] = window.times;
    let all = lines.iter().filter(|line| window.contains(line)).count();
    html! {
        h4 { "Log lines around it" @if !clues.is_empty() { " " small { "the rarest first" } } }
        @if clues.is_empty() {
            p.quiet { "The nodes logged nothing from " (moment(from_ns)) " to " (moment(to_ns)) "." }
        } @else {
            ul.lines.clues tabindex="0" {
                @for clue in clues.iter().take(SHOWN) {
                    li.warn[clue.line.level == Level::Warning].error[clue.line.level == Level::Error] {
                        time { (moment(clue.line.time_ns)) } " " b { (nodes[clue.line.node]) } " "
                        span {
                            code { (shortened(&clue.line.text, CHARS)) } " "
                            small.unusual[clue.is_unusual] { (clue.rarity(nodes)) }
                        }
                    }
                }
            }
            button.link type="button" data-logs-from=(from_ns) {
                "Read " (count(all, "line")) " in order of time"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert_eq!(clues[0].rarity(&[]), "in no valid run; nowhere else in this run");
        assert_eq!(clues[2].rarity(&[]), "20 times elsewhere in this run");
    }
}
