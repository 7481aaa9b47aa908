//! A [`TestSpec`] as flags of `squall test`, and as a TOML table whose keys are the long flags.

use std::fmt;

use squall_base::shell::shell_quoted;
use squall_checkers::Unknown;
use squall_results::RunConfig;
use squall_targets::systems::file::is_compose;
use squall_targets::target::TargetOptions;
use toml::{Table, Value};

use super::{EnvironmentSpec, FLAGS, Flag, LOCAL_NODES, TestSpec};

/// The flags that are written in their short form.
const WRITTEN_SHORT: [char; 4] = ['t', 'w', 'n', 'o'];

/// An error in the flags or TOML that describe a test.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SpecError(String);

impl fmt::Display for SpecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for SpecError {}

impl TestSpec {
    /// Reads the words after `squall test`. Environment variables and `squall.toml` are not consulted.
    ///
    /// # Errors
    /// An unknown flag, or a missing or malformed value.
    pub fn from_flags<S: AsRef<str>>(flags: impl IntoIterator<Item = S>) -> Result<TestSpec, SpecError> {
        TestSpec::new("").with_flags(flags).map(TestSpec::or_default_target)
    }

    /// Applies flags to this test. `-o`, `--ssh-option`, `--bug` and `--allow` add a value; the others replace one.
    ///
    /// # Errors
    /// An unknown flag, or a missing or malformed value.
    pub(crate) fn with_flags<S: AsRef<str>>(
        mut self,
        flags: impl IntoIterator<Item = S>,
    ) -> Result<TestSpec, SpecError> {
        let mut words = flags.into_iter().map(|word| word.as_ref().to_owned());
        while let Some(word) = words.next() {
            let (typed, attached) =
                word.split_once('=').map_or((&*word, None), |(typed, value)| (typed, Some(value)));
            let short =
                FLAGS.iter().find(|flag| flag.short.is_some_and(|short| typed == format!("-{short}")));
            let name = short.map(|flag| flag.name).or(typed.strip_prefix("--"));
            let flag = find(name.ok_or_else(|| SpecError(format!("{word} is not a flag")))?)?;
            let value =
                attached.or(flag.is_switch().then_some("true")).map(str::to_owned).or_else(|| words.next());
            self.set(flag, &value.ok_or_else(|| SpecError(format!("{typed} needs a value")))?)?;
        }
        Ok(self)
    }

    /// Reads a table such as `[test]` of `squall.toml`, without its heading. A list repeats its flag.
    ///
    /// # Errors
    /// Malformed TOML, an unknown key, or a malformed value.
    pub fn from_toml(text: &str) -> Result<TestSpec, SpecError> {
        let mut spec = TestSpec::new("");
        for (name, value) in text.parse::<Table>().map_err(|error| SpecError(error.to_string()))? {
            for item in value.as_array().map_or(std::slice::from_ref(&value), Vec::as_slice) {
                spec.set(find(&name)?, &item.as_str().map_or_else(|| item.to_string(), str::to_owned))?;
            }
        }
        Ok(spec.or_default_target())
    }

    /// The words after `squall test`: the target, the faults, and every value that is not the default.
    pub fn flags(&self) -> Vec<String> {
        self.words(&["target", "nemesis"])
    }

    /// The same settings as [`flags`](TestSpec::flags), in the form that [`from_toml`](TestSpec::from_toml) reads.
    pub fn to_toml(&self) -> String {
        let entry = |(flag, values): (&Flag, Vec<String>)| match values.as_slice() {
            _ if flag.is_switch() => (flag.name.to_owned(), Value::from(true)),
            [value] => (flag.name.to_owned(), Value::from(value.as_str())),
            _ => (flag.name.to_owned(), Value::from(values)),
        };
        self.changed(&["target", "nemesis"]).map(entry).collect::<Table>().to_string()
    }

    /// The same test without the values of secret options, to be stored or printed.
    pub(crate) fn redacted(&self, is_choice: impl Fn(&str) -> bool) -> TestSpec {
        let redacted = |item: &String| match item.split_once('=') {
            Some((option, _)) if is_choice(option) => item.clone(),
            _ => TargetOptions::redacted(item),
        };
        TestSpec { options: self.options.iter().map(redacted).collect(), ..self.clone() }
    }

