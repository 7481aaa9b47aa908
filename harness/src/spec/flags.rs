//! A [`TestSpec`] as flags of `squall test`, and as a TOML table whose keys are the long flags.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use squall_checkers::Unknown;
use squall_results::{RunConfig, seed_hex, shell_quoted};
use squall_targets::target::TargetOptions;
use toml::{Table, Value};

use super::values::{
    format_size, parse_availability, parse_bug, parse_cap, parse_duration, parse_rate, parse_seconds,
    parse_seed,
};
use super::{EnvironmentSpec, Faults, LOCAL_NODES, Network, TestSpec};

/// Short flags that are both parsed and generated.
const SHORT: [(&str, &str); 4] = [("-t", "target"), ("-w", "workload"), ("-n", "nemesis"), ("-o", "option")];

/// Short flags that are parsed but never generated.
const SHORT_READ: [(&str, &str); 2] = [("-c", "concurrency"), ("-r", "rate")];

/// Flags without a value.
const SWITCHES: [&str; 8] =
    ["sudo", "keep", "sticky", "keep-going", "allow-unrecovered", "points", "pcap", "deterministic"];

/// An error in the flags or TOML that describe a test.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SpecError(String);

impl fmt::Display for SpecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for SpecError {}

impl TestSpec {
    /// Reads the words after `squall test`. Environment variables and `squall.toml` are not consulted.
    ///
    /// # Errors
    /// An unknown flag, or a missing or malformed value.
    pub fn from_flags<S: AsRef<str>>(flags: impl IntoIterator<Item = S>) -> Result<TestSpec, SpecError> {
        TestSpec::new("").with_flags(flags).map(TestSpec::or_default_target)
    }

    /// Applies flags to this test. `-o`, `--ssh-option`, `--bug` and `--allow` add a value; the others replace one.
    ///
    /// # Errors
    /// An unknown flag, or a missing or malformed value.
    pub fn with_flags<S: AsRef<str>>(
        mut self,
        flags: impl IntoIterator<Item = S>,
    ) -> Result<TestSpec, SpecError> {
        let mut words = flags.into_iter().map(|word| word.as_ref().to_owned());
        while let Some(word) = words.next() {
            let (flag, attached) =
                word.split_once('=').map_or((&*word, None), |(flag, value)| (flag, Some(value)));
            let short =
                SHORT.iter().chain(&SHORT_READ).find(|(short, _)| *short == flag).map(|(_, long)| *long);
            let name = short
                .or(flag.strip_prefix("--"))
                .ok_or_else(|| SpecError(format!("{word} is not a flag")))?;
            let implied = SWITCHES.contains(&name).then_some("true");
            let value = attached.or(implied).map(str::to_owned).or_else(|| words.next());
            self.set(name, &value.ok_or_else(|| SpecError(format!("{flag} needs a value")))?)?;
        }
        Ok(self)
    }

    /// Reads a table such as `[test]` of `squall.toml`, without its heading. A list repeats its flag.
    ///
    /// # Errors
    /// Malformed TOML, an unknown key, or a malformed value.
    pub fn from_toml(text: &str) -> Result<TestSpec, SpecError> {
        let mut spec = TestSpec::new("");
        for (name, value) in text.parse::<Table>().map_err(|error| SpecError(error.to_string()))? {
            for item in value.as_array().map_or(std::slice::from_ref(&value), Vec::as_slice) {
                spec.set(&name, &item.as_str().map_or_else(|| item.to_string(), str::to_owned))?;
            }
        }
        Ok(spec.or_default_target())
    }

    /// The words after `squall test`: the target, the faults, and every value that is not the default.
    pub fn flags(&self) -> Vec<String> {
        self.words(&["target", "nemesis"])
    }

    /// The same settings as [`flags`](TestSpec::flags), in the form that [`from_toml`](TestSpec::from_toml) reads.
    pub fn to_toml(&self) -> String {
        let entry = |(name, values): (&str, Vec<String>)| match values.as_slice() {
            _ if SWITCHES.contains(&name) => (name.to_owned(), Value::from(true)),
            [value] => (name.to_owned(), Value::from(value.as_str())),
            _ => (name.to_owned(), Value::from(values)),
        };
        self.changed(&["target", "nemesis"]).map(entry).collect::<Table>().to_string()
    }

    /// The same test without the values of secret options, to be stored or printed.
    pub(crate) fn redacted(&self, is_choice: impl Fn(&str) -> bool) -> TestSpec {
        let redacted = |item: &String| match item.split_once('=') {
            Some((option, _)) if is_choice(option) => item.clone(),
            _ => TargetOptions::redacted(item),
        };
        TestSpec { options: self.options.iter().map(redacted).collect(), ..self.clone() }
    }

