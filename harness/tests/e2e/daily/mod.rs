//! squall in a team's own tests: scenarios in pytest, existing suites as the load, and outside services.

mod invisible;
mod outside;
mod packages;
mod sabotage;
mod scenarios;
mod suites;

use std::process::Command;

use crate::squall::{Folder, SQUALL, Said, ended};

/// A folder with the example, and with the `squall` that a [`shell`] finds.
fn checkout() -> Folder {
    let folder = Folder::new();
    folder.own_squall();
    sh(&folder, "squall new example").code(0);
    folder
}

/// A shell of an ordinary user.
fn shell(folder: &Folder, script: &str) -> Command {
    let mut shell = folder.unprivileged("sh");
    shell.args(["-ec", &format!("PATH=$PWD:$PWD/.venv/bin:$PATH\n{script}")]).env("HOME", folder.path());
    shell.env_remove("XDG_CACHE_HOME");
    shell
}

fn sh(folder: &Folder, script: &str) -> Said {
    unwrapped(ended(&mut shell(folder, script)))
}

/// The output without the line breaks of wrapped sentences.
fn unwrapped(said: Said) -> Said {
    Said { stdout: Vec::from_iter(said.stdout.split_whitespace()).join(" "), ..said }
}

/// Runs a script as the user of the tests, with the repository in `$CLONE` and the binary in `$SQUALL`.
fn prepare(folder: &Folder, script: &str) -> Said {
    let mut shell = folder.command("sh");
    ended(shell.args(["-ec", script]).env("CLONE", squall_testkit::workspace()).env("SQUALL", SQUALL))
}

/// The first example in this language on a page of the manual.
fn example(page: &str, language: &str) -> String {
    let page = crate::guide::page(page);
    page.split_once(&format!("```{language}\n"))
        .and_then(|(_, rest)| rest.split_once("```"))
        .unwrap()
        .0
        .to_owned()
}
