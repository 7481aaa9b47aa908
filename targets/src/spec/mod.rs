//! The schema of a target file.

#[cfg(test)]
mod documented;
pub(crate) mod hunt;
pub(crate) mod layout;
mod placeholders;
pub(crate) mod procedures;
pub(crate) mod process;
mod promise;
pub(crate) mod running;
pub(crate) mod service;
pub(crate) mod shipped;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;
use squall_history::DoubtName;
use squall_history::Unknown;

use self::hunt::{HuntSpec, Options};
use self::procedures::{BackupSpec, CustomFault, FlagsSpec, MembersSpec, Operation, UpgradeSpec};
use self::process::{Process, includes};
use self::promise::Promise;
use crate::clients::drivers;
use crate::clients::drivers::declared::{Declared, Requests, Statements, Tables, lacks};
use crate::clients::login::LoginSpec;
use crate::cluster::CrashRules;
use crate::interface::TargetOptions;
use crate::misspelt::with_nearest;
use crate::step::places::Listing;
use crate::step::{Keys, Step};
use crate::time::duration;
use crate::user_test::{LoadSpec, RuleSpec, SdkSpec};

/// A whole file.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Spec {
    /// The number of nodes, if the system needs a fixed number. By default `--nodes` decides.
    #[serde(default)]
    pub(crate) nodes: Option<usize>,
    /// The options that `-o KEY=VALUE` can set, each used as `{key}`. A list has the allowed values, the default first;
    /// a string is the default of an option that takes any text.
    #[serde(default)]
    pub(crate) options: BTreeMap<String, Choice>,
    /// How to install each program, or a file such as `"{jar}"`. Shown if it is missing.
    #[serde(default)]
    pub(crate) needs: BTreeMap<String, String>,
    /// A command that prints the server's version, which is recorded in the run.
    #[serde(default)]
    pub(crate) version: Vec<String>,
    /// Files that are created once in `{data}`, as `"conf/db.conf" = "port 1\n"`. `first."conf/db.conf"` appends to the
    /// file on the first node, and `others."conf/db.conf"` on all others.
    #[serde(default)]
    pub(crate) files: BTreeMap<String, FileText>,
    /// The processes of each node, in start order.
    #[serde(default)]
    pub(crate) process: Vec<Process>,
    /// The numbers of the nodes on which no fault acts. They must be the highest numbers.
    #[serde(default)]
    pub(crate) spared_nodes: Vec<usize>,
    /// A cluster that is already running, in place of processes to start.
    #[serde(default)]
    pub(crate) running: Option<running::Spec>,
    /// The format of `{cluster}`, and the command that forms the cluster.
    #[serde(default)]
    pub(crate) cluster: Listing,
    /// A probe for whether a node serves clients. By default a node is ready as soon as its processes run.
    #[serde(default)]
    pub(crate) ready: Ready,
    /// Steps on the first node that prepare the cluster, after all nodes are ready.
    #[serde(default)]
    pub(crate) setup: Vec<Step>,
    /// A probe for whether a node reports itself as leader.
    #[serde(default)]
    pub(crate) primaries: Option<Step>,
    /// The conditions under which the cluster has settled after faults.
    #[serde(default)]
    pub(crate) settled: Option<Settled>,
    /// Additional log lines that count as crashes, and exits that do not.
    #[serde(default)]
    pub(crate) crashes: CrashRules,
    /// The client that performs operations. Beside a test program or a load, the table may have only `on`, `port` and
    /// `eventually-within`.
    #[serde(default)]
    pub(crate) client: Option<ClientSpec>,
    /// A [test program](../guide/RULES.md) with your own actions and rules, as a file or a command. It starts in the
    /// folder of this file. `--test` replaces it.
    #[serde(default)]
    pub(crate) test: Option<String>,
    /// Rules of your own, as steps that must succeed.
    #[serde(default)]
    pub(crate) rule: Vec<RuleSpec>,
    /// Steps that put load on the system, as the workload `commands` or beside another one.
    #[serde(default)]
    pub(crate) load: Vec<LoadSpec>,
    /// The services that stand in for [outside services](../guide/OUTSIDE.md), as `"api.stripe.com" = "payments:8080"`.
    #[serde(default)]
    pub(crate) outside: BTreeMap<String, String>,
    /// The [doubts](VERDICTS.md#doubts) that do not make a verdict unknown, such as `"errors:order"`.
    #[serde(default)]
    pub(crate) accept: Vec<DoubtName>,
    /// Settings for programs that were written for Antithesis.
    #[serde(default)]
    pub(crate) sdk: SdkSpec,
    /// Steps that an operator runs on the live system, by name.
    #[serde(default)]
    pub(crate) maintenance: BTreeMap<String, Operation>,
    /// [Faults of your own](TARGET-FILE.md#custom-faults), by name.
    #[serde(default)]
    pub(crate) custom: BTreeMap<String, CustomFault>,
    /// The versions of the system, and the steps of an upgrade.
    #[serde(default)]
    pub(crate) upgrade: UpgradeSpec,
    /// How nodes leave and join, and how the leader is moved.
    #[serde(default)]
    pub(crate) members: MembersSpec,
    /// The settings that a node may get while the others keep theirs.
    #[serde(default)]
    pub(crate) flags: Option<FlagsSpec>,
    /// How a backup is taken and restored.
    #[serde(default)]
    pub(crate) backup: Option<BackupSpec>,
    /// Facts that `squall hunt` cannot measure, or need not.
    #[serde(default)]
    pub(crate) hunt: HuntSpec,
}

