//! The effects of a fault on its nodes, and how journals and histories record them.

use std::ops::RangeInclusive;

use serde_json::Value;

use crate::{FaultEvent, History, Type};

bitflags::bitflags! {
    /// The effects of a kind of fault, as its nemesis declares them. Combine them with `|`.
    ///
    /// Checkers, the recovery, hunts and reports decide by these effects, so they treat a nemesis from another crate
    /// like a built-in one that does the same.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Effects: u64 {
        /// The nemesis declares nothing. Its faults excuse a crash, and squall adds `RESTARTS` if it kills a process.
        const UNDECLARED = 1 << 0;
        /// Ends the target's processes and starts them again, so that they lose what they held only in memory.
        const RESTARTS = 1 << 1;
        /// With `RESTARTS`: the processes stay down until the fault is healed.
        const KEEPS_DOWN = 1 << 2;
        /// With `RESTARTS`: the processes get time to shut down.
        const GRACEFUL = 1 << 3;
        /// A process may be right to exit under the fault, so an exit is not a crash.
        const MAY_EXIT = 1 << 4;
        /// Stops the processes until the fault is healed, without ending them.
        const PAUSES = 1 << 5;
        /// Lets the processes run for only a part of the time.
        const SLOWS = 1 << 6;
        /// Limits the processor time that the processes get.
        const LIMITS_CPU = 1 << 7;
        /// Limits the memory that the processes get.
        const LIMITS_MEMORY = 1 << 8;
        /// Discards data that was written but not synced.
        const LOSES_UNSYNCED = 1 << 9;
        /// Damages synced data for good. A node may then refuse to start.
        const DAMAGES_FILES = 1 << 10;
        /// Deletes all data of a node, and with it any earlier damage.
        const WIPES = 1 << 11;
        /// Makes reads, writes or syncs fail or take long. A node may then refuse work until it is restarted.
        const FAILS_DISK = 1 << 12;
        /// Drops all packets between some nodes.
        const CUTS_NETWORK = 1 << 13;
        /// Delays, drops or changes some of the packets between nodes.
        const DEGRADES_NETWORK = 1 << 14;
        /// Changes the time that the processes see.
        const SKEWS_CLOCKS = 1 << 15;
        /// Removes members from the cluster, and adds them again.
        const CHANGES_MEMBERS = 1 << 16;
        /// Asks the leader to hand over to another node.
        const MOVES_LEADER = 1 << 17;
        /// Runs an operator's command, during which the node keeps serving.
        const MAINTAINS = 1 << 18;
        /// Only delays one system call.
        const DELAYS_CALL = 1 << 19;
        /// The fault is the normal state of its run, not a disturbance.
        const BACKGROUND = 1 << 20;
        /// Starts the processes on another version of the system, with their data.
        const UPGRADES = 1 << 21;
        /// Takes a backup, and rebuilds the cluster from it.
        const RESTORES = 1 << 22;
        /// Runs a step of the target file, which may hinder the node until it is undone. It excuses no crash.
        const CUSTOM = 1 << 23;
    }
}

impl Effects {
    /// The effects of a plain kill: the processes end at once, and are started again when the fault is healed.
    pub const KILL: Effects = Effects::RESTARTS.union(Effects::KEEPS_DOWN);

    /// The key under which a receipt's `measured`, and the value of a nemesis' completion, list effects.
    pub const KEY: &str = "effects";

    /// The key under which the receipt of an injection says whether the fault's settings only delay.
    pub const ONLY_DELAYS_KEY: &str = "only_delays";

    /// Whether a node may have less data after the fault than before.
    pub fn may_lose_data(self) -> bool {
        self.intersects(Effects::RESTARTS | Effects::LOSES_UNSYNCED | Effects::DAMAGES_FILES | Effects::WIPES)
    }

    /// Whether the fault ends processes without giving them time to shut down.
    pub fn kills(self) -> bool {
        self.contains(Effects::RESTARTS) && !self.contains(Effects::GRACEFUL)
    }

    /// Whether the fault may keep a node from answering.
    pub fn may_disrupt(self) -> bool {
        !(self - Effects::MAINTAINS - Effects::DELAYS_CALL).is_empty()
    }

    /// Whether the fault keeps hindering its nodes after it was injected, until it is healed.
    pub fn hinders_until_healed(self) -> bool {
        let on_processes = Effects::KEEPS_DOWN | Effects::PAUSES | Effects::SLOWS | Effects::LIMITS_MEMORY;
        let others = Effects::UNDECLARED | Effects::CUSTOM | Effects::FAILS_DISK | Effects::DAMAGES_FILES;
        !self.contains(Effects::BACKGROUND)
            && (self.is_on_network() || self.intersects(on_processes | others))
    }

    /// Whether the fault may be an operator's procedure, which takes as long as the system needs for it.
    pub fn is_procedure(self) -> bool {
        self.intersects(Effects::CHANGES_MEMBERS | Effects::UPGRADES | Effects::RESTORES)
    }

