//! Resolves the names by which services refer to each other, and to volumes, networks, secrets and configs.

use anyhow::{Context as _, Result, bail};
use serde_json::{Map, Value};
use squall_history::Unknown;

use super::values::{entries, items, set_default};

/// Removes the optional dependencies on services that are not enabled, and refuses the required ones.
pub(super) fn check_dependencies(
    services: &mut [(String, Value)],
    disabled: &[(String, Vec<String>)],
) -> Result<()> {
    let enabled = Vec::from_iter(services.iter().map(|(name, _)| name.clone()));
    for (name, service) in services {
        let Some(Value::Object(needs)) = service.get_mut("depends_on") else { continue };
        needs.retain(|other, how| enabled.contains(other) || how["required"] != false);
        let Some(missing) = needs.keys().find(|other| !enabled.contains(other)) else { continue };
        if let Some((_, profiles)) = disabled.iter().find(|(other, _)| other == missing) {
            bail!("service {name} depends on {missing}, which is not enabled: add --profile {}", profiles[0]);
        }
        let unknown = Unknown::new("service", missing, enabled.iter().map(String::as_str));
        return Err(unknown).with_context(|| format!("depends_on of {name}"));
    }
    Ok(())
}

/// Keeps only the volumes, networks, secrets and configs that the services use, each with its `name`. A volume or a
/// network needs no declaration.
pub(super) fn keep_used(
    top: &mut Map<String, Value>,
    services: &[(String, Value)],
    project: &str,
) -> Result<()> {
    for (key, kind) in
        [("configs", "config"), ("networks", "network"), ("secrets", "secret"), ("volumes", "volume")]
    {
        let (declared, mut used) = (top.remove(key).unwrap_or_default(), Map::new());
        for (user, service) in services {
            for name in names(service, key) {
                let mut resource = declared[name].clone();
                if ["config", "secret"].contains(&kind) {
                    check_source(&declared, kind, name).with_context(|| format!("service {user}"))?;
                }
                let is_external = resource["external"] == true;
                set_default(
                    &mut resource,
                    "name",
                    if is_external { name.into() } else { format!("{project}_{name}") },
                );
                used.insert(name.to_owned(), resource);
            }
        }
        top.extend((!used.is_empty()).then(|| (key.to_owned(), used.into())));
    }
    Ok(())
}

/// The names in the top-level mapping `key` that a service uses.
fn names<'a>(service: &'a Value, key: &str) -> Vec<&'a str> {
    if key == "networks" {
        return entries(&service[key]).map(|(name, _)| name.as_str()).collect();
    }
    let all = items(&service[key]).iter().chain(items(&service["build"][key]));
    let named = all.filter(|item| key != "volumes" || item["type"] == "volume");
    named.filter_map(|item| item["source"].as_str()).filter(|name| !name.is_empty()).collect()
}

fn check_source(declared: &Value, kind: &'static str, name: &str) -> Result<()> {
    let unknown = || Unknown::new(kind, name, entries(declared).map(|(name, _)| name.as_str()));
    match declared.get(name).ok_or_else(unknown)?["environment"].as_str() {
        Some(variable) => bail!("the {kind} {name} needs the variable {variable}, which is not set"),
        None => Ok(()),
    }
}