/// `[ready]`: a probe, a time limit, or both.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(try_from = "Keys")]
pub(crate) struct Ready {
    pub(crate) probe: Option<Step>,
    pub(crate) within: Option<Duration>,
}

impl TryFrom<Keys> for Ready {
    type Error = String;

    fn try_from(keys: Keys) -> Result<Ready, String> {
        match keys.bare_time_limit() {
            None => Step::try_from(keys).map(|probe| Ready { within: probe.within, probe: Some(probe) }),
            within => Ok(Ready { probe: None, within }),
        }
    }
}

/// The values of an option.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum Choice {
    OneOf(Vec<String>),
    Any(String),
}

impl Choice {
    /// The values that the option takes; `None` if it takes any text.
    fn allowed(&self) -> Option<&[String]> {
        match self {
            Choice::OneOf(all) => Some(all),
            Choice::Any(_) => None,
        }
    }
}

/// The content of a file. Under the keys `first` and `others` it is instead a table of text to append to files on the
/// first node, or on all other nodes.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum FileText {
    Text(String),
    More(BTreeMap<String, String>),
}

/// The conditions for a settled cluster. All of them must hold.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Settled {
    /// The number of nodes that must report themselves as leader.
    #[serde(default)]
    pub(crate) primaries: Option<usize>,
    /// A probe that must succeed on every node.
    #[serde(default)]
    pub(crate) each: Option<Step>,
    /// A command that must print the same output for every node.
    #[serde(default)]
    pub(crate) same: Vec<String>,
}

/// The `[client]` table: a built-in client, or an external program in any language.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct ClientSpec {
    /// The name of a built-in client.
    #[serde(default)]
    pub(crate) driver: Option<String>,
    /// The sets of operations that a client program of your own supports, such as `register` and `set`.
    #[serde(default)]
    pub(crate) op_sets: Vec<String>,
    /// A client program of your own, with its arguments. It starts in the folder of the file.
    #[serde(default)]
    pub(crate) argv: Vec<String>,
    /// The port to which clients connect, by default the usual one of the driver's system. In probes, `--running`
    /// replaces it with each node's real port.
    #[serde(default)]
    pub(crate) port: Option<u16>,
    /// The user, password and TLS settings of a built-in client.
    #[serde(default)]
    pub(crate) login: Option<LoginSpec>,
    /// The numbers of the nodes to which clients connect, from 1. By default all.
    #[serde(default)]
    pub(crate) on: Vec<usize>,
    /// If `true`, one client program serves all clients of a node.
    #[serde(default)]
    pub(crate) shared: bool,
    /// The consistency model that the system promises. By default linearizable, or strict serializable for
    /// transactions.
    #[serde(default)]
    pub(crate) promises: Option<Promise>,
    /// How long data that the system promises only eventually may take to appear after the recovery, such as `"2m"`
    /// for a queue that redelivers after 90 s. By default 60 s; `--eventually-within` replaces it.
    #[serde(default)]
    eventually_within: Option<String>,
    /// The requests of the driver `http`, by op set and operation.
    #[serde(default)]
    http: Tables<Requests>,
    /// HTTP headers that are sent with every request.
    #[serde(default)]
    headers: BTreeMap<String, String>,
    /// Statements that replace those of an SQL driver, by op set and operation.
    #[serde(default)]
    sql: Tables<Statements>,
}

