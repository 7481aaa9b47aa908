//! Recognizes the input files that hold secrets. A run keeps no copy of them, and a zip file leaves out the copies in
//! runs of earlier versions.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::store::config::RunConfig;

/// The keys and options whose value is the path of a secret.
const FILE_KEYS: [&str; 2] = ["password-file", "key"];

/// The keys of a compose file under which every path is that of a secret.
const BLOCK_KEYS: [&str; 2] = ["env_file", "secrets"];

/// The names of the files that a test gives as sources of secrets. Folders are ignored, because one file can be named
/// by several paths.
pub(super) struct PrivateFiles(BTreeSet<String>);

impl PrivateFiles {
    /// The files that the options of a run and the text of its target file name.
    pub(super) fn new(config: &RunConfig, target: &str) -> PrivateFiles {
        let lines = Vec::from_iter(target.lines().filter(|line| !line.trim_start().starts_with('#')));
        let mut paths =
            Vec::from_iter(FILE_KEYS.iter().filter_map(|key| config.target_options.get(*key)?.as_str()));
        let is_file_key =
            |word: &str| FILE_KEYS.contains(&word.trim_start_matches('-').rsplit('.').next().unwrap_or(word));
        let all = Vec::from_iter(lines.iter().flat_map(|line| words(line)));
        paths.extend(all.windows(2).filter(|pair| is_file_key(pair[0])).map(|pair| pair[1]));
        paths.extend(blocks(&lines, |word| BLOCK_KEYS.contains(&word)));
        // Follow the aliases of YAML to their anchors.
        let mut followed = BTreeSet::new();
        while let Some(alias) =
            paths.iter().filter_map(|it| it.strip_prefix('*')).find(|it| !followed.contains(it))
        {
            followed.insert(alias);
            paths.extend(blocks(&lines, |word| word.strip_prefix('&') == Some(alias)));
        }
        PrivateFiles(paths.iter().filter_map(|path| path.rsplit('/').next()).map(str::to_owned).collect())
    }

    /// Whether the file `name` under `folder` is named as a source of secrets, has a name that suggests one, or holds a
    /// private key.
    pub(super) fn contains(&self, folder: &Path, name: &Path) -> bool {
        let (path, file) = (name.to_string_lossy().to_lowercase(), name.file_name().unwrap_or_default());
        self.0.contains(&*file.to_string_lossy())
            || file.as_encoded_bytes().starts_with(b".env")
            || ["key", "pem", "p12", "pfx", "env"].iter().any(|end| path.ends_with(end))
            || ["password", "secret", "token"].iter().any(|word| path.contains(word))
            || fs::read(folder.join(name))
                .is_ok_and(|text| String::from_utf8_lossy(&text).contains("PRIVATE KEY-----"))
    }
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    let words = line.split(|c: char| c.is_whitespace() || "\"',=[]{}:;".contains(c));
    // `{folder}/name` and the markers of YAML's block scalars are not values of their own.
    words.filter(|word| word.contains(char::is_alphanumeric) && *word != "folder")
}

/// The words of the YAML values that follow a key or an anchor: the rest of its line, and the lines that belong to it.
fn blocks<'a>(lines: &[&'a str], begins: impl Fn(&str) -> bool) -> Vec<&'a str> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let mut found = Vec::new();
    for (at, line) in lines.iter().enumerate().filter(|(_, line)| words(line).any(&begins)) {
        let is_item =
            |next: &str| next.trim_start().starts_with("- ") && !line.trim_start().starts_with("- ");
        let belongs = |next: &&&str| {
            next.trim().is_empty()
                || indent(next) > indent(line)
                || (indent(next) == indent(line) && is_item(next))
        };
        found.extend(words(line).skip_while(|word| !begins(word)).skip(1));
        found.extend(lines[at + 1..].iter().take_while(belongs).flat_map(|next| words(next)));
    }
    found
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
            "secrets:\n  login:\n    file: conf/a\nvolumes: [b]",
        ] {
            let found = ["conf/a", "b"].map(|name| is_private(&RunConfig::default(), target, name));
            assert_eq!(found, [true, false], "{target}");
        }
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
