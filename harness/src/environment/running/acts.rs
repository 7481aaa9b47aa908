//! Describes, in words and as commands, what each fault does to the nodes of an already running cluster.

use std::fmt;
use std::sync::LazyLock;

use serde::Serialize;
use squall_nemeses::Effects;
use squall_nemeses::registry::BUILT_IN;
use squall_targets::agent::Service;
use squall_targets::cluster::ssh::Access;

use super::Running;

/// The description of one kind of fault on a running cluster.
#[derive(Debug)]
pub(super) struct FaultMethod {
    /// The name of the fault.
    pub(super) kind: &'static str,
    /// A summary in a few words.
    brief: &'static str,
    /// Whether the fault affects the system's processes, and (`ends`) whether it terminates them.
    pub(super) on_processes: bool,
    pub(super) ends: bool,
    /// Whether the fault is a step of the target file, which needs no agent.
    pub(super) is_step: bool,
    /// Whether Chaos Mesh can inject the fault.
    pub(super) by_mesh: bool,
    /// How the fault is injected and how it is healed. `{pids}`, `{start}` and `{stop}` are placeholders for the
    /// system's commands.
    done: &'static str,
    undone: &'static str,
}

/// The effects of a fault, a summary of it, how it is injected, and how it is healed.
type Method = (&'static [Effects], &'static str, &'static str, &'static str);

/// The faults that a running cluster supports: the built-in ones that have exactly one of these lists of effects.
const METHODS: [Method; 11] = [
    (
        &[Effects::CUTS_NETWORK],
        "cut nodes off from each other",
        "nft: table inet squall drops what comes from other nodes (iptables: chain squall-…)",
        "nft delete table inet squall",
    ),
    (&[Effects::DEGRADES_NETWORK], "delay, lose or damage packets between nodes", QUEUED, PASSED),
    (&[Effects::DEGRADES_NETWORK, Effects::BACKGROUND], "delay packets between nodes", QUEUED, PASSED),
    (
        &[Effects::SKEWS_CLOCKS],
        "skew the clocks that the system sees",
        "the functions that read the clock are replaced in the memory of $({pids}) (ptrace)",
        "the functions are restored; if the agent dies, the clocks are correct after 10 s",
    ),
    (&[Effects::PAUSES], "pause the system", STOPPED, CONTINUED),
    (&[Effects::SLOWS], "slow the system down", STOPPED, CONTINUED),
    (&[Effects::SLOWS, Effects::LIMITS_CPU], "slow the system down", STOPPED, CONTINUED),
    (&[Effects::KILL], "kill the system and start it again", KILLED, "{start}"),
    (&[Effects::RESTARTS], "kill the system and start it again", KILLED, "{start}"),
    (&[Effects::KILL, Effects::GRACEFUL], "stop the system and start it again", "{stop}", "{start}"),
    (
        &[Effects::CUSTOM],
        "inject the faults of your file",
        "the step `inject` of a [custom.NAME]",
        "its step `undo`",
    ),
];

const QUEUED: &str =
    "tc qdisc add … netem for what comes from other nodes (iptables -j NFQUEUE where there is no netem)";
const PASSED: &str = "the qdisc or the rule is deleted";
const STOPPED: &str = "kill -STOP $({pids}) and their children";
const CONTINUED: &str = "kill -CONT $({pids}) and their children";
const KILLED: &str = "kill -KILL $({pids}) and their children; {stop}";

static ACTS: LazyLock<Vec<FaultMethod>> = LazyLock::new(|| {
    let faults = |(effects, brief, done, undone): Method| {
        let effects: Effects = effects.iter().copied().collect();
        BUILT_IN.iter().filter(move |entry| entry.effects() == effects && !entry.needs_stack()).map(
            move |entry| FaultMethod {
                kind: entry.name,
                brief,
                on_processes: !effects.is_on_network() && effects != Effects::CUSTOM,
                is_step: effects == Effects::CUSTOM,
                ends: effects.contains(Effects::RESTARTS),
                by_mesh: effects.is_on_network() && !effects.contains(Effects::BACKGROUND),
                done,
                undone,
            },
        )
    };
    METHODS.into_iter().flat_map(faults).collect()
});

pub(super) fn find(kind: &str) -> Option<&'static FaultMethod> {
    ACTS.iter().find(|act| act.kind == kind)
}

pub(super) fn names() -> Vec<&'static str> {
    ACTS.iter().map(|act| act.kind).collect()
}

/// The names of the faults that need access only to a node's processes.
pub(super) fn names_on_processes() -> Vec<&'static str> {
    ACTS.iter().filter(|act| act.on_processes).map(|act| act.kind).collect()
}

/// The actions that a run will perform on an already running cluster.
pub(crate) struct PlannedActions<'a> {
    pub(super) running: &'a Running,
    pub(super) service: Service,
}

