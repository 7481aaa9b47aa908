//! Draws a hierarchy of models as an SVG picture, with arrows from each model to the next weaker ones.
//!
//! This is a layered (Sugiyama) drawing: models are arranged in rows, an arrow that spans several rows passes through a
//! dummy node in each, and rows are repeatedly sorted by the mean position of their neighbours to reduce crossings.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use squall_checkers::profile::Rung;

const WIDTH: usize = 148;
const HEIGHT: usize = 40;
/// The gap between two boxes in a row, and between two rows.
const GAP: (usize, usize) = (14, 34);
/// The width of a dummy node, through which an arrow crosses a row.
const PASSAGE: usize = 16;
/// Longer names are written in two lines.
const LINE_MAX: usize = 20;
const SWEEPS: usize = 8;

/// A node of the drawing: a model, or the dummy node at which an arrow between two models crosses a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    Model(&'static str),
    Passage(&'static str, &'static str, usize),
}

impl Place {
    fn width(self) -> usize {
        if matches!(self, Place::Model(_)) { WIDTH } else { PASSAGE }
    }
}

struct Drawing {
    rows: Vec<Vec<Place>>,
    /// Segments of arrows, each from one row to the next.
    parts: Vec<(Place, Place)>,
}

impl Drawing {
    fn new(ladder: &[Rung]) -> Drawing {
        let mut row_of: BTreeMap<&str, usize> = ladder.iter().map(|rung| (rung.name, 0)).collect();
        // `ladder` lists stronger models first.
        for rung in ladder {
            for &weaker in rung.implies {
                let below = row_of[rung.name] + 1;
                let row = row_of.get_mut(weaker).expect("a model of the ladder");
                *row = below.max(*row);
            }
        }
        let mut rows = vec![Vec::new(); row_of.values().max().map_or(0, |last| last + 1)];
        ladder.iter().for_each(|rung| rows[row_of[rung.name]].push(Place::Model(rung.name)));
        let mut parts = Vec::new();
        for rung in ladder {
            for &weaker in rung.implies {
                let mut from = Place::Model(rung.name);
                let passed = rows.iter_mut().enumerate().take(row_of[weaker]).skip(row_of[rung.name] + 1);
                for (row, places) in passed {
                    let to = Place::Passage(rung.name, weaker, row);
                    places.push(to);
                    parts.push((from, to));
                    from = to;
                }
                parts.push((from, Place::Model(weaker)));
            }
        }
        let mut drawing = Drawing { rows, parts };
        drawing.untangle();
        drawing
    }

    fn untangle(&mut self) {
        let mut best = (self.crossings(), self.rows.clone());
        for sweep in 0..SWEEPS {
            let last = self.rows.len() - 1;
            for at in 1..=last {
                let (row, beside) = if sweep % 2 == 0 { (at, at - 1) } else { (last - at, last - at + 1) };
                let means: BTreeMap<Place, usize> =
                    self.rows[row].iter().map(|&place| (place, self.mean(place, beside))).collect();
                self.rows[row].sort_by_key(|place| means[place]);
            }
            if self.crossings() < best.0 {
                best = (self.crossings(), self.rows.clone());
            }
        }
        self.rows = best.1;
    }

    /// The mean position of a node's neighbours in `row`, in thousandths of the row's length.
    fn mean(&self, place: Place, row: usize) -> usize {
        let row = &self.rows[row];
        let neighbour = |&(from, to): &(Place, Place)| match place {
            _ if from == place => Some(to),
            _ if to == place => Some(from),
            _ => None,
        };
        let positions: Vec<usize> = self
            .parts
            .iter()
            .filter_map(neighbour)
            .filter_map(|other| row.iter().position(|&place| place == other))
            .map(|at| if row.len() > 1 { 1000 * at / (row.len() - 1) } else { 500 })
            .collect();
        if positions.is_empty() { 500 } else { positions.iter().sum::<usize>() / positions.len() }
    }

