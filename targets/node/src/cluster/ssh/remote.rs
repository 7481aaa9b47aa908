//! Commands on a node, through the user's own ssh.

use std::fs::File;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::{Child, ChildStdout, Command};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use squall_base::shell::shell_quoted;

use super::said::StderrTail;
use super::{Access, SshAddress, SshOptions, diagnosis};
use crate::cluster::Unavailable;

/// How long to wait for a node's first output, including the time that ssh takes to connect.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for the remaining error output of a command that has exited.
const SAID_TIMEOUT: Duration = Duration::from_secs(1);
/// The marker that every script prints first. Any output before it comes from the login shell or from a failed ssh.
const BEGIN: &str = "squall-begin";

/// A node's machine.
#[derive(Clone)]
pub(super) struct Remote {
    pub(super) name: String,
    pub(super) address: SshAddress,
    pub(super) options: Arc<Access>,
}

/// A script that has started.
pub(super) struct Running {
    pub(super) child: Child,
    pub(super) output: BufReader<ChildStdout>,
    pub(super) said: StderrTail,
    /// The task that reads standard error. It ends when all writers have closed the stream.
    pub(super) listening: JoinHandle<()>,
}

/// A script that has ended.
pub(super) struct Ended {
    pub(super) status: ExitStatus,
    pub(super) output: String,
    pub(super) said: Vec<String>,
}

impl Remote {
    /// Starts a POSIX shell script on the node, whatever the user's login shell is.
    ///
    /// # Errors
    /// [`Unavailable`](crate::cluster::Unavailable) with the error output of ssh, if the node cannot be reached.
    pub(super) async fn start(&self, script: &str, input: Stdio) -> Result<Running> {
        let mut child =
            self.ssh(script).stdin(input).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().map_err(
                |error| match &self.options.via {
                    Some(via) => {
                        Unavailable::new(format!("`{via}` cannot be started here: {error}"), "correct --via")
                    }
                    None => Unavailable::new(
                        format!("ssh cannot be started here: {error}"),
                        "install openssh-client",
                    ),
                },
            )?;
        let said = StderrTail::default();
        let listening = said.listen(child.stderr.take().expect("stderr should be piped"));
        let mut running = Running {
            output: BufReader::new(child.stdout.take().expect("stdout should be piped")),
            child,
            said,
            listening,
        };
        match timeout(BEGIN_TIMEOUT, running.begins()).await {
            Ok(Ok(None)) => Ok(running),
            Ok(Ok(Some(shell))) => {
                let mut said = running.drain_stderr().await;
                said.extend(shell.filter(|_| said.is_empty()));
                Err(self.diagnose(&said).into())
            }
            Ok(Err(error)) => Err(error).with_context(|| format!("{}: reading the output of ssh", self.name)),
            Err(_) => {
                let seconds = BEGIN_TIMEOUT.as_secs();
                let mut said = running.said.lines();
                said.push(format!("no answer within {seconds} s"));
                Err(self.diagnose(&said).into())
            }
        }
    }

    /// Explains from the output of ssh why the node cannot be reached.
    pub(super) fn diagnose(&self, said: &[String]) -> Unavailable {
        diagnosis::of_ssh(&self.name, &self.address, &self.by_hand(), self.options.via.is_some(), said)
    }

    /// Fills in a service command for this node: `{node}` is the node's destination, and `{id}` is its number.
    pub(super) fn filled(&self, command: &str) -> String {
        command
            .replace("{node}", &self.address.destination)
            .replace("{id}", self.name.trim_start_matches('n'))
    }

    /// Removes the squall binaries that were copied to the node, and their folder if nothing else is in it.
    pub(super) async fn remove_programs(&self) {
        let place = shell_quoted(&self.place().to_string_lossy());
        let script = format!(
            "d={place}/squall-$(id -u); rm -f \"$d\"/squall-????????????????; rmdir \"$d/runs\" \"$d\" 2> /dev/null\n"
        );
        // Errors are ignored: nothing was copied to a node that cannot be reached.
        let _ = self.run(&script, Stdio::null(), BEGIN_TIMEOUT).await;
    }

