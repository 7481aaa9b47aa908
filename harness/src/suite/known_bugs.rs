//! `squall suite known-bugs`: checks that a hunt with default settings finds published bugs of real systems.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use serde::Deserialize;
use squall_base::shell::shell_quoted;
use squall_checkers::Unknown;
use squall_targets::systems::file::missing;

use super::bug_hunts::{Bug, Hunts};
use super::case::Case;
use super::{Options, Suite, track_record};
use crate::exit::{BadArgument, Exit};

const TABLE: &str = include_str!("../../known-bugs/bugs.toml");

macro_rules! files {
    ($($name:literal),*) => { &[$(($name, include_str!(concat!("../../known-bugs/", $name)))),*] };
}

/// The table's target files, programs and schedules. They are written to the folder in which the hunts run.
const FILES: &[(&str, &str)] = files![
    "consul.toml",
    "influxdb.toml",
    "meilisearch.toml",
    "nats-single.toml",
    "pysyncobj.toml",
    "pysyncobj_server.py",
    "tarantool.toml",
    "tarantool_server.lua",
    "early-power.toml",
    "kill-at-log-header.toml",
    "kill-at-log-rename.toml",
    "kill-in-update.toml",
    "restart-apart.toml",
    "slow-sync-power.toml",
    "applications/celery/celery.toml",
    "applications/celery/invoices.py",
    "applications/celery/test.py",
    "applications/confluent/broker.py",
    "applications/confluent/confluent.toml",
    "applications/confluent/shop.py",
    "applications/confluent/stall-then-kill.toml",
    "applications/confluent/test.py",
    "applications/dbos/checkout.py",
    "applications/dbos/dbos.toml",
    "applications/dbos/fail-child-record.toml",
    "applications/dbos/fail-recovery.toml",
    "applications/dbos/fail-result-then-kill.toml",
    "applications/dbos/test.py",
    "applications/delta/delta.toml",
    "applications/delta/test.py",
    "applications/delta/writer.py",
    "applications/gitea/fail-merge.toml",
    "applications/gitea/gitea.toml",
    "applications/gitea/test.py",
    "applications/mqttjs/heating.cjs",
    "applications/mqttjs/mqttjs.toml",
    "applications/mqttjs/test.py",
    "applications/procrastinate/procrastinate.toml",
    "applications/procrastinate/reports.py",
    "applications/procrastinate/test.py",
    "applications/rq/rq.toml",
    "applications/rq/test.py",
    "applications/rq/videos.py",
    "applications/sidekiq/mailer.rb",
    "applications/sidekiq/sidekiq.toml",
    "applications/sidekiq/test.py",
    "applications/synapse/fail-renaming.toml",
    "applications/synapse/synapse.toml",
    "applications/synapse/test.py"
];

/// The schema of `bugs.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Table {
    versions: BTreeMap<String, Source>,
    bug: Vec<Bug>,
}

/// Where a version of a system comes from. In `Conda`, the packages after ` + ` come from PyPI.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "lowercase")]
enum Source {
    Conda(String),
    Pip(String),
    Debian { packages: String, prints_version: Vec<String> },
}

/// Which rows to run, and for how long.
pub(crate) struct Selection<'a> {
    pub(crate) only: &'a [String],
    pub(crate) tries: u32,
    pub(crate) limit: Duration,
    pub(crate) controls: bool,
    /// Further flags of each hunt.
    pub(crate) flags: &'a [String],
}

/// Runs the selected rows whose versions are installed.
pub(crate) fn run(selection: &Selection<'_>, options: Options<'_>) -> Result<Exit> {
    let table: Table = toml::from_str(TABLE).context("the table of known bugs")?;
    let folder = std::path::absolute(options.store.dir().join("known-bugs"))?;
    let mut cases = Vec::new();
    for bug in chosen(&table, selection.only)? {
        let control = bug.fixed.iter().filter(|_| selection.controls);
        for version in [&bug.version].into_iter().chain(control) {
            let source =
                table.versions.get(version).with_context(|| format!("{version} is not in [versions]"))?;
            let mut case = case(bug, version, source, selection, &folder)?;
            if let Some((old, source)) =
                bug.upgraded_from.as_ref().and_then(|old| table.versions.get_key_value(old))
            {
                case.skipped = case.skipped.or(source.absence(old, &prefix(old)?, &bug.target));
            }
            cases.push(case);
        }
    }
    if !options.dry_run {
        for (name, text) in FILES {
            let file = folder.join(name);
            let parent = file.parent().unwrap_or(&folder);
            std::fs::create_dir_all(parent).with_context(|| format!("cannot create {}", parent.display()))?;
            std::fs::write(&file, text).with_context(|| format!("cannot write {name}"))?;
        }
    }
    let columns = vec!["test", "version", "expected"];
    let suite = Suite { name: "known-bugs".to_owned(), title: "known bugs".to_owned(), columns, cases };
    Ok(super::run(&suite, &options)?.1)
}

