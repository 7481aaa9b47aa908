//! Loads a compose project as Compose does, into the normal form that `docker compose config --format json` prints.

mod build;
mod env_file;
mod files;
mod limits;
mod long_syntax;
mod merge;
mod record;
mod references;
mod scalars;
mod schema;
mod service;
mod short_syntax;
mod spacing;
#[cfg(test)]
mod tests;
pub(super) mod values;
mod variables;
mod words;
mod yaml;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Map, Value};
use squall_history::Remark;
use squall_history::text;

use self::env_file::EnvReader;
use self::files::{File, Loader};
use self::values::{absolute, into_map, remove, texts};
use self::variables::{Values, Variables};
use crate::interface::{Contents, TargetOptions, VARIABLE};

/// The option that marks a compose stack as already running. Only `x-squall` is read in that case.
pub const IN_PLACE: &str = "in-place";
/// The option that names a further compose file.
const FILE: &str = "compose-file";
/// The option that names a file to read instead of `.env`.
const ENV_FILE: &str = "env-file";
/// The option that enables a profile.
const PROFILE: &str = "profile";

const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";

/// The files that Compose finds by itself, and the files that it then merges into them.
const DEFAULT_FILES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDE_FILES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

/// A compose project in normal form.
///
/// As in the output of Compose, sizes are strings of bytes, and the `mode` of a secret or a config is a string of octal
/// digits. Durations are as written. A relative `image` path is relative to `folder`.
#[derive(Clone, Debug, Default)]
pub(super) struct Project {
    pub(super) name: String,
    pub(super) folder: PathBuf,
    /// The enabled services, in the order of the files. They depend only on each other.
    pub(super) services: Vec<(String, Map<String, Value>)>,
    /// The other services, each with its profiles.
    pub(super) disabled: Vec<(String, Vec<String>)>,
    /// The other top-level keys. Of the volumes, networks, secrets and configs, it has those that `services` use.
    pub(super) top: Map<String, Value>,
    pub(super) remarks: Vec<Remark>,
    /// The facts that a run records.
    pub(super) contents: Contents,
}

impl Project {
    /// Whether an option is one of those that choose the files, the profiles and the variables.
    pub(super) fn takes(key: &str) -> bool {
        [FILE, ENV_FILE, PROFILE, record::RECORDED].contains(&key) || key.starts_with(VARIABLE)
    }

    /// Loads the project whose first file is `path`. Errors do not name that file unless it cannot be read.
    ///
    /// With the option [`IN_PLACE`], the services are already running, so they are neither checked nor completed.
    pub(super) fn load(path: &Path, options: &TargetOptions) -> Result<Project> {
        let text = |text: std::ffi::OsString| text.into_string().ok();
        let shell = std::env::vars_os().filter_map(|(name, value)| text(name).zip(text(value)));
        Project::load_in(shell.collect(), path, options)
    }

    fn load_in(mut shell: Values, path: &Path, options: &TargetOptions) -> Result<Project> {
        let given = options.pairs().filter_map(|(key, value)| Some((key.strip_prefix(VARIABLE)?, value)));
        shell.extend(given.map(|(name, value)| (name.to_owned(), value.to_owned())));
        if let Ok(here) = std::env::current_dir() {
            shell.entry("PWD".to_owned()).or_insert(here.to_string_lossy().into_owned());
        }
        let main = located(path)?;
        let folder = main.parent().unwrap_or(&main).to_owned();
        let mut project = Project { folder, ..Project::default() };
        let mut loader = Loader::new(main.clone(), Variables::new(shell));
        let loaded = project.read(&main, options, &mut loader);
        record::require_recorded(&loader.variables, options)?;
        project.contents = project.record(&loader.variables, options);
        let Variables { unset, incomplete, .. } = loader.variables;
        project.remarks.extend(unset.iter().map(|name| Remark::VariableUnset { name: name.clone() }));
        project.remarks.extend(incomplete.into_iter().map(|name| Remark::VariableInEnvFile { name }));
        match loaded {
            Err(error) if !unset.is_empty() => {
                Err(error.context(format!("with {} not set", text::list(&unset))))
            }
            loaded => loaded.map(|()| project),
        }
    }

