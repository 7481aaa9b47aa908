//! Translates one service of a compose project, which is in Compose's normal form, into a process.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Map, Value};
use squall_node::containers::{ARCHITECTURE, Access, MemoryLimit, ProcessSettings};
use squall_node::restart::Restart;

use super::project::values::{into_map, items, permissions, text};
use crate::spec::layout::is_node_name;
use crate::spec::process::{Process, signal_number};
use crate::spec::service::{
    Attachment, Condition, Dependency, Health, Hook, Mount, Network, Service, Source,
};

/// Keys that do not change how a service behaves towards the others, or whose job squall does itself.
const WITHOUT_EFFECT: [&str; 21] = [
    "annotations",
    "attach",
    "build",
    "cpu_shares",
    "deploy.endpoint_mode",
    "deploy.labels",
    "deploy.mode",
    "deploy.placement",
    "deploy.resources.reservations",
    "deploy.rollback_config",
    "deploy.update_config",
    "develop",
    "labels",
    "logging",
    "mem_reservation",
    "mem_swappiness",
    "oom_kill_disable",
    "oom_score_adj",
    "profiles",
    "pull_policy",
    "shm_size",
];

/// The folders through which a container would see or control this machine and its engine.
const OF_MACHINE: [&str; 7] =
    ["/proc", "/sys", "/dev", "/run", "/var/run", "/var/lib/docker", "/lib/modules"];

/// The default of `stop_grace_period`.
const STOP_GRACE: Duration = Duration::from_secs(10);

/// The keys of a service that have not been translated yet.
struct Keys<'a> {
    left: Map<String, Value>,
    /// The top-level keys of the project.
    top: &'a Map<String, Value>,
    /// The keys that squall does not apply.
    unmet: Vec<String>,
}

/// The process of a service, and the keys that squall does not apply to it.
pub(super) fn translate(
    name: &str,
    keys: Map<String, Value>,
    top: &Map<String, Value>,
) -> Result<(Process, Vec<String>)> {
    ensure!(
        is_node_name(name.trim_start_matches('_')),
        "a service's name has only letters, digits and . _ -"
    );
    let mut keys = Keys { left: keys, top, unmet: Vec::new() };
    let image = keys.text("image").context("it has neither `image` nor `build`")?;
    let mut deploy = into_map(keys.take("deploy"));
    let replicas = deploy.remove("replicas").or(keys.left.remove("scale")).as_ref().and_then(text);
    let restart = restart(keys.text("restart"), deploy.remove("restart_policy").unwrap_or_default())?;
    let mut resources = into_map(deploy.remove("resources").unwrap_or_default());
    let mut limits = into_map(resources.remove("limits").unwrap_or_default());
    let memory = keys.memory_limit(&limits.remove("memory").unwrap_or_default());
    keys.unmet.extend(limits.keys().map(|key| format!("deploy.resources.limits.{key}")));
    keys.unmet.extend(resources.into_iter().map(|(key, _)| format!("deploy.resources.{key}")));
    keys.unmet.extend(deploy.keys().map(|key| format!("deploy.{key}")));
    let platform = keys.text("platform").unwrap_or_default().replace("x86_64", "amd64");
    if !platform.split('/').take(2).all(|part| ["", "linux", ARCHITECTURE].contains(&part)) {
        keys.unmet.push("platform".to_owned());
    }
    let service = Service {
        name: name.to_owned(),
        replicas: replicas.map_or(Ok(1), |it| it.parse()).context("replicas is not a number")?,
        // Docker reads `[""]` as no entry point.
        entrypoint: words(keys.take("entrypoint"))
            .map(|words| if words == [""] { Vec::new() } else { words }),
        command: words(keys.take("command")),
        working_dir: keys.text("working_dir"),
        post_start: keys.hooks(),
        groups: keys.texts("group_add"),
        settings: keys.settings(memory)?,
        mounts: keys.mounts()?,
        volumes_from: keys.volumes_from(),
        is_read_only: keys.take("read_only") == true,
        network: keys.network()?,
        depends_on: into_map(keys.take("depends_on")).into_iter().map(dependency).collect::<Result<_>>()?,
        health: health(&keys.take("healthcheck")).context("healthcheck")?,
        stop_grace: duration(&keys.take("stop_grace_period"))
            .context("stop_grace_period")?
            .unwrap_or(STOP_GRACE),
        must_finish: false,
    };
    let process = Process {
        // The agent of a node has the log of that name.
        name: if name == "agent" { "agent-service" } else { name }.to_owned(),
        image: Some(image),
        user: keys.text("user"),
        env: variables(keys.take("environment")),
        capabilities: keys.texts("cap_add"),
        devices: keys.devices(),
        restart,
        service: Some(service),
        ..Process::default()
    };
    let Keys { left, mut unmet, .. } = keys;
    unmet.extend(
        left.into_iter().filter(|(_, value)| *value != false && !value.is_null()).map(|(key, _)| key),
    );
    unmet.retain(|key| !key.starts_with("x-") && !WITHOUT_EFFECT.contains(&key.as_str()));
    Ok((process, unmet))
}

