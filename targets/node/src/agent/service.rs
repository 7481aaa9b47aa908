//! The commands that find, stop and start a system that is already running on the node.

use std::process::{Command, Stdio};

use serde::{Deserialize, Serialize};

/// Shell commands that control a system that is already running on the node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// Prints the system's pids; their children are included too. Without this command, no fault acts on processes.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pids: String,
    /// Prints the address at which other nodes reach the system, if that differs from the machine's.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub address: String,
    /// Starts the system. Without this command, squall never kills the system.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub start: String,
    /// Stops the system through its service manager, so that it stays down.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stop: String,
    /// The folder in which `pids`, `start` and `stop` run. The default is `/`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
    /// Whether other nodes, each with its own agent, share this node's network. If so, faults act only on its
    /// processes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shares_network: bool,
}

/// Programs that run the command which follows them.
const WRAPPERS: [&str; 5] = ["exec", "env", "nice", "nohup", "setsid"];

/// Programs that read the script which follows them.
const INTERPRETERS: [&str; 3] = ["sh", "bash", "python3"];

impl Service {
    pub(super) fn folder(&self) -> &str {
        self.folder.as_deref().unwrap_or("/")
    }

    /// A shell that runs one of the service's commands.
    pub(super) fn shell(&self, command: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", command]).current_dir(self.folder()).stdin(Stdio::null());
        shell
    }

    /// A script that starts the system and can be run from any folder.
    pub(super) fn start_script(&self) -> String {
        format!("cd '{}' || exit; {}", self.folder().replace('\'', r"'\''"), self.start)
    }

    /// Checks a command's syntax and its first program without running it. Returns the reason if it is certain to fail.
    pub(super) fn flaw(&self, command: &str) -> Option<String> {
        let fails = |shell: &mut Command| !shell.output().is_ok_and(|output| output.status.success());
        if fails(Command::new("sh").args(["-n", "-c", command])) {
            return Some("sh cannot parse it".to_owned());
        }
        // Skip the program check: such a command may fall back on another program or search a different path.
        if command.contains("||") || command.contains("PATH=") {
            return None;
        }
        let is_plain = |word: &&str| {
            !word.starts_with('-') && word.chars().all(|c| c.is_alphanumeric() || "-_./=+:".contains(c))
        };
        let words = command.split([';', '&', '|', '\n']).next()?.split_whitespace().take_while(is_plain);
        let mut words = words.skip_while(|word| word.contains('=') || WRAPPERS.contains(word));
        let program = words.next()?;
        let test = match program.contains('/') {
            true => format!("test -f {program} && test -x {program}"),
            false => format!("command -v {program}"),
        };
        if fails(&mut self.shell(&test)) {
            return Some(format!("{program} is missing or not executable"));
        }
        let script = words.next().filter(|_| INTERPRETERS.contains(&program))?;
        fails(&mut self.shell(&format!("test -r {script}"))).then(|| format!("{script} is missing"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_that_cannot_run_are_found_without_running_them() {
        let service = Service::default();
        for bad in ["./up 1", "A=1 nohup ./up&", "sh up.sh", "no-such-program", "/etc", "echo 'a"] {
            assert!(service.flaw(bad).is_some(), "{bad}");
        }
        for good in ["", "false", "bin/sh -c a", "cd /a && ./up", "nothing || true", "$UP", "A='b c' true"] {
            assert_eq!(service.flaw(good), None, "{good}");
        }
    }
}