    /// The command line that a run records. It omits the seed and `--nodes 5`, so that equal tests have equal lines.
    pub(crate) fn command_line(&self) -> Vec<String> {
        let mut spec = TestSpec { seed: None, ..self.clone() };
        spec.environment.nodes.take_if(|nodes| *nodes == LOCAL_NODES.to_string());
        ["squall".to_owned(), "test".to_owned()].into_iter().chain(spec.flags()).collect()
    }

    /// The test of a stored run, read from its [`command_line`](TestSpec::command_line).
    pub(crate) fn of_run(config: &RunConfig) -> Option<TestSpec> {
        let flags = config.argv.get(1..)?.strip_prefix(&["test".to_owned()])?;
        Some(TestSpec::from_flags(flags).ok()?.seed(config.seed))
    }

    /// The default target does not apply to a cluster that is already running.
    fn or_default_target(mut self) -> TestSpec {
        if self.target.is_empty() {
            self.target_first_file();
        }
        let applies = self.target.is_empty() && self.running.is_none();
        if applies { TestSpec { target: TestSpec::default().target, ..self } } else { self }
    }

    /// Makes the first `--file` the target, unless the test already has a compose file. A single file also stays an
    /// option, which keeps the override file from being read, as with Compose.
    pub(crate) fn target_first_file(&mut self) {
        const PREFIX: &str = "compose-file=";
        let has_file = self.running.iter().chain([&self.target]).any(|it| is_compose(it.as_ref()));
        let files =
            Vec::from_iter((0..self.options.len()).filter(|&at| self.options[at].starts_with(PREFIX)));
        let Some(&first) = files.first().filter(|_| !has_file) else { return };
        self.target = self.options[first][PREFIX.len()..].to_owned();
        if files.len() > 1 {
            self.options.remove(first);
        }
    }

    fn set(&mut self, flag: &Flag, text: &str) -> Result<(), SpecError> {
        flag.set(self, text.as_ref()).map_err(|why| SpecError(format!("--{} {text}: {why}", flag.name)))
    }

    /// The flags that differ from their defaults, and those named in `always` if they have a value.
    fn changed(&self, always: &[&str]) -> impl Iterator<Item = (&'static Flag, Vec<String>)> {
        let default = TestSpec::default();
        FLAGS.iter().map(|flag| (flag, flag.values(self))).filter(move |(flag, values)| {
            !values.is_empty() && (*values != flag.values(&default) || always.contains(&flag.name))
        })
    }

    /// The flags whose values are not the default, and those in `always`.
    pub(crate) fn words(&self, always: &[&str]) -> Vec<String> {
        let mut words = Vec::new();
        for (flag, values) in self.changed(always) {
            let short = flag.short.filter(|short| WRITTEN_SHORT.contains(short));
            for value in values.into_iter().filter(|value| !flag.is_switch() || value == "true") {
                words.push(short.map_or_else(|| format!("--{}", flag.name), |short| format!("-{short}")));
                words.extend((!flag.is_switch()).then_some(value));
            }
        }
        words
    }
}

/// The flag with this long name.
fn find(name: &str) -> Result<&'static Flag, SpecError> {
    let found = FLAGS.iter().find(|flag| flag.name == name || flag.alias == Some(name));
    found.ok_or_else(|| SpecError(Unknown::new("flag", name, FLAGS.iter().map(|flag| flag.name)).to_string()))
}

impl EnvironmentSpec {
    /// Formats a squall command such as `heal` with this environment's flags, quoted for a shell. It names `nodes`, or
    /// all nodes if that is `None`.
    pub(crate) fn command(&self, words: &[String], nodes: Option<&str>) -> String {
        let nodes = nodes.map(str::to_owned).or_else(|| self.nodes.clone());
        let environment = EnvironmentSpec { nodes, keep: false, ..self.clone() };
        let flags = TestSpec { environment, ..TestSpec::default() }.words(&[]);
        let words = ["squall".to_owned()].into_iter().chain(words.iter().cloned()).chain(flags);
        words.map(|word| shell_quoted(&word)).collect::<Vec<_>>().join(" ")
    }
}
