//! User-defined suites: TOML files whose lists expand into a matrix of tests.

use std::collections::BTreeMap;
use std::fs;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::path::Path;

use anyhow::{Context as _, Result};
use squall_checkers::Unknown;
use squall_results::hunt::reports_successes;
use squall_results::{ANY_ANOMALY, Store};
use squall_targets::target::TargetOptions;
use toml::de::{DeTable, DeValue};
use toml::{Table, Value};

use super::case::{Case, redacted};
use super::names::{default_runs, make_distinct};
use super::{Options, Suite};
use crate::TestSpec;
use crate::environment::Feature;
use crate::exit::{BadArgument, Exit};
use crate::run::plan;

/// Keys that are not flags of `squall test`.
const OWN: [&str; 7] = ["name", "expect", "rule", "runs", "strict", "test", "options"];

/// Alternative keys for flags, mostly plurals that suit a list of values.
const ALIASES: [(&str, &str); 9] = [
    ("program", "test"),
    ("targets", "target"),
    ("workloads", "workload"),
    ("fault", "nemesis"),
    ("faults", "nemesis"),
    ("nemeses", "nemesis"),
    ("bugs", "bug"),
    ("seeds", "seed"),
    ("models", "model"),
];

/// Flags that the suite sets itself, or with which a test has no verdict.
const RESERVED: [&str; 5] = ["results", "json", "quiet", "dry-run", "help"];

/// Flags whose value may be a file, which is then looked up in the suite's folder.
const FILES: [&str; 4] = ["target", "schedule", "running", "test"];

/// The maximum number of tests that the lists of one table may expand into.
const MATRIX_MAX: usize = 10_000;

/// The first line of a regression test. The second quotes the finding.
pub(crate) const REGRESSION: &str = "# A regression test for `squall suite` and pytest. The finding was:";

/// One value on an axis of the matrix: its label, if the axis has several values, and its flags.
type Choice = (Option<String>, Vec<String>);

/// Reads a suite, validates each test as far as possible without a cluster, and runs the suite.
///
/// # Errors
/// [`BadArgument`], with the location of the error and how to fix it.
pub(crate) fn run(path: &Path, mut options: Options<'_>) -> Result<Exit> {
    let shown = path.display();
    let wrong = |why: String| BadArgument(format!("{shown}: {why}"));
    let text = std::fs::read_to_string(path)
        .map_err(|error| wrong(format!("{error}; squall explain suites shows how a suite is written")))?;
    let (mut cases, mut shares_cluster) = (Vec::new(), false);
    for case in parse(&text, path.parent().unwrap_or(Path::new(""))).map_err(wrong)? {
        let name = case.name.clone();
        let wrong = |error: anyhow::Error| wrong(format!("{name}: {error:#}"));
        let case = with_schedule_file(case, options.store).map_err(wrong)?;
        let case = case.parsed(options.parse).map_err(|error| wrong(error.into()))?;
        let plan = plan(options.squall, &case.spec, options.store, 0).map_err(wrong)?;
        if let Some(changed) = plan.system.changed_variables() {
            eprintln!("note     {name}: {changed}");
        }
        shares_cluster |= !plan.system.environment.has(Feature::ParallelRuns);
        cases.push(case);
    }
    if shares_cluster && options.jobs > 1 {
        eprintln!(
            "jobs     one test at a time: on a shared cluster, one test's faults would affect the others"
        );
        options.jobs = 1;
    }
    let name = path.file_stem().map_or_else(|| "suite".into(), |stem| stem.to_string_lossy().into_owned());
    Ok(super::run(&Suite { title: name.clone(), name, columns: vec!["test", "expected"], cases }, &options)?
        .1)
}

/// Moves a schedule that the suite has as a table into a file, which runs need. Its name depends only on its text.
fn with_schedule_file(mut case: Case, store: &Store) -> Result<Case> {
    if let Some(text) = &case.schedule {
        let folder = store.dir().join("suites/schedules");
        let path =
            folder.join(format!("{:016x}.toml", BuildHasherDefault::<DefaultHasher>::new().hash_one(text)));
        // Another suite may be reading it.
        let unfinished = path.with_extension(std::process::id().to_string());
        let written = fs::create_dir_all(&folder).and_then(|()| fs::write(&unfinished, text));
        written
            .and_then(|()| fs::rename(unfinished, &path))
            .with_context(|| format!("writing {}", path.display()))?;
        case.words.extend(["--schedule".to_owned(), path.display().to_string()]);
    }
    Ok(case)
}

