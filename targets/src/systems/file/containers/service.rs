//! Translates one service of a compose file into a process.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Map, Value};

use super::super::spec::{Process, Service};

/// Keys that do not change how a service behaves towards the others, or whose job squall does itself.
const WITHOUT_EFFECT: [&str; 13] = [
    "build",
    "deploy.restart_policy",
    "expose",
    "init",
    "labels",
    "logging",
    "ports",
    "pull_policy",
    "restart",
    "stdin_open",
    "stop_grace_period",
    "stop_signal",
    "tty",
];

/// The condition of `depends_on` that makes the other service a one-shot service.
pub(super) const COMPLETED: &str = "service_completed_successfully";

pub(super) struct Translated {
    pub(super) process: Process,
    pub(super) replicas: usize,
    /// The named volumes that the service uses.
    pub(super) volumes: Vec<String>,
    /// The keys that squall cannot honour.
    pub(super) unsupported: Vec<String>,
}

pub(super) fn translate(name: &str, mut keys: Map<String, Value>) -> Result<Translated> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    ensure!(
        name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(is_name),
        "a service's name has only letters, digits and . _ -"
    );
    ensure!(name != "agent", "squall's own log is called agent.log: rename the service");
    let mut take = |key: &str| keys.remove(key).unwrap_or_default();
    let mut unsupported = Vec::new();
    let image =
        text(&take("image")).context("it has no `image`: build it, and name the result with `image`")?;

    ensure!(!image.is_empty(), "its `image` is empty: is a variable not set?");

    let mut env = BTreeMap::new();
    for (name, value) in entries(take("environment")) {
        env.extend(text(&value).map(|value| (name, value)));
    }

    let hostname = text(&take("hostname"));
    let mut names = vec![name.to_owned()];
    names.extend(hostname.clone().into_iter().chain(text(&take("container_name"))));
    for (_, network) in entries(take("networks")) {
        for (key, value) in entries(network) {
            match key.as_str() {
                "aliases" => names.extend(items(value).iter().filter_map(text)),
                _ => unsupported.push(format!("networks.{key}")),
            }
        }
    }

    let (mut depends_on, mut optional) = (Vec::new(), Vec::new());
    for (other, how) in entries(take("depends_on")) {
        optional.extend((how["required"] == false).then(|| other.clone()));
        match how["condition"].as_str().unwrap_or("service_started") {
            "service_started" | COMPLETED => depends_on.push((other, false)),
            "service_healthy" => depends_on.push((other, true)),
            condition => bail!("depends_on: there is no condition {condition}"),
        }
    }

    let mut replicas = take("scale");
    for (key, value) in entries(take("deploy")) {
        match key.as_str() {
            "replicas" => replicas = value,
            _ => unsupported.push(format!("deploy.{key}")),
        }
    }
    let replicas: usize =
        text(&replicas).map_or(Ok(1), |it| it.parse()).context("replicas is not a number")?;

    let health = take("healthcheck");
    let health_test = match &health["test"] {
        _ if health["disable"] == true => Some(Vec::new()),
        Value::String(line) => Some(vec!["CMD-SHELL".to_owned(), line.clone()]),
        test => words(test.clone())?,
    };
    let is_known = |kind: &String| ["CMD", "CMD-SHELL", "NONE"].contains(&kind.as_str());
    let kind = health_test.iter().flatten().next();
    ensure!(kind.is_none_or(is_known), "healthcheck.test begins with CMD, CMD-SHELL or NONE");
    let health_timeout = text(&health["timeout"]).map(|it| humantime::parse_duration(&it)).transpose();

    let volumes = items(take("volumes")).iter().map(volume).collect::<Result<Vec<_>>>()?;
    let sources = volumes.iter().filter_map(|volume| Some(volume.split_once(':')?.0.to_owned()));
    let named = sources.filter(|source| !source.is_empty() && !source.starts_with(['.', '/', '~'])).collect();

    let mut devices = Vec::new();
    for device in items(take("devices")) {
        // A device keeps its path, and its permissions on the machine.
        match Vec::from_iter(device["source"].as_str().unwrap_or_default().split(':')).as_slice() {
            [source, rest @ ..] if source.starts_with('/') && rest.first().is_none_or(|it| it == source) => {
                devices.push((*source).to_owned());
            }
            _ => unsupported.push("devices".to_owned()),
        }
    }

    let service = Service {
        entrypoint: words(take("entrypoint")).context("entrypoint")?,
        command: words(take("command")).context("command")?,
        working_dir: text(&take("working_dir")),
        hostname: hostname.or_else(|| (replicas == 1).then(|| name.to_owned())),
        names,
        depends_on,
        optional,
        health_test,
        health_timeout: health_timeout.context("healthcheck.timeout")?,
    };
    let process = Process {
        name: name.to_owned(),
        image: Some(image),
        user: text(&take("user")),
        env,
        volumes,
        capabilities: items(take("cap_add")).iter().filter_map(text).collect(),
        devices,
        service: Some(service),
        ..Process::default()
    };
    unsupported.extend(keys.into_iter().map(|(key, _)| key));
    unsupported.retain(|key| !key.starts_with("x-") && !WITHOUT_EFFECT.contains(&key.as_str()));
    Ok(Translated { process, replicas, volumes: named, unsupported })
}

/// Converts a scalar to a string.
pub(super) fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

/// The items of a list. A single value counts as a list of one.
pub(super) fn items(value: Value) -> Vec<Value> {
    match value {
        Value::Array(items) => items,
        Value::Null => Vec::new(),
        item => vec![item],
    }
}

/// The entries of a mapping, or of a list of `NAME` and `NAME=VALUE`.
pub(super) fn entries(value: Value) -> Vec<(String, Value)> {
    let entry = |text: String| match text.split_once('=') {
        Some((name, value)) => (name.to_owned(), value.into()),
        None => (text, Value::Null),
    };
    match value {
        Value::Object(entries) => entries.into_iter().collect(),
        list => items(list).iter().filter_map(text).map(entry).collect(),
    }
}

/// Parses a command, given as a list or as a line that is split by shell rules.
fn words(value: Value) -> Result<Option<Vec<String>>> {
    match value {
        Value::Null => Ok(None),
        list => items(list)
            .iter()
            .map(text)
            .collect::<Option<_>>()
            .context("an argument is not a string")
            .map(Some),
    }
}

/// Converts a volume to its short syntax.
fn volume(value: &Value) -> Result<String> {
    if let Some(short) = text(value) {
        return Ok(short);
    }
    let source = text(&value["source"]).unwrap_or_default();
    let source = match value["type"].as_str().unwrap_or("volume") {
        "bind" if !source.starts_with(['.', '/', '~']) => format!("./{source}"),
        "bind" | "volume" => source,
        other => bail!("squall has no volumes of type {other}"),
    };
    let target = text(&value["target"]).context("a volume has no target")?;
    Ok(format!("{source}:{target}:{}", if value["read_only"] == true { "ro" } else { "rw" }))
}
