//! Copies of a run's input files, so that the run can be repeated elsewhere.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use squall_history::text::count;

use super::programs::{named_files, named_programs};
use crate::store::config::RunConfig;
use crate::store::run::Run;

/// The key in [`RunConfig::extra`] of the table that maps flags to the copies of their files.
pub(crate) const INPUTS: &str = "inputs";

/// The key in [`RunConfig::extra`] of the number of files that the target file names and that were not copied.
const LEFT_OUT: &str = "inputs_left_out";

/// The maximum total size of the copied input files.
const BYTES_MAX: u64 = 8 << 20;

/// The name of each input, its flag in a recorded command line, and what precedes the path in the flag's value.
const FLAGS: [(&str, &str, &str); 3] =
    [("target", "-t", ""), ("schedule", "--schedule", ""), ("bin", "-o", "bin=")];

impl Run {
    /// Copies the schedule, the target file with the programs that it names, and the program of a Maelstrom node into
    /// the run's folder, and lists the copies in the configuration.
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
            for program in named_programs(&text, folder) {
                self.copy_input(folder, &program, &mut room)?;
            }
            let named = named_files(&text, folder);
            let left_out = named.iter().filter(|name| !self.dir().join(INPUTS).join(name).exists()).count();
            if left_out > 0 {
                config.extra.insert(LEFT_OUT.to_owned(), (left_out as i64).into());
            }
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

    /// Whether a path in the run's folder is the copy of a file of the user's that a run does not keep. Runs of 0.4.0
    /// and earlier have such copies.
    pub(crate) fn is_foreign(&self) -> impl Fn(&str) -> bool {
        let config = self.config().unwrap_or_default();
        let copy = |input: &str| Some(config.extra.get(INPUTS)?.get(input)?.as_str()?.to_owned());
        let own = [copy("target"), copy("bin")];
        let text = own[0].as_ref().and_then(|target| fs::read_to_string(self.dir().join(target)).ok());
        let programs = named_programs(&text.unwrap_or_default(), &self.dir().join(INPUTS));
        // Nothing says which files of such data came from a mount.
        let mut mixed = Vec::new();
        for (node, kept) in self.evidence().data {
            if kept.unchanged.is_none() && !config.tested().is_empty() {
                mixed.push(self.node_dir(&node).join("data"));
            }
        }
        move |path| match Path::new(path).strip_prefix(INPUTS) {
            Ok(name) => !programs.contains(name) && !own.iter().flatten().any(|own| own == path),
            Err(_) => mixed.iter().any(|data| self.dir().join(path).starts_with(data)),
        }
    }

    /// The configuration for repeating the run on this machine, with the run's copies replacing missing input files.
    /// The originals are preferred if they exist, because the user may have fixed a bug in them.
    pub fn repeatable_config(&self) -> Result<RunConfig> {
        Ok(self.config()?.with_copies(self.dir(), |original| !original.exists()))
    }
}

impl RunConfig {
    /// A sentence about the files that the target file names and the run's folder lacks.
    pub(crate) fn missing_inputs(&self) -> Option<String> {
        let files = count(self.extra.get(LEFT_OUT)?.as_integer()? as u64, "file");
        Some(format!(
            "The folder lacks {files} that the target file names: add the originals to inputs/ first."
        ))
    }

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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_target_file_is_kept_with_the_programs_that_it_names() {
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
        assert_eq!(config.extra[LEFT_OUT].as_integer(), Some(1));
        let again = "squall test -t inputs/db.toml --schedule schedule.toml --seed 00000000";
        assert_eq!(config.again_in_folder().unwrap(), again);
        run.write_config(&config).unwrap();
        let argv = run.repeatable_config().unwrap().argv;
        assert_eq!([Path::new(&argv[3]), Path::new(&argv[5])], [file, run.schedule_path()]);
    }
}
