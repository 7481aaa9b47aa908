//! Resource limits on nodes: running time, CPU time and memory.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use async_trait::async_trait;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use serde_json::Value;
use squall_history::node_names::FEW;
use squall_history::{Effects, Receipt, Unknown};

use crate::entry::{Entry, Named, Package, Setting, given_or};
use crate::faults::{Headroom, Share};
use crate::injection::{Injection, Parsed};
use crate::nemesis::{Nemesis, Overlap, Plan, Scene, on_any};
use crate::nodes::CHOICES;
use crate::start::{start_ended, with_started};
use crate::variants::{Aim, Variants};

/// The registry entry of `slow`.
pub(crate) const SLOW: Entry = Entry {
    name: "slow",
    about: "Lets the target's processes on some nodes run for only a share of the time, by stopping and resuming them \
            ten times a second. Takes one of these, or a share such as slow:10%, and after an @ the nodes: \
            slow:10%@one.",
    ops: ("start-slow", "stop-slow"),
    parameters: &SHARES,
    receipt: "the share of the time for which all processes were stopped (state T), and the CPU time that they got",
    mechanism: "the agent sends SIGSTOP and SIGCONT in cycles of 100 ms",
    heals: "SIGCONT, also when the agent ends",
    build: slow,
};

fn slow(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    throttle(Lack::Time, asked, setting)
}

/// The registry entry of `cpu`.
pub(crate) const CPU: Entry = Entry {
    name: "cpu",
    about: "Limits the target on some nodes to a share of one CPU: once it has used its share of a 100 ms period, it \
            is stopped until the next. Takes one of these, or a share such as cpu:15%, and after an @ the nodes.",
    ops: ("start-cpu", "stop-cpu"),
    parameters: &QUOTAS,
    receipt: "the CPU time that the target got, and how often it was stopped (never, if it stayed within its share)",
    mechanism: "the agent sends SIGSTOP when the share of a 100 ms period is used up, and SIGCONT at the period's end; \
                any excess is deducted from the next period",
    heals: "SIGCONT, also when the agent ends",
    build: cpu,
};

fn cpu(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    throttle(Lack::Processor, asked, setting)
}

/// The registry entry of `memory`.
pub(crate) const MEMORY: Entry = Entry {
    name: "memory",
    about: "Limits each process of the target on some nodes to slightly more memory than it uses now; further \
            allocations fail. Takes one of these, or an amount such as memory:8M, and after an @ the nodes. Processes \
            that exit for lack of memory are restarted.",
    ops: ("start-memory", "stop-memory"),
    parameters: &HEADROOMS,
    receipt: "the limit (RLIMIT_DATA) read back from /proc; after healing, how much was left, and which \
        processes ended",
    mechanism: "RLIMIT_DATA of each process, by prlimit",
    heals: "the limit is lifted; processes that exited are restarted",
    build: memory,
};

fn memory(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    throttle(Lack::Memory, asked, setting)
}

fn throttle(lack: Lack, asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let given = asked.parse(&setting.node_names(), |amount| lack.amount(amount))?;
    let nodes = setting.nodes;
    let draw = given_or(given.injection, move |rng| lack.random_for(nodes, rng));
    Ok(Some(Package::new(Throttle::new(lack), setting.interval, draw)))
}

/// The presets of `slow`: the share of the time in which processes may run.
pub(crate) static SHARES: [Named; 3] = [("half", "50%"), ("slow", "20%"), ("crawl", "5%")];
/// The presets of `cpu`: the share of one processor that a node may use.
pub(crate) static QUOTAS: [Named; 3] = [("little", "10%"), ("less", "5%"), ("least", "2%")];
/// The presets of `memory`: how much more a process may allocate.
pub(crate) static HEADROOMS: [Named; 3] = [("some", "16M"), ("little", "4M"), ("none", "0K")];

/// The resource that a fault limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lack {
    /// Running time: the processes run for a [`Share`] of the time.
    Time,
    /// CPU time: the processes get a [`Share`] of one processor.
    Processor,
    /// Memory: each process may allocate a [`Headroom`] beyond its current use.
    Memory,
}

