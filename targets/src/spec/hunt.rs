//! The `[hunt]` table of a target file.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;
use squall_history::Unknown;

use super::promise::Promise;
use crate::interface::HuntHints;
use crate::time::duration;

/// Each option of a file with its allowed values; `None` for an option that takes any string.
pub(crate) type Options<'a> = BTreeMap<&'a str, Option<&'a [String]>>;

/// The schema of `[hunt]`, from which [`HuntHints`] is made.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(crate) struct HuntSpec {
    /// The time until a new cluster answers; measured if absent.
    start_up: Option<String>,
    /// The usual time of an operation; measured if absent.
    latency: Option<String>,
    /// The time until a lost leader is replaced; measured if absent.
    failover: Option<String>,
    /// The operations per second that the cluster sustains; measured if absent.
    rate: Option<f64>,
    /// The nemeses that the system promises to survive; all if absent.
    survives: Option<Faults>,
    /// The faults that the system does not promise to survive, such as `power` or `kill:all`, and the workloads whose
    /// guarantee it does not give, such as `lock`.
    without: Option<Faults>,
    /// Harmless options, each with its values from usual to extreme. The hunt combines them, and `shrink` may drop
    /// them. An option on which the promised model depends is refused.
    pub(crate) vary: BTreeMap<String, Vec<String>>,
    /// Harmless options that shorten time-outs, such as `{ election-ms = "400" }`, so that more failovers fit into a
    /// run. `failover` is then always measured.
    quick: BTreeMap<String, String>,
    /// Parts of the lines that nodes log at rare events. Faults are injected right after them.
    pub(crate) log_events: Vec<String>,
}

/// A set of faults, parts of which may depend on options.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged, expecting = "a list of faults, or a table of them by option: fsync = { no = [\"power\"] }")]
enum Faults {
    One(String),
    List(Vec<Faults>),
    /// By the name of an option, then by its value.
    ByOption(BTreeMap<String, BTreeMap<String, Faults>>),
}

impl Faults {
    /// The faults in the set when the options have these values.
    fn resolve(&self, chosen: &[(String, String)]) -> Vec<String> {
        match self {
            Faults::One(fault) => vec![fault.clone()],
            Faults::List(parts) => parts.iter().flat_map(|part| part.resolve(chosen)).collect(),
            Faults::ByOption(table) => {
                let parts = chosen.iter().filter_map(|(option, value)| table.get(option)?.get(value));
                parts.flat_map(|part| part.resolve(chosen)).collect()
            }
        }
    }

    /// Every pair of an option and a value on which the set depends.
    fn conditions(&self) -> Vec<(&str, &str)> {
        match self {
            Faults::One(_) => Vec::new(),
            Faults::List(parts) => parts.iter().flat_map(Faults::conditions).collect(),
            Faults::ByOption(table) => {
                let mut conditions = Vec::new();
                for (option, by_value) in table {
                    for (value, part) in by_value {
                        conditions.push((option.as_str(), value.as_str()));
                        conditions.extend(part.conditions());
                    }
                }
                conditions
            }
        }
    }
}

/// Checks that the file has this option, and that the option takes this value.
pub(crate) fn check_value(options: &Options, option: &str, value: &str) -> Result<()> {
    match options.get(option) {
        None => bail!(Unknown::new("option", option, options.keys().copied())),
        Some(Some(allowed)) if !allowed.iter().any(|known| known == value) => {
            bail!("option {option}: {}", Unknown::new("value", value, allowed.iter().map(String::as_str)))
        }
        Some(_) => Ok(()),
    }
}

impl HuntSpec {
    /// Validates the table against the file's options and promises. The names of faults are validated by the hunt.
    pub(crate) fn check(&self, options: &Options, promises: Option<&Promise>) -> Result<()> {
        for (key, text) in
            [("start-up", &self.start_up), ("latency", &self.latency), ("failover", &self.failover)]
        {
            let time = text.as_deref().map(duration).transpose().with_context(|| format!("hunt.{key}"))?;
            ensure!(time != Some(Duration::ZERO), "hunt.{key} must be longer than zero");
        }
        ensure!(
            self.rate.is_none_or(|rate| rate.is_finite() && rate > 0.0),
            "hunt.rate must be a positive number of operations per second"
        );
        ensure!(
            self.log_events.iter().all(|text| !text.is_empty()),
            "hunt.log-events: an empty string matches every line"
        );
        let mut affects_promises = Vec::new();
        for (key, faults) in [("survives", &self.survives), ("without", &self.without)] {
            for (option, value) in faults.iter().flat_map(Faults::conditions) {
                check_value(options, option, value).with_context(|| format!("hunt.{key}"))?;
                affects_promises.push(option);
            }
        }
        let varied = self.vary.iter().map(|(option, values)| ("vary", option, values.as_slice()));
        let quick = self.quick.iter().map(|(option, value)| ("quick", option, std::slice::from_ref(value)));
        for (key, option, values) in varied.chain(quick) {
            ensure!(!values.is_empty(), "hunt.{key}.{option} has no values");
            let checked = values.iter().try_for_each(|value| check_value(options, option, value));
            checked.with_context(|| format!("hunt.{key}"))?;
            ensure!(
                !affects_promises.contains(&option.as_str())
                    && promises.is_none_or(|promises| promises.values_of(option).is_empty()),
                "hunt.{key}.{option}: a hunt sets only harmless options, and this one changes what the system \
                 promises; set it with -o instead"
            );
        }
        ensure!(
            self.quick.is_empty() || self.failover.is_none(),
            "hunt.failover depends on whether a hunt sets hunt.quick; leave it out, and it is measured"
        );
        if let Some(option) = self.quick.keys().find(|option| self.vary.contains_key(*option)) {
            bail!("hunt.quick.{option}: this option is in hunt.vary, too; leave it out of one of them");
        }
        Ok(())
    }

