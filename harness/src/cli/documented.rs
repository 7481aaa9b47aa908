//! Tests that squall accepts every command in the documentation and the help, and that the names in each command exist.
//!
//! The reference of commands and flags is generated here:
//! `SQUALL_DOCS=write cargo test -p squall --lib cli::documented`.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::FromArgMatches as _;
use clap::error::ErrorKind;
use squall_checkers::registry::find_model;
use squall_nemeses::Setting;
use squall_refkv::catalog::{BUGS, DESIGNS};
use squall_targets::target::TargetOptions;
use squall_testkit::pages;

use super::args::{self, Cli, Command};
use super::list;
use crate::Squall;
use crate::environment::Environment;
use crate::run::usual_workload;
use crate::spec::{RECIPE, TestSpec};

/// Whether a word such as `FILE` or `RUN` is a placeholder for the reader's own value.
fn is_placeholder(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|c| c.is_ascii_uppercase())
}

fn is_file(target: &str) -> bool {
    squall_targets::systems::file::file_of(target).is_some()
}

/// Parses a command as squall does, and checks that the names in it exist.
fn understand(squall: &Squall, named: &pages::Named) -> Result<()> {
    let is_whole = !named.mentioned && named.words.last().is_none_or(|last| last != "…");
    let words = named.words.iter().map(String::as_str).filter(|word| *word != "…");
    let matches = match args::command().try_get_matches_from(std::iter::once("squall").chain(words)) {
        Ok(matches) => matches,
        Err(error) => match error.kind() {
            ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => return Ok(()),
            ErrorKind::MissingRequiredArgument | ErrorKind::InvalidValue if !is_whole => return Ok(()),
            _ => bail!("{}", error.to_string().lines().next().unwrap_or_default().to_owned()),
        },
    };
    match Cli::from_arg_matches(&matches)?.command {
        Command::Test(args) => test(squall, &args.spec()),
        Command::Hunt(args) => test(squall, &args.test.spec()),
        Command::Demo(args) => args.bug.iter().try_for_each(|name| bug(name)),
        Command::Explain { name, .. }
            if !is_placeholder(&name) && list::explained(squall, &name).is_none() =>
        {
            bail!("there is nothing to explain about {name}")
        }
        Command::Check(args) => {
            args.checkers().try_for_each(|name| or_program(squall.find_checker(name)))?;
            let mut models = args.models().filter(|name| !is_placeholder(name));
            models.try_for_each(|name| or_program(find_model(name)))?;
            Ok(args.workload.iter().try_for_each(|name| squall.find_workload(name).map(drop))?)
        }
        Command::Compare(args) => {
            let known = |name: &&String| !is_file(name) && DESIGNS.iter().all(|design| design.name != **name);
            Ok(args.systems.iter().filter(known).try_for_each(|name| squall.find_target(name).map(drop))?)
        }
        Command::Doctor(args) => {
            let target = args.target.iter().filter(|name| !is_file(name));
            target.into_iter().try_for_each(|name| squall.find_target(name).map(drop))?;
            let setting = Setting::of(None, 5, Duration::from_secs(1));
            args.nemesis.iter().try_for_each(|list| squall.schedule_of_list(list, &setting).map(drop))
        }
        _ => Ok(()),
    }
}

/// Accepts a built-in name, and the reader's own program.
fn or_program<T>(found: Result<T, squall_checkers::Unknown>) -> Result<(), squall_checkers::Unknown> {
    found.err().filter(|unknown| !crate::programs::is_program(unknown)).map_or(Ok(()), Err)
}

fn bug(name: &str) -> Result<()> {
    let known = is_placeholder(name) || BUGS.iter().any(|bug| bug.name == name);
    if known { Ok(()) } else { bail!("there is no bug {name}") }
}

