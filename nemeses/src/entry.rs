//! Registry entries, which describe a nemesis, and packages: nemeses that are built from an entry with settings.

use std::time::Duration;

use anyhow::Result;
use rand_chacha::ChaCha8Rng;

use squall_history::Effects;
use squall_targets::Target;
use squall_targets::target::Exemption;

pub use crate::faults::settings::Named;
use crate::injection::Injection;
use crate::nemesis::Nemesis;
use crate::nodes::{Exchange, NodeChoice, NodeNames};

/// Chooses the settings and the nodes of an injection. Nodes follow the leader of a phase only if they have their `@`.
pub type Draw = Box<dyn Fn(&mut ChaCha8Rng) -> Injection + Send + Sync>;

/// Builds a package for the settings and the nodes of a fault. Returns `None` if no fault is to be injected.
pub(crate) type Build = fn(&Injection, &Setting) -> Result<Option<Package>>;

/// The injection of a fault whose settings name nodes, with two nodes swapped.
pub(crate) type Exchanged = Box<dyn Fn(&Exchange) -> Injection + Send + Sync>;

/// A nemesis that can be selected with `-n`.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// Its name.
    pub name: &'static str,
    /// A one-sentence description.
    pub about: &'static str,
    /// The names of the operations that inject and heal the fault, as they appear in a history.
    pub ops: (&'static str, &'static str),
    /// The parameters that may follow the name and a colon. Without a parameter, each injection chooses at random.
    pub parameters: &'static [Named],
    /// A description of the measurement that proves that the fault took effect.
    pub receipt: &'static str,
    /// The mechanism, per environment if it differs.
    pub mechanism: &'static str,
    /// How the fault is healed.
    pub heals: &'static str,
    /// Builds its package.
    pub build: Build,
}

impl Entry {
    /// A custom nemesis that takes no parameter.
    pub const fn new(name: &'static str, about: &'static str, build: Build) -> Entry {
        Entry {
            name,
            about,
            ops: ("", ""),
            parameters: &[],
            receipt: "what it measures",
            mechanism: "its own",
            heals: "its own way",
            build,
        }
    }

    /// Builds the package for a fault. A nemesis without parameters still accepts a choice of nodes.
    pub(crate) fn package(&self, asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
        if asked.is_open() || !self.parameters.is_empty() {
            return (self.build)(asked, setting);
        }
        let package = (self.build)(&Injection::default(), setting)?;
        let draw = nodes(asked, &[], setting)?;
        Ok(package.map(|package| Package { draw, ..package }))
    }

    /// The package that chooses all settings and nodes itself. `None` if it injects no fault, or does not suit the
    /// setting.
    pub(crate) fn open_package(&self, setting: &Setting) -> Option<Package> {
        (self.build)(&Injection::default(), setting).ok()?
    }

    /// The nemesis without settings, as built for a target that has every capability. `None` if it injects no fault.
    pub fn nemesis(&self) -> Option<Box<dyn Nemesis>> {
        Some(self.open_package(&Setting::of(None, 5, Duration::from_secs(1)))?.nemesis)
    }

    /// The effects that the nemesis declares.
    pub fn effects(&self) -> Effects {
        self.nemesis().map_or(Effects::UNDECLARED, |nemesis| nemesis.effects())
    }

    /// Whether the nemesis works only on a compose stack that squall starts.
    pub fn needs_stack(&self) -> bool {
        let variants = self.nemesis().map(|nemesis| nemesis.variants());
        variants.is_some_and(|variants| variants.settings.is_empty() && !variants.stack_settings.is_empty())
    }

    /// The entry's row in a Markdown table of faults, without a trailing newline: name, mechanism, receipt, healing.
    pub fn row(&self) -> String {
        format!("| `{}` | {} | {} | {} |", self.name, self.mechanism, self.receipt, self.heals)
    }
}