    /// The hints that hold when the options have these values.
    pub(crate) fn hints(&self, chosen: &[(String, String)]) -> HuntHints {
        let time = |text: &Option<String>| duration(text.as_deref()?).ok();
        HuntHints {
            start_up: time(&self.start_up),
            latency: time(&self.latency),
            failover: time(&self.failover),
            rate: self.rate,
            survives: self.survives.as_ref().map(|faults| faults.resolve(chosen)),
            without: self.without.iter().flat_map(|faults| faults.resolve(chosen)).collect(),
            vary: self.vary.clone().into_iter().collect(),
            quick: self.quick.iter().map(|(option, value)| format!("{option}={value}")).collect(),
            log_events: self.log_events.clone(),
            ..HuntHints::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::interface::{Target as _, TargetOptions};
    use crate::systems::file::FileTarget;

    fn hints(table: &str, options: &[&str]) -> Result<HuntHints> {
        let text = format!(
            "options = {{ fsync = ['no', 'always'], reads = ['local', 'sync'], every = '1000' }}\n\
             process = [{{ name = 'db', argv = ['db'] }}]\n\
             client = {{ driver = 'etcd', promises.reads.local = 'sequential' }}\n[hunt]\n{table}"
        );
        let target = FileTarget::parse(&text, PathBuf::new())?;
        Ok(target.with_options(&TargetOptions::parse(options)?)?.hunt_hints())
    }

    #[test]
    fn some_faults_and_options_are_left_out_only_with_several_versions() {
        let table = "vary.every = ['1000', '10']\n[upgrade]\nwithout = ['replace', 'every']";
        let [one, two] = [&[][..], &["versions=old,new"]].map(|options| hints(table, options).unwrap());
        assert!(one.without.is_empty() && one.varies("every=10"));
        assert!(two.without == ["replace"] && !two.varies("every=10"));
    }

    #[test]
    fn hints_follow_the_table_and_the_chosen_options() {
        assert_eq!(hints("", &[]).unwrap(), HuntHints::default());
        let table = "failover = '3s'\nrate = 200\nvary.every = ['1000', '10']\nsurvives = ['kill', 'power']\n\
                     without = ['files', { fsync.no = ['power', 'kill:all'] }]";
        let usual = hints(table, &[]).unwrap();
        assert_eq!((usual.failover, usual.rate), (Some(Duration::from_secs(3)), Some(200.0)));
        assert_eq!(usual.without, ["files", "power", "kill:all"]);
        assert!(usual.varies("every=10") && !usual.varies("every=1") && !usual.varies("fsync=no"));
        assert_eq!(hints("quick.every = '10'", &[]).unwrap().quick, ["every=10"]);
        assert_eq!(usual.survives.unwrap(), ["kill", "power"]);
        assert_eq!(hints(table, &["fsync=always"]).unwrap().without, ["files"]);
    }

    #[test]
    fn mistakes_in_the_table_are_explained() {
        for (table, expected) in [
            ("failover = 'soon'", "hunt.failover: a time is written as"),
            ("latency = '0s'", "longer than zero"),
            ("rate = 0", "positive number"),
            ("withot = []", "did you mean `without`?"),
            ("without = 3", "a list of faults"),
            ("without.fsinc.no = ['power']", "did you mean `fsync`?"),
            ("without.fsync.alwais = ['power']", "did you mean `always`?"),
            ("vary.evry = ['1']", "did you mean `every`?"),
            ("quick.evry = '1'", "did you mean `every`?"),
            ("quick.every = '1'\nfailover = '1s'", "it is measured"),
            ("quick.reads = 'local'", "only harmless options"),
            ("quick.every = '1'\nvary.every = ['2']", "in hunt.vary, too"),
            ("vary.every = []", "has no values"),
            ("vary.fsync = ['never']", "no value `never`"),
            ("vary.reads = ['local', 'sync']", "only harmless options"),
            ("vary.fsync = ['no']\nwithout.fsync.no = 'power'", "only harmless options"),
        ] {
            let error = format!("{:#}", hints(table, &[]).unwrap_err());
            assert!(error.contains(expected), "{table}: {error}");
        }
    }
}