    fn crossings(&self) -> usize {
        let at: BTreeMap<Place, (usize, usize)> = self
            .rows
            .iter()
            .enumerate()
            .flat_map(|(row, places)| places.iter().enumerate().map(move |(at, &place)| (place, (row, at))))
            .collect();
        let ends = |part: &(Place, Place)| (at[&part.0], at[&part.1]);
        let mut count = 0;
        for (n, one) in self.parts.iter().enumerate() {
            for other in &self.parts[n + 1..] {
                let ((a, b), (c, d)) = (ends(one), ends(other));
                count += usize::from(a.0 == c.0 && (a.1 < c.1 && b.1 > d.1 || a.1 > c.1 && b.1 < d.1));
            }
        }
        count
    }
}

/// Renders the picture. Its colours are readable on both light and dark pages.
pub(super) fn svg(title: &str, ladder: &[Rung]) -> String {
    let Drawing { rows, parts } = Drawing::new(ladder);
    let width_of = |row: &Vec<Place>| row.iter().map(|place| place.width() + GAP.0).sum::<usize>() - GAP.0;
    let width = rows.iter().map(width_of).max().unwrap_or(0) + 2;
    let height = rows.len() * (HEIGHT + GAP.1) - GAP.1 + 2;
    // The horizontal centre and the upper edge of each node.
    let mut spots = BTreeMap::new();
    for (n, row) in rows.iter().enumerate() {
        let mut x = (width - width_of(row)) / 2;
        for &place in row {
            spots.insert(place, (x + place.width() / 2, 1 + n * (HEIGHT + GAP.1)));
            x += place.width() + GAP.0;
        }
    }
    let mut svg = format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" height="{height}"
role="img" aria-label="{title}">
<title>{title}</title>
<defs><marker id="head" viewBox="0 0 8 8" refX="7" refY="4" markerWidth="7" markerHeight="7" orient="auto">
<path d="M0 0 8 4 0 8z" fill="#7d8590"/></marker></defs>
<g fill="none" stroke="#7d8590" stroke-width="1.5">
"##
    );
    for (from, to) in parts {
        let ((x1, y1), (x2, y2)) = (spots[&from], spots[&to]);
        let passes = |place| matches!(place, Place::Passage(..));
        let y1 = y1 + HEIGHT;
        let half = (y2 - y1) / 2;
        // At a dummy node, the arrow continues straight down to the next row.
        let (down, head) = match passes(to) {
            true => (format!("V{}", y2 + HEIGHT), ""),
            false => (String::new(), r#" marker-end="url(#head)""#),
        };
        let _ = writeln!(
            svg,
            r#"<path d="M{x1} {y1}C{x1} {},{x2} {},{x2} {y2}{down}"{head}/>"#,
            y1 + half,
            y2 - half
        );
    }
    svg += "</g>\n<g font-family=\"system-ui, sans-serif\" font-size=\"13\" text-anchor=\"middle\" fill=\"#fff\">\n";
    for (place, (x, y)) in spots {
        let Place::Model(name) = place else { continue };
        let _ = write!(
            svg,
            r##"<rect x="{}" y="{y}" width="{WIDTH}" height="{HEIGHT}" rx="6" fill="#2f6fb5"/>"##,
            x - WIDTH / 2
        );
        let lines = lines(name);
        let first = y + HEIGHT / 2 + 5 - 8 * (lines.len() - 1);
        for (n, line) in lines.iter().enumerate() {
            let _ = write!(svg, r#"<text x="{x}" y="{}">{line}</text>"#, first + 16 * n);
        }
        svg.push('\n');
    }
    svg + "</g>\n</svg>\n"
}

/// Splits a long name into two lines, at the hyphen that balances them best.
fn lines(name: &str) -> Vec<&str> {
    let longer = |at: usize| (at + 1).max(name.len() - at - 1);
    let hyphens = name.match_indices('-').map(|(at, _)| at);
    match hyphens.min_by_key(|&at| longer(at)).filter(|_| name.len() > LINE_MAX) {
        Some(at) => vec![&name[..=at], &name[at + 1..]],
        None => vec![name],
    }
}
