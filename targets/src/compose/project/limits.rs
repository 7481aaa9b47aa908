//! Limits on the size of a compose project after its aliases, `extends` and `include` are expanded.
//!
//! The YAML loader recurses into nested collections and copies the value of every alias, so a short file could overflow
//! the stack or take all memory. Each file is therefore measured first, from the parser's events.

use std::collections::HashMap;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use yaml_rust2::parser::{Event, Parser};

/// The deepest nesting of lists and mappings, of variables, and of `extends` and `include`.
pub(super) const DEPTH_MAX: usize = 64;
/// The most bytes in the scalars of a project, and in the values that replace its variables.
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

    fn of(value: &Value) -> Size {
        let mut size = Size { bytes: value.as_str().map_or(0, str::len), ..Size::EMPTY };
        for (key, element) in value.as_object().into_iter().flatten() {
            size.bytes += key.len();
            size.add(Size::of(element));
        }
        value.as_array().into_iter().flatten().for_each(|element| size.add(Size::of(element)));
        size
    }

    /// Adds an element to a collection.
    fn add(&mut self, element: Size) {
        self.items += element.items;
        self.bytes += element.bytes;
        self.depth = self.depth.max(element.depth + 1);
    }
}

/// The size of everything that has been read or copied for a project.
#[derive(Default)]
pub(super) struct Budget {
    total: Size,
}

impl Budget {
    /// Counts a value that is copied or generated.
    pub(super) fn add(&mut self, value: &Value) -> Result<()> {
        self.total.add(Size::of(value));
        self.check()
    }

    /// Counts a text, which must be YAML.
    pub(super) fn add_yaml(&mut self, text: &str) -> Result<()> {
        let (mut parser, mut anchors) = (Parser::new_from_str(text), HashMap::new());
        // The collections that have begun, each with the id of its anchor, which is 0 if it has none.
        let mut open: Vec<(usize, Size)> = Vec::new();
        loop {
            let (event, at) = parser.next_token()?;
            let ended = match event {
                Event::StreamEnd => return Ok(()),
                Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                    open.push((anchor, Size::EMPTY));
                    self.total.add(Size::EMPTY);
                    None
                }
                Event::SequenceEnd | Event::MappingEnd => open.pop(),
                Event::Scalar(text, _, anchor, _) => {
                    let size = Size { items: 1, bytes: text.len(), depth: 0 };
                    self.total.add(size);
                    Some((anchor, size))
                }
                Event::Alias(anchor) => {
                    let size = anchors.get(&anchor).copied().unwrap_or(Size::EMPTY);
                    self.total.add(size);
                    Some((0, size))
                }
                _ => None,
            };
            let (anchor, size) = ended.unwrap_or_default();
            if anchor != 0 {
                // The loader keeps a copy of each value that has an anchor.
                anchors.insert(anchor, size);
                self.total.add(size);
            }
            if let Some((_, parent)) = open.last_mut() {
                parent.add(size);
            }
            let line = at.line();
            ensure!(
                open.len() + size.depth <= DEPTH_MAX,
                "line {line}: it is nested more than {DEPTH_MAX} levels deep"
            );
            self.check().with_context(|| format!("line {line}"))?;
        }
    }

    fn check(&self) -> Result<()> {
        ensure!(self.total.items <= ITEMS_MAX, "when expanded, the project has more than {ITEMS_MAX} items");
        ensure!(
            self.total.bytes <= TEXT_MAX,
            "when expanded, the project has more than {} MiB of text",
            TEXT_MAX >> 20
        );
        Ok(())
    }
}

/// Reads a file of limited size, and removes its byte order mark.
pub(super) fn read(path: &Path) -> Result<String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(TEXT_MAX as u64 + 1).read_to_end(&mut bytes));
    read.with_context(|| format!("reading {}", path.display()))?;
    ensure!(bytes.len() <= TEXT_MAX, "{} has more than {} MiB of text", path.display(), TEXT_MAX >> 20);
    Ok(String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}').to_owned())
}
