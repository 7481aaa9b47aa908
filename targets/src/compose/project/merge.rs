//! Merges compose files in long syntax by the rules of Compose.

use std::collections::BTreeMap;

use anyhow::Result;
use serde_json::Value;

use super::values::{remove, visit};

/// The lists of a service in which a later item replaces an equal one.
const SETS: &str = "build.platforms build.tags cap_add cap_drop dns dns_opt dns_search expose extra_hosts group_add \
    links networks.*.aliases networks.*.link_local_ips profiles security_opt tmpfs volumes_from";

/// The lists of a service whose items are identified by some of their keys.
const KEYED: [(&str, &[&str]); 4] = [
    ("devices", &["target"]),
    ("env_file", &["path"]),
    ("ports", &["host_ip", "published", "target", "protocol"]),
    ("volumes", &["target"]),
];

/// Removes the value at a path.
pub(super) fn reset(value: &mut Value, path: &[String]) {
    let Some((last, parents)) = path.split_last() else { return };
    if let Some(parent) = parents.iter().try_fold(value, |value, key| value.get_mut(key)) {
        remove(parent, last);
    }
}

/// Merges `later` into `base`, which are the values at `path`.
pub(super) fn merge(base: &mut Value, later: Value, path: &[&str]) {
    let is_replaced = match path {
        ["services", _, "command" | "entrypoint"]
        | ["services", _, "healthcheck", "test"]
        | ["services", _, "annotations" | "environment" | "labels" | "ulimits", _]
        | ["services", _, "build", "args", _] => true,
        ["services", _, "logging"] => {
            base.get("driver").zip(later.get("driver")).is_some_and(|(a, b)| a != b)
        }
        // The lists of squall's own tables are commands and choices.
        ["x-squall", _, _, ..] => later.is_array(),
        _ => false,
    };
    match (base, later) {
        (base, later) if is_replaced => *base = later,
        (_, Value::Null) => {}
        (Value::Object(base), Value::Object(later)) => {
            for (key, value) in later {
                merge(base.entry(&key).or_insert(Value::Null), value, &[path, &[&key]].concat());
            }
        }
        (Value::Array(base), Value::Array(later)) if matches!(path, ["networks", _, "ipam", "config"]) => {
            for pool in later {
                match base.iter_mut().find(|it| it["subnet"] == pool["subnet"]) {
                    Some(same) => merge(same, pool, &[]),
                    None => base.push(pool),
                }
            }
        }
        (Value::Array(base), Value::Array(later)) => base.extend(later),
        (base, later) => *base = later,
    }
}

/// Removes the repetitions from the lists of a service. The last definition takes the place of the first.
pub(super) fn deduplicate(service: &mut Value) -> Result<()> {
    for path in SETS.split_whitespace() {
        keep_last(service, path, Value::to_string)?;
    }
    for (path, keys) in KEYED {
        keep_last(service, path, |item| keys.iter().map(|key| format!("{} ", item[key])).collect())?;
    }
    for (path, folder) in [("configs", ""), ("secrets", "/run/secrets")] {
        let usual = |item: &Value| format!("{folder}/{}", item["source"].as_str().unwrap_or_default());
        keep_last(service, path, |item| item["target"].as_str().map_or_else(|| usual(item), str::to_owned))?;
    }
    Ok(())
}

fn keep_last(service: &mut Value, path: &str, identity: impl Fn(&Value) -> String) -> Result<()> {
    visit(service, path, &mut |list| {
        let Value::Array(list) = list else { return Ok(()) };
        let mut places = BTreeMap::new();
        for item in std::mem::take(list) {
            let place = *places.entry(identity(&item)).or_insert(list.len());
            match list.get_mut(place) {
                Some(earlier) => *earlier = item,
                None => list.push(item),
            }
        }
        Ok(())
    })
}