    /// The command line that a run records. It omits the seed and `--nodes 5`, so that equal tests have equal lines.
    pub(crate) fn command_line(&self) -> Vec<String> {
        let mut spec = TestSpec { seed: None, ..self.clone() };
        spec.environment.nodes.take_if(|nodes| *nodes == LOCAL_NODES.to_string());
        ["squall".to_owned(), "test".to_owned()].into_iter().chain(spec.flags()).collect()
    }

    /// The test of a stored run, read from its [`command_line`](TestSpec::command_line).
    pub(crate) fn of_run(config: &RunConfig) -> Option<TestSpec> {
        let flags = config.argv.get(1..)?.strip_prefix(&["test".to_owned()])?;
        Some(TestSpec::from_flags(flags).ok()?.seed(config.seed))
    }

    /// The default of a long flag, as it is typed.
    pub(crate) fn default_of(flag: &str) -> String {
        let values = TestSpec::default().values().into_iter().filter(|(name, _)| *name == flag);
        values.flat_map(|(_, values)| values).collect()
    }

    /// The default target does not apply to a cluster that is already running.
    fn or_default_target(self) -> TestSpec {
        let applies = self.target.is_empty() && self.running.is_none();
        if applies { TestSpec { target: TestSpec::default().target, ..self } } else { self }
    }

    fn set(&mut self, name: &str, text: &str) -> Result<(), SpecError> {
        let bad = |why: String| SpecError(format!("--{name} {text}: {why}"));
        let switch = || text.parse().map_err(|_| bad("must be true or false".to_owned()));
        let environment = &mut self.environment;
        match name {
            "target" => self.target = text.into(),
            "workload" => self.workload = Some(text.into()),
            "nemesis" => self.faults = Faults::List(text.into()),
            "schedule" => self.faults = Faults::File(text.into()),
            "replay" => self.faults = Faults::Replay(text.into()),
            "running" => self.running = Some(text.into()),
            "env" if text == "ssh" || text == "local" => environment.ssh = text == "ssh",
            "env" => return Err(bad("must be local or ssh".to_owned())),
            "nodes" | "node-count" => environment.nodes = Some(text.into()),
            "network" => environment.network = Some(Network::parse(text).map_err(bad)?),
            "via" => environment.via = Some(text.parse().map_err(bad)?),
            "sudo" => environment.sudo = switch()?,
            "keep" => environment.keep = switch()?,
            "ssh-option" => environment.ssh_options.push(text.into()),
            "ssh-config" => environment.ssh_config = Some(text.into()),
            "ssh-dir" => environment.ssh_dir = text.into(),
            "agent" => environment.agent = Some(text.into()),
            "concurrency" => self.concurrency = text.into(),
            "rate" => self.rate = Some(parse_rate(text).map_err(bad)?),
            "time-limit" => self.time_limit = parse_seconds(text).map_err(bad)?,
            "interval" | "nemesis-interval" => self.interval = parse_seconds(text).map_err(bad)?,
            "op-timeout" => self.op_timeout = parse_duration(text).map_err(bad)?,
            "ops-per-key" => self.ops_per_key = parse_count(text).map_err(bad)?,
            "bug" => self.bugs.extend(text.split(',').flat_map(parse_bug)),
            "allow" => self.allow.extend(text.split(',').map(String::from)),
            "sticky" => self.sticky = switch()?,
            "option" => self.options.push(text.into()),
            "driver" => self.options.push(format!("driver={text}")),
            "model" => self.model = Some(text.into()),
            "consistency-models" => self.consistency_models = Some(text.into()),
            "availability" => self.availability = Some(parse_availability(text).map_err(bad)?),
            "bin" | "latency" | "latency-dist" | "topology" => self.set_maelstrom_option(name, text),
            "keep-going" => self.keep_going = switch()?,
            "recover-within" => self.recover_within = Some(parse_duration(text).map_err(bad)?),
            "allow-unrecovered" => self.allow_unrecovered = switch()?,
            "points" => self.points = switch()?,
            "pcap" => self.pcap = switch()?,
            "deterministic" => self.deterministic = switch()?,
            "data-cap" => self.data_cap = parse_cap(text).map_err(bad)?,
            "seed" => self.seed = Some(parse_seed(text).map_err(bad)?),
            _ => {
                return Err(SpecError(
                    Unknown::new("flag", name, self.values().map(|(name, _)| name)).to_string(),
                ));
            }
        }
        Ok(())
    }

