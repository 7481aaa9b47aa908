//! Models and checkers that are the user's own programs, in any language.
//!
//! A program starts only if a flag names it. A program that a history or a run's folder names gives an unknown verdict.

mod checker;
mod model;
mod process;
mod session;

use std::path::Path;

use serde_json::json;
use squall_base::shell::shell_quoted;
use squall_checkers::history::Origin;
use squall_checkers::history::text::{printable, shortened};
use squall_checkers::registry::ModelName;
use squall_checkers::{Budget, Checker, History, Judge, Op, Process, Stats, Type, Unknown, Verdict, from_fn};
use squall_results::RunConfig;

use self::checker::CommandChecker;
use self::model::ModelChecker;
use self::process::Program;
use crate::environment::supervised;
use crate::exit::{BadArgument, NothingRan};
use crate::spec::TestSpec;

/// The `f` of the event which records that a checker program judges the run.
const CHECKER: &str = "checker";

/// Whether a name that is not built in is a file or a command, and not a misspelled name.
pub(crate) fn is_program(unknown: &Unknown) -> bool {
    let has_extension = |word: &str| {
        word.rsplit_once('.').is_some_and(|(_, end)| end.starts_with(|c: char| c.is_ascii_alphabetic()))
    };
    let (text, mut words) = (&unknown.name, unknown.name.split_whitespace());
    let is_command = |word| squall_node::programs::is_here("", word) && unknown.nearest().is_none();
    Path::new(text).is_file()
        || text.contains('/')
        || words.clone().any(has_extension)
        || words.next().is_some_and(is_command)
}

/// Programs as flags name them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Names {
    pub(crate) models: Vec<String>,
    pub(crate) checkers: Vec<String>,
}

impl Names {
    /// The programs of a test.
    pub(crate) fn of_test(spec: &TestSpec) -> Result<Names, BadArgument> {
        let is_model = |name: &&String| ModelName::find(name).is_err_and(|unknown| is_program(&unknown));
        if let Some(name) = spec.checkers.iter().find(|name| !is_program(&Unknown::new("", name, []))) {
            return Err(BadArgument(format!(
                "--checker {name} is neither a file nor a command; to choose a built-in checker, use --model"
            )));
        }
        Ok(Names {
            models: spec.model.iter().filter(is_model).cloned().collect(),
            checkers: spec.checkers.clone(),
        })
    }

    /// The programs that judged a run, according to its folder or else its history.
    pub(crate) fn of_run(origin: &Origin, config: Option<&RunConfig>, history: &History) -> Names {
        let mut checkers = config.and_then(TestSpec::of_run).map(|spec| spec.checkers).unwrap_or_default();
        if checkers.is_empty() && history.labels().any(|label| label.f == CHECKER) {
            let events = history.iter().filter(|event| !event.is_client() && event.f() == CHECKER);
            checkers.extend(events.filter_map(|event| Some(event.value()["program"].as_str()?.to_owned())));
        }
        Names {
            models: origin.model.iter().filter(|name| ModelName::find(name).is_err()).cloned().collect(),
            checkers,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.models.is_empty() && self.checkers.is_empty()
    }

    /// A checker for each program, which says how to run the program and does not start it.
    pub(crate) fn not_run(&self) -> Vec<Box<dyn Checker>> {
        let shown = |name: &String| printable(&shortened(name, 300)).replace('\n', " ");
        let models = self.models.iter().map(|name| ("model", shown(name)));
        let all = models.chain(self.checkers.iter().map(|name| ("checker", shown(name))));
        let flags = all.clone().map(|(flag, name)| format!(" --{flag} {}", shell_quoted(&name)));
        let flags = String::from_iter(flags);
        let checker = |(role, name): (&str, String)| {
            let reason = format!(
                "the run's {role} is the program {name}, which runs only if you name it; if you trust it, add{flags}"
            );
            let name = format!("{role} program");
            from_fn(name.clone(), move |_| Verdict::unknown(&name, &reason))
        };
        all.map(checker).collect()
    }

    /// The judge of a run with these programs, whose checkers are `own`. A model program replaces the checkers of the
    /// workload and the promised model. Checker programs are added to them.
    pub(crate) fn judge(
        &self,
        mut of_workload: Vec<Box<dyn Checker>>,
        promise: Option<&str>,
        own: Vec<Box<dyn Checker>>,
    ) -> Result<Judge, Unknown> {
        of_workload.retain(|checker| self.models.is_empty() || checker.name() == Stats.name());
        let counts = of_workload.iter().position(|checker| checker.name() == Stats.name());
        let at = counts.unwrap_or(of_workload.len());
        of_workload.splice(at..at, own);
        Judge::new(of_workload).promised(promise.filter(|_| self.models.is_empty()))
    }
}

/// The event which records a checker program, so that the history does not pass for valid without it.
pub(crate) fn checker_event(program: &str) -> Op {
    Op::new(CHECKER).process(Process::Nemesis).kind(Type::Info).value(json!({ "program": program }))
}

/// The programs that the user has named.
pub(crate) struct Programs {
    pub(crate) names: Names,
    models: Vec<ModelChecker>,
    checkers: Vec<CommandChecker>,
}

impl Programs {
    /// Starts nothing. `keyed` is the value of `--key`.
    pub(crate) fn new(names: Names, keyed: Option<bool>) -> Result<Programs, BadArgument> {
        let models =
            names.models.iter().map(|name| Ok(ModelChecker::new(Program::new("model", name)?, keyed)));
        let checkers = names.checkers.iter().map(|name| Program::new("checker", name).map(CommandChecker));
        let (models, checkers) =
            (models.collect::<Result<_, BadArgument>>()?, checkers.collect::<Result<_, _>>()?);
        Ok(Programs { names, models, checkers })
    }

    /// Starts the models, and looks for the files of the checkers.
    pub(crate) fn start(&self, budget: &Budget) -> Result<(), NothingRan> {
        for CommandChecker(program) in &self.checkers {
            program.look_for().map_err(|failure| NothingRan(program.explain(&failure)))?;
        }
        self.models.iter().try_for_each(|model| {
            model.start(budget).map_err(|failure| NothingRan(model.program.explain(&failure)))
        })
    }

    /// Like [`start`](Programs::start), but leaves no process, so that a run can enter its cell afterwards.
    pub(crate) fn try_out(&self) -> Result<(), NothingRan> {
        // The supervised controller of a deterministic run repeats a command that has done this.
        if supervised::is_active() {
            return Ok(());
        }
        self.start(&Budget::default()).map(|()| self.models.iter().for_each(ModelChecker::stop))
    }

    /// A checker for each program.
    pub(crate) fn checkers(&self) -> Vec<Box<dyn Checker>> {
        let models = self.models.iter().map(|model| Box::new(model.clone()) as Box<dyn Checker>);
        models
            .chain(self.checkers.iter().map(|checker| Box::new(checker.clone()) as Box<dyn Checker>))
            .collect()
    }
}