impl Lack {
    /// The named amounts.
    pub(crate) fn presets(self) -> &'static [Named] {
        match self {
            Lack::Time => &SHARES,
            Lack::Processor => &QUOTAS,
            Lack::Memory => &HEADROOMS,
        }
    }

    fn fault(self) -> &'static str {
        match self {
            Lack::Time => "slow",
            Lack::Processor => "cpu",
            Lack::Memory => "memory",
        }
    }

    /// Parses a preset or an amount. Returns the fault's arguments and a readable form of the amount.
    pub(crate) fn amount(self, text: &str) -> Result<(Value, String)> {
        let named = self.presets().iter().find(|(name, _)| *name == text);
        let text = named.map_or(text, |(_, amount)| *amount);
        if !text.starts_with(|first: char| first.is_ascii_digit()) {
            let such = if self == Lack::Memory { "8M" } else { "15%" };
            bail!(
                "{}, or {such}",
                Unknown::new("amount", text, self.presets().iter().map(|(name, _)| *name))
            );
        }
        Ok(match self {
            Lack::Memory => {
                let headroom: Headroom = text.parse()?;
                (serde_json::to_value(headroom)?, format!("{headroom} more"))
            }
            Lack::Time | Lack::Processor => {
                let share: Share = text.parse()?;
                (serde_json::to_value(share)?, share.to_string())
            }
        })
    }

    /// A random amount for a cluster of this many nodes.
    fn random_for(self, nodes: usize, rng: &mut ChaCha8Rng) -> String {
        if self != Lack::Processor || nodes <= FEW {
            return self.random(rng).to_owned();
        }
        // Scale the quota down: in a cluster of 100 nodes, no node uses as much CPU as the presets allow.
        let hundredths = [5000, 2500, 1000].choose(rng).expect("not empty") / nodes;
        format!("{}%", hundredths.max(1) as f64 / 100.0)
    }

    /// A random preset.
    pub(crate) fn random(self, rng: &mut ChaCha8Rng) -> &'static str {
        self.presets().choose(rng).map_or("", |(name, _)| name)
    }
}

/// Limits a resource on some nodes. Takes a preset or an amount as text and, after an `@`, a
/// [`NodeChoice`](crate::NodeChoice): `slow`, `10%@one`, `8M@primaries`.
#[derive(Clone, Debug)]
pub(crate) struct Throttle {
    lack: Lack,
    touched: BTreeSet<String>,
}

impl Throttle {
    /// A nemesis that limits the given resource.
    pub(crate) fn new(lack: Lack) -> Throttle {
        Throttle { lack, touched: BTreeSet::new() }
    }
}

#[async_trait]
impl Nemesis for Throttle {
    fn fault(&self) -> &str {
        self.lack.fault()
    }

    fn effects(&self) -> Effects {
        match self.lack {
            Lack::Time => Effects::SLOWS,
            Lack::Processor => Effects::SLOWS | Effects::LIMITS_CPU,
            Lack::Memory => Effects::LIMITS_MEMORY | Effects::MAY_EXIT,
        }
    }

    fn overlap(&self) -> Overlap {
        Overlap::AddsUnlessInConflict
    }

    fn variants(&self) -> Variants {
        // Two quotas are enough: the third lies between them.
        Variants::new(
            self.lack.presets().iter().map(|(name, _)| *name).filter(|name| *name != "less"),
            Aim::ANY,
        )
    }

    async fn probe(&mut self, on: &Scene<'_>) -> Result<()> {
        on.probe(self.lack.fault(), &Value::Null).await
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let Parsed { settings, nodes, .. } = asked.parse(&on.names(), |amount| self.lack.amount(amount))?;
        let size = on.cluster.nodes.len();
        let (args, amount) =
            settings.map_or_else(|| self.lack.amount(&self.lack.random_for(size, rng)), Ok)?;
        let plan = on.choose(nodes, &CHOICES, rng).await?;
        Ok(Plan { what: format!("{amount} on {}", plan.what), args, ..plan })
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let fault = self.lack.fault();
        let mut args = plan.args.clone();
        if self.lack == Lack::Processor && on.is_large() && args.is_object() {
            // Agents compete with the nodes for CPU, so limit them to about 5,000 samples a second in total.
            args["look_ms"] = plan.nodes.len().div_ceil(5).max(2).into();
        }
        on.each_live(&plan.nodes, &mut self.touched, |node| node.inject(fault, args.clone())).await
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        let names = on.ending(&self.touched);
        let receipt = on_any(on.receipts(&names, |node| node.heal(self.lack.fault())).await?);
        // A process may have exited because it ran out of memory.
        let started = start_ended(&names, on).await?;
        self.touched.retain(|node| on.stays_on(node));
        Ok(with_started(receipt, &started))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn presets_are_amounts_and_mistakes_are_explained() {
        for lack in [Lack::Time, Lack::Processor, Lack::Memory] {
            for (name, _) in lack.presets() {
                lack.amount(name).unwrap();
            }
        }
        let error = |lack: Lack, text| format!("{:#}", lack.amount(text).unwrap_err());
        assert_eq!(
            error(Lack::Time, "halt"),
            "there is no amount `halt`, did you mean `half`? There are: half, slow, crawl, or 15%"
        );
        assert!(error(Lack::Memory, "8").contains("a size is written as"), "{}", error(Lack::Memory, "8"));
    }
}
