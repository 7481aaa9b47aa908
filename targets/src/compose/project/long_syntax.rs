//! Rewrites one compose file to the long syntax, with typed values and absolute paths, so that files can be merged.

use std::path::Path;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use serde_json::{Map, Value, json};

use super::limits::Budget;
use super::values::{absolute, entries, items, permissions, set_default, text, visit};
use super::{short_syntax, words};

type Rewrite = fn(&Value) -> Result<Value>;

/// Each rewrite with the paths at which it applies, in the order of application.
const OF_SERVICES: &[(Rewrite, &str)] = &[
    (|it| Ok(wrapped(it, "context")), "build"),
    (|it| Ok(wrapped(it, "service")), "extends"),
    (
        |it| Ok(items(it).into()),
        "build.platforms build.secrets build.tags cap_add cap_drop configs devices dns dns_opt dns_search env_file \
         expose external_links group_add label_file links post_start pre_start pre_stop profiles secrets \
         security_opt tmpfs volumes volumes_from",
    ),
    (
        mapping,
        "annotations build.additional_contexts build.args build.labels deploy.labels environment labels networks \
         post_start.*.environment pre_start.*.environment pre_stop.*.environment sysctls",
    ),
    (dependencies, "depends_on"),
    (|it| Ok(wrapped(it, "path")), "env_file.*"),
    (|it| Ok(wrapped(it, "source")), "build.secrets.* configs.* secrets.*"),
    (command, "command entrypoint post_start.*.command pre_start.*.command pre_stop.*.command"),
    (health_test, "healthcheck.test"),
    (|it| parsed(it, short_syntax::volume), "volumes.*"),
    (|it| parsed(it, short_syntax::device), "devices.*"),
    (hosts, "build.extra_hosts extra_hosts"),
    (
        |it| Ok(string(it)?.into()),
        "annotations.* build.args.* build.labels.* build.target configs.*.gid configs.*.source configs.*.uid \
         container_name deploy.labels.* environment.* expose.* group_add.* hostname image labels.* \
         networks.*.aliases.* post_start.*.environment.* post_start.*.user pre_start.*.environment.* \
         pre_stop.*.environment.* profiles.* secrets.*.gid secrets.*.source secrets.*.uid sysctls.* user",
    ),
    (
        boolean,
        "attach build.no_cache build.pull depends_on.*.required depends_on.*.restart env_file.*.required \
         healthcheck.disable init oom_kill_disable post_start.*.privileged pre_start.*.per_replica \
         pre_start.*.privileged pre_stop.*.privileged privileged read_only stdin_open tty use_api_socket \
         volumes.*.bind.create_host_path volumes.*.read_only volumes.*.volume.nocopy",
    ),
    (
        number,
        "cpu_count cpu_percent cpu_period cpu_quota cpu_shares cpus deploy.replicas deploy.resources.*.cpus \
         deploy.resources.*.pids deploy.restart_policy.max_attempts healthcheck.retries networks.*.gw_priority \
         networks.*.priority oom_score_adj pids_limit scale ulimits.*.*",
    ),
    (|it| if it.is_object() { Ok(it.clone()) } else { number(it) }, "ulimits.*"),
    (
        |it| Ok(short_syntax::bytes(&string(it)?)?.to_string().into()),
        "deploy.resources.*.memory mem_limit mem_reservation memswap_limit shm_size volumes.*.tmpfs.size",
    ),
    (mode, "configs.*.mode secrets.*.mode"),
];

const OF_RESOURCES: &[(Rewrite, &str)] = &[
    (external, "configs.* networks.* secrets.* volumes.*"),
    (mapping, "configs.*.labels networks.*.labels secrets.*.labels volumes.*.labels"),
    (|it| Ok(string(it)?.into()), "configs.*.content"),
    (
        boolean,
        "configs.*.external networks.*.attachable networks.*.enable_ipv4 networks.*.enable_ipv6 \
         networks.*.external networks.*.internal secrets.*.external volumes.*.external",
    ),
];

/// Rewrites a document whose paths are relative to `folder`.
pub(super) fn rewrite(file: &mut Value, folder: &Path, budget: &mut Budget) -> Result<()> {
    for key in ["services", "configs", "networks", "secrets", "volumes"] {
        ensure!(file[key].is_object() || file[key].is_null(), "`{key}` must be a mapping");
    }
    for (name, service) in file.get_mut("services").and_then(Value::as_object_mut).into_iter().flatten() {
        rewrite_service(service, folder, budget).with_context(|| format!("service {name}"))?;
    }
    apply(OF_RESOURCES, file)?;
    visit(file, "volumes.*.driver_opts", &mut |options| {
        let is_bind = options["o"].as_str().is_some_and(|flags| flags.split(',').any(|flag| flag == "bind"));
        if is_bind { resolve(options, "device", folder) } else { Ok(()) }
    })?;
    resolve(file, "configs.*.file secrets.*.file", folder)
}

