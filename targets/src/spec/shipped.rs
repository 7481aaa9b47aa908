//! The built-in target files. `squall explain NAME` prints one, as a starting point for a custom file.

use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};
use squall_node::programs;

use super::Spec;
use crate::interface::TargetOptions;
use crate::step::places::Places;

const FILES: &[(&str, &str)] = &[
    ("etcd", include_str!("../../systems/etcd.toml")),
    ("galera", include_str!("../../systems/galera.toml")),
    ("mariadb", include_str!("../../systems/mariadb.toml")),
    ("memcached", include_str!("../../systems/memcached.toml")),
    ("mongodb", include_str!("../../systems/mongodb.toml")),
    ("mosquitto", include_str!("../../systems/mosquitto.toml")),
    ("mysql", include_str!("../../systems/mysql.toml")),
    ("nats", include_str!("../../systems/nats.toml")),
    ("patroni", include_str!("../../systems/patroni.toml")),
    ("postgres", include_str!("../../systems/postgres.toml")),
    ("postgresql", include_str!("../../systems/postgres.toml")),
    ("rabbitmq", include_str!("../../systems/rabbitmq.toml")),
    ("redis", include_str!("../../systems/redis.toml")),
    ("redis-cluster", include_str!("../../systems/redis-cluster.toml")),
    ("redis-sentinel", include_str!("../../systems/redis-sentinel.toml")),
    ("valkey", include_str!("../../systems/valkey.toml")),
    ("zookeeper", include_str!("../../systems/zookeeper.toml")),
];

/// The text of the built-in target file of that name.
pub fn shipped(name: &str) -> Option<&'static str> {
    FILES.iter().find(|(known, _)| *known == name).map(|(_, text)| *text)
}

/// Whether a path is treated as a compose file, judging by its extension.
pub fn is_compose(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "yaml" || extension == "yml")
}

/// The path of the user's file for the target of this name, if there is one. A file `NAME.toml` takes precedence over
/// the built-in target of the same name.
pub fn file_of(name: &str) -> Option<PathBuf> {
    let own = shipped(name).map(|_| PathBuf::from(format!("{name}.toml"))).filter(|own| own.is_file());
    let file = own.unwrap_or_else(|| PathBuf::from(name));
    let is_file = file.extension().is_some_and(|extension| extension == "toml") || is_compose(&file);
    is_file.then_some(file)
}

/// The tables of the driver's built-in target that apply regardless of how the servers are started: the client, its
/// options, the crash rules, and the leader probe unless that runs a program.
pub(crate) fn defaults_of_driver(driver: &str) -> Map<String, Value> {
    // In reverse, so that mysql comes before galera.
    let mut files = FILES.iter().rev().filter_map(|(_, text)| toml::from_str::<Map<_, _>>(text).ok());
    let mut file = files.find(|file| file["client"]["driver"] == driver).unwrap_or_default();
    let of_servers = json!([file.get("process"), file.get("files")]).to_string();
    let promises = json!(file.get("client").map(|client| &client["promises"])).to_string();
    if let Some(Value::Object(options)) = file.get_mut("options") {
        options.retain(|name, _| promises.contains(name) || !of_servers.contains(&format!("{{{name}}}")));
    }
    file.retain(|table, value| match table.as_str() {
        "primaries" => value.get("run").is_none(),
        _ => ["client", "options", "crashes"].contains(&table.as_str()),
    });
    file
}

/// The programs that a built-in target needs and this machine lacks, and how to get each.
pub fn missing(name: &str) -> Vec<(String, String)> {
    let Some(Ok(spec)) = shipped(name).map(Spec::parse) else { return Vec::new() };
    let defaults = Places::plain(&spec.chosen(&TargetOptions::default()).unwrap_or_default());
    let path = spec.process.iter().map(|process| defaults.fill(&process.path)).collect::<Vec<_>>().join(":");
    let needs = spec.needs.iter().map(|(program, how)| (defaults.fill(program), how.clone()));
    needs.filter(|(program, _)| !programs::is_here(&path, program)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::BUILT_IN;
    use crate::systems::file::make;

    /// Regression test: a set with local reads was checked as a register, and the verdict was unknown.
    #[test]
    fn local_reads_have_a_promised_model_for_each_kind_of_object() {
        for (name, local) in [("etcd", "serializable"), ("zookeeper", "local")] {
            let target = make(name, &TargetOptions::parse([format!("reads={local}")]).unwrap()).unwrap();
            let promised = ["register", "set"].map(|op_set| target.promises(op_set).unwrap());
            assert_eq!(promised, ["sequential", "set-full"], "{name}");
        }
    }

    /// The registry has its own list of each target's options, so that listing them needs no parsing of files.
    #[test]
    fn every_file_makes_a_target_with_the_options_that_are_listed() {
        for (name, text) in FILES {
            let entry = BUILT_IN.iter().find(|entry| entry.name == *name).unwrap();
            assert!(!entry.make(&TargetOptions::default()).unwrap().op_sets().is_empty());
            let spec = Spec::parse(text).unwrap();
            let listed: Vec<&str> = entry.options.iter().map(|(key, _)| *key).collect();
            assert_eq!(listed, spec.options.keys().collect::<Vec<_>>(), "{name}");
            assert!(!spec.needs.is_empty(), "{name} says how to get what it runs");
            assert!(!spec.version.is_empty(), "{name} has no version");
            assert!(spec.process.iter().all(|process| process.path.starts_with("{programs}")), "{name}");
        }
    }

    #[test]
    fn options_set_the_file_paths_of_zookeeper_and_galera() {
        for (name, option) in [("zookeeper", "jar"), ("galera", "provider")] {
            let missing_at = |path: &str| {
                make(name, &TargetOptions::parse([format!("{option}={path}")]).unwrap())
                    .unwrap()
                    .facts()
                    .missing_files
            };
            assert_eq!(missing_at("/no/such/file")[0].0, "/no/such/file");
            assert_eq!(missing_at("/bin/sh"), []);
            assert!(missing(name).iter().all(|(file, _)| !file.contains('{')), "{name}");
        }
    }

    /// Regression test: `replicas=banana` silently tested one replica.
    #[test]
    fn the_replicas_option_must_be_a_positive_number() {
        let is_taken = |option: &str| make("nats", &TargetOptions::parse([option]).unwrap()).is_ok();
        assert!(is_taken("replicas=2") && !is_taken("replicas=banana") && !is_taken("replicas=0"));
    }
}
