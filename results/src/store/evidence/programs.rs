//! Chooses the files of a project that a run copies: the programs that its target file names. Any other file may hold
//! secrets, and so may a file that a container mounts.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Component, Path, PathBuf};

use squall_base::secrets::secret_in;
use yaml_rust2::{Yaml, YamlLoader};

/// The extensions of source files, and of archives that an interpreter runs.
const EXTENSIONS: [&str; 13] =
    ["py", "js", "mjs", "cjs", "ts", "sh", "rb", "pl", "php", "lua", "go", "java", "jar"];

/// The keys below which a path is not that of a program which squall starts.
const OTHER_KEYS: [&str; 2] = ["volumes", "login"];

/// The files below `folder` that a target file with this text names.
pub(super) fn named_files(text: &str, folder: &Path) -> BTreeSet<PathBuf> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    lines.flat_map(paths_in).filter(|path| folder.join(path).is_file()).collect()
}

/// The programs below `folder` that a target file with this text names, in TOML or YAML.
pub(super) fn named_programs(text: &str, folder: &Path) -> BTreeSet<PathBuf> {
    let documents = match text.parse() {
        Ok(table) => vec![as_yaml(toml::Value::Table(table))],
        Err(_) => {
            let documents = YamlLoader::load_from_str(text).unwrap_or_default();
            documents.iter().map(|document| document["x-squall"].clone()).collect()
        }
    };
    let paths = documents.iter().flat_map(strings).flat_map(paths_in);
    paths.filter(|path| is_program(folder, path)).collect()
}

/// The words of a text that may be paths below the folder of a target file.
fn paths_in(text: &str) -> impl Iterator<Item = PathBuf> {
    let words = text.split(|c: char| c.is_whitespace() || "\"',=[]:;".contains(c));
    let paths =
        words.map(|word| PathBuf::from(word.trim_start_matches("{folder}/").trim_start_matches("./")));
    paths.filter(|path| path.components().all(|part| matches!(part, Component::Normal(_))))
}

/// A script such as `secrets.sh` or `env.sh` only sets variables, and does not count.
fn is_program(folder: &Path, name: &Path) -> bool {
    let path = folder.join(name);
    let stem = name.file_stem().unwrap_or_default().to_string_lossy();
    if !path.is_file() || secret_in(&stem).is_some() || stem.ends_with("env") || stem.starts_with('.') {
        return false;
    }
    EXTENSIONS.iter().any(|known| name.extension().is_some_and(|extension| extension == *known))
        || start_of(&path).is_ok_and(|start| start.starts_with(b"#!") || start == *b"\x7fELF")
}

fn start_of(path: &Path) -> std::io::Result<[u8; 4]> {
    let mut start = [0; 4];
    std::io::Read::read_exact(&mut fs::File::open(path)?, &mut start)?;
    Ok(start)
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

/// The strings in a value that may name a program.
fn strings(value: &Yaml) -> Vec<&str> {
    match value {
        Yaml::String(text) => vec![text],
        Yaml::Array(items) => items.iter().flat_map(strings).collect(),
        Yaml::Hash(entries) => entries
            .iter()
            .filter(|(key, _)| !OTHER_KEYS.contains(&key.as_str().unwrap_or_default()))
            .flat_map(|(_, value)| strings(value))
            .collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression: mounted files and configuration were copied unless their names suggested a secret.
    #[test]
    fn only_programs_that_are_not_mounted_are_chosen() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("script"), "#!/bin/sh").unwrap();
        for name in ["a.py", "settings.py", "db.json", "pgpass", "env.sh", "secrets.sh"] {
            fs::write(folder.path().join(name), "text").unwrap();
        }
        for target in [
            "argv = ['./script', '{folder}/a.py', '--config', 'db.json']\nvolumes = ['./settings.py:/s.py']",
            "run = '. env.sh; . secrets.sh; script a.py ../a.py'\nlogin.password-file = 'pgpass'",
            "services: {a: {volumes: [./settings.py:/s.py]}}\nx-squall: {test: a.py, load: [{run: script}]}",
            "x-files: &files [./settings.py:/s.py]\nx-squall: {test: a.py, load: [{run: script db.json}]}",
        ] {
            assert_eq!(named_programs(target, folder.path()), ["a.py", "script"].map(Into::into).into());
        }
        assert!(named_programs("db: [a.py", folder.path()).is_empty());
    }
}