/// The bugs with these names; `nats` selects every name that begins with `nats-`.
fn chosen<'a>(table: &'a Table, only: &[String]) -> Result<Vec<&'a Bug>> {
    let is_named = |bug: &Bug, name: &str| {
        bug.name.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
    };
    if let Some(name) = only.iter().find(|name| !table.bug.iter().any(|bug| is_named(bug, name))) {
        let names = table.bug.iter().map(|bug| bug.name.as_str());
        bail!(BadArgument(Unknown::new("known bug", name, names).to_string()));
    }
    Ok(table
        .bug
        .iter()
        .filter(|bug| only.is_empty() || only.iter().any(|name| is_named(bug, name)))
        .collect())
}

/// The folder into which `known-bugs/install` puts a version.
fn prefix(version: &str) -> Result<PathBuf> {
    let set = |name| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let cache = set("XDG_CACHE_HOME").or_else(|| Some(set("HOME")?.join(".cache")));
    let cache =
        cache.ok_or_else(|| BadArgument("set HOME or XDG_CACHE_HOME to find the versions".to_owned()))?;
    Ok(std::path::absolute(cache.join("squall/versions").join(version))?)
}

impl Source {
    /// Why a version cannot be tested on this machine, with the command that installs it.
    fn absence(&self, version: &str, prefix: &Path, target: &str) -> Option<String> {
        let dir = shell_quoted(&prefix.to_string_lossy());
        let install = match self {
            Source::Conda(_) | Source::Pip(_) if prefix.join("bin").is_dir() => return None,
            Source::Conda(packages) => {
                let packages = packages.replace(" + ", &format!(" && {dir}/bin/pip install "));
                format!("micromamba create -y -p {dir} -c conda-forge {packages}")
            }
            Source::Pip(package) => format!("python3 -m venv {dir} && {dir}/bin/pip install {package}"),
            Source::Debian { packages, prints_version } => {
                let wanted = format!("{}.", version.rsplit('-').next().unwrap_or_default());
                let found = track_record::version(prints_version);
                if found.is_some_and(|found| (found + ".").starts_with(&wanted)) && missing(target).is_empty()
                {
                    return None;
                }
                format!("on Debian 12, apt-get install {packages}")
            }
        };
        Some(format!("{version} is not installed: {install}"))
    }
}

fn case(bug: &Bug, version: &str, source: &Source, selection: &Selection<'_>, folder: &Path) -> Result<Case> {
    let (is_control, prefix) = (version != bug.version, prefix(version)?);
    let bin = if matches!(source, Source::Debian { .. }) {
        "/usr/sbin:/usr/bin".into()
    } else {
        prefix.join("bin")
    };
    let mut path = bin.clone().into_os_string();
    path.extend([OsString::from(":"), env::var_os("PATH").unwrap_or_default()]);
    let is_file = FILES.iter().any(|(name, _)| *name == bug.target);
    let target = if is_file { folder.join(&bug.target).display().to_string() } else { bug.target.clone() };
    let limit = format!("{}s", selection.limit.as_secs_f64());
    let mut flags = selection.flags.to_vec();
    if let Some(old) = &bug.upgraded_from {
        flags.push(format!("--versions={},{}", self::prefix(old)?.join("bin").display(), bin.display()));
    }
    let command = format!(
        "PATH={}:$PATH squall hunt -t {}{} --keep-going --for {limit}",
        shell_quoted(&bin.to_string_lossy()),
        shell_quoted(&target),
        String::from_iter(flags.iter().map(|flag| format!(" {}", shell_quoted(flag))))
    );
    let expected = if is_control { "fixed: not found" } else { &bug.about };
    let tuned = format!("squall test -t {} {}", bug.target, bug.tuned);
    let about = [("version", version), ("expected", expected), ("source", &bug.source), ("tuned", &tuned)];
    let name = if is_control { format!("{} (control)", bug.name) } else { bug.name.clone() };
    Ok(Case {
        words: vec![name.clone(), limit],
        name,
        finds: if is_control { Vec::new() } else { bug.finds.clone() },
        runs: if is_control { 1 } else { selection.tries },
        skipped: source.absence(version, &prefix, &bug.target),
        about: about.into_iter().map(|(key, text)| (key.to_owned(), text.into())).collect(),
        hunts: Some(Hunts {
            bug: bug.clone(),
            is_control,
            limit: selection.limit,
            folder: folder.into(),
            path,
            flags,
            command,
        }),
        ..Case::default()
    })
}