impl Keys<'_> {
    fn take(&mut self, key: &str) -> Value {
        self.left.remove(key).unwrap_or_default()
    }

    fn text(&mut self, key: &str) -> Option<String> {
        text(&self.take(key))
    }

    fn texts(&mut self, key: &str) -> Vec<String> {
        texts(self.take(key))
    }

    /// The entry of a top-level table such as `volumes`.
    fn declared(&self, table: &str, name: &str) -> Value {
        self.top.get(table).map(|table| table[name].clone()).unwrap_or_default()
    }

    fn hooks(&mut self) -> Vec<Hook> {
        let hooks = items(&self.take("post_start")).to_vec();
        for key in ["user", "privileged"] {
            let is_set = hooks.iter().any(|hook| !hook[key].is_null() && hook[key] != false);
            self.unmet.extend(is_set.then(|| format!("post_start.{key}")));
        }
        let hook = |mut hook: Value| Hook {
            argv: words(hook["command"].take()).unwrap_or_default(),
            env: variables(hook["environment"].take()),
            workdir: text(&hook["working_dir"]).map(PathBuf::from),
        };
        hooks.into_iter().filter(Value::is_object).map(hook).collect()
    }

    /// The limit under `deploy`, or else `mem_limit`. Zero means no limit.
    fn memory_limit(&mut self, of_deploy: &Value) -> Option<MemoryLimit> {
        let own = self.take("mem_limit");
        let mut given = [("deploy.resources.limits.memory", of_deploy), ("mem_limit", &own)].into_iter();
        let limit = given.find_map(|(key, value)| {
            let bytes = text(value)?.parse().ok().filter(|&bytes| bytes > 0)?;
            Some(MemoryLimit { bytes, key: key.to_owned() })
        })?;
        // The same number allows no swap, and a node has none.
        if self.left.get("memswap_limit").and_then(text) == Some(limit.bytes.to_string()) {
            self.left.remove("memswap_limit");
        }
        Some(limit)
    }

    fn settings(&mut self, memory: Option<MemoryLimit>) -> Result<ProcessSettings> {
        let limits = |(name, value): (String, Value)| {
            let limit = |kind| {
                // -1 means no limit, as does the largest number.
                let number: Option<i64> =
                    text(value.get(kind).unwrap_or(&value)).and_then(|it| it.parse().ok());
                number.map(|number| number as u64).with_context(|| format!("ulimits.{name} is not a number"))
            };
            anyhow::Ok((name.clone(), [limit("soft")?, limit("hard")?]))
        };
        Ok(ProcessSettings {
            groups: Vec::new(),
            memory,
            limits: into_map(self.take("ulimits")).into_iter().map(limits).collect::<Result<_>>()?,
            sysctls: variables(self.take("sysctls")),
            has_terminal: self.take("tty") == true,
            has_init: self.take("init") == true,
            has_input: self.take("stdin_open") == true,
            stop_signal: self.text("stop_signal").and_then(|name| {
                let number = signal_number(&name);
                self.unmet.extend(number.is_none().then(|| "stop_signal".to_owned()));
                number
            }),
        })
    }

    fn devices(&mut self) -> Vec<String> {
        let mut devices = Vec::new();
        for device in items(&self.take("devices")) {
            let [source, target] = ["source", "target"].map(|key| text(&device[key]));
            // A device keeps its path, and its permissions on the machine.
            match source.filter(|it| it.starts_with('/') && target.is_none_or(|target| target == *it)) {
                Some(source) if Path::new(&source).exists() => devices.push(source),
                _ => self.unmet.push("devices".to_owned()),
            }
        }
        devices
    }

    fn volumes_from(&mut self) -> Vec<(String, bool)> {
        let (foreign, services): (Vec<_>, Vec<_>) =
            self.texts("volumes_from").into_iter().partition(|it| it.starts_with("container:"));
        self.unmet.extend(foreign.iter().map(|_| "volumes_from".to_owned()));
        let service =
            |it: &String| (it.split(':').next().unwrap_or_default().to_owned(), it.ends_with(":ro"));
        services.iter().map(service).collect()
    }

    fn mounts(&mut self) -> Result<Vec<Mount>> {
        let mut mounts = Vec::new();
        for volume in items(&self.take("volumes")) {
            let target = text(&volume["target"]).context("a volume has no target")?.into();
            let is_read_only = volume["read_only"] == true;
            mounts.extend(self.source(volume).map(|source| Mount { target, source, is_read_only }));
        }
        for tmpfs in self.texts("tmpfs") {
            let (target, options) = tmpfs.split_once(':').unwrap_or((&tmpfs, ""));
            let is_read_only = options.split(',').any(|option| option == "ro");
            let source = Source::Tmpfs(tmpfs_access(options).with_context(|| format!("tmpfs {target}"))?);
            mounts.push(Mount { target: target.into(), source, is_read_only });
        }
        for (table, folder) in [("secrets", "/run/secrets"), ("configs", "/")] {
            for used in items(&self.take(table)) {
                let name =
                    text(&used["source"]).with_context(|| format!("one of its {table} has no source"))?;
                let (declared, target) = (self.declared(table, &name), text(&used["target"]));
                let access = access(used, 0o444).with_context(|| format!("{table}.{name}"))?;
                let source = match (text(&declared["file"]), text(&declared["content"])) {
                    (Some(file), _) if Path::new(&file).exists() => Source::Bind(file.into()),
                    (Some(file), _) => bail!("{table}.{name}: {file} does not exist"),
                    (None, Some(text)) => Source::Text { text, access },
                    (None, None) => bail!("{table}.{name} has no `file`, `environment` or `content`"),
                };
                let target = Path::new(folder).join(target.unwrap_or(name));
                mounts.push(Mount { target, source, is_read_only: true });
            }
        }
        let outside = mounts.iter().find(|it| !it.target.has_root() || it.target.file_name().is_none());
        if let Some(mount) = outside {
            bail!(
                "volumes: the place in the image must be a path such as /data, not {}",
                mount.target.display()
            );
        }
        Ok(mounts)
    }

    /// The source of an entry of `volumes`, unless squall leaves it out.
    fn source(&mut self, volume: &Value) -> Option<Source> {
        let name = text(&volume["source"]).unwrap_or_default();
        let declared = self.declared("volumes", &name);
        let options = &declared["driver_opts"];
        let device =
            text(&options["device"]).filter(|_| text(&options["o"]).is_some_and(|it| it.contains("bind")));
        let subpath = text(&volume["volume"]["subpath"]).unwrap_or_default();
        let path = match (volume["type"].as_str().unwrap_or("volume"), device) {
            ("tmpfs", _) => {
                let mode = mode(&volume["tmpfs"]["mode"], Access::OF_TMPFS.mode);
                return Some(Source::Tmpfs(Access { mode, ..Access::OF_TMPFS }));
            }
            ("volume", _) if name.is_empty() => return Some(Source::Anonymous),
            ("volume", None) => {
                self.unmet.extend((declared["external"] == true).then(|| "volumes.external".to_owned()));
                let access = tmpfs_access(&text(&options["o"]).unwrap_or_default()).ok();
                let access = access.filter(|_| options["type"] == "tmpfs");
                let has_options = !options.is_null() && access.is_none();
                self.unmet.extend(has_options.then(|| "volumes.driver_opts".to_owned()));
                let path = Path::new(&name).join(subpath.trim_start_matches('/'));
                return Some(Source::Named { path, is_filled: volume["volume"]["nocopy"] != true, access });
            }
            ("volume", Some(device)) => Path::new(&device).join(subpath),
            ("bind", _) => PathBuf::from(name),
            (other, _) => {
                self.unmet.push(format!("volumes of type {other}"));
                return None;
            }
        };
        let is_special = path.exists() && !path.is_dir() && !path.is_file();
        let is_of_user = ["/run/user", "/run/media"].iter().any(|folder| path.starts_with(folder));
        let is_of_machine = OF_MACHINE.iter().any(|folder| path.starts_with(folder)) && !is_of_user;
        if is_special || is_of_machine || path.parent().is_none() {
            self.unmet.push(format!("the mount of {}", path.display()));
            return None;
        }
        Some(Source::Bind(path))
    }

    fn network(&mut self) -> Result<Network> {
        let mode = self.text("network_mode");
        let host = mode.as_ref().and_then(|mode| mode.strip_prefix("service:")).map(str::to_owned);
        let mut networks = Vec::from_iter(into_map(self.take("networks")));
        networks.sort_by_key(|(_, how)| std::cmp::Reverse(how["priority"].as_i64().unwrap_or(0)));
        if let Some(mode) = mode.filter(|mode| host.is_none() && mode != "none") {
            self.unmet.extend((mode != "bridge").then(|| format!("network_mode: {mode}")));
            networks = vec![("default".to_owned(), Value::Null)];
        }
        let mut attachments = Vec::new();
        for (network, how) in networks {
            let mut how = into_map(how);
            let address = how.remove("ipv4_address").as_ref().and_then(text).map(|it| it.parse()).transpose();
            let aliases = texts(how.remove("aliases").unwrap_or_default());
            attachments.push(Attachment { network, aliases, address: address.context("ipv4_address")? });
            self.unmet.extend(
                how.keys().filter(|key| !key.ends_with("priority")).map(|key| format!("networks.{key}")),
            );
        }
        let pair = |text: &String, separator| {
            let (first, second) = text.split_once(separator).unwrap_or((text, text));
            (first.to_owned(), second.to_owned())
        };
        let line = |key: &str, words: Vec<String>| {
            (!words.is_empty()).then(|| format!("{key} {}\n", words.join(" ")))
        };
        let lines = [line("search", self.texts("dns_search")), line("options", self.texts("dns_opt"))];
        let published = items(&self.take("ports")).to_vec();
        let ports = [&published[..], items(&self.take("expose"))].concat();
        let number =
            |value: &Value| text(value)?.split('-').next()?.parse::<u16>().ok().filter(|&port| port != 0);
        let published = published.iter().filter(|port| port["protocol"] != "udp");
        let published =
            published.filter_map(|port| Some((number(&port["target"])?, number(&port["published"]))));
        let ports = ports.iter().filter_map(|port| port_number(&text(port.get("target").unwrap_or(port))?));
        Ok(Network {
            host,
            attachments,
            hostname: self.text("hostname"),
            domain: self.text("domainname"),
            container_name: self.text("container_name"),
            links: self.texts("links").iter().map(|link| pair(link, ':')).collect(),
            extra_hosts: self.texts("extra_hosts").iter().map(|host| pair(host, '=')).collect(),
            resolver_lines: lines.into_iter().flatten().collect(),
            ports: ports.collect(),
            published: published.collect(),
        })
    }
}