/// The text of a suite in `folder` with one test, which must be valid in all its runs, and evaluate `rule` in each.
/// `rule` and `schedule` may be empty.
pub(crate) fn of_test(
    name: &str,
    rule: &str,
    spec: &TestSpec,
    schedule: &str,
    runs: u32,
    folder: &Path,
) -> Result<String> {
    let repeated = |value: Value| if value.is_array() { Value::Array(vec![value]) } else { value };
    let mut table = Table::from_iter([("rule".to_owned(), rule.into()), ("runs".to_owned(), runs.into())]);
    for (flag, value) in (TestSpec { options: Vec::new(), ..spec.clone() }).to_toml().parse::<Table>()? {
        let file =
            value.as_str().filter(|_| FILES.contains(&flag.as_str())).and_then(|it| seen_from(folder, it));
        table.insert(
            if flag == "test" { "program".to_owned() } else { flag },
            file.map_or(repeated(value), Into::into),
        );
    }
    let mut options = BTreeMap::<&str, Vec<&str>>::new();
    spec.options
        .iter()
        .filter_map(|it| it.split_once('='))
        .for_each(|(key, it)| options.entry(key).or_default().push(it));
    let value = |all: Vec<&str>| if let [only] = all[..] { only.into() } else { repeated(all.into()) };
    let options = Table::from_iter(options.into_iter().map(|(key, all)| (key.to_owned(), value(all))));
    table.extend((!options.is_empty()).then(|| ("options".to_owned(), options.into())));
    if !schedule.is_empty() {
        table.remove("nemesis");
        table.insert("schedule".to_owned(), schedule.parse::<Table>()?.into());
    }
    Ok(format!("name = {}\n{table}", Value::from(name)))
}

/// The relative path from a folder to a file, if both exist.
fn seen_from(folder: &Path, file: &str) -> Option<String> {
    let (folder, file) =
        (folder.canonicalize().ok()?, std::path::absolute(file).ok().filter(|it| it.is_file())?);
    let file = file.parent()?.canonicalize().ok()?.join(file.file_name()?);
    let (up, rest) =
        folder.ancestors().enumerate().find_map(|(up, it)| Some((up, file.strip_prefix(it).ok()?)))?;
    Some("../".repeat(up) + rest.to_str()?)
}

fn parse(text: &str, folder: &Path) -> Result<Vec<Case>, String> {
    let mut common: Table = text.parse().map_err(|error: toml::de::Error| error.to_string())?;
    refuse_hexadecimal_seeds(text)?;
    if let Some(rule) = quoted_rule(text, &common) {
        common.entry("rule").or_insert(rule.into());
    }
    let tests = match common.remove("test") {
        None => vec![Table::new()],
        Some(Value::Array(tests)) => {
            let table = |test| match test {
                Value::Table(test) => Ok(test),
                other => Err(format!("a test is a table, [[test]], and not {other}")),
            };
            tests.into_iter().map(table).collect::<Result<_, _>>()?
        }
        Some(_) => return Err("write [[test]], with two brackets: there may be more than one".to_owned()),
    };
    let (mut cases, mut words): (Vec<Case>, Vec<Vec<String>>) = Default::default();
    for test in tests {
        let mut all = common.clone();
        // A key of the test replaces the common one, however each is spelled.
        all.retain(|common, _| !test.keys().any(|own| own != common && flag_of(own) == flag_of(common)));
        for (key, value) in test {
            match (all.get_mut(&key), value) {
                (Some(Value::Table(options)), Value::Table(own)) if key == "options" => options.extend(own),
                (_, value) => drop(all.insert(key, value)),
            }
        }
        // Names have the paths as the suite spells them, so that they do not depend on the working directory.
        cases.extend(matrix(&all, Path::new(""))?);
        words.extend(matrix(&all, folder)?.into_iter().map(|case| case.words));
    }
    if cases.iter().all(|case| case.words.is_empty() && case.schedule.is_none()) {
        return Err("the suite has no tests: add one, such as target = \"etcd\"".to_owned());
    }
    make_distinct(&mut cases);
    Ok(cases.into_iter().zip(words).map(|(case, words)| Case { words, ..case }).collect())
}