    /// Whether the fault acts on the network, whichever processes use it.
    pub fn is_on_network(self) -> bool {
        self.intersects(Effects::CUTS_NETWORK | Effects::DEGRADES_NETWORK)
    }

    /// Whether the fault depends on the real use of processors or memory, which a deterministic run does not simulate.
    pub fn needs_real_resources(self) -> bool {
        self.intersects(Effects::LIMITS_CPU | Effects::LIMITS_MEMORY)
    }

    /// Reads a recorded list. Effects that only a later release knows are ignored.
    pub fn of_list(list: &Value) -> Option<Effects> {
        let effect = |name: &Value| Effects::from_name(&name.as_str()?.to_uppercase().replace('-', "_"));
        Some(list.as_array()?.iter().filter_map(effect).collect())
    }
}

/// The recorded form: `["restarts", "keeps-down"]`.
impl From<Effects> for Value {
    fn from(effects: Effects) -> Value {
        effects.iter_names().map(|(name, _)| name.to_lowercase().replace('_', "-")).collect()
    }
}

impl FaultEvent {
    /// The effects of the fault, as this line's receipt records them. An intent has no receipt, and the receipts of
    /// old runs have no effects: such a line has the effects of the built-in fault of its name.
    pub fn effects(&self) -> Effects {
        self.recorded_effects().unwrap_or_else(|| Effects::of_name(&self.fault))
    }

    pub(super) fn recorded_effects(&self) -> Option<Effects> {
        Effects::of_list(self.receipt.as_ref()?.measured.get(Effects::KEY)?)
    }
}

impl History {
    /// The ranges of events during which a node may have lost data, because of a fault or a crash.
    pub fn data_losses(&self) -> Vec<RangeInclusive<usize>> {
        let mut spans: Vec<(RangeInclusive<usize>, Effects)> = Vec::new();
        let mut invoked: Option<usize> = None;
        for event in self.iter().filter(|event| !event.is_client()) {
            let recorded = Effects::of_list(&event.value()[Effects::KEY]);
            // The record in a completion covers the whole operation, and replaces the guess from its name.
            match recorded.zip(invoked) {
                Some((effects, at)) => spans[at] = (*spans[at].0.start()..=event.index(), effects),
                None => {
                    let effects =
                        recorded.unwrap_or_else(|| Effects::of_operation(event.f(), &event.value()));
                    spans.push((event.index()..=event.index(), effects));
                }
            }
            if event.kind() == Type::Invoke || recorded.is_some() {
                invoked = recorded.is_none().then(|| spans.len() - 1);
            }
        }
        spans.into_iter().filter(|(_, effects)| effects.may_lose_data()).map(|(span, _)| span).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Op, Process, Receipt};

    #[test]
    fn a_journal_line_uses_its_recorded_effects_or_the_defaults_for_its_fault() {
        let line = |fault: &str, effects: Option<Value>| {
            let receipt = effects.map(|effects| Receipt::confirmed("done").with(Effects::KEY, effects));
            FaultEvent { fault: fault.into(), receipt, ..FaultEvent::default() }.effects()
        };
        assert_eq!(Value::from(Effects::KILL), json!(["restarts", "keeps-down"]));
        assert_eq!(line("own", Some(Effects::all().into())), Effects::all());
        assert_eq!(line("kill", Some(json!(["pauses", "of-a-later-release"]))), Effects::PAUSES);
        assert_eq!((line("kill", None), line("own", None)), (Effects::KILL, Effects::UNDECLARED));
    }

    #[test]
    fn data_may_be_lost_from_the_invocation_of_a_restart_to_its_completion() {
        let losses = |events: &[(&'static str, Type, Value)]| {
            let op = |(f, kind, value): &(_, Type, Value)| {
                Op::new(*f).process(Process::Nemesis).kind(*kind).value(value.clone())
            };
            let history: History = events.iter().map(op).collect();
            Vec::from_iter(history.data_losses().into_iter().map(RangeInclusive::into_inner))
        };
        let invoke = |f| (f, Type::Invoke, Value::Null);
        let done = |f, effects: Effects| (f, Type::Info, json!({"effects": Value::from(effects)}));
        let old = |f, value| (f, Type::Info, value);
        let crash = old("crash", Value::Null);
        assert_eq!(losses(&[invoke("own"), crash, done("own", Effects::RESTARTS)]), [(0, 2), (1, 1)]);
        assert_eq!(losses(&[invoke("at-point"), done("at-point", Effects::CUTS_NETWORK)]), []);
        assert_eq!(losses(&[invoke("start-flags"), old("start-flags", Value::Null)]), [(0, 0), (1, 1)]);
        let together = json!({"faults": [{"kind": "clock"}, {"kind": "power"}]});
        assert_eq!(losses(&[invoke("together"), old("together", together)]), [(1, 1)]);
        assert_eq!(losses(&[old("start", Value::Null), old("kill", Value::Null)]), [(1, 1)]);
    }
}