fn mode(value: &Value, usual: u32) -> u32 {
    permissions(value).map_or(usual, |bits| bits as u32)
}

/// The keys `uid`, `gid` and `mode` of a table.
fn access(table: &Value, usual_mode: u32) -> Result<Access> {
    let [uid, gid] = ["uid", "gid"].map(|key| {
        let given = text(&table[key]).filter(|it| !it.is_empty());
        given.map_or(Ok(0), |it| it.parse()).with_context(|| format!("{key} is not a number"))
    });
    Ok(Access { uid: uid?, gid: gid?, mode: mode(&table["mode"], usual_mode) })
}

/// The owner and the mode among mount options such as `mode=755,uid=1009`.
fn tmpfs_access(options: &str) -> Result<Access> {
    let table = Value::from_iter(options.split(',').filter_map(|option| option.split_once('=')));
    access(&table, Access::OF_TMPFS.mode)
}

/// The first port of a text such as `53/udp` or `8000-8010`.
pub(super) fn port_number(text: &str) -> Option<u16> {
    text.split(['/', '-']).next()?.parse().ok()
}

fn dependency((service, how): (String, Value)) -> Result<Dependency> {
    let condition = match how["condition"].as_str().unwrap_or("service_started") {
        "service_started" => Condition::Started,
        "service_healthy" => Condition::Healthy,
        "service_completed_successfully" => Condition::Completed,
        condition => bail!("depends_on: there is no condition {condition}"),
    };
    Ok(Dependency { service, condition, is_required: how["required"] != false })
}

