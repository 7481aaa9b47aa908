//! Modules that use each other in a circle cannot be read, tested or moved one by one.
//!
//! The paths in the code tell who uses whom: those that begin with `crate`, `super`, `self` or the name of a child.
//! What a module imports from another is that one's. Test code does not count, and a module may use what its own
//! parents define.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// A module's path in its crate. That of the root is empty.
type Module = Vec<String>;

/// The modules of a crate, each with its code.
type Modules = BTreeMap<Module, String>;

/// Circles that a later change removes: the package, why they are there, and the modules.
const KNOWN: &[(&str, &str, &str)] = &[
    (
        "squall-refkv",
        "each is a part of what `Node` does",
        "designs::raft::client designs::raft::lease designs::raft::membership designs::raft::milestone \
         designs::raft::node designs::raft::read_index designs::raft::replication designs::raft::transfer",
    ),
    (
        "squall-targets",
        "an error of ssh is explained by asking the machine",
        "cluster::ssh::remote cluster::ssh::trouble",
    ),
];

#[test]
fn no_modules_use_each_other_in_a_circle() {
    let mut known: Vec<(&str, BTreeSet<String>)> = KNOWN
        .iter()
        .map(|(package, _, modules)| (*package, modules.split(' ').map(str::to_owned).collect()))
        .collect();
    let mut wrong = Vec::new();
    for package in super::packages() {
        let name = package["name"].as_str().expect("a name");
        if !name.starts_with("squall") {
            continue;
        }
        let folder = PathBuf::from(package["manifest_path"].as_str().expect("a path")).with_file_name("src");
        let root = ["lib.rs", "main.rs"].map(|root| folder.join(root)).into_iter().find(|root| root.exists());
        let mut modules = Modules::new();
        read(Module::new(), &folder, &root.expect("a root"), &mut modules);
        for circle in circles(&modules) {
            let is_it =
                |(package, known): &(&str, BTreeSet<String>)| *package == name && !known.is_disjoint(&circle);
            let before = known.iter().position(is_it).map(|at| known.remove(at).1).unwrap_or_default();
            let (new, gone) = (&circle - &before, &before - &circle);
            if !new.is_empty() {
                wrong.push(format!(
                    "{name}: {new:?} are in a circle of modules that use each other: {circle:?}"
                ));
            }
            if !gone.is_empty() {
                wrong.push(format!("{name}: {gone:?} are in no circle any more: remove them from KNOWN"));
            }
        }
    }
    wrong.extend(
        known.iter().map(|(name, circle)| format!("{name}: {circle:?} is gone: remove it from KNOWN")),
    );
    assert!(
        wrong.is_empty(),
        "{}\nMove what modules share into one that uses none of them.",
        wrong.join("\n")
    );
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
fn code(text: &str) -> String {
    let (mut code, mut lines) = (String::new(), text.lines());
    while let Some(line) = lines.next() {
        if line.trim() != "#[cfg(test)]" {
            code += line.split("//").next().unwrap_or_default();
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

/// The paths of a tree such as `a::{b, c::d}`, and what follows it.
fn tree(mut text: &str) -> (Vec<Module>, &str) {
    let mut path = Module::new();
    loop {
        text = text.trim_start();
        if let Some(mut rest) = text.strip_prefix('{') {
            let mut paths = Vec::new();
            while let Some(c) = rest.trim_start().chars().next().filter(|&c| c != '}') {
                if c == ',' {
                    rest = &rest.trim_start()[1..];
                    continue;
                }
                let (inner, after) = tree(rest);
                paths.extend(inner.into_iter().map(|inner| [&path[..], &inner[..]].concat()));
                rest = after.trim_start_matches(|c| c != ',' && c != '}');
            }
            return (paths, rest.trim_start().strip_prefix('}').unwrap_or_default());
        }
        let end = text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
        path.extend(Some(&text[..end]).filter(|name| *name != "self" || path.is_empty()).map(str::to_owned));
        match text[end..].strip_prefix("::") {
            Some(rest) => text = rest,
            None => return (vec![path], &text[end..]),
        }
    }
}

/// Who uses whom in a crate.
struct Uses<'a> {
    modules: &'a Modules,
    /// What a module imports, by its name there.
    imports: BTreeMap<(&'a Module, String), Module>,
}

impl<'a> Uses<'a> {
    fn new(modules: &'a Modules) -> Uses<'a> {
        let mut uses = Uses { modules, imports: BTreeMap::new() };
        for (module, code) in modules {
            let statements = code.match_indices("use ").filter(|&(at, _)| {
                let before = code[..at].rsplit('\n').next().unwrap_or_default().trim();
                before.is_empty() || before.starts_with("pub")
            });
            for path in statements.flat_map(|(at, text)| tree(&code[at + text.len()..]).0) {
                if let (Some(name), Some(full)) = (path.last().cloned(), uses.absolute(module, &path)) {
                    uses.imports.insert((module, name), full);
                }
            }
        }
        uses
    }

    /// A path from the root of the crate, if it is one of the crate.
    fn absolute(&self, module: &Module, path: &[String]) -> Option<Module> {
        let (first, rest) = path.split_first()?;
        let parent = &module[..module.len().saturating_sub(1)];
        match first.as_str() {
            "crate" => Some(rest.to_vec()),
            "self" => Some([module, rest].concat()),
            "super" if rest.first().is_some_and(|next| next == "super") => {
                self.absolute(&parent.to_vec(), rest)
            }
            "super" => Some([parent, rest].concat()),
            _ => {
                Some([module, path].concat()).filter(|path| self.modules.contains_key(&path[..=module.len()]))
            }
        }
    }

    /// The module that defines what a path leads to.
    fn home(&self, path: &[String], imports_max: usize) -> &'a Module {
        let is_module = |&length: &usize| self.modules.contains_key(&path[..length]);
        let length = (0..=path.len()).rev().find(is_module).expect("the root");
        let (module, _) = self.modules.get_key_value(&path[..length]).expect("found above");
        let imported = path.get(length).and_then(|name| self.imports.get(&(module, name.clone())));
        match imported.filter(|_| imports_max > 0) {
            Some(full) => self.home(&[&full[..], &path[length + 1..]].concat(), imports_max - 1),
            None => module,
        }
    }

    /// The modules that one uses, but for its parents.
    fn of(&self, module: &Module) -> BTreeSet<&'a Module> {
        let code = &self.modules[module];
        let children = self
            .modules
            .keys()
            .filter(|other| other.split_last().is_some_and(|(_, parent)| parent == module));
        let names =
            children.filter_map(|child| child.last().map(String::as_str)).chain(["crate", "super", "self"]);
        let is_part = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
        let begins = names.flat_map(|name| {
            code.match_indices(name).filter(move |(at, _)| {
                code[at + name.len()..].starts_with("::") && !code[..*at].ends_with(is_part)
            })
        });
        let paths = begins.flat_map(|(at, _)| tree(&code[at..]).0);
        let homes = paths.filter_map(|path| Some(self.home(&self.absolute(module, &path)?, 8)));
        homes.filter(|home| !module.starts_with(home)).collect()
    }
}

/// The circles of some modules.
fn circles(modules: &Modules) -> BTreeSet<BTreeSet<String>> {
    let uses = Uses::new(modules);
    let direct: BTreeMap<&Module, BTreeSet<&Module>> =
        modules.keys().map(|module| (module, uses.of(module))).collect();
    let all = |module: &Module| {
        let (mut seen, mut next) = (BTreeSet::new(), direct[module].clone());
        while let Some(module) = next.pop_first() {
            if seen.insert(module) {
                next.extend(&direct[module]);
            }
        }
        seen
    };
    let all: BTreeMap<&Module, BTreeSet<&Module>> =
        modules.keys().map(|module| (module, all(module))).collect();
    let circle = |module: &Module| -> BTreeSet<String> {
        let back = all[module].iter().filter(|other| all[*other].contains(module));
        back.map(|other| other.join("::")).collect()
    };
    modules.keys().map(circle).filter(|circle| !circle.is_empty()).collect()
}

#[test]
fn a_circle_is_found_whatever_way_it_takes() {
    let found = |modules: &[(&str, &str)]| {
        let path = |name: &str| name.split("::").filter(|part| !part.is_empty()).map(str::to_owned).collect();
        let found = circles(&modules.iter().map(|(name, text)| (path(name), code(text))).collect());
        found.into_iter().map(|circle| Vec::from_iter(circle).join(" ")).collect::<Vec<_>>()
    };
    let direct = [("", ""), ("a", "use crate::b::{C, D};\n"), ("b", "fn f() { super::a::g() }\n")];
    assert_eq!(found(&direct), ["a b"]);
    let by_the_root =
        [("", "pub use a::A;\npub use b::B;\n"), ("a", "use crate::B;\n"), ("b", "use crate::{A};\n")];
    assert_eq!(found(&by_the_root), ["a b"]);
    let siblings =
        [("", ""), ("a", "use self::b::B;"), ("a::b", "use super::c::C;"), ("a::c", "use super::{b::B};")];
    assert_eq!(found(&siblings), ["a::b a::c"]);
    let of_a_parent = [("", ""), ("a", "use self::b::B;\nstruct A;"), ("a::b", "use super::A;")];
    assert!(found(&of_a_parent).is_empty());
    let in_tests = "fn f() {}\n#[cfg(test)]\nmod tests {\n    use crate::a::A;\n}\n";
    let one_way = [("", ""), ("a", "// crate::c\nuse crate::b::B;"), ("b", in_tests), ("c", "use crate::a;")];
    assert!(found(&one_way).is_empty());
}