    /// Runs a script to its end.
    pub(super) async fn run(&self, script: &str, input: Stdio, within: Duration) -> Result<Ended> {
        let running = self.start(script, input).await?;
        self.end(running, within).await
    }

    /// Runs a script with this file as its input. The file is sent only after the script has started, because some
    /// transports would echo it back before then.
    pub(super) async fn feed(&self, script: &str, file: File, within: Duration) -> Result<Ended> {
        let mut running = self.start(script, Stdio::piped()).await?;
        let mut input = running.child.stdin.take().expect("stdin should be piped");
        let mut file = tokio::fs::File::from_std(file);
        // A write error is ignored: a script that exits early reports its own error.
        let feeding = async move { drop(tokio::io::copy(&mut file, &mut input).await) };
        let (_, ended) = tokio::join!(timeout(within, feeding), self.end(running, within));
        ended
    }

    async fn end(&self, mut running: Running, within: Duration) -> Result<Ended> {
        let mut output = String::new();
        let ending = async {
            running.output.read_to_string(&mut output).await?;
            running.child.wait().await
        };
        match timeout(within, ending).await {
            Ok(status) => Ok(Ended { status: status?, output, said: running.drain_stderr().await }),
            Err(_) => bail!("{} ({}): timed out after {} s", self.name, self.address, within.as_secs()),
        }
    }

    /// A command prefix that runs the command as root if `--sudo` was given.
    pub(super) fn sudo(&self) -> &'static str {
        // The root user does not need sudo.
        if self.options.sudo { "$([ \"$(id -u)\" = 0 ] || echo 'sudo -n --')" } else { "" }
    }

    /// The command that a user would type to log in to the node in the same way.
    pub(super) fn by_hand(&self) -> String {
        if let Some(via) = &self.options.via {
            return via
                .words(&self.address)
                .iter()
                .map(|word| shell_quoted(word))
                .collect::<Vec<_>>()
                .join(" ");
        }
        let SshOptions { config, options, .. } = &self.options.ssh;
        let mut words = vec!["ssh".to_owned()];
        words.extend(config.iter().flat_map(|path| ["-F".to_owned(), path.to_string_lossy().into_owned()]));
        words.extend(options.iter().flat_map(|option| ["-o".to_owned(), option.clone()]));
        words.extend(self.address.port.iter().flat_map(|port| ["-p".to_owned(), port.to_string()]));
        words.push(self.address.destination.clone());
        words.iter().map(|word| shell_quoted(word)).collect::<Vec<_>>().join(" ")
    }

    fn ssh(&self, script: &str) -> Command {
        if let Some(via) = &self.options.via {
            return via.command(&self.address, &format!("echo {BEGIN}\n{script}"));
        }
        let mut command = Command::new("ssh");
        command.arg("-T");
        if let Some(config) = &self.options.config {
            command.arg("-F").arg(config);
        }
        // ssh uses the first value of each option, so the user's options go before ours.
        let ours = [
            "BatchMode=yes",
            "ConnectTimeout=10",
            "ServerAliveInterval=5",
            "ServerAliveCountMax=3",
            "ClearAllForwardings=yes",
            // Do not share a connection with the user's own ssh sessions: it would end with them,
            // and ignore our options.
            "ControlMaster=no",
            "ControlPath=none",
            "RemoteCommand=none",
            "LogLevel=ERROR",
        ];
        let options = self.options.options.iter().map(String::as_str).chain(ours);
        options.for_each(|option| {
            command.args(["-o", option]);
        });
        if let Some(port) = self.address.port {
            command.arg("-p").arg(port.to_string());
        }
        let script = format!("echo {BEGIN}\n{script}");
        command.arg("--").arg(&self.address.destination).arg(for_any_shell(&script));
        // Keep Ctrl-C from reaching ssh: the controller still needs the connection to heal the node.
        command.process_group(0).kill_on_drop(false);
        command
    }

    /// The directory on the node under which runs and binaries are stored.
    pub(super) fn place(&self) -> PathBuf {
        self.options.dir.clone()
    }
}