/// `deploy.restart_policy` replaces `restart`.
fn restart(short: Option<String>, policy: Value) -> Result<Restart> {
    let condition = policy.is_object().then(|| text(&policy["condition"]).unwrap_or("any".to_owned()));
    let given = condition.or(short).unwrap_or_default();
    text(&policy["max_attempts"]).map_or(given.clone(), |attempts| format!("{given}:{attempts}")).parse()
}

fn duration(value: &Value) -> Result<Option<Duration>> {
    text(value).map(|text| squall_base::units::time(&text)).transpose()
}

fn health(check: &Value) -> Result<Health> {
    let test = if check["disable"] == true { Some(Vec::new()) } else { words(check["test"].clone()) };
    let is_known = |kind: &String| ["CMD", "CMD-SHELL", "NONE"].contains(&kind.as_str());
    ensure!(test.iter().flatten().next().is_none_or(is_known), "test begins with CMD, CMD-SHELL or NONE");
    let time =
        |key: &'static str| duration(&check[key]).map(|time| time.filter(|it| !it.is_zero())).context(key);
    let retries = text(&check["retries"]).and_then(|it| it.parse().ok()).filter(|&it| it > 0);
    Ok(Health {
        test,
        timeout: time("timeout")?,
        interval: time("interval")?,
        start_period: time("start_period")?,
        retries,
    })
}

pub(super) fn texts(value: Value) -> Vec<String> {
    items(&value).iter().filter_map(text).collect()
}

fn variables(value: Value) -> BTreeMap<String, String> {
    into_map(value).into_iter().filter_map(|(name, value)| Some((name, text(&value)?))).collect()
}

fn words(value: Value) -> Option<Vec<String>> {
    (!value.is_null()).then(|| texts(value))
}
