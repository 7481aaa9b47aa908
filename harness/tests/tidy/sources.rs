//! Reads the Rust files of the workspace, and the product code of each crate.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// A module's path in its crate. That of the root is empty.
pub(crate) type Module = Vec<String>;

/// The modules of a crate, each with its code.
pub(crate) type Modules = BTreeMap<Module, String>;

/// The path of a file that is named relative to the workspace.
pub(crate) fn in_workspace(path: impl AsRef<Path>) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

/// All Rust files by their paths in the workspace, with their texts.
pub(crate) fn rust_files() -> BTreeMap<PathBuf, String> {
    let mut folders = [".ci", "checkers", "harness", "nemeses", "results", "targets", "workloads"]
        .map(PathBuf::from)
        .to_vec();
    let mut files = BTreeMap::new();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(in_workspace(&folder)).unwrap().map(Result::unwrap) {
            let path = folder.join(entry.file_name());
            if entry.file_type().unwrap().is_dir() && !path.ends_with("runs") && !path.ends_with("target") {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                files.insert(path, fs::read_to_string(entry.path()).unwrap());
            }
        }
    }
    files
}

/// The modules of each library, without tests and comments, by package folder. The testkit is left out.
pub(crate) fn crates() -> BTreeMap<String, Modules> {
    let roots = rust_files().into_keys().filter(|file| file.ends_with("src/lib.rs"));
    let read_crate = |root: PathBuf| {
        let (src, mut modules) = (root.parent().unwrap(), Modules::new());
        read(Module::new(), &in_workspace(src), &in_workspace(&root), &mut modules);
        (src.parent().unwrap().display().to_string(), modules)
    };
    roots.filter(|root| !root.starts_with("checkers/testkit")).map(read_crate).collect()
}

/// The statements and items of the product, each with its place: `results::hunt::cause`.
pub(crate) fn statements() -> Vec<(String, String)> {
    let mut all = Vec::new();
    for (package, modules) in crates() {
        for (module, code) in modules {
            let place = format!("{package}::{}", module.join("::"));
            let parts = code.split(";\n").flat_map(|part| part.split("\n}\n"));
            all.extend(parts.map(|part| (place.clone(), Vec::from_iter(part.split_whitespace()).join(" "))));
        }
    }
    all
}

/// Fails with the rule and with each place that breaks it.
#[track_caller]
pub(crate) fn assert_none(rule: &str, places: impl IntoIterator<Item = String>) {
    let places: Vec<String> = places.into_iter().collect();
    assert!(places.is_empty(), "{rule}:\n{}", places.join("\n"));
}

/// Reads a module and its children.
fn read(module: Module, folder: &Path, file: &Path, modules: &mut Modules) {
    let text = fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    let code = code(&text);
    for name in code.lines().filter_map(declared) {
        let own = folder.join(name);
        let file = Some(own.join("mod.rs")).filter(|file| file.exists());
        let file = file.unwrap_or_else(|| own.with_extension("rs"));
        read([&module[..], &[name.to_owned()]].concat(), &own, &file, modules);
    }
    modules.insert(module, code);
}

/// The code without comments and test code, as rustfmt lays it out.
pub(crate) fn code(text: &str) -> String {
    let (mut code, mut lines) = (String::new(), text.lines());
    while let Some(line) = lines.next() {
        if line.trim() != "#[cfg(test)]" {
            code += without_comment(line);
            code.push('\n');
            continue;
        }
        let item = lines.find(|line| !line.trim().starts_with("#[")).unwrap_or_default();
        if !item.ends_with([';', '}']) {
            let end = line.replace("#[cfg(test)]", "}");
            lines.find(|line| line.starts_with(&end));
        }
    }
    code
}

/// The name in `pub mod name;`.
fn declared(line: &str) -> Option<&str> {
    let (visibility, name) = line.trim().strip_suffix(';')?.split_once("mod ")?;
    (visibility.is_empty() || visibility.starts_with("pub")).then_some(name)
}

/// The line without its comment. Slashes that do not follow a space, as in a URL, do not start a comment.
fn without_comment(line: &str) -> &str {
    let end = if line.starts_with("//") { Some(0) } else { line.find(" //") };
    &line[..end.unwrap_or(line.len())]
}
