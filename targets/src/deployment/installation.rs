//! Selects and identifies the server installation under test: the option `programs`, and the key `version`.

use std::path::Path;

use anyhow::{Context as _, Result, bail};
use squall_history::text::{list, printable};

use super::Deployment;
use crate::agent::{Prepare, Spawn};
use crate::cluster::{Cluster, NodeHandle, Unavailable};
use crate::step::COMMAND_MAX;
use crate::step::places::Places;

/// The option that names the folders of the server's programs, separated by colons.
pub(crate) const PROGRAMS: &str = "programs";

/// The maximum length of a version, in characters.
const VERSION_MAX: usize = 60;

/// Makes the folders in the option `programs` absolute, because processes start in their data directory.
pub(crate) fn with_absolute_folders(mut chosen: Vec<(String, String)>) -> Result<Vec<(String, String)>> {
    for (_, value) in chosen.iter_mut().filter(|(name, _)| name == PROGRAMS) {
        let folders = value.split(':').filter(|folder| !folder.is_empty());
        let folders = folders.map(|folder| Ok(std::path::absolute(folder)?.display().to_string()));
        *value = folders.collect::<Result<Vec<_>>>().context("option programs")?.join(":");
    }
    Ok(chosen)
}

/// The first number with a dot in a text.
pub fn version_number(text: &str) -> Option<&str> {
    let numbers = text.split(|c: char| !c.is_ascii_digit() && c != '.').map(|word| word.trim_matches('.'));
    numbers.into_iter().find(|word| word.contains('.'))
}

/// The version number in the first line of a command's output, or else the line itself.
fn version_in(output: &str) -> Option<String> {
    let line = output.trim().lines().next()?;
    // MySQL's output begins with the path of its program, which may contain another number.
    let number = line.split_whitespace().filter(|word| !word.starts_with('/')).find_map(version_number);
    Some(printable(number.unwrap_or(line)).chars().take(VERSION_MAX).collect())
}

impl Deployment {
    /// Runs the `version` command of one of the versions, on the first node that has the server. The server is the
    /// process that runs the same program, or else the first process that faults do not spare.
    pub(crate) async fn server_version(&self, cluster: &Cluster, version: usize) -> Result<Option<String>> {
        let Some(program) = self.spec.version.first() else { return Ok(None) };
        let all = || {
            cluster
                .nodes
                .iter()
                .flat_map(|node| self.processes(&node.node).map(move |process| (node, process)))
        };
        let server = all().find(|(_, process)| process.argv.first() == Some(program));
        let Some((node, process)) = server.or_else(|| all().find(|(_, process)| !process.spared)) else {
            return Ok(None);
        };
        let options = Places::plain(&self.options_in(version));
        let words: Vec<_> = self.spec.version.iter().map(|word| options.fill(word)).collect();
        let mut command = self.spawn_of(process, self.command(&words, &node.node), &node.node);
        if version > 0 && process.image.is_none() {
            // The process itself keeps the folders of the version that it runs.
            command.name = format!("{}-version", process.name);
            let path = self.places(&node.node).fill(&options.fill(&process.path));
            node.prepare(Prepare { name: command.name.clone(), path, ..Prepare::default() }).await?;
        }
        let output = node.output(command, COMMAND_MAX).await?;
        version_in(&output).with_context(|| format!("{program} printed nothing")).map(Some)
    }

