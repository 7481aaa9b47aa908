//! The one place that hides the values which a run must neither store nor print.
//!
//! Every output passes through it: the terminal in `print`, the history in [`Hiding`], the verdict and the report in
//! [`hide_in`], and all other files in [`hide_in_run`]. Hunts, suites and exports only read those. A process tests one
//! system, so its secrets are global.

mod files;
mod finder;
mod spellings;
mod values;

use std::borrow::Cow;
use std::path::Path;
use std::sync::{LazyLock, OnceLock};

use anyhow::Result;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use squall_checkers::Process;
use squall_results::RunConfig;
use squall_targets::systems::file::file_of;
use squall_targets::target::{Target, TargetOptions};
use squall_workloads::interpreter::{Event, Sink};

pub(crate) use self::files::{LogWatch, hide_in_logs, hide_in_run};
pub(crate) use self::finder::Secrets;
use self::values::Values;

static SECRETS: OnceLock<Secrets> = OnceLock::new();

/// The sources of the secrets of a test, besides the shell.
pub(crate) struct Sources<'a> {
    pub(crate) options: &'a TargetOptions,
    pub(crate) target: Option<&'a dyn Target>,
    /// The name or the path by which the user has chosen the target.
    pub(crate) target_name: &'a str,
}

impl Sources<'_> {
    /// The secrets of a run with this configuration and this folder.
    pub(crate) fn secrets(&self, config: &RunConfig, folder: &Path) -> Result<Secrets> {
        let mut values = Values::default();
        for (name, value) in std::env::vars_os() {
            values.add_variable(&name.to_string_lossy(), &value.to_string_lossy());
        }
        let (_, options) = self.options.split(|option| self.target.is_some_and(|it| it.is_choice(option)));
        let mut passwords = options.secrets();
        let mut public = self.public_texts(config, folder);
        if let Some(target) = self.target {
            let contents = target.facts().contents;
            public.extend(contents.image_names.into_iter().chain(contents.project));
            passwords.extend(contents.secrets);
            passwords.extend_from_slice(target.secrets());
            for (name, value) in &contents.env_files {
                values.add_variable(name, value);
            }
        }
        for password in &passwords {
            values.add_password(password);
        }
        values.secrets(&public.join("\n"))
    }

    /// The texts that a run stores or prints in any case: its settings, its names and paths, and squall's vocabulary.
    fn public_texts(&self, config: &RunConfig, folder: &Path) -> Vec<String> {
        let tested = config.tested();
        let mut texts = vec![config.again(), config.schedule.clone(), config.target_options.to_string()];
        texts.extend(config.nodes.iter().cloned());
        texts.extend(tested.short_images());
        texts.extend(tested.project);
        texts.extend(file_of(self.target_name).and_then(|file| std::fs::read_to_string(file).ok()));
        for path in [Some(folder.to_owned()), std::env::current_dir().ok(), std::env::home_dir()] {
            texts.extend(path.map(|path| path.display().to_string()));
        }
        texts.extend(crate::explain::TEXTS.map(str::to_owned));
        texts.extend(squall_results::SCHEMAS.iter().map(|&(_, schema)| schema.to_owned()));
        texts
    }
}

/// Registers the secrets of this process's system.
pub(crate) fn register(secrets: Secrets) {
    SECRETS.get_or_init(|| secrets);
}

/// The registered secrets.
pub(crate) fn all() -> &'static Secrets {
    static NONE: LazyLock<Secrets> = LazyLock::new(Secrets::default);
    SECRETS.get().unwrap_or(&NONE)
}

/// Replaces each secret in a text with three asterisks.
pub(crate) fn hidden(text: String) -> String {
    all().hidden(text)
}

/// Hides the secrets in all strings of a value.
///
/// # Errors
/// The value cannot be read back from its JSON.
pub(crate) fn hide_in<T: Serialize + DeserializeOwned>(value: &mut T) -> Result<()> {
    let json = serde_json::to_value(&*value)?;
    if holds_secret(&json) {
        *value = serde_json::from_value(hidden_json(json))?;
    }
    Ok(())
}

fn holds_secret(value: &Value) -> bool {
    match value {
        Value::String(text) => all().occur_in(text),
        Value::Array(items) => items.iter().any(holds_secret),
        Value::Object(fields) => fields.iter().any(|(key, value)| all().occur_in(key) || holds_secret(value)),
        _ => false,
    }
}

fn hidden_json(value: Value) -> Value {
    match value {
        Value::String(text) => hidden(text).into(),
        Value::Array(items) => items.into_iter().map(hidden_json).collect(),
        Value::Object(fields) => {
            fields.into_iter().map(|(key, value)| (hidden(key), hidden_json(value))).collect()
        }
        other => other,
    }
}

/// Passes the events of a run to a sink, with the secrets in their values and errors hidden.
pub(crate) struct Hiding<S> {
    pub(crate) sink: S,
    /// Whether the values of clients stay as they are, because hiding one could change the verdict.
    pub(crate) keeps_values: bool,
}

impl<S: Sink> Sink for Hiding<S> {
    fn event(&mut self, event: Event<'_>) {
        let Event::Op(op) = event else { return self.sink.event(event) };
        let mut op = Cow::Borrowed(op);
        if (op.process == Process::Nemesis || !self.keeps_values) && holds_secret(&op.value) {
            let value = &mut op.to_mut().value;
            *value = hidden_json(value.take());
        }
        if op.error.as_ref().is_some_and(|error| all().occur_in(error)) {
            let error = &mut op.to_mut().error;
            *error = error.take().map(hidden);
        }
        self.sink.event(Event::Op(&op));
    }
}