    fn read(&mut self, main: &Path, options: &TargetOptions, loader: &mut Loader) -> Result<()> {
        let env_files = options.all(ENV_FILE).map(PathBuf::from).collect();
        EnvReader::add_defaults(&mut loader.variables, env_files, &self.folder)?;
        let paths = self.files(main, options, &mut loader.variables)?;
        let files = paths.iter().map(|path| loader.parse(path)).collect::<Result<Vec<_>>>()?;

        let given_name = loader.variables.get(PROJECT_NAME)?.filter(|name| !name.is_empty());
        self.name = self.choose_name(given_name.as_deref(), &files, &mut loader.variables)?;
        loader.variables.values.insert(PROJECT_NAME.to_owned(), self.name.clone());
        let mut model = loader.load(&files, &self.folder)?;

        let mut all = remove(&mut model.value, "services");
        let (mut services, active) = (Vec::new(), profiles(options, &mut loader.variables)?);
        for name in model.order {
            let service = remove(&mut all, &name);
            let own = Vec::from_iter(texts(&service["profiles"]).map(str::to_owned));
            if own.is_empty() || active.iter().any(|it| it == "*" || own.contains(it)) {
                services.push((name, service));
            } else {
                self.disabled.push((name, own));
            }
        }
        let is_started = options.last(IN_PLACE).is_none();
        if is_started {
            self.complete(&mut services, &mut model.value, loader)?;
        }
        self.top = into_map(model.value);
        self.top.retain(|key, value| key != "name" && key != "version" && !value.is_null());
        if is_started {
            references::keep_used(&mut self.top, &services, &self.name)?;
        }
        self.services = services.into_iter().map(|(name, service)| (name, into_map(service))).collect();
        loader.variables.used.retain(|name, _| name != PROJECT_NAME || given_name.is_some());
        Ok(())
    }

    /// The files to merge. For a file with a default name, they are those that `docker compose up` would find.
    fn files(&self, main: &Path, options: &TargetOptions, variables: &mut Variables) -> Result<Vec<PathBuf>> {
        let mut further =
            options.all(FILE).map(|path| located(Path::new(path))).collect::<Result<Vec<_>>>()?;
        if further.is_empty() && DEFAULT_FILES.iter().any(|name| main.ends_with(name)) {
            let listed = variables.get("COMPOSE_FILE")?.unwrap_or_default();
            let listed = Vec::from_iter(listed.split(':').map(|path| absolute(&self.folder, path)));
            if listed[0] == main {
                return Ok(listed);
            }
            further.extend(OVERRIDE_FILES.iter().map(|name| self.folder.join(name)).find(|it| it.is_file()));
        }
        further.retain(|path| path != main);
        further.insert(0, main.to_owned());
        Ok(further)
    }

    /// The first usable one of the given name, the last `name` of the files, and the name of the folder.
    fn choose_name(&self, given: Option<&str>, files: &[File], variables: &mut Variables) -> Result<String> {
        let written = files.iter().flat_map(|file| &file.documents).filter_map(yaml::Node::name).next_back();
        let written = variables.fill(written.unwrap_or_default(), &[]).context("name")?;
        variables.unset.remove(PROJECT_NAME);
        let of_folder = self.folder.file_name().unwrap_or_default().to_string_lossy();
        let names = [given.unwrap_or_default(), &written, &of_folder].map(|name| {
            let name =
                name.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c), "");
            name.trim_start_matches(['-', '_']).to_owned()
        });
        Ok(names.into_iter().find(|name| !name.is_empty()).unwrap_or("default".to_owned()))
    }

    /// Checks the enabled services and the rest of the project, and fills in their defaults.
    fn complete(&self, services: &mut [(String, Value)], top: &mut Value, loader: &mut Loader) -> Result<()> {
        let ignored = Vec::from_iter(texts(&top["x-squall"]["ignore"]).map(str::to_owned));
        schema::check(top, schema::TOP, &ignored)?;
        let profiles = BTreeSet::from_iter(self.disabled.iter().flat_map(|(_, profiles)| profiles));
        ensure!(!services.is_empty() || !profiles.is_empty(), "it has no `services`");
        ensure!(
            !services.is_empty(),
            "no service is enabled, because each has a profile: choose among {} with --profile or COMPOSE_PROFILES",
            text::list(profiles)
        );
        for (name, service) in services.iter_mut() {
            let default_image = format!("{}-{name}", self.name).to_lowercase();
            schema::check(service, schema::SERVICE, &ignored)
                .and_then(|()| service::complete(service, &default_image, loader))
                .with_context(|| format!("service {name}"))?;
        }
        references::check_dependencies(services, &self.disabled)
    }
}

/// The absolute path of a file. Links are followed to its folder, but not to the file.
fn located(path: &Path) -> Result<PathBuf> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let folder = path.metadata().and_then(|_| folder.canonicalize());
    Ok(folder
        .with_context(|| format!("reading {}", path.display()))?
        .join(path.file_name().unwrap_or_default()))
}

/// The active profiles: those of the options, or else those of `COMPOSE_PROFILES`.
fn profiles(options: &TargetOptions, variables: &mut Variables) -> Result<Vec<String>> {
    let mut lists = Vec::from_iter(options.all(PROFILE).map(str::to_owned));
    if lists.is_empty() {
        lists.extend(variables.get("COMPOSE_PROFILES")?);
    }
    Ok(lists.iter().flat_map(|list| list.split(',')).map(|name| name.trim().to_owned()).collect())
}