/// The rule of a regression test that names it only in its comment, as those without the key `rule` do. The comment may
/// have shortened the name.
fn quoted_rule(text: &str, common: &Table) -> Option<String> {
    let finding = text.strip_prefix(REGRESSION)?.lines().nth(1)?;
    let (_, rest) = finding.split_once("rule \"")?;
    let quoted = rest.split(['"', '…']).next()?;
    let name = common.get("name").and_then(Value::as_str).filter(|name| name.starts_with(quoted));
    let is_reported = reports_successes(quoted) && !rest.contains("must never be reached");
    is_reported.then(|| name.unwrap_or(quoted).to_owned())
}

/// Rejects seeds with a radix prefix. A seed's digits are always read as hexadecimal, but TOML would convert `0xbeef`
/// to decimal digits.
fn refuse_hexadecimal_seeds(text: &str) -> Result<(), String> {
    fn find<'a>(table: &'a DeTable<'_>) -> Option<&'a str> {
        table.iter().find_map(|(key, value)| {
            let items = value.get_ref().as_array().map_or(std::slice::from_ref(value), |items| &items[..]);
            items.iter().find_map(|item| match item.get_ref() {
                DeValue::Table(test) if key.get_ref() == "test" => find(test),
                DeValue::Integer(seed) if flag_of(key.get_ref()) == "seed" && seed.radix() != 10 => {
                    Some(seed.as_str())
                }
                _ => None,
            })
        })
    }
    match DeTable::parse(text).ok().as_ref().and_then(|table| find(table.get_ref())) {
        Some(digits) => Err(format!("a seed is hexadecimal without a prefix: write \"{digits}\", in quotes")),
        None => Ok(()),
    }
}

/// The tests of a table: one for each combination of the values in its lists.
fn matrix(table: &Table, folder: &Path) -> Result<Vec<Case>, String> {
    let mut rows: Vec<(Vec<String>, Vec<String>)> = vec![Default::default()];
    let axes = axes(table, folder)?;
    if axes.iter().fold(1, |size: usize, choices| size.saturating_mul(choices.len())) > MATRIX_MAX {
        return Err(format!("its lists make more than {MATRIX_MAX} tests: shorten them, or use squall hunt"));
    }
    for choices in axes {
        let with = |(names, words): &(Vec<String>, Vec<String>)| {
            let join = |(name, more): &Choice| {
                (names.iter().cloned().chain(name.clone()).collect(), [&words[..], more].concat())
            };
            choices.iter().map(join).collect::<Vec<_>>()
        };
        rows = rows.iter().flat_map(with).collect();
    }
    let text = |key: &str| {
        table.get(key).map(|value| value.as_str().ok_or(format!("{key} must be a string"))).transpose()
    };
    let name = text("name")?.map(str::to_owned);
    let rule = text("rule")?.filter(|rule| !rule.is_empty()).map(str::to_owned);
    let finds = table.get("expect").map(expected_anomalies).transpose()?.unwrap_or_default();
    let runs = match table.get("runs") {
        None => default_runs(&finds),
        Some(runs) => {
            let runs = runs.as_integer().and_then(|runs| u32::try_from(runs).ok()).filter(|&runs| runs > 0);
            runs.ok_or("runs must be a positive integer")?
        }
    };
    let strict = match table.get("strict") {
        None => false,
        Some(strict) => strict.as_bool().ok_or("strict must be true or false")?,
    };
    let seeds = table.iter().find(|(key, _)| flag_of(key) == "seed");
    let seeds = seeds.and_then(|(_, seeds)| seeds.as_array()).map_or(0, Vec::len);
    let case = |(names, words): (Vec<String>, Vec<String>)| Case {
        name: match (&name, names.is_empty()) {
            (Some(name), true) => name.clone(),
            (Some(name), false) => format!("{name}: {}", names.join(", ")),
            (None, _) => name_from_flags(&words, seeds > 1),
        },
        words,
        finds: finds.clone(),
        rule: rule.clone(),
        runs,
        until_found: true,
        strict,
        schedule: table.get("schedule").and_then(Value::as_table).map(Table::to_string),
        ..Case::default()
    };
    Ok(rows.into_iter().map(case).collect())
}

