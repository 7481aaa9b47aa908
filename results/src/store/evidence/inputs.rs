//! Copies of a run's input files, so that the run can be repeated elsewhere.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Component, Path};

use anyhow::{Context as _, Result};

use super::private::PrivateFiles;
use crate::store::config::RunConfig;
use crate::store::run::Run;

/// The key in [`RunConfig::extra`] of the table that maps flags to the copies of their files.
pub(crate) const INPUTS: &str = "inputs";

/// The maximum total size of the copied input files.
const BYTES_MAX: u64 = 8 << 20;

/// The name of each input, its flag in a recorded command line, and what precedes the path in the flag's value.
const FLAGS: [(&str, &str, &str); 3] =
    [("target", "-t", ""), ("schedule", "--schedule", ""), ("bin", "-o", "bin=")];

impl Run {
    /// Copies the schedule, the target file with the files that it names, and the program of a Maelstrom node into the
    /// run's folder, and lists the copies in the configuration.
    #[doc(hidden)]
    pub fn keep_inputs(
        &self,
        config: &mut RunConfig,
        target: Option<&Path>,
        bin: Option<&Path>,
    ) -> Result<()> {
        let mut copies = toml::Table::new();
        if !config.schedule.is_empty() {
            fs::write(self.schedule_path(), &config.schedule).context("cannot write schedule.toml")?;
            copies.insert("schedule".to_owned(), "schedule.toml".into());
        }
        let mut room = BYTES_MAX;
        for (input, file) in [("target", target), ("bin", bin)] {
            let Some((folder, name)) = file.and_then(|file| file.parent().zip(file.file_name())) else {
                continue;
            };
            if self.copy_input(folder, name.as_ref(), &mut room)? {
                copies.insert(input.to_owned(), format!("{INPUTS}/{}", name.display()).into());
            }
        }
        if let Some((file, folder)) = target.zip(target.and_then(Path::parent)) {
            let text = fs::read_to_string(file).unwrap_or_default();
            let private = PrivateFiles::new(config, &text);
            let is_small = |name: &Path| {
                fs::metadata(folder.join(name)).is_ok_and(|it| it.is_file() && it.len() <= BYTES_MAX)
            };
            named_files(&text)
                .iter()
                .filter(|name| is_small(name) && !private.contains(folder, name))
                .try_for_each(|name| self.copy_input(folder, name, &mut room).map(drop))?;
        }
        config.extra.extend((!copies.is_empty()).then(|| (INPUTS.to_owned(), copies.into())));
        Ok(())
    }

    /// Copies one input file and subtracts its size from `room`. Skips it and returns `false` if it is missing, too
    /// large or already copied.
    fn copy_input(&self, folder: &Path, name: &Path, room: &mut u64) -> Result<bool> {
        let (from, to) = (folder.join(name), self.dir().join(INPUTS).join(name));
        let size = fs::metadata(&from).ok().filter(fs::Metadata::is_file).map(|metadata| metadata.len());
        let Some(size) = size.filter(|size| size <= room && !to.exists()) else { return Ok(false) };
        *room -= size;
        to.parent().map(fs::create_dir_all).transpose()?;
        fs::copy(&from, &to).with_context(|| format!("cannot copy {}", from.display())).map(|_| true)
    }

    /// Whether a path in the run's folder is the copy of an input file with secrets, as earlier versions made them.
    pub(crate) fn is_private_input(&self) -> impl Fn(&str) -> bool {
        let (config, folder) = (self.config().unwrap_or_default(), self.dir().join(INPUTS));
        let copy = |input: &str| Some(config.extra.get(INPUTS)?.get(input)?.as_str()?.to_owned());
        let own = [copy("target"), copy("bin")];
        let text = own[0].as_ref().and_then(|target| fs::read_to_string(self.dir().join(target)).ok());
        let private = text.map(|text| PrivateFiles::new(&config, &text));
        move |path| {
            let name = Path::new(path).strip_prefix(INPUTS).ok();
            // Without the target file, nothing says which of the files that it named are harmless.
            !own.iter().flatten().any(|own| own == path)
                && name.is_some_and(|name| private.as_ref().is_none_or(|it| it.contains(&folder, name)))
        }
    }

    /// The configuration for repeating the run on this machine, with the run's copies replacing missing input files.
    /// The originals are preferred if they exist, because the user may have fixed a bug in them.
    #[doc(hidden)]
    pub fn repeatable_config(&self) -> Result<RunConfig> {
        Ok(self.config()?.with_copies(self.dir(), |original| !original.exists()))
    }
}

impl RunConfig {
    /// The command that repeats the run inside any copy of its folder, if that differs from the recorded one.
    pub(crate) fn again_in_folder(&self) -> Option<String> {
        Some(self.clone().with_copies(Path::new(""), |_| true).again()).filter(|again| *again != self.again())
    }

    fn with_copies(mut self, folder: &Path, replaces: impl Fn(&Path) -> bool) -> RunConfig {
        for (input, flag, prefix) in FLAGS {
            let copy = self.extra.get(INPUTS).and_then(|copies| copies.get(input)?.as_str());
            let Some(copy) = copy.map(|copy| folder.join(copy)) else { continue };
            for at in 1..self.argv.len() {
                let original = self.argv[at].strip_prefix(prefix).filter(|_| self.argv[at - 1] == flag);
                if original.is_some_and(|original| replaces(original.as_ref())) {
                    self.argv[at] = format!("{prefix}{}", copy.display());
                }
            }
        }
        self
    }
}

/// The words in a target file that may be paths under its folder.
fn named_files(text: &str) -> BTreeSet<&Path> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let words = lines.flat_map(|line| line.split(|c: char| c.is_whitespace() || "\"',=[]:;".contains(c)));
    let paths = words.map(|word| Path::new(word.trim_start_matches("{folder}/").trim_start_matches("./")));
    let is_below = |path: &&Path| path.components().all(|part| matches!(part, Component::Normal(_)));
    paths.filter(|path| !path.as_os_str().is_empty()).filter(is_below).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_file_is_kept_with_the_files_that_it_names_except_keys() {
        let [own, run] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let text =
            "argv = ['python3', '{folder}/db.py', './client.py', '../up', '/etc/hosts']\ntls = 'client.key'";
        for (name, text) in
            [("db.toml", text), ("db.py", ""), ("client.py", ""), ("client.key", ""), ("other", "")]
        {
            fs::write(own.path().join(name), text).unwrap();
        }
        let (run, file) = (Run::at(run.path()), own.path().join("db.toml"));
        let argv =
            ["squall", "test", "-t", file.to_str().unwrap(), "--schedule", "gone.toml"].map(String::from);
        let mut config = RunConfig { argv: argv.into(), schedule: "#".into(), ..RunConfig::default() };
        run.keep_inputs(&mut config, Some(&file), None).unwrap();
        let kept = fs::read_dir(run.dir().join(INPUTS)).unwrap().map(|entry| entry.unwrap().file_name());
        assert_eq!(BTreeSet::from_iter(kept), ["client.py", "db.py", "db.toml"].map(Into::into).into());
        let again = "squall test -t inputs/db.toml --schedule schedule.toml --seed 00000000";
        assert_eq!(config.again_in_folder().unwrap(), again);
        run.write_config(&config).unwrap();
        let argv = run.repeatable_config().unwrap().argv;
        assert_eq!([Path::new(&argv[3]), Path::new(&argv[5])], [file, run.schedule_path()]);
    }
}