    /// Before a node's first start, checks that each folder of the option `programs`, in each version, holds one
    /// of the target's programs, and that no version lacks a server that another has. Otherwise the run would
    /// test the version on `PATH`.
    pub(crate) async fn check_program_folders(&self, node: &NodeHandle) -> Result<()> {
        let versions = 0..if node.was_started() { 0 } else { self.spec.upgrade.versions.len().max(1) };
        let given: Vec<_> =
            versions.flat_map(|at| self.options_in(at)).filter(|(name, _)| name == PROGRAMS).collect();
        let started: Vec<_> = self.spec.process.iter().filter_map(|process| process.argv.first()).collect();
        let mut names: Vec<_> =
            self.spec.needs.keys().chain(started.clone()).filter(|name| !name.contains(['{', '/'])).collect();
        names.sort();
        names.dedup();
        let has_versions =
            self.option_of_versions() == Some(PROGRAMS) && !self.spec.upgrade.versions.is_empty();
        let mut words = self.spec.process.iter().flat_map(|process| &process.argv);
        if has_versions && names.is_empty() && !words.any(|word| word.contains("{programs}")) {
            let what = "the versions are folders, but argv gives each program with a folder of its own";
            return Err(Unavailable::new(what, "give only the program's name, or set upgrade.option").into());
        }
        let flag = if has_versions { "--versions" } else { "-o programs" };
        let remedy =
            format!("give {flag} the folder that holds them, such as /opt/server/bin, outside of /tmp");
        let mut held = Vec::new();
        for (_, version) in &given {
            let mut programs = Vec::new();
            for folder in version.split(':').filter(|folder| !folder.is_empty() && !names.is_empty()) {
                let found = files_in(node, folder, &names).await?;
                if found.is_empty() {
                    let what = format!(
                        "{folder} on {} has none of the target's programs: {}",
                        node.name(),
                        list(&names)
                    );
                    bail!(Unavailable::new(what, remedy));
                }
                programs.extend(found);
            }
            held.push((version, programs));
        }
        for name in started.iter().filter(|_| has_versions) {
            let paths = held
                .iter()
                .map(|(version, all)| (version, all.iter().find(|path| Path::new(path).ends_with(name))));
            let paths: Vec<_> = paths.collect();
            for (version, path) in &paths {
                match path {
                    Some(path) => self.check_loads(node, path).await?,
                    None if paths.iter().all(|(_, path)| path.is_none()) => {}
                    None => bail!(Unavailable::new(
                        format!("{version} lacks some programs of another version: {name}"),
                        remedy
                    )),
                }
            }
        }
        Ok(())
    }

    /// Checks that a program is executable and has its libraries. The `version` command, if there is one, checks more.
    async fn check_loads(&self, node: &NodeHandle, path: &str) -> Result<()> {
        const EXECUTABLE: &str = r#"test -x "$0" || echo it is not executable"#;
        const LIBRARIES: &str = r#"! command -v ldd >/dev/null || ldd "$0" 2>&1 | grep 'not found' || true"#;
        let sets_libraries =
            self.spec.process.iter().any(|process| process.env.contains_key("LD_LIBRARY_PATH"));
        let needs_ldd = self.spec.version.is_empty() && !sets_libraries;
        for script in [EXECUTABLE].into_iter().chain(needs_ldd.then_some(LIBRARIES)) {
            let output = node.output(Spawn::new("", ["sh", "-c", script, path]), COMMAND_MAX).await?;
            if let Some(problem) = output.trim().lines().next() {
                let what = format!("{path} cannot be run on {}: {problem}", node.name());
                bail!(Unavailable::new(what, "install that version completely"));
            }
        }
        Ok(())
    }
}

/// The paths of those of the named files that a folder on a node holds.
async fn files_in(node: &NodeHandle, folder: &str, names: &[&String]) -> Result<Vec<String>> {
    // The folder is not quoted, because it may contain `*`.
    let script =
        r#"IFS=; for name; do for it in $0/$name; do test -f "$it" && printf '%s\n' "$it"; done; done; true"#;
    let words = ["sh", "-c", script, folder].into_iter().chain(names.iter().map(|name| name.as_str()));
    Ok(node.output(Spawn::new("", words), COMMAND_MAX).await?.lines().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_the_number_in_the_first_line_or_else_that_line() {
        for (output, version) in [
            ("etcd Version: 3.4.23\nGo Version: go1.19.8\n", "3.4.23"),
            ("/opt/db-1.0/bin/mysqld  Ver 9.6.0 for Linux on x86_64", "9.6.0"),
            ("Redis server v=7.0.15 sha=00000000:0 malloc=jemalloc-5.3.0", "7.0.15"),
            ("\nmydb 7f3a91c\nbuilt with 1.2", "mydb 7f3a91c"),
        ] {
            assert_eq!(version_in(output).as_deref(), Some(version));
        }
        assert_eq!(version_in(" \n"), None);
    }
}
