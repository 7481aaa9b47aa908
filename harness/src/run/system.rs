//! The system that a test names: its target, the target's options, and the environment of its nodes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Error, Result, bail};
use squall_checkers::Unknown;
use squall_checkers::history::text::list;
use squall_checkers::history::{Doubt, DoubtName, Origin, Remark, Subject};
use squall_nemeses::{Effects, FaultSpec};
use squall_refkv::catalog::BUGS;
use squall_results::{RunConfig, Tested};
use squall_targets::systems::file::{IN_PLACE, file_of, is_compose};
use squall_targets::systems::maelstrom;
use squall_targets::target::{Contents, TargetOptions};
use squall_targets::user_test::commands::COMMANDS;
use squall_targets::user_test::program::{ACTIONS, Session};
use squall_targets::user_test::{Ledger, UserTest};
use squall_targets::{Cluster, Node, Target};

use crate::Squall;
use crate::controller::key_cleanup::OwnKeys;
use crate::controller::rules::RETRY_MAX;
use crate::environment::{Environment, Feature};
use crate::exit::{BadArgument, NothingRan};
use crate::secrets::{self, Secrets, Sources};
use crate::spec::TestSpec;

/// The system of a test, and its nodes.
#[derive(Clone)]
pub(crate) struct System {
    pub(crate) name: String,
    pub(crate) target: Arc<dyn Target>,
    pub(crate) environment: Environment,
    pub(super) options: TargetOptions,
    /// The user's actions, rules and loads.
    pub(crate) test: UserTest,
    /// The test, with the target and the number of nodes filled in.
    pub(crate) spec: TestSpec,
}

impl System {
    /// The test as a run stores it: with the names of the shell's variables, and without the values of secrets.
    pub(super) fn stored_spec(&self) -> TestSpec {
        let mut spec = self.spec.redacted(|option| self.target.is_choice(option));
        for option in self.target.facts().contents.options {
            let key = option.split_inclusive('=').next().unwrap_or_default();
            // A secret keeps the variable that the user has named as its source.
            let source = self.spec.options.iter().rfind(|given| given.starts_with(&format!("{key}env:")));
            spec.options.retain(|given| !given.starts_with(key));
            spec.options.push(source.cloned().unwrap_or(option));
        }
        spec
    }

    /// The project, the images and the variables. The images are known only after the environment has been entered.
    pub(super) fn tested(&self) -> Tested {
        let Contents { project, images, variables, .. } = self.target.facts().contents;
        let options = self.stored_options();
        let mut tested = Tested { project, images, ..Tested::default() };
        for name in variables {
            let given = options.get(&format!("var.{name}")).and_then(toml::Value::as_str);
            let shown = given.filter(|value| !value.starts_with("env:")).unwrap_or("***");
            tested.variables.insert(name, shown.to_owned());
        }
        tested
    }

    /// A sentence about the variables whose values differ from those of the run that is repeated.
    pub(crate) fn changed_variables(&self) -> Option<String> {
        let names = self.target.facts().contents.changed;
        let verb = if names.len() == 1 { "differs" } else { "differ" };
        (!names.is_empty()).then(|| format!("{} {verb} from the first run.", list(&names)))
    }

    /// The options as a run stores them.
    pub(super) fn stored_options(&self) -> toml::Table {
        let spec = self.stored_spec();
        let pairs = spec.options.iter().filter_map(|option| option.split_once('='));
        let mut table: toml::Table = pairs.map(|(key, value)| (key.to_owned(), value.into())).collect();
        if !spec.bugs.is_empty() {
            table.insert("bug".to_owned(), spec.bugs.join(",").into());
        }
        table
    }