impl ClientSpec {
    /// The operations that the file declares.
    pub(crate) fn declared(&self) -> Declared {
        Declared {
            port: self.port,
            headers: self.headers.clone(),
            http: self.http.clone(),
            sql: self.sql.clone(),
        }
    }

    /// Whether the file declares the requests or statements of an op set, but not those of this operation.
    pub(crate) fn lacks(&self, op_set: &str, op: &squall_workloads::Op) -> bool {
        lacks(&self.http, op_set, op) || lacks(&self.sql, op_set, op)
    }

    /// The op sets that the client supports.
    pub(crate) fn known(&self) -> Result<Vec<&str>> {
        Ok(match &self.driver {
            Some(_) if !self.http.is_empty() || !self.sql.is_empty() => self.declared().op_sets(),
            Some(driver) => drivers::find(driver)?.op_sets.to_vec(),
            None => self.op_sets.iter().map(String::as_str).collect(),
        })
    }

    pub(crate) fn eventually_within(&self) -> Result<Option<Duration>> {
        self.eventually_within.as_deref().map(duration).transpose().context("eventually-within")
    }

    fn checked(&self, options: &[&str]) -> Result<()> {
        self.eventually_within()?;
        self.driver.as_deref().map(drivers::find).transpose()?;
        self.declared().check(self.driver.as_deref())?;
        if self.driver.is_some() {
            let alone = self.op_sets.is_empty() && self.argv.is_empty() && !self.shared;
            ensure!(alone, "the client has a driver, so it takes no argv and no op-sets");
        } else {
            ensure!(self.login.is_none(), "a client of your own logs in by itself: login is for drivers");
            let needs_program = !self.op_sets.is_empty() || self.shared || self.promises.is_some();
            ensure!(!self.argv.is_empty() || !needs_program, "the client's argv is empty");
            ensure!(self.argv.is_empty() || !self.op_sets.is_empty(), "the client lists no op-sets");
        }
        let known = self.known()?;
        self.promises.as_ref().map_or(Ok(()), |promise| promise.checked(options, &known))
    }
}

impl Spec {
    pub(crate) fn parse(text: &str) -> Result<Spec> {
        let spec: Spec = toml::from_str(text).map_err(|error| with_nearest(&error))?;
        spec.check()?;
        let options: Vec<&str> = spec.options.keys().map(String::as_str).collect();
        let has_driver =
            spec.client.as_ref().is_some_and(|client| client.driver.is_some() && client.http.is_empty());
        placeholders::check(&text.parse()?, &options, has_driver)?;
        Ok(spec)
    }

    /// The client, unless `[client]` only says where a test program or a load finds the system.
    pub(crate) fn operating_client(&self) -> Option<&ClientSpec> {
        self.client.as_ref().filter(|client| client.driver.is_some() || !client.argv.is_empty())
    }

    pub(crate) fn has_images(&self) -> bool {
        self.process.iter().any(|process| process.image.is_some())
    }

    /// The probes that are also asked of a cluster that is already running.
    pub(crate) fn probes(&self) -> impl Iterator<Item = &Step> {
        self.ready
            .probe
            .iter()
            .chain(&self.primaries)
            .chain(self.settled.iter().flat_map(|settled| &settled.each))
    }