/// The name of a test without a `name` key. A seed is part of it only if the table lists several.
fn name_from_flags(words: &[String], has_seeds: bool) -> String {
    let mut words = words.to_vec();
    if let Some(at) = words.iter().position(|word| word == "--seed").filter(|_| !has_seeds) {
        words.drain(at..words.len().min(at + 2));
    }
    if words.is_empty() { "defaults".to_owned() } else { redacted(&words) }
}

/// The anomalies of which at least one must be found; empty for `valid`.
fn expected_anomalies(expect: &Value) -> Result<Vec<String>, String> {
    let kinds = scalars(expect, "expect")?;
    match kinds.as_slice() {
        [] => return Err("expect is an empty list: leave it out".to_owned()),
        [word] if word == "valid" => return Ok(Vec::new()),
        [word] if word == "invalid" || word == ANY_ANOMALY => return Ok(vec![ANY_ANOMALY.to_owned()]),
        _ => {}
    }
    for kind in &kinds {
        if ["valid", "invalid", ANY_ANOMALY].contains(&kind.as_str()) {
            return Err(
                "expect is one verdict, or a list of anomalies: write a [[test]] for each verdict".to_owned()
            );
        }
        let topic = crate::explain::topic(kind);
        if topic.is_some_and(|topic| crate::explain::anomalies().any(|name| name == topic.name)) {
            continue;
        }
        if topic.is_some() || squall_checkers::registry::find_model(kind).is_ok() {
            return Err(format!("{kind} is not an anomaly: to require it, write expect = \"valid\""));
        }
        let known = ["valid", "invalid"].into_iter().chain(crate::explain::anomalies());
        return Err(Unknown::new("verdict or anomaly", kind, known).to_string());
    }
    Ok(kinds)
}

/// The flag of `squall test` that a key corresponds to.
fn flag_of(key: &str) -> String {
    let flag = key.replace('_', "-");
    ALIASES.iter().find(|(alias, _)| *alias == flag).map_or(flag, |(_, flag)| (*flag).to_owned())
}

/// The axes of the matrix: the choices for each key of a table.
fn axes(table: &Table, folder: &Path) -> Result<Vec<Vec<Choice>>, String> {
    let mut axes = Vec::new();
    for (key, value) in table.iter().filter(|(key, _)| !OWN.contains(&key.as_str())) {
        let flag = flag_of(key);
        if flag == "schedule" && value.is_table() {
            continue;
        } else if RESERVED.contains(&flag.as_str()) {
            return Err(format!("{key} cannot be set in a suite: give --{flag} to squall suite"));
        }
        if let Some(other) = table.keys().find(|other| *other != key && flag_of(other) == flag) {
            return Err(format!("{key} and {other} mean the same: keep one"));
        }
        let is_switch = value.as_array().map_or(value.is_bool(), |items| items.iter().all(Value::is_bool));
        if let Value::Table(_) = value {
            return Err(format!("{key} must not be a table; options of the target go under [options]"));
        }
        // A test accepts all the doubts of a list.
        let is_list = value.as_array().is_some_and(|items| !items.iter().any(Value::is_array));
        let value = if flag == "accept" && is_list { &Value::Array(vec![value.clone()]) } else { value };
        axes.push(choices(value, key, |text| match text {
            "true" if is_switch => vec![format!("--{flag}")],
            "false" if is_switch => Vec::new(),
            text => vec![format!("--{flag}"), beside(folder, text, FILES.contains(&flag.as_str()))],
        })?);
    }
    match table.get("options") {
        None => {}
        Some(Value::Table(options)) => {
            for (key, value) in options {
                axes.push(choices(value, key, |text| {
                    vec![
                        "--option".to_owned(),
                        format!("{key}={}", beside(folder, text, text.starts_with("./"))),
                    ]
                })?);
            }
        }
        Some(_) => return Err("options is a table: options = { design = \"raft\" }".to_owned()),
    }
    Ok(axes)
}

