//! The table of a run's rules, and the parts that the table of a hunt shares with it.

use maud::{Markup, html};
use squall_history::text::thousands;
use squall_history::{RuleTotals, Standing, Verdict};

use super::one_line;

/// The maximum number of rules in a table. Those that held come last.
pub(crate) const ROWS_MAX: usize = 1000;

/// The number of rules in each standing, the worst first: `1 broken, 4 held, 1 never true`.
pub fn standings<'a>(rules: impl IntoIterator<Item = &'a RuleTotals>) -> String {
    let mut all = Vec::from_iter(rules.into_iter().map(RuleTotals::standing));
    all.sort_unstable();
    let groups = all.chunk_by(|one, other| one == other);
    Vec::from_iter(groups.map(|same| format!("{} {}", thousands(same.len()), same[0].words()))).join(", ")
}

/// The cells with which a row of a table of rules begins: the standing, the rule and its kind.
pub(crate) fn cells(totals: &RuleTotals, link: Option<String>) -> Markup {
    let (rule, standing) = (&totals.rule, totals.standing());
    let class = match standing {
        Standing::Broken => "invalid",
        Standing::Held => "valid",
        _ if totals.is_gap() => "gap",
        _ => "optional",
    };
    html! {
        td { span.word.(class) { (standing.words()) } }
        td.rule {
            @if let Some(link) = link { a href=(link) { (one_line(&rule.name)) } } @else { (one_line(&rule.name)) }
            @if let Some(source) = &rule.source { " " code.quiet { (one_line(source)) } }
        }
        td { (rule.kind.name()) @if rule.optional { ", optional" } }
    }
}

/// The table of a run's rules. `anomaly_of` gives the number of the card of a broken rule.
pub(in crate::report) fn section(
    verdict: &Verdict,
    anomaly_of: impl Fn(&RuleTotals) -> Option<usize>,
) -> Markup {
    let mut rules = RuleTotals::in_verdict(verdict);
    rules.sort_by_key(RuleTotals::standing);
    html! {
        @if !rules.is_empty() {
            section.card #rules {
                h2 { "Rules " small { (standings(&rules)) } }
                @if rules.iter().any(RuleTotals::is_gap) {
                    p.quiet {
                        "A rule that was never true or never reached is a gap: this run did not test what the rule \
                         was written for. Another run may."
                    }
                }
                div.scroll.tall tabindex="0" { table {
                    thead { tr {
                        th { "result" } th { "rule" } th { "kind" }
                        th.n { "true" } th.n { "false" } th.n { "errors" }
                    } }
                    tbody { @for totals in rules.iter().take(ROWS_MAX) { tr {
                        (cells(totals, anomaly_of(totals).map(|nth| format!("#anomaly-{nth}"))))
                        @for count in [totals.true_count, totals.false_count, totals.unknown_count] {
                            td.n { (thousands(count)) }
                        }
                    } } }
                } }
                @if let Some(more @ 1..) = rules.len().checked_sub(ROWS_MAX) {
                    p.quiet { "and " (thousands(more)) " more, in verdict.json" }
                }
            }
        }
    }
}
