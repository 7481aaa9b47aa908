//! Which checkers judge a history.

use squall_checkers::history::Origin;
use squall_checkers::registry::{self, CheckerEntry, Facts, ModelName};
use squall_checkers::{History, Judge};
use squall_results::RunConfig;
use squall_workloads::workload::Options;

use super::sources::Named;
use crate::Squall;
use crate::cli::BadArgument;
use crate::cli::args::CheckArgs;
use crate::programs::{Names, Programs, is_program};

/// The checkers, models and workloads named on the command line.
pub(super) struct Choice<'a> {
    squall: &'a Squall,
    checkers: Vec<&'a CheckerEntry>,
    models: Vec<ModelName>,
    workloads: Vec<&'a str>,
    pub(super) programs: Programs,
}

/// The judge of one history, and how its checkers were chosen if the user did not name them.
pub(super) struct Chosen {
    pub(super) judge: Judge,
    pub(super) why: Option<String>,
}

impl<'a> Choice<'a> {
    /// Resolves the names in the arguments. An unknown name is an error.
    pub(super) fn new(squall: &'a Squall, args: &'a CheckArgs) -> Result<Choice<'a>, BadArgument> {
        let bad = |error: squall_checkers::Unknown| BadArgument(error.to_string());
        let (mut checkers, mut programs) = (Vec::new(), Names::default());
        for name in args.checkers() {
            match squall.find_checker(name) {
                Ok(checker) => checkers.push(checker),
                Err(unknown) if is_program(&unknown) => programs.checkers.push(name.to_owned()),
                Err(unknown) => return Err(bad(unknown)),
            }
        }
        let (mut models, mut workloads) = (Vec::new(), Vec::new());
        for name in args.models() {
            match (ModelName::find(name), squall.find_checker(name)) {
                (Ok(model), _) => models.push(model),
                (_, Ok(checker)) => checkers.push(checker),
                _ if squall.find_workload(name).is_ok() => workloads.push(name),
                (Err(unknown), _) if is_program(&unknown) => programs.models.push(name.to_owned()),
                (Err(unknown), _) => return Err(bad(unknown)),
            }
        }
        if let Some(name) = &args.workload {
            squall.find_workload(name).map_err(bad)?;
            workloads.push(name);
        }
        Ok(Choice { squall, checkers, models, workloads, programs: Programs::new(programs, args.key)? })
    }

    /// Whether the user named no checker, model or workload.
    pub(super) fn is_open(&self) -> bool {
        !self.has_built_in() && self.programs.names.is_empty()
    }

    /// Whether the user named a checker, a model or a workload that is not a program.
    pub(super) fn has_built_in(&self) -> bool {
        !(self.checkers.is_empty() && self.models.is_empty() && self.workloads.is_empty())
    }

    /// Whether a run with these programs gets its own judge: the user has named nothing, or exactly those programs.
    pub(super) fn keeps_judge(&self, of_run: &Names) -> bool {
        self.is_open() || !self.has_built_in() && self.programs.names == *of_run
    }

    /// The judge of the run that recorded the history. Unlike [`Judge::of`], this supports the workloads of a user's
    /// crate. The run's `programs` are run only if the user has named them.
    pub(super) fn of_run(
        &self,
        origin: &Origin,
        config: Option<&RunConfig>,
        programs: &Names,
    ) -> Result<Chosen, BadArgument> {
        let checkers = match self.squall.find_workload(&origin.workload) {
            Ok(entry) => (entry.build)(&options(config)).checkers,
            // The workload of the user's own actions has checkers, but no entry.
            Err(error) => registry::of_workload(&origin.workload).ok_or_else(|| {
                BadArgument(format!(
                    "the run's workload is not available, so choose checkers with -c: {error}"
                ))
            })?,
        };
        let own =
            if self.programs.names == *programs { self.programs.checkers() } else { programs.not_run() };
        let judge = programs.judge(checkers, origin.model.as_deref(), own);
        let why = format!("from workload {}, named in the header", origin.workload);
        Ok(Chosen { judge: judge.map_err(|error| BadArgument(error.to_string()))?, why: Some(why) })
    }

    /// The judge for the workload or models recorded in a Jepsen or Maelstrom run folder, unless the user has named
    /// one.
    pub(super) fn of_folder(&self, named: &Named, facts: &Facts) -> Option<Chosen> {
        let of_model = |name: &String| Some((ModelName::find(name).ok()?.checker(facts).ok()?.build)(facts));
        let (checkers, what) = match (&named.models[..], named.workload) {
            _ if !self.is_open() => return None,
            (models @ [_, ..], _) if facts.transactions() => {
                (models.iter().map(of_model).collect::<Option<_>>()?, format!("model {}", models.join(", ")))
            }
            (_, workload) => (registry::of_workload(workload?)?, format!("workload {}", workload?)),
        };
        Some(Chosen { judge: Judge::new(checkers), why: Some(format!("for {what}, from the folder's name")) })
    }

    /// Chooses a judge from the kinds of operation in a history.
    pub(super) fn of_operations(&self, history: &History, facts: &Facts) -> Result<Chosen, BadArgument> {
        let (mut checkers, mut why) = (Vec::new(), None);
        if self.is_open() {
            let unfit =
                |why| BadArgument(format!("{why}; --function NAME=read and the like rename functions"));
            checkers = registry::chosen(history, facts).map_err(unfit)?;
            why = Some("inferred from the operations; override with -c CHECKER or --model MODEL".to_owned());
        }
        for entry in &self.checkers {
            let checker = (entry.build)(facts);
            if facts.keyed && checker.name() != entry.name {
                why = Some(format!("in place of {}, since every value is [key, value]", entry.name));
            }
            checkers.push(checker);
        }
        for model in &self.models {
            checkers.push((model.checker(facts).map_err(BadArgument)?.build)(facts));
        }
        for name in &self.workloads {
            let entry = self.squall.find_workload(name).map_err(|error| BadArgument(error.to_string()))?;
            checkers.extend((entry.build)(&options(None)).checkers);
        }
        checkers.extend(self.programs.checkers());
        Ok(Chosen { judge: Judge::new(checkers), why })
    }
}

/// Placeholder options for a workload that is built only to get its checkers.
fn options(config: Option<&RunConfig>) -> Options {
    let (concurrency, nodes) =
        config.map_or((1, vec!["n1".to_owned()]), |config| (config.concurrency, config.nodes.clone()));
    Options { concurrency: concurrency as usize, nodes, ops_per_key: 1 }
}
