//! Limits on the size of a compose file after its aliases are expanded.
//!
//! The YAML loader recurses into nested collections and copies the value of every alias, so a short file could overflow
//! the stack or take all memory. The file is therefore measured first, from the parser's events.

use std::collections::HashMap;

use anyhow::{Result, ensure};
use yaml_rust2::parser::{Event, Parser};

/// The deepest nesting of lists and mappings, and of variables.
pub(super) const DEPTH_MAX: usize = 64;
/// The most bytes in the scalars of a file, and in the values that replace its variables.
pub(super) const TEXT_MAX: usize = 16 << 20;
/// The most services, including those that are not started.
pub(super) const SERVICES_MAX: usize = 1_000;
/// The most scalars, lists and mappings.
const ITEMS_MAX: usize = 250_000;

/// The size of a value with its aliases expanded.
#[derive(Clone, Copy, Default)]
struct Size {
    items: usize,
    bytes: usize,
    depth: usize,
}

impl Size {
    /// A list or a mapping without content.
    const EMPTY: Size = Size { items: 1, bytes: 0, depth: 1 };

    /// Adds an element to a collection.
    fn add(&mut self, element: Size) {
        self.items += element.items;
        self.bytes += element.bytes;
        self.depth = self.depth.max(element.depth + 1);
    }
}

/// Checks that the text is YAML within the limits.
pub(super) fn check(text: &str) -> Result<()> {
    let (mut parser, mut anchors) = (Parser::new_from_str(text), HashMap::new());
    // The collections that have begun, each with the id of its anchor, which is 0 if it has none.
    let mut open: Vec<(usize, Size)> = Vec::new();
    let mut total = Size::default();
    loop {
        let (event, at) = parser.next_token()?;
        let ended = match event {
            Event::StreamEnd => return Ok(()),
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                open.push((anchor, Size::EMPTY));
                total.add(Size::EMPTY);
                None
            }
            Event::SequenceEnd | Event::MappingEnd => open.pop(),
            Event::Scalar(text, _, anchor, _) => {
                let size = Size { items: 1, bytes: text.len(), depth: 0 };
                total.add(size);
                Some((anchor, size))
            }
            Event::Alias(anchor) => {
                let size = anchors.get(&anchor).copied().unwrap_or(Size::EMPTY);
                total.add(size);
                Some((0, size))
            }
            _ => None,
        };
        let (anchor, size) = ended.unwrap_or_default();
        if anchor != 0 {
            // The loader keeps a copy of each value that has an anchor.
            anchors.insert(anchor, size);
            total.add(size);
        }
        if let Some((_, parent)) = open.last_mut() {
            parent.add(size);
        }
        let line = at.line();
        ensure!(
            open.len() + size.depth <= DEPTH_MAX,
            "line {line}: it is nested more than {DEPTH_MAX} levels deep"
        );
        ensure!(
            total.items <= ITEMS_MAX,
            "line {line}: with its aliases expanded, it has more than {ITEMS_MAX} items"
        );
        ensure!(
            total.bytes <= TEXT_MAX,
            "line {line}: with its aliases expanded, it has more than {} MiB of text",
            TEXT_MAX >> 20
        );
    }
}
