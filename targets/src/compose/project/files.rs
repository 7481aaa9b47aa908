//! Combines the files of a compose project: those that are given, and those that `include` and `extends` name.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};
use squall_history::Unknown;

use super::env_file::EnvReader;
use super::limits::{self, Budget, DEPTH_MAX, SERVICES_MAX};
use super::long_syntax::{self, make_absolute};
use super::merge::{merge, reset};
use super::values::{absolute, entries, items, remove, set_default, texts, visit};
use super::variables::Variables;
use super::yaml::{self, Model, Node};

/// The top-level keys that `include` imports.
const IMPORTED: [&str; 6] = ["configs", "models", "networks", "secrets", "services", "volumes"];

/// A parsed file.
pub(super) struct File {
    path: PathBuf,
    pub(super) documents: Vec<Node>,
}

pub(super) struct Loader {
    pub(super) variables: Variables,
    pub(super) budget: Budget,
    /// The first file of the project, which errors need not name.
    main: PathBuf,
    /// The files that are being loaded, each included by the one before.
    including: Vec<PathBuf>,
    /// The files that `extends` has named since the variables last changed.
    bases: BTreeMap<PathBuf, Rc<Model>>,
}

impl Loader {
    pub(super) fn new(main: PathBuf, variables: Variables) -> Loader {
        Loader { variables, budget: Budget::default(), main, including: Vec::new(), bases: BTreeMap::new() }
    }

    pub(super) fn parse(&mut self, path: &Path) -> Result<File> {
        let documents = yaml::parse(&limits::read(path)?, &mut self.budget);
        Ok(File { documents: self.naming(path, documents)?, path: path.to_owned() })
    }

    /// Merges files whose paths are relative to `folder`.
    pub(super) fn load(&mut self, files: &[File], folder: &Path) -> Result<Model> {
        let mut merged = Model { value: json!({}), ..Model::default() };
        for file in files {
            let identity = file.path.canonicalize()?;
            ensure!(!self.including.contains(&identity), "{} includes itself", file.path.display());
            ensure!(
                self.including.len() < DEPTH_MAX,
                "`include` is nested more than {DEPTH_MAX} levels deep"
            );
            self.including.push(identity);
            for document in &file.documents {
                let model = self.expanded(document, &file.path, folder);
                merged.add(self.naming(&file.path, model)?)?;
            }
            self.including.pop();
        }
        self.resolve_in_scope(&mut merged.value, folder)?;
        Ok(merged)
    }

    /// Adds the name of a file to an error.
    fn naming<T>(&self, path: &Path, result: Result<T>) -> Result<T> {
        if path == self.main { result } else { result.with_context(|| path.display().to_string()) }
    }

    /// A document in long syntax.
    fn model(&mut self, document: &Node, path: &Path, folder: &Path) -> Result<Model> {
        let mut model = document.interpolate(&mut self.variables)?;
        ensure!(model.order.len() <= SERVICES_MAX, "it has more than {SERVICES_MAX} services");
        long_syntax::rewrite(&mut model.value, folder, &mut self.budget)?;
        if let Some(own) = path.parent().filter(|&own| Some(own) != self.main.parent()) {
            visit(&mut model.value, "services.*.image", &mut |image| {
                if image.as_str().is_some_and(|it| it.starts_with('.')) {
                    make_absolute(image, own)
                } else {
                    Ok(())
                }
            })?;
        }
        Ok(model)
    }

    /// A document with its `include` and `extends` applied.
    fn expanded(&mut self, document: &Node, path: &Path, folder: &Path) -> Result<Model> {
        let mut own = self.model(document, path, folder)?;
        let mut model = Model { value: json!({}), ..Model::default() };
        for entry in items(&remove(&mut own.value, "include")) {
            let mut included = self.include(entry, folder).context("include")?;
            included.value =
                IMPORTED.into_iter().map(|key| (key, remove(&mut included.value, key))).collect();
            model.add(Model { resets: Vec::new(), ..included })?;
        }
        model.add(own)?;
        let mut extended = Vec::new();
        for (name, _) in entries(&model.value["services"]).filter(|(_, it)| !it["extends"].is_null()) {
            let service = self.service(&model, path, name, &mut Vec::new());
            extended.push((name.clone(), service.with_context(|| format!("service {name}: extends"))?));
        }
        for (name, service) in extended {
            model.value["services"][name] = service;
        }
        Ok(model)
    }