/// One choice for each item of a list, or a single choice for a scalar. One list inside a list repeats the flag.
fn choices(value: &Value, key: &str, words: impl Fn(&str) -> Vec<String>) -> Result<Vec<Choice>, String> {
    if let Some([together @ Value::Array(_)]) = value.as_array().map(Vec::as_slice) {
        return Ok(vec![(None, scalars(together, key)?.iter().flat_map(|text| words(text)).collect())]);
    }
    let texts = scalars(value, key)?;
    let name = |text: &str| {
        let option = format!("{key}={text}");
        let number = texts.iter().position(|other| other == text).unwrap_or(0) + 1;
        let is_secret = TargetOptions::redacted(&option) != option;
        (texts.len() > 1)
            .then(|| if is_secret { format!("{key} #{number}") } else { format!("{key} {text}") })
    };
    match texts.is_empty() {
        true => Err(format!("{key} is an empty list: leave it out")),
        false => Ok(texts.iter().map(|text| (name(text), words(text))).collect()),
    }
}

/// Converts a scalar, or a list of scalars, to strings.
fn scalars(value: &Value, key: &str) -> Result<Vec<String>, String> {
    match value {
        Value::Array(items) if items.iter().any(|item| item.is_array() || item.is_table()) => {
            Err(format!("{key} must be a string, a number, or a list of them"))
        }
        Value::Array(items) => items.iter().map(|item| Ok(scalars(item, key)?.concat())).collect(),
        Value::String(text) => Ok(vec![text.clone()]),
        Value::Table(_) => Err(format!("{key} must not be a table")),
        other => Ok(vec![other.to_string()]),
    }
}

