//! The coverage of faults at calls: a map of the services, and for each link a table of its calls and their faults.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};
use squall_history::text::{count, printable, shortened};

use crate::calls::{rank, shown};
use crate::coverage::{CallLinks, LinkCalls};
use crate::{Coverage, Reach};

/// The tables start collapsed if they have more calls than this in total.
const OPEN_CALLS_MAX: usize = 24;
/// A map with more links than this would be unreadable, and is left out.
const LINKS_MAX: usize = 40;

/// The distances between the centres of columns and of rows on the map.
const COLUMN: usize = 130;
const ROW: usize = 46;
/// Half the width of a service's box, and of a link's label.
const SERVICE: usize = 56;
const LABEL: usize = 30;
/// The largest distance of a link's end from the middle of a box's side.
const PORTS: usize = 12;
const SERVICE_CHARS: usize = 12;

/// The CSS class, the symbol and the meaning of each state of a cell.
const STATES: [(&str, &str, &str); 4] = [
    ("injected", "●", "injected"),
    ("unreached", "×", "tried, but not reached"),
    ("untried", "○", "not yet tried"),
    ("inapplicable", "·", "not applicable"),
];

pub(super) fn section(coverage: &Coverage) -> Markup {
    let links = coverage.links();
    let Some(sentence) = coverage.calls() else { return html! {} };
    let used: BTreeSet<&str> =
        links.values().flat_map(|calls| calls.values().flat_map(BTreeMap::keys)).copied().collect();
    let mut acts = Vec::from_iter(used);
    acts.sort_by_key(|act| rank(act));
    let is_open = links.values().map(BTreeMap::len).sum::<usize>() <= OPEN_CALLS_MAX;
    html! {
        section.card #calls {
            h2 { "Calls between services" }
            p.quiet { (sentence) "." }
            @if links.len() <= LINKS_MAX { div.scroll tabindex="0" { (Map::of(&links).draw(&links)) } }
            div.legend { @for (class, symbol, meaning) in STATES { span { b.(class) { (symbol) } " " (meaning) } } }
            @for (nth, ([from, to], calls)) in (1..).zip(&links) {
                @let (injected, all) = share(calls);
                details.of-link open[is_open] {
                    summary {
                        (printable(from)) " → " (printable(to)) " "
                        span.quiet { (injected) " of " (count(all, "fault")) " at " (count(calls.len(), "call")) }
                    }
                    // A browser expands the details if a link leads inside them.
                    div.scroll id=(format!("link-{nth}")) tabindex="0" { (table(calls, &acts)) }
                }
            }
        }
    }
}

/// The numbers of the faults on a link that were injected, and that apply.
fn share(calls: &LinkCalls<'_>) -> (usize, usize) {
    let all = calls.values().flat_map(BTreeMap::values);
    (all.clone().filter(|reach| reach.reached > 0).count(), all.count())
}

fn table(calls: &LinkCalls<'_>, acts: &[&str]) -> Markup {
    html! {
        table {
            thead { tr { th { "call" } @for act in acts { th { (printable(&act.replace('+', " +"))) } } } }
            tbody { @for (name, faults) in calls { tr {
                th scope="row" { code { (shown(name)) } }
                @for act in acts { (cell(faults.get(act))) }
            } } }
        }
    }
}

fn cell(reach: Option<&Reach>) -> Markup {
    let (class, symbol, meaning) = STATES[match reach {
        Some(Reach { reached: 1.., .. }) => 0,
        Some(Reach { tried: 1.., .. }) => 1,
        Some(_) => 2,
        None => 3,
    }];
    let mut title = meaning.to_owned();
    if let Some(reach) = reach
        && reach.tried > 0
    {
        title += &format!(": {} of {}", reach.reached, count(reach.tried, "run"));
    }
    html! { td.(class) title=(title) aria-label=(title) { (symbol) } }
}

/// Adds a slot to a column. `sizes` holds the number of slots in each column.
fn add_slot(sizes: &mut [usize], column: usize) -> Slot {
    sizes[column] += 1;
    (column, sizes[column] - 1)
}

/// A place on the map: a column, and an index in it.
type Slot = (usize, usize);

/// A layered drawing of the services, with callers to the left of the services that they call. Services are in the even
/// columns. A link has a slot in each column that it crosses, so that it passes no box; the first has its label.
struct Map<'a> {
    services: BTreeMap<&'a str, Slot>,
    /// The slots of each link from left to right, with both services, and whether the link points to the left.
    routes: Vec<(Vec<Slot>, bool)>,
    /// The row of each slot, by column and index. Rows count in halves, so that columns can be centred.
    rows: Vec<Vec<usize>>,
}