    fn secret_sources(&self) -> Sources<'_> {
        Sources { options: &self.options, target: Some(self.target.as_ref()), target_name: &self.spec.target }
    }

    /// From now on, hides the system's secrets in all that this process stores or prints.
    pub(super) fn hide_secrets(&self, config: &RunConfig, folder: &Path) -> Result<()> {
        self.secret_sources().secrets(config, folder).map(secrets::register)
    }

    /// Prepares an error that ends this process before its run. The output of a failed build may quote its arguments.
    pub(crate) fn failed_early(&self, error: Error) -> Error {
        match secrets_before_run(&self.secret_sources(), &self.stored_spec()) {
            Ok(found) => {
                secrets::register(found);
                error
            }
            Err(other) => other,
        }
    }

    /// Refuses the parts of the user's test that a run of this workload would need and the environment lacks.
    pub(super) fn admit_test(&self, workload: &str) -> Result<(), BadArgument> {
        let mut uses = vec![(Feature::TestPrograms, self.test.program.is_some())];
        if let Some(declared) = &self.test.declared {
            let runs_loads = workload != Origin::SCENARIO;
            uses.extend([
                (Feature::Rules, declared.has_rules()),
                (Feature::Loads, runs_loads && declared.has_loads()),
                (Feature::TestsOnNodes, declared.has_rules_on_nodes()),
                (Feature::TestsOnNodes, runs_loads && declared.has_loads_on_nodes()),
                (Feature::Sdks, workload == COMMANDS && declared.uses_sdk()),
            ]);
        }
        uses.into_iter()
            .filter(|(_, is_used)| *is_used)
            .try_for_each(|(feature, _)| self.environment.require(feature))
    }

    /// The doubts that the flags and the target's file accept.
    pub(crate) fn accepted(&self) -> Vec<DoubtName> {
        let mut accepted = self.spec.accept.clone();
        accepted.extend(self.test.declared.iter().flat_map(|declared| declared.accept.clone()));
        if self.spec.allow_unrecovered {
            let of_recovery = [Subject::Recovery, Subject::Refusals, Subject::Exit];
            accepted.extend(of_recovery.map(|subject| DoubtName::new(subject, "")));
        }
        accepted
    }

    /// The target's doubts, and one if the user's programs cannot distinguish the nodes.
    pub(crate) fn doubts(&self) -> Vec<Doubt> {
        let mut doubts = self.target.doubts();
        let addresses = self.environment.running().map_or(&[][..], |running| running.addresses());
        let shared = addresses
            .iter()
            .find(|&one| addresses.iter().any(|other| other != one && other.ip() == one.ip()));
        if let Some(shared) = shared
            && self.test.has_programs()
        {
            let sentence = format!(
                "several nodes share {}, and test programs and commands get only IP addresses, so they test only the \
                 nodes whose ports they name: give each node an address of its own",
                shared.ip()
            );
            doubts.push(Doubt::new(Subject::Setup, "address", sentence));
        }
        doubts
    }

    /// The remarks and the open doubts so far, for a command that has no verdict to show them.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let accepted = self.accepted();
        let mut warnings = Vec::from_iter(self.target.remarks().iter().map(Remark::to_string));
        let doubts = self.doubts().into_iter().chain(self.test.outside.refusals(false));
        let open = doubts.filter(|doubt| !doubt.name.is_among(&accepted));
        warnings.extend(open.map(|doubt| format!("{} (doubt {})", doubt.sentence, doubt.name)));
        warnings
    }

    /// Starts the test program, if there is one. Its log is in the folder of the `first` node.
    pub(super) fn start_program(
        &self,
        cluster: &Cluster,
        first: &Node,
        seed: u64,
        logs: &Path,
        ledger: &Ledger,
    ) -> Result<Option<Session>> {
        let Some(program) = &self.test.program else { return Ok(None) };
        let running = self.environment.running().cloned();
        let locate = move |node: &Node| running.as_ref().map_or(node.ip, |running| running.client_ip(node));
        program.start((cluster, first), locate, seed, self.spec.op_timeout, logs, ledger).map(Some)
    }

    /// Starts the stand-ins for outside services. Returns the test program, if it had to start for them.
    pub(super) fn start_stand_ins(
        &self,
        cluster: &Cluster,
        seed: u64,
        logs: &Path,
        ledger: &Ledger,
    ) -> Result<Option<Session>> {
        let program = match self.test.outside.has_handlers() {
            true => self.start_program(cluster, &cluster.nodes[0].node, seed, logs, ledger)?,
            false => None,
        };
        self.test.outside.serve(cluster, program.as_ref()).map(|()| program)
    }

    /// The op sets that the target's clients and the test program support.
    pub(crate) fn op_sets(&self) -> Vec<&str> {
        self.has_actions()
            .then_some(ACTIONS)
            .into_iter()
            .chain(self.target.op_sets().iter().copied())
            .collect()
    }

    pub(crate) fn has_actions(&self) -> bool {
        self.test.has_actions()
    }

    /// The longest that the evaluation of the user's rules may take after the recovery.
    pub(super) fn rules_max(&self) -> Duration {
        let nodes = self.environment.names().len() as u32;
        let waits = self.test.rule_timings().into_iter().map(|timing| {
            timing.within.unwrap_or(self.eventually_within()) + 4 * nodes * timing.timeout + RETRY_MAX
        });
        waits.max().unwrap_or_default()
    }

    /// The shortest time that a rule of the kind `eventually` may have.
    pub(crate) fn shortest_within(&self) -> Duration {
        let times = self.test.rule_timings().into_iter().filter_map(|timing| timing.within);
        times.fold(self.eventually_within(), Duration::min)
    }

    /// How long the cluster may take to recover after the last fault.
    pub(crate) fn recover_within(&self) -> Duration {
        self.spec.recover_within.unwrap_or_else(|| self.target.ready_within() / 2)
    }

    /// How long a caller may take to give up a silent connection. By default, libraries take one to three minutes.
    pub(crate) fn give_up_within(&self) -> Duration {
        6 * self.recover_within()
    }

    /// How long data may take to appear that the system promises only eventually.
    pub(super) fn eventually_within(&self) -> Duration {
        self.spec.eventually_within.unwrap_or_else(|| self.target.eventually_within())
    }

    /// The target file and the program of a Maelstrom node, of which a run keeps copies.
    pub(super) fn input_files(&self) -> [Option<PathBuf>; 2] {
        let program = if self.spec.target == maelstrom::NAME { self.options.last("bin") } else { None };
        [file_of(&self.spec.target), program.map(Into::into)]
    }

    /// Where the keys of a run are, if the cluster outlives the run.
    pub(super) fn own_keys(&self, op_set: &str) -> Option<OwnKeys> {
        if [ACTIONS, COMMANDS].contains(&op_set) {
            return None;
        }
        let running = self.environment.running()?;
        let mut options = self.stored_spec().options;
        options.extend(self.options.last(IN_PLACE).map(|value| format!("{IN_PLACE}={value}")));
        let addresses = self.of_serving(running.addresses());
        let hosts = self.of_serving(&running.hosts());
        let keys = OwnKeys::new(&self.spec.target, &options, op_set, (&addresses, hosts));
        Some(OwnKeys { containers: self.of_serving(running.stack()), ..keys })
    }

    /// Of one item for each node, those of the nodes that serve clients.
    fn of_serving<T: Clone>(&self, items: &[T]) -> Vec<T> {
        let serving = items.iter().enumerate().filter(|(at, _)| self.target.serves_clients(*at));
        serving.map(|(_, item)| item.clone()).collect()
    }
}