    /// Checks the node numbers of `on` and `spared-nodes`.
    fn check_roles(&self) -> Result<()> {
        const NODES_MAX: usize = 10_000;
        ensure!(self.nodes.unwrap_or(0) <= NODES_MAX, "`nodes` is at most {NODES_MAX}");
        if !self.spared_nodes.is_empty() {
            let nodes =
                self.nodes.context("spared-nodes needs a fixed number of nodes, such as nodes = 4")?;
            let exposed = nodes.saturating_sub(self.spared_nodes.len());
            ensure!(exposed > 0, "all nodes are spared: faults have none to act on");
            let last: Vec<_> = (exposed + 1..=nodes).collect();
            ensure!(
                last.iter().all(|id| self.spared_nodes.contains(id)),
                "spared nodes have the highest numbers: spared-nodes = {last:?}"
            );
        }
        let of_client = self.client.iter().flat_map(|client| &client.on);
        for id in self.process.iter().flat_map(|process| &process.on).chain(of_client) {
            let nodes = self.nodes.context("`on` needs a fixed number of nodes, such as nodes = 3")?;
            ensure!((1..=nodes).contains(id), "`on` has {id}, but the nodes are numbered 1 to {nodes}");
        }
        for id in (1..=self.nodes.unwrap_or(0)).filter(|_| self.running.is_none()) {
            let is_used = self.process.iter().any(|process| !process.spared && includes(&process.on, id));
            ensure!(is_used, "node {id} has no process on which faults can act");
        }
        Ok(())
    }

    pub(crate) fn check(&self) -> Result<()> {
        match &self.running {
            None => ensure!(!self.process.is_empty(), "a target has at least one [[process]]"),
            Some(running) => {
                ensure!(self.process.is_empty(), "a cluster that is [running] has no [[process]] to start");
                ensure!(self.setup.is_empty(), "a cluster that is [running] takes no [[setup]]");
                running.checked()?;
            }
        }
        self.check_tables()
    }

    /// Checks everything except that there is a system to test.
    pub(crate) fn check_tables(&self) -> Result<()> {
        for process in &self.process {
            process.check().with_context(|| format!("process {}", process.name))?;
        }
        ensure!(
            self.process.is_empty() || self.process.iter().any(|process| !process.spared),
            "all processes are spared: faults have none to act on"
        );
        for (name, choice) in &self.options {
            ensure!(
                !placeholders::NAMES.contains(&name.as_str()),
                "an option cannot be called {name}: {{{name}}} is taken"
            );
            ensure!(!matches!(choice, Choice::OneOf(all) if all.is_empty()), "option {name} has no values");
            if let Choice::OneOf(all) = choice
                && let Some(promise) = self.client.as_ref().and_then(|client| client.promises.as_ref())
                && let Some(value) = promise.values_of(name).into_iter().find(|value| !all.contains(value))
            {
                bail!("promises.{name}: {}", Unknown::new("value", value, all.iter().map(String::as_str)));
            }
        }
        let mut texts =
            self.crashes.patterns.iter().chain(&self.crashes.ignore).chain(&self.crashes.exit_messages);
        ensure!(
            texts.all(|text| !matches!(text.as_str(), "" | "^")),
            "[crashes]: an empty string matches every line"
        );
        for (name, text) in &self.files {
            let is_group = ["first", "others"].contains(&name.as_str());
            ensure!(
                is_group || matches!(text, FileText::Text(_)),
                "files.{name} must be a string; put a dotted name in quotes: files.\"server.conf\""
            );
        }
        let options: Vec<&str> = self.options.keys().map(String::as_str).collect();
        self.client.as_ref().map_or(Ok(()), |client| client.checked(&options))?;
        self.hunt.check(&self.allowed(), self.client.as_ref().and_then(|client| client.promises.as_ref()))?;
        let names: Vec<_> = self.process.iter().map(Process::given_name).collect();
        if !names.is_empty() {
            self.check_procedures(&names, &options)?;
        }
        for name in self.maintenance.keys() {
            Operation::check_name(name).with_context(|| format!("maintenance.{name}"))?;
        }
        for (name, fault) in &self.custom {
            let checked = Operation::check_name(name).and_then(|()| fault.check(&names));
            checked.with_context(|| format!("custom.{name}"))?;
        }
        for (at, rule) in self.rule.iter().enumerate() {
            ensure!(
                self.rule[..at].iter().all(|other| other.name != rule.name),
                "two rules are called {:?}",
                rule.name
            );
            rule.check(&names).with_context(|| format!("rule {:?}", rule.name))?;
        }
        LoadSpec::check(&self.load, &names)?;
        self.sdk.check(&names)?;
        if let Some(settled) = &self.settled {
            ensure!(
                settled.primaries.is_none() || self.primaries.is_some(),
                "settled.primaries needs [primaries], which says whether a node is the leader"
            );
        }
        let each = self.settled.iter().filter_map(|settled| settled.each.as_ref());
        ensure!(
            self.primaries.iter().chain(each).all(|probe| probe.within.is_none()),
            "`within` is not allowed in [primaries] or settled.each"
        );
        let after = self.process.iter().filter_map(|process| process.after.as_ref());
        for probe in self.probes().chain(after) {
            ensure!(
                probe.on.is_none(),
                "a probe asks each node, so it takes no `on`: list the nodes in client.on"
            );
            probe.check(&names)?;
        }
        for step in self.setup.iter().chain(self.maintenance.values().map(|operation| &operation.step)) {
            step.check(&names)?;
        }
        self.check_roles()
    }

