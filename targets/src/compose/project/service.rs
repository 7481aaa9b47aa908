//! Completes a merged service: reads its env files, and fills in defaults and implied dependencies.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::env_file::EnvReader;
use super::files::Loader;
use super::merge::deduplicate;
use super::values::{entries, items, remove, set_default, texts, visit};
use super::variables::Values;

/// `default_image` names the image of a service that has only a `build`.
pub(super) fn complete(service: &mut Value, default_image: &str, loader: &mut Loader) -> Result<()> {
    if let Value::Object(keys) = service {
        keys.retain(|_, value| !value.is_null());
    }
    deduplicate(service)?;
    complete_image(service, default_image)?;
    fold_in(service, "env_file", "environment", loader).context("env_file")?;
    fold_in(service, "label_file", "labels", loader).context("label_file")?;
    for path in [
        "environment",
        "build.args",
        "post_start.*.environment",
        "pre_start.*.environment",
        "pre_stop.*.environment",
    ] {
        each_mapping(service, path, |values| values.retain(|_, value| !value.is_null()))?;
    }
    for path in ["annotations", "build.labels", "deploy.labels", "labels", "sysctls"] {
        each_mapping(service, path, |values| {
            values.values_mut().filter(|value| value.is_null()).for_each(|value| *value = "".into());
        })?;
    }
    visit(service, "secrets.*", &mut |secret| {
        let target = format!("/run/secrets/{}", secret["source"].as_str().context("it has no source")?);
        set_default(secret, "target", target);
        Ok(())
    })?;
    if let Some(Value::Array(servers)) = service.get_mut("dns") {
        servers.retain(|server| server != "");
    }
    if service["pull_policy"] == "if_not_present" {
        service["pull_policy"] = "missing".into();
    }
    if service["network_mode"] == "" {
        remove(service, "network_mode");
    }
    let has_networks = entries(&service["networks"]).next().is_some();
    if service["network_mode"].is_null() && !has_networks {
        service["networks"] = json!({"default": null});
    }
    ensure!(service["network_mode"].is_null() || !has_networks, "it has both `network_mode` and `networks`");
    let counts = service.get("scale").zip(service["deploy"].get("replicas"));
    ensure!(counts.is_none_or(|(a, b)| a == b), "its `scale` and `deploy.replicas` differ");
    complete_dependencies(service)
}

fn each_mapping(
    service: &mut Value,
    path: &str,
    change: impl Fn(&mut serde_json::Map<String, Value>),
) -> Result<()> {
    visit(service, path, &mut |value| {
        value.as_object_mut().into_iter().for_each(&change);
        Ok(())
    })
}

fn complete_image(service: &mut Value, default: &str) -> Result<()> {
    if let Some(build) = service.get_mut("build") {
        let is_inline = !build["dockerfile_inline"].is_null();
        ensure!(
            !is_inline || build["dockerfile"].is_null(),
            "it has both `dockerfile` and `dockerfile_inline`"
        );
        if !is_inline {
            set_default(build, "dockerfile", "Dockerfile");
        }
        if service["image"].as_str().is_none_or(str::is_empty) {
            service["image"] = default.into();
        }
    }
    ensure!(service["image"] != "", "its `image` is empty");
    ensure!(
        service["image"].is_string() || service["provider"].is_object(),
        "it has no `image` and no `build`"
    );
    Ok(())
}

/// Replaces the key `files` by entries of the mapping `key`, whose own entries take precedence.
fn fold_in(service: &mut Value, files: &str, key: &str, loader: &mut Loader) -> Result<()> {
    let own =
        entries(&service[key]).filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())));
    let own = Values::from_iter(own);
    let mut reader = EnvReader::new(&mut loader.variables, &own);
    for file in items(&remove(service, files)) {
        let path = Path::new(file.get("path").unwrap_or(file).as_str().context("it names no file")?);
        if path.exists() || file["required"] != false {
            reader.read(path, file["format"].as_str())?;
        }
    }
    for (name, value) in reader.found {
        if service[key].get(&name).is_none() {
            loader.budget.add(&json!({&name: value}))?;
            if key == "environment" {
                loader.variables.passed.push((name.clone(), value.clone()));
            }
            service[key][name] = value.into();
        }
    }
    Ok(())
}

fn complete_dependencies(service: &mut Value) -> Result<()> {
    let first_part = |text: &str| text.split(':').next().unwrap_or_default().to_owned();
    let shared = ["network_mode", "ipc", "pid", "uts", "cgroup"];
    let shared = shared.iter().filter_map(|key| service[key].as_str()?.strip_prefix("service:"));
    let restarting =
        texts(&service["links"]).chain(shared).map(|it| (first_part(it), json!({"restart": true})));
    let owners = texts(&service["volumes_from"]).filter(|it| !it.starts_with("container:"));
    for (name, how) in Vec::from_iter(restarting.chain(owners.map(|it| (first_part(it), Value::Null)))) {
        set_default(&mut service["depends_on"], &name, how);
    }
    for (name, how) in service.get_mut("depends_on").and_then(Value::as_object_mut).into_iter().flatten() {
        set_default(how, "condition", "service_started");
        set_default(how, "required", true);
        ensure!(how.is_object(), "depends_on: write {name}: {{condition: {how}}}");
    }
    Ok(())
}