#[cfg(test)]
mod tests {
    use squall_results::hunt::{Cause, Hunt, HuntRun, Outcome};
    use squall_results::{Store, TestRecord};

    use super::*;
    use crate::run::plan;
    use crate::runner::ChildHunt;
    use crate::{Squall, TestSpec};

    fn table() -> Table {
        toml::from_str(TABLE).unwrap()
    }

    #[test]
    fn every_row_names_known_versions_and_anomalies_and_its_tuned_test_can_be_planned() {
        let (table, squall, store) = (table(), Squall::new(), Store::open("unused"));
        for bug in &table.bug {
            assert!(
                bug.fixed
                    .iter()
                    .chain(&bug.upgraded_from)
                    .chain([&bug.version])
                    .all(|name| table.versions.contains_key(name)),
                "{bug:?}"
            );
            let mut kinds = bug.finds.iter().filter_map(|kind| kind.split(':').next());
            assert!(kinds.all(|kind| crate::explain::topic(kind).is_some()), "{bug:?}");
            let word = |word: &str| match FILES.iter().any(|(name, _)| *name == word) {
                true => format!("{}/known-bugs/{word}", env!("CARGO_MANIFEST_DIR")),
                false => word.to_owned(),
            };
            // Every second part is between quotes, and so is one word.
            let parts = bug.tuned.split('\'').zip([' ', '\''].into_iter().cycle());
            let flags = parts.flat_map(|(part, gap)| part.split(gap)).filter(|flag| !flag.is_empty());
            let words = ["-t", &bug.target].into_iter().chain(flags).map(word);
            let spec = TestSpec::from_flags(Vec::from_iter(words)).unwrap();
            plan(&squall, &spec, &store, 0).unwrap_or_else(|error| panic!("{}: {error:#}", bug.name));
        }
    }

    /// The record of a row after hunts of one run each. A hunt is given as its anomaly, its fault class and its end
    /// time.
    fn record(name: &str, is_control: bool, hunts: &[(&str, &str, f64)]) -> TestRecord {
        let bug = chosen(&table(), &[name.to_owned()]).unwrap()[0].clone();
        let (folder, path, flags, command) = Default::default();
        let row = Hunts { bug, is_control, limit: Duration::from_secs(300), folder, path, flags, command };
        let mut done = TestRecord::default();
        for &(kind, fault, after_s) in hunts {
            let suspects = Vec::from_iter(fault.split_terminator(',').map(str::to_owned));
            let causes = vec![Cause { kind: kind.to_owned(), suspects, ..Cause::default() }];
            let outcome = if kind.is_empty() { Outcome::Error } else { Outcome::Invalid };
            let runs =
                vec![HuntRun { outcome, after_s, causes, workload: "register".into(), ..HuntRun::default() }];
            let hunt = Some(Hunt { dir: PathBuf::new(), header: Default::default(), runs });
            row.add(&ChildHunt { hunt, error: None, exit: None }, &mut done);
        }
        done
    }