/// Checks that the target, its options, the faults, the bugs and the model exist, and that the target's clients support
/// the workload.
fn test(squall: &Squall, spec: &TestSpec) -> Result<()> {
    spec.bugs.iter().try_for_each(|name| bug(name))?;
    if let Some(model) = spec.model.as_ref().filter(|model| !is_placeholder(model)) {
        or_program(squall_checkers::Judge::new(Vec::new()).promised(Some(model)))?;
    }
    // The reader's own target files and running systems cannot be looked up.
    let target = match is_file(&spec.target) || spec.running.is_some() || is_placeholder(&spec.target) {
        true => None,
        false => Some(squall.make_target(&spec.target, &TargetOptions::parse(&spec.options)?)?.1),
    };
    let op_sets = target.as_ref().map(|target| target.op_sets().to_vec()).unwrap_or_default();
    let workload = spec.workload.clone().unwrap_or_else(|| usual_workload(squall, &spec.bugs, &op_sets));
    let workload = squall.find_workload_for(&workload, &op_sets)?;
    if target.is_some() && !op_sets.contains(&workload.op_set) {
        bail!("clients of {} do not know the op set {}", spec.target, workload.op_set);
    }
    let Some(list) = spec.faults.list().filter(|&list| list != RECIPE) else { return Ok(()) };
    let nodes = Environment::new(&spec.environment)?.names().len();
    let setting = Setting::of(target.as_deref(), nodes, spec.interval);
    squall.schedule_of_list(list, &setting).map(drop)
}

#[test]
fn every_command_that_the_documentation_names_is_one() {
    let squall = Squall::new();
    let named = pages::commands();
    assert!(named.len() > 100, "only {} commands were found", named.len());
    let mistake = |named: &pages::Named| {
        let error = understand(&squall, named).err()?;
        Some(format!("{}: squall {}: {error:#}", named.at, named.words.join(" ")))
    };
    let wrong: Vec<String> = named.iter().filter_map(mistake).collect();
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// The spelling of an argument, such as `-t, --target <NAME>`.
fn spelling(arg: &clap::Arg) -> String {
    let name = arg.get_value_names().and_then(|names| names.first()).map(|name| name.to_string());
    let value = format!("<{}>", name.unwrap_or_else(|| arg.get_id().as_str().to_uppercase()));
    let Some(long) = arg.get_long() else { return value };
    let short = arg.get_short().map(|short| format!("-{short}, ")).unwrap_or_default();
    if arg.get_action().takes_values() {
        format!("{short}--{long} {value}")
    } else {
        format!("{short}--{long}")
    }
}

/// The help of an argument on one line, with its choices and its default.
fn description(arg: &clap::Arg) -> String {
    let help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
    let mut text = help.split_whitespace().collect::<Vec<_>>().join(" ").trim_end_matches('.').to_owned();
    if arg.get_action().takes_values() {
        let choices = arg.get_possible_values().into_iter().filter(|choice| !choice.is_hide_set());
        let choices: Vec<String> = choices.map(|choice| format!("`{}`", choice.get_name())).collect();
        // A spelling such as `<yes|no>` already lists the choices.
        if !choices.is_empty() && !spelling(arg).contains('|') {
            text = format!("{text}. One of {}", choices.join(", "));
        }
        // The help of such an argument may name its default itself.
        if let Some(default) = arg.get_default_values().first().filter(|_| !text.contains(" by default")) {
            text = format!("{text}. Default: `{}`", default.to_string_lossy());
        }
    }
    text
}

/// The sections of a command and of its subcommands. Arguments that are described in `of_test` are only named.
fn sections(command: &clap::Command, path: &str, of_test: &[&clap::Arg]) -> String {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    let mut text = format!("\n## {path}\n\n{}.\n", about.trim_end_matches('.'));
    let (mut items, mut shared) = (String::new(), Vec::new());
    for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
        if path != "squall test" && of_test.iter().any(|other| item(other) == item(arg)) {
            shared.push(name(arg));
        } else {
            items += &item(arg);
        }
    }
    if !items.is_empty() {
        text = format!("{text}\n{items}");
    }
    let others: Vec<String> =
        of_test.iter().map(|arg| name(arg)).filter(|name| !shared.contains(name)).collect();
    if others.len() < shared.len() {
        text = format!(
            "{text}\nThe flags of [squall test](#squall-test) apply too, except {}.\n",
            others.join(", ")
        );
    } else if !shared.is_empty() {
        text = format!("{text}\nAs in [squall test](#squall-test): {}.\n", shared.join(", "));
    }
    for sub in command.get_subcommands().filter(|sub| !sub.is_hide_set()) {
        text += &sections(sub, &format!("{path} {}", sub.get_name()), of_test);
    }
    text
}