/// A nemesis together with its settings, as selected by one item of `-n`.
pub struct Package {
    /// Its name.
    pub name: String,
    /// The nemesis that injects and heals the fault.
    pub nemesis: Box<dyn Nemesis>,
    /// The mean time between two operations of the nemesis, if the schedule gives no times.
    pub interval: Duration,
    /// Draws an injection. It carries all settings, because a run has only one nemesis per kind of fault, even if the
    /// schedule uses that kind with several settings.
    pub draw: Draw,
    /// Whether the fault lasts for the whole run, if the schedule gives no times.
    pub lasts: bool,
    /// The kinds of node faults that must be prepared on the nodes before the target starts.
    pub prepare: &'static [&'static str],
    /// Takes the place of `draw` where two nodes are swapped. Only settings that name nodes need it.
    pub(crate) exchanged: Option<Exchanged>,
}

/// The cluster and the target's capabilities, for which packages are built.
#[derive(Clone, Debug)]
pub struct Setting {
    /// The number of nodes on which faults act.
    pub nodes: usize,
    /// The names of all nodes, in order, including the spared ones. Without any, the nodes are `n1`, `n2` and so on.
    pub names: Vec<String>,
    /// The nodes on which only some faults act.
    pub exemptions: Vec<Exemption>,
    /// Whether the target can report its leaders.
    pub primaries: bool,
    /// Whether the target's nodes can be removed and added.
    pub membership: bool,
    /// Whether the target can transfer leadership.
    pub transfer: bool,
    /// Whether the target can be started with other flags.
    pub flags: bool,
    /// Mean time from one operation of a package to its next.
    pub interval: Duration,
}

impl Setting {
    /// The capabilities of `target` on `nodes` nodes. Without a target, every capability is assumed.
    pub fn of(target: Option<&dyn Target>, nodes: usize, interval: Duration) -> Setting {
        Setting {
            nodes: nodes.saturating_sub(target.map_or(0, Target::spared_nodes)),
            names: Vec::new(),
            exemptions: target.map(|target| target.facts().exemptions).unwrap_or_default(),
            primaries: target.is_none_or(|target| target.primaries().is_some()),
            membership: target
                .is_none_or(|target| target.membership().is_some() || target.roster().is_some()),
            transfer: target.is_none_or(|target| target.transfer().is_some()),
            flags: target.is_none_or(|target| target.flags().is_some()),
            interval,
        }
    }

    /// Like `of`, on the nodes with these names.
    pub fn named(target: Option<&dyn Target>, names: Vec<String>, interval: Duration) -> Setting {
        let setting = Setting::of(target, names.len(), interval);
        Setting { names, ..setting }
    }

    pub(crate) fn node_names(&self) -> NodeNames {
        NodeNames::new(self.names.clone(), self.nodes)
    }
}

impl Package {
    /// A package that alternates between an injection from `draw` and healing.
    pub fn new(nemesis: impl Nemesis + 'static, interval: Duration, draw: Draw) -> Package {
        let name = nemesis.fault().to_owned();
        Package {
            name,
            nemesis: Box::new(nemesis),
            interval,
            draw,
            lasts: false,
            prepare: &[],
            exchanged: None,
        }
    }
}

/// A [`Draw`] that always returns this injection.
pub(crate) fn constant(injection: Injection) -> Draw {
    Box::new(move |_| injection.clone())
}

/// Always draws `given`, or else, if that leaves everything open, random settings.
pub(crate) fn given_or<T: Into<String> + 'static>(
    given: Injection,
    random: impl Fn(&mut ChaCha8Rng) -> T + Send + Sync + 'static,
) -> Draw {
    if given.is_open() { Box::new(move |rng| Injection::with_settings(random(rng))) } else { constant(given) }
}

/// Draws the nodes for a nemesis that has no settings: those that were `asked` for, or else a random choice from
/// `among`.
pub(crate) fn nodes(asked: &Injection, among: &'static [NodeChoice], setting: &Setting) -> Result<Draw> {
    let Setting { nodes, primaries, .. } = *setting;
    let names = setting.node_names();
    Ok(match asked.parse_nodes(&names)?.nodes {
        Some(NodeChoice::Nodes(given)) => constant(Injection::of_nodes(NodeChoice::exactly(given, &names))),
        Some(keyword) => constant(Injection::of_nodes(keyword)),
        None => Box::new(move |rng| Injection::of_nodes(NodeChoice::random(among, nodes, primaries, rng))),
    })
}