    fn check_procedures(&self, services: &[&str], options: &[&str]) -> Result<()> {
        let (upgrade, members) = (&self.upgrade, &self.members);
        let mut procedures = vec![&upgrade.before, &upgrade.after, &upgrade.finish];
        procedures.extend([&members.add, &members.joined, &members.remove, &members.move_leader]);
        procedures.extend(self.flags.iter().map(|flags| &flags.reload));
        procedures
            .extend(self.backup.iter().flat_map(|backup| [&backup.take, &backup.restore, &backup.load]));
        let operations = procedures.iter().flat_map(|steps| &steps.0).map(|(_, operation)| operation);
        for operation in operations.chain(&members.list) {
            operation.step.check(services)?;
        }
        let needs_leader = members.moves_leader() || procedures.iter().any(|steps| steps.needs_leader());
        ensure!(
            self.primaries.is_some() || !needs_leader,
            "a step that asks the leader needs [primaries], which says whether a node is the leader"
        );
        self.upgrade.check(services, options).context("upgrade")?;
        self.members.check(services).context("members")?;
        self.flags.iter().try_for_each(|flags| flags.check(services, &self.allowed())).context("flags")?;
        self.backup.iter().try_for_each(|backup| backup.check(services)).context("backup")
    }

    pub(crate) fn allowed(&self) -> Options<'_> {
        self.options.iter().map(|(name, choice)| (name.as_str(), choice.allowed())).collect()
    }

    /// The value of each option.
    ///
    /// # Errors
    /// An option or a value that the file does not list.
    pub(crate) fn chosen(&self, options: &TargetOptions) -> Result<Vec<(String, String)>> {
        let names: Vec<&str> = self.options.keys().map(String::as_str).collect();
        ensure!(
            !names.is_empty() || options.is_empty(),
            "this target has no options: it takes no -o and no --bug"
        );
        options.only(&names)?;
        let choose = |(name, choice): (&String, &Choice)| {
            let value = match (choice, options.last(name)) {
                (Choice::OneOf(all), None) => all[0].clone(),
                (Choice::Any(default), None) => default.clone(),
                (Choice::OneOf(all), Some(value)) if !all.iter().any(|known| known == value) => {
                    bail!("option {name} is {}, not {value:?}", all.join(" or "))
                }
                (_, Some(value)) => value.to_owned(),
            };
            Ok((name.clone(), value))
        };
        self.options.iter().map(choose).collect()
    }

    /// The contents of the files for the first node, or for any other node.
    pub(crate) fn files_of(&self, is_first: bool) -> BTreeMap<String, String> {
        let mut files = BTreeMap::new();
        for (name, text) in &self.files {
            if let FileText::Text(text) = text {
                files.insert(name.clone(), text.clone());
            }
        }
        let group = if is_first { "first" } else { "others" };
        if let Some(FileText::More(more)) = self.files.get(group) {
            for (name, text) in more {
                files.entry(name.clone()).or_default().push_str(text);
            }
        }
        files
    }
}

#[cfg(test)]
mod tests;
