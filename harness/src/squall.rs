//! The registry of targets, workloads, nemeses and checkers, by name.

use std::collections::BTreeSet;
use std::time::Duration;

use squall_checkers::Unknown;
use squall_checkers::registry as checkers;
pub use squall_checkers::registry::CheckerEntry;
use squall_nemeses::registry as nemeses;
pub use squall_nemeses::registry::Entry as NemesisEntry;
use squall_nemeses::{Schedule, Setting};
use squall_results::RunConfig;
use squall_targets::Target;
use squall_targets::systems::file::{FileTarget, file_of};
use squall_targets::target;
pub use squall_targets::target::Entry as TargetEntry;
use squall_targets::target::TargetOptions;
use squall_workloads::op_set::OP_SETS;
use squall_workloads::workload;
pub use squall_workloads::workload::Entry as WorkloadEntry;

/// The `squall` command, with its registry of targets, workloads, nemeses and checkers.
pub struct Squall {
    pub(crate) targets: Vec<TargetEntry>,
    pub(crate) workloads: Vec<WorkloadEntry>,
    /// See [`workload::MAELSTROM`]. Searches never pick these: they test nothing that the other workloads do not.
    pub(crate) maelstrom: Vec<WorkloadEntry>,
    /// See [`workload::VARIANTS`].
    variants: Vec<WorkloadEntry>,
    pub(crate) nemeses: Vec<NemesisEntry>,
    pub(crate) checkers: Vec<CheckerEntry>,
}

impl Default for Squall {
    fn default() -> Squall {
        Squall::new()
    }
}

impl Squall {
    /// The command with only the built-in components.
    pub fn new() -> Squall {
        Squall {
            targets: target::BUILT_IN.to_vec(),
            workloads: workload::ALL.to_vec(),
            maelstrom: workload::MAELSTROM.to_vec(),
            variants: workload::VARIANTS.to_vec(),
            nemeses: nemeses::BUILT_IN.to_vec(),
            checkers: checkers::all().copied().collect(),
        }
    }

    /// Registers a target. As with workloads, nemeses and checkers, an existing entry of the same name is replaced.
    pub fn target(mut self, entry: TargetEntry) -> Squall {
        self.targets.retain(|known| known.name != entry.name);
        self.targets.push(entry);
        self
    }

    /// Registers a workload.
    pub fn workload(mut self, entry: WorkloadEntry) -> Squall {
        self.workloads.retain(|known| known.name != entry.name);
        self.variants.retain(|known| known.name != entry.name);
        self.maelstrom.retain(|known| known.name != entry.name);
        self.workloads.push(entry);
        self
    }

    /// Registers a nemesis.
    pub fn nemesis(mut self, entry: NemesisEntry) -> Squall {
        self.nemeses.retain(|known| known.name != entry.name);
        self.nemeses.push(entry);
        self
    }

    /// Registers a checker for `squall check -c`. The checkers that a workload uses are part of that workload.
    pub fn checker(mut self, entry: CheckerEntry) -> Squall {
        self.checkers.retain(|known| known.name != entry.name);
        self.checkers.push(entry);
        self
    }

    pub(crate) fn find_target(&self, name: &str) -> Result<&TargetEntry, Unknown> {
        find("target", name, &self.targets, |entry| entry.name)
    }

    /// Builds the target with this name, or the one described by this file (`….toml`), and returns it with its display
    /// name. A user's file takes precedence over a built-in file of the same name. No name means a running
    /// application without a client.
    pub(crate) fn make_target(
        &self,
        name: &str,
        options: &TargetOptions,
    ) -> anyhow::Result<(String, Box<dyn Target>)> {
        if name.is_empty() {
            return Ok((
                "application".to_owned(),
                Box::new(FileTarget::application()?.with_options(options)?),
            ));
        }
        let Some(file) = file_of(name) else {
            return Ok((name.to_owned(), self.find_target(name)?.make(options)?));
        };
        let target = FileTarget::open(&file, options)?;
        let of_workloads = [&self.workloads, &self.maelstrom, &self.variants].into_iter().flatten();
        let known: BTreeSet<&str> =
            of_workloads.map(|entry| entry.op_set).chain(OP_SETS.iter().map(|known| known.name)).collect();
        if let Some(name) = target.op_sets().iter().find(|name| !known.contains(*name)) {
            let unknown = Unknown::new("op set", name, known.iter().copied());
            return Err(anyhow::Error::from(unknown).context(format!("target file {}", file.display())));
        }
        let stem = file.file_stem().map_or(name.into(), |stem| stem.to_string_lossy());
        Ok((stem.into_owned(), Box::new(target)))
    }

    pub(crate) fn find_workload(&self, name: &str) -> Result<&WorkloadEntry, Unknown> {
        let name = match name {
            _ if self.workloads.iter().any(|entry| entry.name == name) => name,
            // Aliases that are common in the field.
            "set-full" => "set",
            "outbox" => "exactly-once",
            _ => name,
        };
        let by_maelstrom = self.maelstrom.iter().find(|entry| entry.name == name);
        by_maelstrom.map_or_else(|| find("workload", name, &self.workloads, |entry| entry.name), Ok)
    }

    /// The workload with this name, in the variant that clients with these op sets support.
    pub(crate) fn find_workload_for(&self, name: &str, op_sets: &[&str]) -> Result<&WorkloadEntry, Unknown> {
        let known = self.find_workload(name)?;
        let fits = |variant: &&WorkloadEntry| variant.name == name && op_sets.contains(&variant.op_set);
        Ok(self.variants.iter().find(fits).unwrap_or(known))
    }

    /// The schedule of a list such as `partition:halves,kill`.
    pub(crate) fn schedule_of_list(&self, list: &str, setting: &Setting) -> anyhow::Result<Schedule> {
        Schedule::of_list(list, setting, &self.nemeses)
    }

    /// Parses a schedule file, given its name and its text.
    pub(crate) fn schedule_of_file(
        &self,
        name: &str,
        text: &str,
        setting: &Setting,
    ) -> anyhow::Result<Schedule> {
        Schedule::of_file(name, text, setting, &self.nemeses)
    }

    /// Whether the schedule of a stored run aims faults at whichever node leads.
    pub(crate) fn follows_leader(&self, run: &RunConfig) -> bool {
        let setting = Setting::named(None, run.nodes.clone(), Duration::from_secs(1));
        let schedule = self.schedule_of_file("", &run.schedule, &setting);
        schedule.is_ok_and(|schedule| schedule.follows_leader())
    }

    pub(crate) fn find_checker(&self, name: &str) -> Result<&CheckerEntry, Unknown> {
        find("checker", name, &self.checkers, |entry| entry.name)
    }
}

fn find<'a, T>(
    kind: &'static str,
    name: &str,
    entries: &'a [T],
    of: fn(&T) -> &'static str,
) -> Result<&'a T, Unknown> {
    let known = || Unknown::new(kind, name, entries.iter().map(of));
    entries.iter().find(|entry| of(entry) == name).ok_or_else(known)
}
