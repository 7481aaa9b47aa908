//! The nemesis trait.

mod overlap;
mod plan;
mod receipts;
mod scene;
mod skip;

use anyhow::Result;
use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;
use squall_history::{Effects, Receipt};
use squall_targets::Target;

pub use self::overlap::Overlap;
pub use self::plan::Plan;
pub use self::receipts::PARTIAL;
pub(crate) use self::receipts::{GOES_ON, NO_PROCESS, joined, joined_with, on_any};
pub(crate) use self::scene::Context;
pub use self::scene::Scene;
pub(crate) use self::skip::Skip;
use crate::injection::Injection;
use crate::nodes::CHOICES;
use crate::variants::{Aim, Variants};

/// Injects and heals one kind of fault across a cluster.
///
/// Planning and injecting are separate steps, so that [`Chaos`](crate::Chaos) can write the plan to the fault journal
/// before anything is changed. [`heal`](Nemesis::heal) is called afterwards even if a step fails.
///
/// ```
/// use async_trait::async_trait;
/// use squall_nemeses::{Effects, Nemesis, Plan, Receipt, Scene};
///
/// struct Hiccup;
///
/// #[async_trait]
/// impl Nemesis for Hiccup {
///     fn fault(&self) -> &str {
///         "hiccup"
///     }
///
///     fn effects(&self) -> Effects {
///         Effects::PAUSES
///     }
///
///     async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> anyhow::Result<Receipt> {
///         on.each(&plan.nodes, |node| node.inject("signal", Default::default())).await
///     }
///
///     async fn heal(&mut self, on: &Scene<'_>) -> anyhow::Result<Receipt> {
///         on.each(&on.cluster.names(), |node| node.heal("signal")).await
///     }
/// }
/// ```
#[async_trait]
pub trait Nemesis: Send {
    /// The kind of its fault: `partition`, `kill`, `pause`.
    fn fault(&self) -> &str;

    /// The operations that the nemesis handles. The defaults are `start-FAULT` and `stop-FAULT`.
    fn ops(&self) -> Ops {
        Ops::new(format!("start-{}", self.fault()), format!("stop-{}", self.fault()))
    }

    /// How an injection relates to the earlier ones that are in force. By default they are healed first.
    fn overlap(&self) -> Overlap {
        Overlap::Replaces
    }

    /// Whether an `earlier` injection must be healed before this plan is injected. By default, that is so if the two
    /// have a node in common, and the nemesis has declared that its faults may conflict.
    fn conflicts(&self, plan: &Plan, earlier: &Plan) -> bool {
        self.overlap().may_replace() && plan.shares_node_with(earlier)
    }

    /// Whether the fault pauses its nodes, so that other faults would have no effect on them.
    fn pauses(&self) -> bool {
        false
    }

    /// The effects of its faults. They are recorded with each fault, and decide, for example, whether a value that
    /// vanishes is a lost write and whether a crash is excused.
    ///
    /// The default is [`Effects::UNDECLARED`], with [`Effects::PAUSES`] if [`pauses`](Nemesis::pauses) says so.
    fn effects(&self) -> Effects {
        Effects::UNDECLARED | if self.pauses() { Effects::PAUSES } else { Effects::empty() }
    }

    /// Whether these settings, such as `slow-fsync=20ms`, only delay, although the nemesis can do worse.
    fn only_delays(&self, _settings: &str) -> bool {
        false
    }

    /// Like [`only_delays`](Nemesis::only_delays), for the settings in a plan. The journal records the answer.
    fn plan_only_delays(&self, _plan: &Plan) -> bool {
        false
    }

    /// The settings and targets with which a hunt tries the fault.
    fn variants(&self) -> Variants {
        Variants::on(&[Aim::Default])
    }

    /// Checks, before any node exists, that the target has what the fault needs.
    ///
    /// # Errors
    /// [`Unavailable`](squall_targets::Unavailable) if it lacks a capability, and another error for a mistake.
    fn check(&self, _target: &dyn Target) -> Result<()> {
        Ok(())
    }

    /// Checks, before the run begins, that the fault can be injected here. Changes nothing.
    ///
    /// # Errors
    /// [`Unavailable`](squall_targets::Unavailable) if a machine lacks something.
    async fn probe(&mut self, _on: &Scene<'_>) -> Result<()> {
        Ok(())
    }

    /// Decides what an injection does, and to which nodes. Changes nothing. All randomness must come from `rng`.
    ///
    /// By default, the fault has no settings, and nodes that it does not name are chosen at random.
    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        on.choose_as_asked(asked, &CHOICES, rng).await
    }

    /// The settings that correspond to this plan: `full`, `offset=1h+machine`.
    /// `None` if all plans have the same requirements on a machine.
    fn parameter(&self, _plan: &Plan) -> Option<String> {
        None
    }

    /// Injects the fault, and measures whether it took effect.
    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt>;

    /// Undoes all injections, including partial ones, and reports the measurements taken while they were in force.
    /// Idempotent. A nemesis whose faults [heal alone](Overlap) leaves those in force that the scene calls staying.
    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt>;
}

/// Implements the methods that describe a nemesis, for a wrapper around the nemesis `$inner`.
macro_rules! describe_as_inner {
    ($this:ident => $inner:expr) => {
        describe_as_inner! { $this => $inner;
            fault() -> &str,
            ops() -> $crate::Ops,
            overlap() -> $crate::Overlap,
            conflicts(plan: &Plan, earlier: &Plan) -> bool,
            pauses() -> bool,
            effects() -> $crate::Effects,
            only_delays(settings: &str) -> bool,
            plan_only_delays(plan: &Plan) -> bool,
            variants() -> $crate::Variants,
            check(target: &dyn squall_targets::Target) -> anyhow::Result<()>,
            parameter(plan: &Plan) -> Option<String>
        }
    };
    ($this:ident => $inner:expr; $($method:ident($($name:ident: $type:ty),*) -> $result:ty),*) => {
        $(fn $method(&$this $(, $name: $type)*) -> $result {
            $inner.$method($($name),*)
        })*
    };
}
pub(crate) use describe_as_inner;

#[async_trait]
impl Nemesis for Box<dyn Nemesis> {
    describe_as_inner!(self => **self);

    async fn probe(&mut self, on: &Scene<'_>) -> Result<()> {
        (**self).probe(on).await
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        (**self).plan(asked, on, rng).await
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        (**self).inject(plan, on).await
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        (**self).heal(on).await
    }
}

/// The names of a nemesis' two operations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ops {
    /// The operation that injects. Its value describes the fault.
    pub inject: String,
    /// The operation that heals all faults of this kind.
    pub heal: String,
}

impl Ops {
    /// Operations of these names.
    pub fn new(inject: impl Into<String>, heal: impl Into<String>) -> Ops {
        Ops { inject: inject.into(), heal: heal.into() }
    }
}