fn rewrite_service(service: &mut Value, folder: &Path, budget: &mut Budget) -> Result<()> {
    ensure!(service.is_object() || service.is_null(), "it must be a mapping");
    apply(OF_SERVICES, service)?;
    visit(service, "ports", &mut |value| ports(value, budget).map(|ports| *value = ports))?;
    visit(service, "volumes.*", &mut |volume| {
        set_default(volume, "type", "volume");
        let target = volume["target"].as_str().context("a volume has no target")?;
        if target.starts_with('/') {
            volume["target"] = json!(absolute(folder, target));
        }
        if volume["type"] != "bind" {
            return Ok(());
        }
        ensure!(volume["source"].as_str().is_some_and(|it| !it.is_empty()), "a bind mount has no source");
        resolve(volume, "source", folder)
    })?;
    for path in ["build.context", "build.additional_contexts.*"] {
        visit(service, path, &mut |context| {
            let is_remote = |text: &str| {
                text.contains("://")
                    || ["git@", "github.com/", "service:"].iter().any(|it| text.starts_with(it))
            };
            if context.as_str().is_some_and(is_remote) { Ok(()) } else { make_absolute(context, folder) }
        })?;
    }
    resolve(service, "env_file.*.path extends.file label_file.*", folder)
}

fn apply(rewrites: &[(Rewrite, &str)], value: &mut Value) -> Result<()> {
    for (rewrite, paths) in rewrites {
        for path in paths.split_whitespace() {
            visit(value, path, &mut |value| rewrite(value).map(|new| *value = new))?;
        }
    }
    Ok(())
}

/// Makes the file names at these paths absolute.
fn resolve(value: &mut Value, paths: &str, folder: &Path) -> Result<()> {
    paths.split_whitespace().try_for_each(|path| visit(value, path, &mut |it| make_absolute(it, folder)))
}

pub(super) fn make_absolute(path: &mut Value, folder: &Path) -> Result<()> {
    *path = absolute(folder, &string(path)?).to_string_lossy().into();
    Ok(())
}

fn string(value: &Value) -> Result<String> {
    text(value).context("it must be a string")
}

/// Converts a scalar to a mapping with this one key.
fn wrapped(value: &Value, key: &str) -> Value {
    if value.is_object() { value.clone() } else { json!({key: value}) }
}

fn parsed(value: &Value, parse: fn(&str) -> Result<Value>) -> Result<Value> {
    if value.is_object() { Ok(value.clone()) } else { parse(&string(value)?) }
}

/// Converts a list of `NAME` and `NAME=VALUE` to a mapping.
fn mapping(value: &Value) -> Result<Value> {
    if value.is_object() {
        return Ok(value.clone());
    }
    let entry = |item: &Value| {
        let text = text(item).context("an item must be a string: write NAME=VALUE, or quote it")?;
        Ok(text.split_once('=').map_or((text.clone(), Value::Null), |(name, it)| (name.into(), it.into())))
    };
    Ok(items(value).iter().map(entry).collect::<Result<Map<_, _>>>()?.into())
}

fn dependencies(value: &Value) -> Result<Value> {
    if value.is_object() {
        return Ok(value.clone());
    }
    let entry = |name| Ok((string(name)?, json!({"condition": "service_started", "required": true})));
    Ok(items(value).iter().map(entry).collect::<Result<Map<_, _>>>()?.into())
}

fn command(value: &Value) -> Result<Value> {
    match value {
        Value::String(line) => Ok(words::split(line)?.into()),
        list => items(list).iter().map(text).collect::<Option<_>>().context("an argument is not a string"),
    }
}

fn health_test(value: &Value) -> Result<Value> {
    if value.is_string() { Ok(json!(["CMD-SHELL", value])) } else { command(value) }
}

fn hosts(value: &Value) -> Result<Value> {
    let mut lines = Vec::new();
    for (host, addresses) in entries(value) {
        lines.extend(items(addresses).iter().filter_map(text).map(|address| format!("{host}={address}")));
    }
    lines.extend(items(value).iter().filter_map(text));
    Ok(lines.iter().map(|line| short_syntax::hosts(line)).collect::<Result<Vec<_>>>()?.concat().into())
}

fn ports(value: &Value, budget: &mut Budget) -> Result<Value> {
    let mut all = Vec::new();
    for item in items(value) {
        for mut port in
            if item.is_object() { vec![item.clone()] } else { short_syntax::ports(&string(item)?)? }
        {
            ensure!(!port["target"].is_null(), "a port has no target");
            budget.add(&port["target"])?;
            apply(&[(number, "target"), (|it| Ok(string(it)?.into()), "published")], &mut port)?;
            set_default(&mut port, "mode", "ingress");
            set_default(&mut port, "protocol", "tcp");
            all.push(port);
        }
    }
    Ok(all.into())
}

fn boolean(value: &Value) -> Result<Value> {
    match string(value)?.to_lowercase().as_str() {
        "true" | "y" | "yes" | "on" => Ok(true.into()),
        "false" | "n" | "no" | "off" => Ok(false.into()),
        _ => bail!("{value} is neither true nor false"),
    }
}

fn number(value: &Value) -> Result<Value> {
    let text = string(value)?;
    let number = text.parse::<i64>().map(Value::from).or_else(|_| text.parse::<f64>().map(Value::from));
    number.map_err(|_| anyhow!("{value} is not a number"))
}

/// Converts permissions to a string of octal digits.
fn mode(value: &Value) -> Result<Value> {
    let bits = permissions(value).with_context(|| format!("{value} is not a mode such as 0440"))?;
    Ok(format!("0{bits:o}").into())
}

/// Replaces the deprecated `external: {name: NAME}` of a volume, a network, a secret or a config.
fn external(value: &Value) -> Result<Value> {
    ensure!(value.is_object(), "it must be a mapping");
    let mut resource = value.clone();
    if value["external"].is_object() {
        resource["external"] = true.into();
        set_default(&mut resource, "name", value["external"]["name"].clone());
    }
    Ok(resource)
}