/// The system that a test names.
///
/// # Errors
/// The target, its options or its nodes are invalid.
pub(crate) fn system(squall: &Squall, spec: &TestSpec) -> Result<System> {
    // Report errors in the environment first.
    let environment = Environment::of(spec)?;
    let mut spec = spec.clone();
    if let Some(running) = environment.running() {
        spec.target = running.target_of(&spec.target, spec.test.is_some())?;
    }
    if let Some(workload) =
        spec.workload.as_ref().filter(|name| ![ACTIONS, COMMANDS].contains(&name.as_str()))
    {
        squall.find_workload(workload).map_err(BadArgument::of)?;
    }
    let options = target_options(&spec, &environment)?;
    let made = squall.make_target(&spec.target, &options);
    let (name, target) = made.map_err(|error| BadArgument(without_secrets(&error, &spec, &options, None)))?;
    let declared = target.declared_test();
    let (environment, target) = environment.with_target(target, &mut spec.environment)?;
    let test = UserTest::new(declared, spec.test.as_deref())
        .map_err(|error| NothingRan(without_secrets(&error, &spec, &options, Some(target.as_ref()))))?;
    if !test.outside.is_empty() {
        environment.require(Feature::OutsideServices)?;
        test.outside.check(&environment.names()).map_err(BadArgument::of)?;
    }
    Ok(System { name, target, environment, options, test, spec })
}