impl<'a> Map<'a> {
    fn of(links: &CallLinks<'a>) -> Map<'a> {
        // A link that would close a cycle is laid out in reverse.
        let mut forward: Vec<[&str; 2]> = Vec::new();
        for &[from, to] in links.keys() {
            forward.push(if leads(&forward, to, from) { [to, from] } else { [from, to] });
        }
        let mut depths: BTreeMap<&str, usize> =
            forward.iter().flatten().map(|&service| (service, 0)).collect();
        for _ in 0..depths.len() {
            for [left, right] in forward.iter().filter(|[left, right]| left != right) {
                depths.insert(right, depths[right].max(depths[left] + 2));
            }
        }
        let mut sizes = vec![0; depths.values().max().map_or(0, |depth| depth + 2)];
        let services: BTreeMap<&str, Slot> =
            depths.iter().map(|(&service, &depth)| (service, add_slot(&mut sizes, depth))).collect();
        let mut routes = Vec::new();
        for (&[left, right], [from, _]) in forward.iter().zip(links.keys()) {
            let start = services[left];
            let end = services[right];
            let crossed = (start.0 + 1..end.0.max(start.0 + 2)).map(|column| add_slot(&mut sizes, column));
            routes.push((Vec::from_iter([start].into_iter().chain(crossed).chain([end])), left != *from));
        }
        sizes.retain(|&size| size > 0);
        let mut map = Map { services, routes, rows: sizes.iter().map(|&size| vec![0; size]).collect() };
        // Sweeps in both directions reduce the crossings.
        let columns = 0..sizes.len();
        columns.clone().for_each(|column| map.arrange(column, &[column.wrapping_sub(1)]));
        for column in columns.clone().rev().chain(columns) {
            map.arrange(column, &[column.wrapping_sub(1), column + 1]);
        }
        map
    }

    /// Orders a column by the mean row of each slot's neighbours in these other columns, and centres it.
    fn arrange(&mut self, column: usize, others: &[usize]) {
        let mut order = Vec::from_iter(0..self.rows[column].len());
        order.sort_by_cached_key(|&index| self.mean_row((column, index), others));
        let top = self.height() - order.len();
        for (nth, index) in order.into_iter().enumerate() {
            self.rows[column][index] = top + 2 * nth;
        }
    }

    /// The mean row, in hundredths, of the neighbours of a slot that lie in one of `columns`.
    fn mean_row(&self, slot: Slot, columns: &[usize]) -> usize {
        let steps = self.routes.iter().flat_map(|(route, _)| route.windows(2));
        let near = steps.filter(|step| step.contains(&slot)).flatten();
        let near = near.filter(|(column, _)| columns.contains(column));
        let rows = Vec::from_iter(near.map(|&(column, index)| self.rows[column][index]));
        (rows.iter().sum::<usize>() * 100).checked_div(rows.len()).unwrap_or(0)
    }

    /// A link meets a service a little towards its next slot, so that the ends of several links stay apart.
    fn port(&self, y: usize, next: Slot) -> usize {
        ((5 * y + self.centre(next).1) / 6).clamp(y - PORTS, y + PORTS)
    }

    /// The number of slots in the fullest column.
    fn height(&self) -> usize {
        self.rows.iter().map(Vec::len).max().unwrap_or(0)
    }

    fn centre(&self, (column, index): Slot) -> (usize, usize) {
        (SERVICE + 1 + column * COLUMN, (self.rows[column][index] + 1) * ROW / 2)
    }

    /// The SVG path of a route, from the edge of one service to that of the other.
    fn path(&self, route: &[Slot]) -> String {
        let (x, y) = self.centre(route[0]);
        if route.first() == route.last() {
            let (far, level) = self.centre(route[1]);
            let near = x + SERVICE;
            let bend = (near + far) / 2;
            let above = y - 7;
            let below = y + 7;
            return format!(
                "M{near} {above}Q{bend} {} {far} {level}Q{bend} {} {near} {below}",
                level - 14,
                level + 14
            );
        }
        let mut last = (x + SERVICE, self.port(y, route[1]));
        let mut path = format!("M{} {}", last.0, last.1);
        for (nth, &slot) in route.iter().enumerate().skip(1) {
            let (x, y) = self.centre(slot);
            let half = if slot.0.is_multiple_of(2) { SERVICE } else { LABEL };
            let y = if nth + 1 == route.len() { self.port(y, route[nth - 1]) } else { y };
            let bend = (last.0 + x - half) / 2;
            path += &format!("C{bend} {} {bend} {y} {} {y}", last.1, x - half);
            last = (x + half, y);
            path.extend((nth + 1 < route.len()).then(|| format!("H{}", last.0)));
        }
        path
    }

    fn draw(&self, links: &CallLinks<'_>) -> Markup {
        let width = 2 * SERVICE + 2 + COLUMN * self.rows.len().saturating_sub(1);
        let height = self.height() * ROW;
        html! {
            svg.call-map viewBox=(format!("0 0 {width} {height}")) width=(width) height=(height) role="group"
                aria-label="The services and their links" {
                marker #head viewBox="0 0 8 8" refX="8" refY="4" markerWidth="6" markerHeight="6"
                    orient="auto-start-reverse" { path d="M0 0L8 4L0 8z" {} }
                @for (route, is_reversed) in &self.routes {
                    path.wire d=(self.path(route)) marker-start=[is_reversed.then_some("url(#head)")]
                        marker-end=[(!is_reversed).then_some("url(#head)")] {}
                }
                @for ((nth, ([from, to], calls)), (route, _)) in (1..).zip(links).zip(&self.routes) {
                    @let (injected, all) = share(calls);
                    @let (x, y) = self.centre(route[1]);
                    a.whole[injected == all].partial[injected < all] href=(format!("#link-{nth}")) {
                        title {
                            (printable(from)) " → " (printable(to)) ": " (injected) " of " (count(all, "fault"))
                            " injected"
                        }
                        rect x=(x - LABEL) y=(y - 10) width=(2 * LABEL) height="20" rx="10" {}
                        text x=(x) y=(y + 4) { (injected) "/" (all) }
                    }
                }
                @for (service, &slot) in &self.services {
                    @let (x, y) = self.centre(slot);
                    g.service {
                        title { (printable(service)) }
                        rect x=(x - SERVICE) y=(y - 16) width=(2 * SERVICE) height="32" rx="8" {}
                        text x=(x) y=(y + 4) { (shortened(&printable(service), SERVICE_CHARS)) }
                    }
                }
            }
        }
    }
}

/// Whether these links lead from one service to another.
fn leads(links: &[[&str; 2]], from: &str, to: &str) -> bool {
    let mut reached = BTreeSet::from([from]);
    while let Some([_, next]) = links.iter().find(|[a, b]| reached.contains(a) && !reached.contains(b)) {
        reached.insert(next);
    }
    reached.contains(to)
}
