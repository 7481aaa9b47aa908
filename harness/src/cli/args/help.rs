//! The layout of the help: commands under headings, and no flag where it has no effect.

use clap::{Arg, Command};

use crate::exit::Exit;

/// A command, with the general flags that have no effect on it.
type Listed = (&'static str, &'static [&'static str]);

/// The commands that the help lists, under their headings.
#[rustfmt::skip]
const COMMANDS: [(&str, &[Listed]); 5] = [
    ("Test a system", &[("demo", &[]), ("test", &[]), ("hunt", &[]), ("suite", &[]), ("compare", &[])]),
    ("Understand a finding", &[
        ("rerun", &[]), ("shrink", &[]), ("logs", QUIET), ("ops", QUIET), ("points", QUIET), ("up", QUIET),
        ("shell", NO_OUTPUT), ("exec", NO_OUTPUT), ("fault", QUIET), ("port", NO_OUTPUT), ("explain", ALL),
    ]),
    ("Histories", &[("check", QUIET), ("export", NO_OUTPUT)]),
    ("Results", &[("runs", QUIET), ("report", NO_OUTPUT), ("serve", NO_OUTPUT), ("known", QUIET), ("merge", QUIET)]),
    ("Set-up", &[
        ("doctor", &[]), ("list", &["results", "quiet"]), ("new", NO_OUTPUT), ("client", QUIET), ("heal", NO_OUTPUT),
        ("completions", ALL), ("man", ALL),
    ]),
];
const QUIET: &[&str] = &["quiet"];
const NO_OUTPUT: &[&str] = &["json", "quiet"];
const ALL: &[&str] = &["results", "json", "quiet"];

/// Lays out the help. A general flag that is hidden from a command is still accepted there.
pub(super) fn arrange(command: Command) -> Command {
    let variables = "Most flags can also be set by a variable, such as --time-limit by SQUALL_TIME_LIMIT.";
    let command = command.clone().help_template(template(&command));
    let command = without_variables(command.after_help(format!("{}\n\n{variables}", Exit::HELP)));
    let listed = COMMANDS.iter().flat_map(|(_, commands)| *commands);
    listed.enumerate().fold(command, |command, (at, (name, idle))| {
        let idle = command.get_arguments().filter(|arg| idle.contains(&arg.get_id().as_str()));
        let hidden = Vec::<Arg>::from_iter(idle.map(|arg| arg.clone().hide(true)));
        command.mut_subcommand(name, |sub| sub.args(hidden).display_order(at))
    })
}

/// The template of `squall --help`. clap itself lists all commands under one heading.
fn template(command: &Command) -> String {
    let (header, literal) = (command.get_styles().get_header(), command.get_styles().get_literal());
    let mut text = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, commands) in COMMANDS {
        text += &format!("\n{header}{heading}:{header:#}\n");
        for (name, _) in commands {
            let about =
                command.find_subcommand(name).and_then(Command::get_about).expect("a described command");
            text += &format!("  {literal}{name:<12}{literal:#} {about}\n");
        }
    }
    text + &format!("\n{header}{}:{header:#}\n{{options}}{{after-help}}", super::GENERAL)
}

/// Hides the environment variables in the help: they would make up a third of it, and their names all follow one rule.
fn without_variables(command: Command) -> Command {
    command.mut_args(|arg| arg.hide_env(true)).mut_subcommands(without_variables)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_under_one_heading_on_one_line() {
        let command = super::super::command();
        let shown = command.get_subcommands().filter(|sub| !sub.is_hide_set());
        let mut shown = Vec::from_iter(shown.map(Command::get_name));
        let mut listed = Vec::from_iter(COMMANDS.iter().flat_map(|group| group.1).map(|(name, _)| *name));
        shown.sort_unstable();
        listed.sort_unstable();
        assert_eq!(shown, listed);
        let help = command.clone().render_help().to_string();
        let commands = help.lines().take_while(|line| !line.starts_with(super::super::GENERAL));
        assert_eq!(commands.skip(1).find(|line| line.chars().count() > 80), None);
    }

    #[test]
    fn a_command_with_many_flags_has_them_under_headings() {
        for sub in super::super::command().get_subcommands().filter(|sub| !sub.is_hide_set()) {
            let flags = sub.get_opts().filter(|arg| !arg.is_hide_set() && arg.get_help_heading().is_none());
            assert!(flags.count() <= 7, "group the flags of {}", sub.get_name());
        }
    }
}
