//! The entry of a nemesis in the registry, and the package that it builds.

use std::time::Duration;

use anyhow::{Result, ensure};
use rand_chacha::ChaCha8Rng;
use serde_json::Value;
use squall_history::Unknown;
use squall_targets::Target;

use crate::injection::{Injection, nothing};
use crate::nemesis::Nemesis;
use crate::nodes::NodeChoice;

/// A name and what it means.
pub type Named = (&'static str, &'static str);

/// Draws the value of an injection.
pub type Draw = Box<dyn Fn(&mut ChaCha8Rng) -> Value + Send + Sync>;

/// A nemesis that `-n` knows.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// Its name.
    pub name: &'static str,
    /// What it does, in a sentence.
    pub about: &'static str,
    /// The operations that inject and heal, as they stand in a history.
    pub ops: (&'static str, &'static str),
    /// What may follow its name and a colon; without it, each injection chooses at random.
    pub parameters: &'static [Named],
    /// What its receipts prove.
    pub receipt: &'static str,
    /// The mechanism, per environment if it differs.
    pub mechanism: &'static str,
    /// What ends it.
    pub heals: &'static str,
    /// Builds its package from the text after the colon; `None` breaks nothing.
    pub build: fn(Option<&str>, &Setting) -> Result<Option<Package>>,
}

impl Entry {
    /// A nemesis of one's own, which takes no parameter.
    pub const fn new(
        name: &'static str,
        about: &'static str,
        build: fn(Option<&str>, &Setting) -> Result<Option<Package>>,
    ) -> Entry {
        let (receipt, mechanism, heals) = ("what it measures", "its own", "its own way");
        Entry { name, about, ops: ("", ""), parameters: &[], receipt, mechanism, heals, build }
    }

    /// Builds its package from what follows its name. One that takes no parameter takes nodes all the same, as the
    /// value of its injections.
    pub(crate) fn package(&self, parameter: Option<&str>, setting: &Setting) -> Result<Option<Package>> {
        let Some(nodes) = parameter.filter(|_| self.parameters.is_empty()) else {
            return (self.build)(parameter, setting);
        };
        let package = (self.build)(None, setting)?;
        let draw = self::nodes(Some(nodes), &[], setting)?;
        Ok(package.map(|package| Package { draw, ..package }))
    }

    /// Its row in a table of faults, in Markdown, without the last line's end: name, mechanism, receipt, what ends it.
    pub fn row(&self) -> String {
        format!("| `{}` | {} | {} | {} |", self.name, self.mechanism, self.receipt, self.heals)
    }
}

/// A nemesis and how it is used, as `-n` names both.
pub struct Package {
    /// Its name.
    pub name: String,
    /// What acts.
    pub nemesis: Box<dyn Nemesis>,
    /// Mean time from one of its acts to the next, where a schedule gives no times.
    pub interval: Duration,
    /// Draws the value of an injection. All that a parameter says is in that value: a kind of fault has one nemesis in
    /// a run, however many parameters a schedule gives it.
    pub draw: Draw,
    /// Whether it lasts from the beginning of a run to its end, where a schedule gives no times.
    pub lasts: bool,
    /// The kinds of node faults that must be prepared on the nodes before the target starts.
    pub prepare: &'static [&'static str],
}

/// What packages are made for.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// How many nodes there are.
    pub nodes: usize,
    /// Whether the target can tell who leads.
    pub primaries: bool,
    /// Whether the target's nodes can be removed and added.
    pub membership: bool,
    /// Whether the one that leads can hand over.
    pub transfer: bool,
    /// Whether the target can be started with other flags.
    pub flags: bool,
    /// Mean time from one operation of a package to its next.
    pub interval: Duration,
}

impl Setting {
    /// What this target can do, on so many nodes; without one, whatever a target may be able to do.
    pub fn of(target: Option<&dyn Target>, nodes: usize, interval: Duration) -> Setting {
        let can = |able: fn(&dyn Target) -> bool| target.is_none_or(able);
        Setting {
            nodes: nodes.saturating_sub(target.map_or(0, Target::spared_nodes)),
            primaries: can(|target| target.primaries().is_some()),
            membership: can(|target| target.membership().is_some()),
            transfer: can(|target| target.transfer().is_some()),
            flags: can(|target| target.flags().is_some()),
            interval,
        }
    }
}

impl Package {
    /// The package of one item of a list, such as `partition:n1`; `None` if it breaks nothing.
    #[doc(hidden)]
    pub fn of_item(item: &str, setting: &Setting, known: &[Entry]) -> Result<Option<Package>> {
        let (entry, parameter) = parse(item, known)?;
        entry.package(parameter, setting)
    }

    /// A nemesis that injects what a function draws, and heals, in turns.
    pub fn new(nemesis: impl Nemesis + 'static, interval: Duration, draw: Draw) -> Package {
        let name = nemesis.fault().to_owned();
        Package { name, nemesis: Box::new(nemesis), interval, draw, lasts: false, prepare: &[] }
    }
}

/// Draws the same value each time. Null lets the nemesis choose.
pub(crate) fn constant(value: impl Into<Value>) -> Draw {
    let value = value.into();
    Box::new(move |_| value.clone())
}

/// Draws what is given, or else something random.
pub(crate) fn given_or<T: ToString + 'static>(
    given: Option<impl ToString>,
    random: impl Fn(&mut ChaCha8Rng) -> T + Send + Sync + 'static,
) -> Draw {
    match given {
        Some(given) => constant(given.to_string()),
        None => Box::new(move |rng| Value::from(random(rng).to_string())),
    }
}

/// Draws the nodes for a nemesis that takes nothing else: those of the text after its name, or else a random one of
/// these choices.
pub(crate) fn nodes(text: Option<&str>, among: &'static [NodeChoice], setting: &Setting) -> Result<Draw> {
    let Setting { nodes, primaries, .. } = *setting;
    let given = Injection::checked(text, nodes, nothing)?.nodes;
    Ok(given_or(given, move |rng| NodeChoice::random(among, nodes, primaries, rng)))
}

/// Splits `partition:{n1|n2,n3},kill` into items. Commas within braces are those of a grudge.
pub fn items(list: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0;
    let outside = move |c: char| {
        depth += i32::from(c == '{') - i32::from(c == '}');
        c == ',' && depth == 0
    };
    list.split(outside).map(str::trim)
}

/// Splits `NAME[:SETTINGS][@NODES]` into a nemesis of these and what follows its name: `halves`, `loss=5%@one`, `@one`.
pub(crate) fn parse<'a, 'b>(item: &'b str, known: &'a [Entry]) -> Result<(&'a Entry, Option<&'b str>)> {
    ensure!(
        !item.is_empty(),
        "a nemesis is missing: a list is written as partition,kill, and none breaks nothing"
    );
    let (name, rest) = item.split_at(item.find([':', '@']).unwrap_or(item.len()));
    let Some(entry) = known.iter().find(|entry| entry.name == name) else {
        return Err(Unknown::new("nemesis", name, known.iter().map(|entry| entry.name)).into());
    };
    let parameter = if rest.is_empty() { None } else { Some(rest.strip_prefix(':').unwrap_or(rest)) };
    ensure!(!rest.starts_with(':') || !entry.parameters.is_empty(), "{name} takes no parameter");
    Ok((entry, parameter))
}

/// Whether this text names a fault that can be injected in this setting.
pub(crate) fn suits(text: &str, setting: &Setting, known: &[Entry]) -> bool {
    parse(text, known)
        .is_ok_and(|(entry, parameter)| matches!((entry.build)(parameter, setting), Ok(Some(_))))
}
