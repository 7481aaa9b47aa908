//! Forbids import cycles: modules and folders in a cycle cannot be read, tested or moved separately.
//!
//! Imports are the paths that begin with `crate`, `super`, `self` or the name of a child; a re-export counts for the
//! module that defines the item. A folder imports whatever its modules import. Test code does not count, and a module
//! may use what its own parents define.

use std::collections::{BTreeMap, BTreeSet};

use crate::sources::{Module, Modules, assert_none, code, crates};

#[test]
fn no_modules_or_folders_import_each_other_in_a_circle() {
    let mut found = Vec::new();
    for (folder, modules) in crates() {
        let imports = imports(&modules);
        for circle in circles(&modules) {
            let inside =
                imports.iter().filter(|((from, to), _)| circle.contains(from) && circle.contains(to));
            let examples: String = inside.map(|(_, example)| format!("\n    {example}")).collect();
            found.push(format!("{folder}: {circle:?}{examples}"));
        }
    }
    assert_none("Move the shared items into a module that imports none of these", found);
}

#[test]
fn only_the_command_line_imports_the_command_line() {
    let harness = &crates()["harness"];
    assert!(harness.contains_key(&vec!["cli".to_owned()]));
    let into_cli = imports(harness).into_iter().filter(|((_, to), _)| to == "cli");
    assert_none("Move the imported item out of cli/", into_cli.map(|(_, example)| example));
}

/// Parses a `use` tree such as `a::{b, c::d}`. Returns its paths and the remaining text.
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

/// The dependencies between the modules of a crate.
struct Uses<'a> {
    modules: &'a Modules,
    /// The imports of each module, by their local names.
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

    /// Resolves a path used in `module` to one from the crate root. `None` if it refers to another crate.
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

    /// The module that defines the item at this path.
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

    /// The modules that `module` uses, apart from its own ancestors.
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

/// The pairs of sibling modules of which the first imports the second, descendants included, each with an example.
fn imports(modules: &Modules) -> BTreeMap<(String, String), String> {
    let (uses, mut pairs) = (Uses::new(modules), BTreeMap::new());
    for from in modules.keys() {
        for to in uses.of(from) {
            let Some(depth) = from.iter().zip(to).position(|(from, to)| from != to) else { continue };
            let example = format!("{} imports {}", from.join("::"), to.join("::"));
            pairs.entry((from[..=depth].join("::"), to[..=depth].join("::"))).or_insert(example);
        }
    }
    pairs
}

/// The sets of sibling modules in which each reaches every other by imports.
fn circles(modules: &Modules) -> BTreeSet<BTreeSet<String>> {
    let imports = imports(modules);
    let reached = |start: &String| {
        let (mut seen, mut next) = (BTreeSet::new(), vec![start.clone()]);
        while let Some(module) = next.pop() {
            let imported = imports.keys().filter(|(from, _)| *from == module).map(|(_, to)| to);
            next.extend(imported.filter(|to| seen.insert(*to)).cloned());
        }
        seen
    };
    let reached: BTreeMap<_, _> = imports.keys().map(|(from, _)| (from, reached(from))).collect();
    let circle = |module: &&String| -> BTreeSet<String> {
        let leads_back = |other: &&&String| reached.get(*other).is_some_and(|all| all.contains(module));
        reached[module].iter().filter(leads_back).map(ToString::to_string).collect()
    };
    reached.keys().map(circle).filter(|circle| !circle.is_empty()).collect()
}

#[test]
fn an_import_cycle_is_found_along_any_path() {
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
    let folders =
        [("", ""), ("a", ""), ("a::x", "use crate::b::B;"), ("a::y", ""), ("b", "use crate::a::y::Y;")];
    assert_eq!(found(&folders), ["a b"]);
    let of_a_parent = [("", ""), ("a", "use self::b::B;\nstruct A;"), ("a::b", "use super::A;")];
    assert!(found(&of_a_parent).is_empty());
    let in_tests = "fn f() {}\n#[cfg(test)]\nmod tests {\n    use crate::a::A;\n}\n";
    let one_way = [("", ""), ("a", "// crate::c\nuse crate::b::B;"), ("b", in_tests), ("c", "use crate::a;")];
    assert!(found(&one_way).is_empty());
}