impl Running {
    /// Reads up to the `BEGIN` marker and returns `None`. If the output ends first, returns its last line, if any.
    async fn begins(&mut self) -> std::io::Result<Option<Option<String>>> {
        let mut last = None;
        let mut line = Vec::new();
        while self.output.read_until(b'\n', &mut line).await? > 0 {
            let text = String::from_utf8_lossy(&line).trim().to_owned();
            if text.ends_with(BEGIN) {
                return Ok(None);
            }
            last = Some(text).filter(|text| !text.is_empty()).or(last);
            line.clear();
        }
        Ok(Some(last))
    }

    /// Waits briefly for the rest of the exited script's error output, and returns its last lines.
    pub(super) async fn drain_stderr(self) -> Vec<String> {
        let _ = timeout(SAID_TIMEOUT, self.listening).await;
        self.said.lines()
    }
}

/// A command line that runs a POSIX shell script under any login shell: sh, fish, csh and others. These shells treat
/// only a few characters differently inside single quotes (csh allows no newline, fish has escapes), so such characters
/// are escaped, and `printf` restores them on the node.
fn for_any_shell(script: &str) -> String {
    let mut escaped = String::new();
    for byte in script.bytes() {
        match byte {
            b'\'' | b'"' | b'\\' | b'$' | b'`' | b'!' => escaped += &format!("\\0{byte:03o}"),
            b' '..=b'~' => escaped.push(byte.into()),
            _ => escaped += &format!("\\0{byte:03o}"),
        }
    }
    format!(r#"exec sh -c 'eval "$(printf %b "{escaped}")"'"#)
}

/// The program that is copied to the nodes.
pub(super) struct Binary {
    path: PathBuf,
    /// The binary's SHA-256 hash, in hexadecimal.
    pub(super) sha256: String,
}

impl Binary {
    /// Hashes the given binary, or the running one if none is given.
    pub(super) async fn find(given: Option<&PathBuf>) -> Result<Binary> {
        let path = given.cloned().unwrap_or_else(|| "/proc/self/exe".into());
        let file = File::open(&path).with_context(|| format!("opening {}", path.display()))?;
        let output = Command::new("sha256sum").stdin(file).output().await.context("running sha256sum")?;
        let sha256: String = String::from_utf8_lossy(&output.stdout).chars().take(64).collect();
        if sha256.len() != 64 || !sha256.chars().all(|c| c.is_ascii_hexdigit()) {
            bail!("sha256sum says {:?}", String::from_utf8_lossy(&output.stdout));
        }
        Ok(Binary { path, sha256 })
    }

    /// The binary's file name on a node.
    pub(super) fn name(&self) -> String {
        format!("squall-{}", &self.sha256[..16])
    }

    pub(super) fn open(&self) -> Result<File> {
        File::open(&self.path).with_context(|| format!("opening {}", self.path.display()))
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn bourne_shells_run_a_script_as_it_is_written() {
        run_a_script_as_it_is_written(&["sh", "bash", "dash"]);
    }

    #[test]
    fn fish_and_c_shells_run_a_script_as_it_is_written() {
        run_a_script_as_it_is_written(&["fish", "tcsh", "csh"]);
    }

    #[test]
    fn rarer_shells_run_a_script_as_it_is_written() {
        run_a_script_as_it_is_written(&["zsh", "ksh", "busybox"]);
    }

    fn run_a_script_as_it_is_written(shells: &[&str]) {
        let script = r#"# A comment isn't a quote.
a='it'\''s \\ and $HOME !x'
printf '%s|' "$a" "$(echo 'a\nb' | wc -l)" `echo 100%` é '~' {a,b} "^" \
    end
"#;
        let expected = r"it's \\ and $HOME !x|";
        for &shell in shells.iter().filter(|shell| squall_testkit::has(&[shell])) {
            let mut command = Command::new(shell);
            if shell == "busybox" {
                command.arg("sh");
            }
            let output = command.arg("-c").arg(for_any_shell(script)).output().unwrap();
            let (said, error) = (output.stdout, String::from_utf8_lossy(&output.stderr));
            let said = String::from_utf8_lossy(&said);
            assert!(
                said.starts_with(expected) && said.ends_with("|100%|é|~|{a,b}|^|end|"),
                "{shell}: {said} {error}"
            );
        }
    }
}