/// If `name` may be a file (`is_file`) and exists in the suite's folder, returns its path; otherwise `name` unchanged.
fn beside(folder: &Path, name: &str, is_file: bool) -> String {
    let file = folder.join(name);
    if is_file && file.is_file() { file.display().to_string() } else { name.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cases(text: &str) -> Vec<Case> {
        parse(text, Path::new("")).unwrap()
    }

    #[test]
    fn lists_make_a_matrix_and_tests_inherit() {
        let suite = r#"
            target = "refkv"
            time-limit = "5s"
            faults = ["kill", "partition"]
            [options]
            design = ["raft", "quorum"]
            [[test]]
            workload = "set"
            [[test]]
            name = "loses writes"
            faults = "partition"
            options = { design = "primary-async" }
            sticky = true
            expect = ["lost-write", "stale-read"]
        "#;
        let cases = cases(suite);
        let words: Vec<String> = cases.iter().map(|case| case.words.join(" ")).collect();
        let set = |faults: &str, design: &str| {
            format!(
                "--nemesis {faults} --target refkv --time-limit 5s --workload set --option design={design}"
            )
        };
        assert_eq!(words[0], set("kill", "raft"));
        assert_eq!(words[3], set("partition", "quorum"));
        assert_eq!(
            words[4],
            "--nemesis partition --sticky --target refkv --time-limit 5s --option design=primary-async"
        );
        let last = &cases[4];
        assert_eq!(
            (last.name.as_str(), last.runs, last.expected().as_str()),
            ("loses writes", 3, "lost-write or stale-read")
        );
        assert_eq!((cases.len(), cases[0].runs, cases[0].expected().as_str()), (5, 1, "valid"));
    }

    #[test]
    fn test_names_show_the_differing_settings_and_are_unique() {
        let of = |text: &str| cases(text).into_iter().map(|case| case.name).collect::<Vec<_>>();
        assert_eq!(of("name = \"kv\"\nseeds = [1, \"2\"]"), ["kv: seeds 1", "kv: seeds 2"]);
        let twice = "[[test]]\nname = \"a\"\nrate = 1\n".repeat(3);
        assert_eq!(of(&twice), ["a", "a #2", "a #3"]);
    }

    #[test]
    fn a_name_does_not_depend_on_the_position_the_seed_or_the_folder() {
        let names = |text: &str| Vec::from_iter(cases(text).into_iter().map(|case| case.name));
        let mut tests = ["rate = 1", "rate = 2", "rate = 2\nexpect = \"invalid\""]
            .map(|keys| format!("[[test]]\nname = \"a\"\nnodes = 3\n{keys}\n"));
        let mut expected = ["a (--rate 1)", "a (--rate 2)", "a (--rate 2, expect invalid)"];
        assert_eq!(names(&tests.concat()), expected);
        tests.reverse();
        expected.reverse();
        assert_eq!(names(&tests.concat()), expected);

        assert_eq!(names("rate = 1\nseed = 7"), ["--rate 1"]);
        assert_eq!(names("seeds = [7, 8]"), ["--seed 7", "--seed 8"]);

        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("db.toml");
        std::fs::write(&file, "").unwrap();
        let case = parse("target = \"db.toml\"", dir.path()).unwrap().remove(0);
        assert_eq!((case.name.as_str(), Path::new(&case.words[1])), ("--target db.toml", &*file));
    }

    #[test]
    fn a_written_suite_has_the_test_that_it_was_made_from() {
        let flags =
            "--test t.py --sticky --checker a --checker b -o profile=a -o profile=b -o var.A=1 --seed 1f";
        let (spec, schedule) =
            (TestSpec::from_flags(flags.split(' ')).unwrap(), "[[step]]\nfault = \"kill\"\n");
        let [case] = &cases(&of_test("a \"b\"", "c", &spec, schedule, 2, Path::new(".")).unwrap())[..] else {
            panic!()
        };
        assert_eq!(TestSpec::from_flags(&case.words).unwrap(), spec);
        assert_eq!((&*case.name, case.runs, case.schedule.as_deref()), ("a \"b\"", 2, Some(schedule)));
        assert_eq!(case.rule.as_deref(), Some("c"));
        assert_eq!(seen_from(Path::new("src/cli"), "Cargo.toml").unwrap(), "../../Cargo.toml");
    }

    #[test]
    fn an_older_regression_test_owes_the_rule_of_its_comment() {
        for (finding, keys, rule) in [
            ("broken rule \"paid once\" after a kill", "", Some("paid once")),
            ("the rule \"paid once\" was broken at 1 s", "name = 'renamed'", Some("paid once")),
            ("broken rule \"paid once\"", "rule = ''", None),
            ("broken rule \"the assertions of pay hold\"", "", None),
            ("lost-write after a kill", "", None),
        ] {
            let text = format!("{REGRESSION}\n# {finding}\n\nrate = 1\naccept = ['errors', 'exit']\n{keys}");
            let [case] = &cases(&text)[..] else { panic!("{text}") };
            assert_eq!(case.rule.as_deref(), rule, "{text}");
        }
    }

    #[test]
    fn a_mistake_is_reported_with_its_correction() {
        for (text, says) in [
            ("", "target = \"etcd\""),
            ("target =", "TOML parse error at line 1"),
            ("[test]\ntarget = \"etcd\"", "two brackets"),
            ("target = \"etcd\"\nexpect = \"lost-wirte\"", "`lost-write`"),
            ("target = \"etcd\"\nruns = 0", "runs must be a positive integer"),
            ("expect = \"linearizable\"", "is not an anomaly"),
            ("expect = [\"valid\", \"invalid\"]", "a [[test]] for each verdict"),
            ("results = \"o\"", "give --results to squall suite"),
            ("seed = 1\nseeds = [2]", "keep one"),
            ("[[test]]\nseeds = [1, 0xbeef]", "write \"beef\", in quotes"),
            ("target = []", "target is an empty list"),
            ("target = \"etcd\"\noptions = \"a=b\"", "options is a table"),
            ("target = \"etcd\"\n[flags]\na = 1", "[options]"),
        ] {
            let error = parse(text, Path::new("")).unwrap_err();
            assert!(error.contains(says), "{text}: {error}");
        }
    }

    /// Regression: an overridden alias and a list for a boolean flag both produced command lines that did not parse.
    #[test]
    fn aliases_replace_each_other_and_switches_make_a_matrix() {
        let suite = "workloads = [\"a\", \"b\"]\n[[test]]\nworkload = \"set\"\nsticky = [true, false]";
        let words: Vec<String> = cases(suite).iter().map(|case| case.words.join(" ")).collect();
        assert_eq!(words, ["--sticky --workload set", "--workload set"]);
    }
}