    /// Every long flag with its values, in the order of the command lines that runs record.
    fn values(&self) -> [(&'static str, Vec<String>); 37] {
        let one = |value: &dyn ToString| vec![value.to_string()];
        let time = |time: Duration| vec![humantime::format_duration(time).to_string().replace(' ', "")];
        let path = |path: Option<&PathBuf>| Vec::from_iter(path.map(|path| path.display().to_string()));
        let joined = |items: &[String]| Vec::from_iter((!items.is_empty()).then(|| items.join(",")));
        let share = |share: f64| if share < 1.0 { share.to_string() } else { "total".to_owned() };
        let (file, replay) = match &self.faults {
            Faults::List(_) => (None, None),
            Faults::File(file) => (Some(file), None),
            Faults::Replay(run) => (None, Some(run.clone())),
        };
        let environment = &self.environment;
        [
            ("target", one(&self.target)),
            ("workload", Vec::from_iter(self.workload.clone())),
            ("nemesis", Vec::from_iter(self.faults.list().map(String::from))),
            ("schedule", path(file)),
            ("replay", Vec::from_iter(replay)),
            ("running", Vec::from_iter(self.running.clone())),
            ("env", one(&if environment.ssh { "ssh" } else { "local" })),
            ("nodes", Vec::from_iter(environment.nodes.clone())),
            ("network", environment.network.iter().map(|network| network.name().to_owned()).collect()),
            ("via", environment.via.iter().map(ToString::to_string).collect()),
            ("sudo", one(&environment.sudo)),
            ("keep", one(&environment.keep)),
            ("ssh-option", environment.ssh_options.clone()),
            ("ssh-config", path(environment.ssh_config.as_ref())),
            ("ssh-dir", path(Some(&environment.ssh_dir))),
            ("agent", path(environment.agent.as_ref())),
            ("concurrency", one(&self.concurrency)),
            ("rate", self.rate.iter().map(f64::to_string).collect()),
            ("time-limit", time(self.time_limit)),
            ("interval", time(self.interval)),
            ("op-timeout", time(self.op_timeout)),
            ("ops-per-key", one(&self.ops_per_key)),
            ("bug", joined(&self.bugs)),
            ("allow", joined(&self.allow)),
            ("sticky", one(&self.sticky)),
            ("option", self.options.clone()),
            ("model", Vec::from_iter(self.model.clone())),
            ("consistency-models", Vec::from_iter(self.consistency_models.clone())),
            ("availability", Vec::from_iter(self.availability.map(share))),
            ("keep-going", one(&self.keep_going)),
            ("recover-within", self.recover_within.map(time).unwrap_or_default()),
            ("allow-unrecovered", one(&self.allow_unrecovered)),
            ("points", one(&self.points)),
            ("pcap", one(&self.pcap)),
            ("data-cap", vec![format_size(self.data_cap)]),
            ("deterministic", one(&self.deterministic)),
            ("seed", Vec::from_iter(self.seed.map(seed_hex))),
        ]
    }

    /// The flags that differ from their defaults, and those named in `always` if they have a value.
    fn changed(&self, always: &[&str]) -> impl Iterator<Item = (&'static str, Vec<String>)> {
        let pairs = self.values().into_iter().zip(TestSpec::default().values());
        let changed =
            pairs.filter(|(own, default)| !own.1.is_empty() && (own != default || always.contains(&own.0)));
        changed.map(|(own, _)| own)
    }

    /// The flags whose values are not the default, and those in `always`.
    pub(crate) fn words(&self, always: &[&str]) -> Vec<String> {
        let mut words = Vec::new();
        for (name, values) in self.changed(always) {
            let short = SHORT.iter().find(|(_, long)| *long == name);
            for value in values.into_iter().filter(|value| !SWITCHES.contains(&name) || value == "true") {
                words.push(short.map_or_else(|| format!("--{name}"), |(short, _)| (*short).to_owned()));
                words.extend((!SWITCHES.contains(&name)).then_some(value));
            }
        }
        words
    }
}

impl EnvironmentSpec {
    /// Formats a squall command such as `heal` with this environment's flags, quoted for a shell. It names `nodes`, or
    /// all nodes if that is `None`.
    pub(crate) fn command(&self, words: &[String], nodes: Option<&str>) -> String {
        let nodes = nodes.map(str::to_owned).or_else(|| self.nodes.clone());
        let environment = EnvironmentSpec { nodes, keep: false, ..self.clone() };
        let flags = TestSpec { environment, ..TestSpec::default() }.words(&[]);
        let words = ["squall".to_owned()].into_iter().chain(words.iter().cloned()).chain(flags);
        words.map(|word| shell_quoted(&word)).collect::<Vec<_>>().join(" ")
    }
}

fn parse_count(text: &str) -> Result<u32, String> {
    text.parse().ok().filter(|&count| count > 0).ok_or_else(|| "must be a positive integer".to_owned())
}