/// The secrets of a test that has no run yet. `redacted` is the test without them, whose command line is public.
fn secrets_before_run(sources: &Sources<'_>, redacted: &TestSpec) -> Result<Secrets> {
    let config = RunConfig { argv: redacted.command_line(), ..RunConfig::default() };
    sources.secrets(&config, Path::new(""))
}

/// The text of an error that comes before any run has registered its secrets.
fn without_secrets(
    error: &Error,
    spec: &TestSpec,
    options: &TargetOptions,
    target: Option<&dyn Target>,
) -> String {
    let sources = Sources { options, target, target_name: &spec.target };
    match secrets_before_run(&sources, &spec.redacted(|_| false)) {
        Ok(secrets) => secrets.hidden(format!("{error:#}")),
        Err(other) => format!("{other:#}"),
    }
}

/// The options that the user gave, and those that the bugs and the environment imply.
fn target_options(spec: &TestSpec, environment: &Environment) -> Result<TargetOptions> {
    let mut options = TargetOptions::parse(&spec.options).map_err(BadArgument::of)?;
    for name in &spec.bugs {
        let bug = find_bug(name)?;
        options.push("bug", bug.name);
        if options.last("design").is_none() {
            options.push("design", bug.design);
        }
        if Effects::of_name(FaultSpec::from(bug.nemesis).kind()).contains(Effects::UPGRADES) {
            options.push("versions", "1,2");
        }
        bug.args.iter().for_each(|arg| options.push("flag", *arg));
    }
    if is_compose(spec.target.as_ref()) {
        if options.last(IN_PLACE).is_some() {
            bail!(BadArgument::of("to test a stack in place, give --running instead of this option"));
        }
        if environment.running().is_some() {
            options.push(IN_PLACE, "true");
        }
    }
    if spec.target == "refkv" {
        check_design(&options, &spec.bugs).map_err(BadArgument)?;
    }
    Ok(options)
}

/// Checks that the chosen design of the reference KV exists, and that the bugs belong to that design.
fn check_design(options: &TargetOptions, bugs: &[String]) -> Result<(), String> {
    let Some(design) = options.last("design") else { return Ok(()) };
    let designs = &squall_refkv::catalog::DESIGNS;
    if !designs.iter().any(|known| known.name == design) {
        return Err(Unknown::new("design", design, designs.iter().map(|known| known.name)).to_string());
    }
    let other = BUGS.iter().find(|bug| bugs.iter().any(|name| name == bug.name) && bug.design != design);
    match other {
        Some(bug) => Err(format!("bug {} belongs to design {}, not to {design}", bug.name, bug.design)),
        None => Ok(()),
    }
}

pub(crate) fn find_bug(name: &str) -> Result<&'static squall_refkv::catalog::Bug> {
    match BUGS.iter().find(|bug| bug.name == name) {
        Some(bug) => Ok(bug),
        None => {
            Err(BadArgument(Unknown::new("bug", name, BUGS.iter().map(|bug| bug.name)).to_string()).into())
        }
    }
}