    /// Loads an entry of `include`, which is a project with its own folder and its own defaults for variables.
    fn include(&mut self, entry: &Value, folder: &Path) -> Result<Model> {
        let paths = |value: &Value| Vec::from_iter(texts(value).map(|path| absolute(folder, path)));
        if let Some(remote) = texts(entry.get("path").unwrap_or(entry)).find(|it| it.contains("://")) {
            bail!("{remote} is not a file: download it, and include the copy");
        }
        let files = paths(entry.get("path").unwrap_or(entry));
        let first = files.first().and_then(|file| file.parent()).context("an entry has no `path`")?;
        let own_folder = paths(&entry["project_directory"]).pop().unwrap_or(first.to_owned());

        let outer = (self.variables.values.clone(), std::mem::take(&mut self.bases));
        EnvReader::add_defaults(&mut self.variables, paths(&entry["env_file"]), &own_folder)?;
        let files = files.iter().map(|path| self.parse(path)).collect::<Result<Vec<_>>>()?;
        let model = self.load(&files, &own_folder)?;
        (self.variables.values, self.bases) = outer;
        Ok(model)
    }

    /// A service merged into the services that it extends. `chain` holds the services that extend it.
    fn service(
        &mut self,
        model: &Model,
        path: &Path,
        name: &str,
        chain: &mut Vec<(PathBuf, String)>,
    ) -> Result<Value> {
        let services = &model.value["services"];
        let unknown = || Unknown::new("service", name, entries(services).map(|(name, _)| name.as_str()));
        let mut own = self.naming(path, services.get(name).cloned().ok_or_else(|| unknown().into()))?;
        self.budget.add(&own)?;
        let extends = remove(&mut own, "extends");
        if extends.is_null() {
            return Ok(own);
        }
        let link = (path.canonicalize()?, name.to_owned());
        ensure!(!chain.contains(&link), "the service {name} extends itself");
        ensure!(chain.len() < DEPTH_MAX, "it is nested more than {DEPTH_MAX} levels deep");
        chain.push(link);
        let other = extends["service"].as_str().context("it names no `service`")?;
        let mut base = match extends["file"].as_str().map(Path::new) {
            Some(file) => self.base(file).and_then(|model| self.service(&model, file, other, chain))?,
            None => self.service(model, path, other, chain)?,
        };
        for path in model.resets.iter().filter(|path| path.len() > 2 && path[..2] == ["services", name]) {
            reset(&mut base, &path[2..]);
        }
        merge(&mut base, own, &["services", name]);
        Ok(base)
    }

    /// A file that `extends` names.
    fn base(&mut self, path: &Path) -> Result<Rc<Model>> {
        if !self.bases.contains_key(path) {
            let mut merged = Model::default();
            for document in self.parse(path)?.documents {
                let model = self.model(&document, path, path.parent().unwrap_or(path));
                merged.add(self.naming(path, model)?)?;
            }
            self.bases.insert(path.to_owned(), Rc::new(merged));
        }
        Ok(self.bases[path].clone())
    }

    /// Fills in what depends on the folder and the variables of a project, which may be an included one.
    fn resolve_in_scope(&mut self, project: &mut Value, folder: &Path) -> Result<()> {
        visit(project, "services.*.build", &mut |build| {
            set_default(build, "context", folder.to_string_lossy());
            Ok(())
        })?;
        for path in ["environment", "build.args", "post_start.*.environment", "pre_start.*.environment"] {
            visit(project, &format!("services.*.{path}"), &mut |values| {
                for (name, value) in
                    values.as_object_mut().into_iter().flatten().filter(|(_, it)| it.is_null())
                {
                    *value = self.variables.get(name)?.into();
                }
                Ok(())
            })?;
        }
        for kind in ["configs", "secrets"] {
            visit(project, &format!("{kind}.*"), &mut |source| {
                let Some(name) = source["environment"].as_str().map(str::to_owned) else { return Ok(()) };
                if let Some(content) = self.variables.get(&name)? {
                    remove(source, "environment");
                    source["content"] = content.into();
                }
                self.variables.of_secrets.extend((kind == "secrets").then_some(name));
                Ok(())
            })?;
        }
        Ok(())
    }
}

impl Model {
    /// Merges a later document into this one.
    fn add(&mut self, later: Model) -> Result<()> {
        later.resets.iter().for_each(|path| reset(&mut self.value, path));
        merge(&mut self.value, later.value, &[]);
        self.resets.extend(later.resets);
        let new = Vec::from_iter(later.order.into_iter().filter(|name| !self.order.contains(name)));
        self.order.extend(new);
        self.order.retain(|name| self.value["services"].get(name).is_some());
        ensure!(self.order.len() <= SERVICES_MAX, "it has more than {SERVICES_MAX} services");
        Ok(())
    }
}
