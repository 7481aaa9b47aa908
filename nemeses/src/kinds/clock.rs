//! Clock skew: the clocks of some nodes are ahead, behind, fast, slow, jumping, or stand still.

use anyhow::{Context as _, Result};
use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;
use serde::Deserialize as _;
use serde_json::Value;
use squall_history::{Effects, Receipt};

use crate::entry::{Entry, Package, Setting, given_or};
use crate::faults::{CLOCK, MACHINE_CLOCK, MachineClockArgs, Skew};
use crate::injection::{Injection, Parsed};
use crate::nemesis::{Nemesis, Overlap, Plan, Scene};
use crate::nodes::CHOICES;
use crate::presets::Presets;
use crate::variants::{Aim, Variants};

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "clock",
    about: "Skews the clocks that the target's processes see on some nodes. Takes one of these skews, or custom \
            settings such as clock:offset=-5s+clock=both, and after an @ the nodes: clock:hour@primaries. With \
            +machine it skews the clock of the whole machine, on ssh nodes that do not run squall: \
            clock:hour+machine@one.",
    ops: ("start-clock", "stop-clock"),
    parameters: PRESETS.known,
    receipt: "the time as read inside a process of the target; after healing, how many system calls were intercepted \
              and how many deadlines were adjusted",
    mechanism: "the clock functions in the vDSO of the target's processes are replaced, in new processes before their \
                first instruction; the agent intercepts system calls that read a clock or wait for a deadline, by \
                seccomp notification (x86-64). With machine: clock_settime",
    heals: "the skew is removed; in each process it also expires within seconds if the agent dies. A machine's clock \
            is restored from its time since boot, by the agent or by a later cleanup",
    build,
};

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let given = asked.parse(&setting.node_names(), |skew| PRESETS.parse::<Skew>(skew))?;
    let machines = given.settings.is_some_and(|skew| skew.machine);
    let draw = given_or(given.injection, |rng| PRESETS.random(rng));
    let package = Package::new(Clock::of_machines(machines), setting.interval, draw);
    let prepare: &[&str] = if machines { &[] } else { &[CLOCK] };
    Ok(Some(Package { prepare, ..package }))
}

/// The named skews, each with its settings as text.
pub(crate) const PRESETS: Presets = Presets {
    noun: "skew",
    known: &[
        ("ahead", "offset=2s"),
        ("behind", "offset=-2s"),
        ("hour", "offset=1h"),
        ("hour-behind", "offset=-1h"),
        ("fast", "drift=200000ppm"),
        ("slow", "drift=-200000ppm"),
        ("strobe", "strobe=500ms/200ms"),
        ("frozen", "drift=-1000000ppm"),
    ],
    such_as: "offset=-5s+clock=both",
};

/// Skews the clocks of some nodes.
///
/// `start-clock` takes a preset or a [`Skew`] as text, optionally with a [`NodeChoice`](crate::NodeChoice), as in
/// `offset=1h@one`. The defaults are a random preset and random nodes. The skew applies to the target's processes, or,
/// with `offset=1h+machine`, to the whole machine.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clock {
    skewed: Vec<String>,
    /// Whether this nemesis skews machine clocks.
    machines: bool,
}

impl Clock {
    /// A nemesis that also skews machine clocks if `machines` is set.
    pub(crate) fn of_machines(machines: bool) -> Clock {
        Clock { machines, ..Clock::default() }
    }
}

#[async_trait]
impl Nemesis for Clock {
    fn fault(&self) -> &str {
        CLOCK
    }

    fn effects(&self) -> Effects {
        Effects::SKEWS_CLOCKS
    }

    fn overlap(&self) -> Overlap {
        Overlap::AddsUnlessInConflict
    }

    fn variants(&self) -> Variants {
        let first = ["hour-behind", "hour", "strobe", "slow"];
        Variants::new(PRESETS.starting_with(&first), &[Aim::Leader, Aim::Follower, Aim::Majority])
    }

    async fn probe(&mut self, on: &Scene<'_>) -> Result<()> {
        if self.machines {
            let args = serde_json::to_value(MachineClockArgs::from_here(None)?)?;
            return on.probe(MACHINE_CLOCK, &args).await;
        }
        on.probe(CLOCK, &Value::Null).await
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let Parsed { settings, nodes, .. } = asked.parse(&on.names(), |skew| PRESETS.parse::<Skew>(skew))?;
        let skew = settings.map_or_else(|| PRESETS.parse(PRESETS.random(rng)), Ok)?;
        let plan = on.choose(nodes, &CHOICES, rng).await?;
        Ok(Plan { what: format!("{skew} on {}", plan.what), args: serde_json::to_value(skew)?, ..plan })
    }

    fn parameter(&self, plan: &Plan) -> Option<String> {
        Some(Skew::deserialize(&plan.args).ok()?.to_string())
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        // Include nodes without a running process: processes that start there later are skewed too.
        self.skewed.extend_from_slice(&plan.nodes);
        let skew = Skew::deserialize(&plan.args).context("the skew of a clock")?;
        let (kind, args) = match skew.machine {
            true => (MACHINE_CLOCK, serde_json::to_value(MachineClockArgs::from_here(Some(skew))?)?),
            false => (CLOCK, plan.args.clone()),
        };
        self.machines |= skew.machine;
        on.each(&plan.nodes, |node| node.inject(kind, args.clone())).await
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        let ending = on.ending(&self.skewed);
        let mut receipt = on.each(&ending, |node| node.heal(CLOCK)).await?;
        if self.machines {
            let machines = on.each(&ending, |node| node.heal(MACHINE_CLOCK)).await?;
            receipt = if receipt.confirmed { receipt } else { machines };
        }
        self.skewed.retain(|node| on.stays_on(node));
        Ok(receipt)
    }
}

#[cfg(test)]
mod tests {
    use rand_chacha::rand_core::SeedableRng as _;

    use super::*;
    use crate::testing::{cluster, take};

    #[tokio::test]
    async fn the_clock_of_a_machine_is_a_fault_of_its_own() {
        let (cluster, target, calls) = cluster(2, true);
        let on = Scene::new(&cluster, target.as_ref());
        let mut clock = Clock::default();
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        for (value, what, injected, healed) in [
            ("hour@n1", "offset=3600s on n1", "n1: inject clock", &["n1: heal clock"][..]),
            (
                "hour+machine@n2",
                "offset=3600s+machine on n2",
                "n2: inject machine-clock",
                &["n2: heal clock", "n2: heal machine-clock"],
            ),
        ] {
            let plan = clock.plan(&value.into(), &on, &mut rng).await.unwrap();
            assert_eq!(plan.what, what);
            clock.inject(&plan, &on).await.unwrap();
            let asked = take(&calls);
            assert!(asked.len() == 1 && asked[0].starts_with(&format!("{injected} ")), "{asked:?}");
            clock.heal(&on).await.unwrap();
            assert_eq!(take(&calls), healed);
        }
    }
}