    #[test]
    fn a_bug_counts_if_two_of_three_hunts_find_its_anomaly_after_its_fault_in_time() {
        let (hit, name) = (("lost-element", "files,kill", 20.0), "nats-bit-flips");
        for miss in
            [("duplicate", "files", 1.0), ("lost-write", "power", 1.0), ("lost-write", "files", 301.0)]
        {
            assert!(!record(name, false, &[hit, miss, miss]).right, "{miss:?}");
            let done = record(name, false, &[hit, miss, hit]);
            assert_eq!((done.right, done.found_after_s), (true, Some((20.0, 20.0))));
        }
    }

    /// Whether a run with only this cause shows the bug of a row.
    fn shows(row: &str, cause: serde_json::Value) -> bool {
        let causes = vec![serde_json::from_value(cause).unwrap()];
        chosen(&table(), &[row.to_owned()]).unwrap()[0].is_shown_by(&HuntRun { causes, ..HuntRun::default() })
    }

    #[test]
    fn a_bug_of_an_application_needs_its_rule_and_its_call() {
        let is_shown = |rule: &str, call: &str| {
            let cause = serde_json::json!({
                "signature": { "anomaly": format!("broken-rule:{rule}") },
                "calls": [{ "act": "lose-reply", "call": call }],
            });
            shows("sidekiq-lost-fetch", cause)
        };
        assert!(is_shown("every mail is sent", "worker>redis BRPOP queue:default"));
        assert!(!is_shown("every mail is sent", "worker>redis EVALSHA schedule"));
        assert!(!is_shown("no mail is sent twice", "worker>redis BRPOP queue:default"));
    }

    /// Regression test: a scheduler that hung passed for one that died of an error.
    #[test]
    fn a_silent_connection_is_not_the_bug_of_a_row_about_a_failed_call() {
        let is_shown = |act: &str| {
            let cause = serde_json::json!({
                "signature": { "anomaly": "broken-rule:the snapshot is fresh" },
                "calls": [{ "act": act, "call": "worker>db SELECT procrastinate_defer_periodic_job_v2" }],
            });
            shows("procrastinate-dead-scheduler", cause)
        };
        assert_eq!(["lose-request", "lose-request+forever"].map(is_shown), [true, false]);
    }

    /// Regression test: the fixed version was accused of this bug when it failed to recover for other reasons.
    #[test]
    fn a_failed_recovery_without_an_error_line_is_recognized_by_its_sentence() {
        let is_shown = |sentence: &str| {
            let cause =
                serde_json::json!({ "kind": "not-recovered", "suspects": ["upgrade"], "sentence": sentence });
            shows("redis-upgrade-bus", cause)
        };
        assert!(is_shown("n1 is not ready: cluster_state:fail cluster_slots_assigned:16384"));
        assert!(!is_shown("n3 is not ready: cluster_state:fail cluster_slots_assigned:16383"));
        assert!(!is_shown(
            "the cluster has not settled; the log of n3 says: Can't handle RDB format version 11"
        ));
    }

    /// Regression test: other bugs of the same versions passed for these.
    #[test]
    fn another_failure_after_a_power_failure_is_not_the_bug_of_a_row() {
        let is_shown = |row: &str, kind: &str, text: &str| {
            let signature = serde_json::json!({ "anomaly": kind, "log": text });
            let cause = serde_json::json!({
                "signature": signature, "kind": kind, "suspects": ["power"], "sentence": text,
            });
            shows(row, cause)
        };
        let zookeeper =
            |error| is_shown("zookeeper-empty-log", "crash", &format!("{error} | Exiting JVM with code N"));
        assert!(zookeeper("java.io.EOFException in org.apache.jute.BinaryInputArchive.readInt"));
        assert!(!zookeeper("java.io.IOException: No snapshot found, but there are log entries"));
        let influxdb = |sentence| is_shown("influxdb-series-deadlock", "not-recovered", sentence);
        assert!(influxdb("n1 has not answered clients for 30 s since it was started again"));
        assert!(!influxdb("no operation that changes data has succeeded for 30 s"));
    }

    #[test]
    fn a_control_may_show_other_findings_but_must_judge_a_run() {
        let is_right = |run| record("nats-double-cas", true, &[run]).right;
        assert!(is_right(("nonlinearizable", "network", 9.0)));
        assert!(!is_right(("nonlinearizable", "", 9.0)) && !is_right(("", "", 9.0)));
    }
}