fn name(arg: &clap::Arg) -> String {
    format!("`{}`", arg.get_long().map_or_else(|| spelling(arg), |long| format!("--{long}")))
}

fn item(arg: &clap::Arg) -> String {
    format!("- `{}`: {}.\n", spelling(arg), description(arg))
}

#[test]
fn the_reference_has_every_command_and_flag() {
    const HEAD: &str = "# Commands and flags\n\n\
        This page is generated from the definitions of the command line. Each command's `--help` also has examples.\n\
        Most flags can be set by [an environment variable or in a file](../guide/CI.md#other-ci-systems).\n";
    let command = args::command();
    let test = command.find_subcommand("test").expect("the command `test`");
    let of_test: Vec<_> = test.get_arguments().filter(|arg| !arg.is_hide_set()).collect();
    let made = format!("{HEAD}{}", sections(&command, "squall", &of_test));
    pages::assert_generated("reference/COMMANDS.md", &made, "-p squall --lib cli::documented");
}

/// The name that a heading has in a link, as GitHub makes it.
fn anchor(heading: &str) -> String {
    let letters = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = letters.chars().filter(|c| c.is_alphanumeric() || [' ', '-', '_'].contains(c));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

#[test]
fn every_link_leads_somewhere_and_the_index_lists_every_page() {
    let read = |path: &Path| fs::read_to_string(path).unwrap_or_default();
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
    let index = read(&docs.join("SUMMARY.md"));
    for page in pages::pages() {
        let text = read(&page);
        for link in text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            let (file, part) = link.split_once('#').unwrap_or((link, ""));
            if file.contains("://") {
                continue;
            }
            let path = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            let has =
                |part: &str| read(&path).lines().any(|line| line.starts_with('#') && anchor(line) == part);
            assert!(path.exists() && (part.is_empty() || has(part)), "{}: {link}", page.display());
        }
        if let Ok(name) = page.strip_prefix(&docs) {
            let name = name.display().to_string();
            assert!(name == "SUMMARY.md" || index.contains(&format!("({name})")), "SUMMARY.md lacks {name}");
        }
    }
}

#[test]
fn every_example_of_the_help_is_a_command() {
    let squall = Squall::new();
    let mut seen = 0;
    let mut commands = vec![args::command()];
    while let Some(command) = commands.pop() {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        // Two or more spaces separate an example from its description.
        let examples = help.lines().filter_map(|line| line.trim().split("  ").next());
        for example in examples.filter(|line| line.starts_with("squall ")) {
            for named in &pages::parts(example, command.get_name()) {
                seen += 1;
                understand(&squall, named).unwrap_or_else(|error| panic!("{example}: {error:#}"));
            }
        }
        commands.extend(command.get_subcommands().cloned());
    }
    assert!(seen > 50, "{seen}");
}

#[test]
fn commands_are_extracted_from_markdown_and_validated() {
    let text = "Use `squall list bugs`, not `bash`.\n```toml\nsquall = 1\n```\n```console\n$ squall test -o 'a b' \
        \\\n    -n kill  # why\n\
                made\n$ cat x | squall check - > y; squall runs\n```\n";
    let words: Vec<String> = pages::commands_of("P.md", text)
        .iter()
        .map(|named| format!("{} {:?}", named.at, named.words))
        .collect();
    let expected = [
        r#"P.md:1 ["list", "bugs"]"#,
        r#"P.md:7 ["test", "-o", "a b", "-n", "kill"]"#,
        r#"P.md:9 ["check", "-"]"#,
        r#"P.md:9 ["runs"]"#,
    ];
    assert_eq!(words, expected);
    for wrong in
        ["squall test -n kil", "squall tset", "squall demo --bug stale", "squall test -o desing=raft"]
    {
        assert!(understand(&Squall::new(), &pages::parts(wrong, "")[0]).is_err(), "{wrong}");
    }
}