/// The actions on one node, for `--dry-run`.
#[derive(Debug, Serialize)]
pub(crate) struct OnNode {
    node: String,
    /// For each fault: its name, how it is injected, and how it is healed.
    does: Vec<[String; 3]>,
}

impl PlannedActions<'_> {
    /// The display name of a node.
    fn node(&self, at: usize) -> String {
        let Running { spec, access, shares_network, .. } = self.running;
        let reached = access.as_ref().filter(|_| !shares_network).map(|access| &access.nodes[at].destination);
        let pod = spec.nodes.get(at).filter(|_| spec.chaos_mesh.is_some());
        let is_touched = !self.running.acts.is_empty();
        let name = reached.or(pod).filter(|_| is_touched);
        let name = self.running.stack().get(at).or(name).unwrap_or(&spec.clients[at]);
        format!("n{} ({name})", at + 1)
    }

    /// The number of nodes that are not exempt from faults.
    fn exposed(&self) -> usize {
        self.running.addresses.len() - self.running.roles.spared
    }

    /// The nodes that faults can affect, or all nodes if the run has no faults.
    fn all(&self) -> Vec<String> {
        let count = if self.running.acts.is_empty() { self.running.addresses.len() } else { self.exposed() };
        (0..count).map(|at| self.node(at)).collect()
    }

    /// The actions on each node, with their commands.
    pub(crate) fn on_nodes(&self) -> Vec<OnNode> {
        let on_node = |at: usize| {
            let agent = self.running.access().map(|access| agent(access, at));
            let faults =
                self.running.acts.iter().filter(|_| at < self.exposed()).map(|act| self.fault(act, at));
            OnNode { node: self.node(at), does: agent.into_iter().chain(faults).collect() }
        };
        (0..self.running.addresses.len()).map(on_node).collect()
    }

    /// The name of a fault, and the commands that inject and heal it on one node.
    fn fault(&self, act: &FaultMethod, at: usize) -> [String; 3] {
        let name = self.running.access().map_or("", |access| &access.nodes[at].destination);
        let filled = |text: &str| {
            let Service { pids, start, stop, .. } = &self.service;
            let text = text.replace("{pids}", pids).replace("{start}", start).replace("{stop}", stop);
            let text = text.replace("{node}", name).replace("{id}", &(at + 1).to_string());
            text.trim_end_matches("; ").to_owned()
        };
        let container = self.running.spec.managed_container(at + 1, name);
        let [done, undone] = match filled(act.done) {
            _ if self.running.is_by_mesh(act) => {
                ["kubectl apply -f …", "kubectl delete -f …"].map(str::to_owned)
            }
            _ if act.done == KILLED && container.is_some() => [
                format!("docker kill {0} (or podman kill {0})", container.unwrap_or_default()),
                filled(act.undone),
            ],
            // There is no stop command, so the processes get a signal.
            done if done.is_empty() => [filled("kill -TERM $({pids})"), filled(act.undone)],
            done => [done, filled(act.undone)],
        };
        [act.kind.to_owned(), done, undone]
    }

    /// Example resources for a partition, if the run uses Chaos Mesh.
    pub(crate) fn resources(&self) -> Option<serde_json::Value> {
        Some(self.running.mesh()?.example())
    }
}

/// Describes how the agent is installed on a node and removed again.
fn agent(access: &Access, at: usize) -> [String; 3] {
    let name = &access.nodes[at].destination;
    let ssh = || format!("ssh {name}");
    let by = access.via.as_ref().map_or_else(ssh, |via| via.to_string().replace("{node}", name));
    [
        "agent".to_owned(),
        format!("{by} … : squall is copied to {}/squall-UID and runs there", access.dir.display()),
        "it heals everything and removes itself, even if squall is killed here".to_owned(),
    ]
}

/// A one-line summary, printed at the start of a run.
impl fmt::Display for PlannedActions<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut briefs: Vec<&str> = self.running.acts.iter().map(|act| act.brief).collect();
        briefs.dedup();
        let nodes = self.all().join(", ");
        match briefs.split_last() {
            None => {
                write!(f, "the test's operations and rules go to {nodes}; squall does nothing else there")
            }
            Some((last, [])) => write!(f, "squall will {last}, on {nodes}"),
            Some((last, others)) => write!(f, "squall will {}, and {last}, on {nodes}", others.join(", ")),
        }
    }
}

impl fmt::Display for OnNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.node)?;
        if self.does.is_empty() {
            writeln!(f, "  nothing but clients and rules; built-in workloads use keys of their own")?;
        }
        self.does.iter().try_for_each(|[name, done, undone]| {
            writeln!(f, "  {name:<10} {done}\n  {:<10} afterwards: {undone}", "")
        })
    }
}
