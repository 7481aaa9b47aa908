//! Recognizes the input files that hold secrets. A run keeps no copy of them, and a zip file leaves out the copies in
//! runs of earlier versions.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use yaml_rust2::{Yaml, YamlLoader};

use crate::store::config::RunConfig;

/// The keys and options whose value is the path of a secret.
const FILE_KEYS: [&str; 2] = ["password-file", "key"];

/// The keys of a compose file under which every path is that of a secret.
const BLOCK_KEYS: [&str; 2] = ["env_file", "secrets"];

/// The names of the files that a test gives as sources of secrets. Folders are ignored, because one file can be named
/// by several paths.
pub(super) struct PrivateFiles {
    names: BTreeSet<String>,
    /// Whether the target file could be parsed. If not, nothing says which files are harmless.
    is_complete: bool,
}

impl PrivateFiles {
    /// The files that the options of a run and its target file, in TOML or YAML, name.
    pub(super) fn new(config: &RunConfig, target: &str) -> PrivateFiles {
        let documents = match target.parse() {
            Ok(table) => Some(vec![as_yaml(toml::Value::Table(table))]),
            Err(_) => YamlLoader::load_from_str(target).ok().filter(|all| all.iter().any(Yaml::is_hash)),
        };
        let mut paths: Vec<&str> =
            FILE_KEYS.iter().filter_map(|key| config.target_options.get(*key)?.as_str()).collect();
        for document in documents.iter().flatten() {
            // Commands and configuration files are strings, in which a path follows its option.
            let all: Vec<&str> = strings(document, &mut paths).into_iter().flat_map(words).collect();
            paths.extend(all.windows(2).filter(|pair| is_file_key(pair[0])).map(|pair| pair[1]));
        }
        // A path may contain blanks, or be the default of a variable.
        let paths = paths
            .into_iter()
            .flat_map(|path| words(path).map(|word| word.trim_start_matches('-')).chain([path]));
        let names = paths.filter_map(|path| path.rsplit('/').next()).map(str::to_owned).collect();
        PrivateFiles { names, is_complete: documents.is_some() }
    }

    /// Whether the file `name` under `folder` is named as a source of secrets, has a name that suggests one, or holds a
    /// private key.
    pub(super) fn contains(&self, folder: &Path, name: &Path) -> bool {
        let (path, file) = (name.to_string_lossy().to_lowercase(), name.file_name().unwrap_or_default());
        !self.is_complete
            || self.names.contains(&*file.to_string_lossy())
            || file.as_encoded_bytes().starts_with(b".env")
            || ["key", "pem", "p12", "pfx", "env"].iter().any(|end| path.ends_with(end))
            || ["password", "secret", "token"].iter().any(|word| path.contains(word))
            || fs::read(folder.join(name))
                .is_ok_and(|text| String::from_utf8_lossy(&text).contains("PRIVATE KEY-----"))
    }
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    let words = line.split(|c: char| c.is_whitespace() || "\"',=[]{}:;".contains(c));
    // The placeholder in `{folder}/name` is not a value of its own.
    words.filter(|word| word.contains(char::is_alphanumeric) && *word != "folder")
}

fn is_file_key(word: &str) -> bool {
    FILE_KEYS.contains(&word.trim_start_matches('-').rsplit('.').next().unwrap_or(word))
}

fn as_yaml(value: toml::Value) -> Yaml {
    match value {
        toml::Value::String(text) => Yaml::String(text),
        toml::Value::Array(items) => Yaml::Array(items.into_iter().map(as_yaml).collect()),
        toml::Value::Table(table) => {
            Yaml::Hash(table.into_iter().map(|(key, value)| (Yaml::String(key), as_yaml(value))).collect())
        }
        _ => Yaml::Null,
    }
}

/// All strings in a value, in order. Adds to `private` the ones below a key of secrets.
fn strings<'a>(value: &'a Yaml, private: &mut Vec<&'a str>) -> Vec<&'a str> {
    let mut all = Vec::new();
    match value {
        Yaml::String(text) => all.push(text.as_str()),
        Yaml::Array(items) => {
            for item in items {
                all.extend(strings(item, private));
            }
        }
        Yaml::Hash(entries) => {
            for (key, value) in entries {
                let below = strings(value, private);
                if key.as_str().is_some_and(|key| is_file_key(key) || BLOCK_KEYS.contains(&key)) {
                    private.extend(&below);
                }
                all.extend(below);
            }
        }
        _ => {}
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression: these files were copied into the run unless their names suggested a secret.
    #[test]
    fn a_file_is_private_by_its_use_or_its_content_whatever_its_name() {
        let folder = tempfile::tempdir().unwrap();
        let is_private = |config: &RunConfig, target: &str, name: &str| {
            PrivateFiles::new(config, target).contains(folder.path(), name.as_ref())
        };
        for target in [
            "login = { password-file = 'conf/a', cert = 'b' }",
            "login.key = './conf/a'\nlogin.cert = 'b'",
            "argv = ['db', '--password-file', '{folder}/conf/a', 'b']",
            "db: { volumes: [b], env_file: conf/a}",
            "db:\n  env_file:\n  - other\n\n  - path: conf/a\n    required: false\n  volumes:\n  - b",
            "x-files: &files\n  - conf/a\ndb:\n  env_file: *files\n  volumes: [b]",
            "db: { env_file: conf/a, volumes: [b] }",
            "db: { env_file: '${FILE:-a}', volumes: [b] }",
            "x-key: &file conf/a\ndb: { command: [--key, *file, b] }",
            "secrets:\n  login:\n    file: conf/a\nvolumes: [b]",
        ] {
            let found = ["conf/a", "b"].map(|name| is_private(&RunConfig::default(), target, name));
            assert_eq!(found, [true, false], "{target}");
        }
        assert!(is_private(&RunConfig::default(), "db: { env_file: my a }", "my a"));
        assert!(is_private(&RunConfig::default(), "db: [", "b"));
        let mut config = RunConfig::default();
        config.target_options.insert("password-file".into(), "/home/me/a".into());
        fs::write(folder.path().join("b"), "-----BEGIN CERTIFICATE-----").unwrap();
        fs::write(folder.path().join("c"), "-----BEGIN EC PRIVATE KEY-----").unwrap();
        assert_eq!(
            ["a", "b", "c", ".env.live"].map(|name| is_private(&config, "", name)),
            [true, false, true, true]
        );
    }
}
