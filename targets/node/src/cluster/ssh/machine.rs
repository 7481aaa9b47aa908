//! Prepares a node's machine: inspects it, copies the binary, starts the agent, and fetches the logs.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use tokio::process::Command;

use squall_base::shell::shell_quoted;

use super::diagnosis;
use super::remote::{Binary, Remote, Running};
use crate::agent::CONTROL_VARIABLE;

/// The time limit for inspecting the machine.
const LOOK_TIMEOUT: Duration = Duration::from_secs(60);
/// The time limit for copying the binary. It allows for a slow connection.
const COPY_TIMEOUT: Duration = Duration::from_secs(900);
/// The time limit for fetching logs.
const FETCH_TIMEOUT: Duration = Duration::from_secs(300);

/// A machine that can run an agent.
pub(super) struct Machine {
    pub(super) remote: Remote,
    /// squall's directory on the machine. It holds the binaries and a subdirectory for each run.
    pub(super) dir: PathBuf,
    /// The user that ssh logs in as.
    pub(super) uid: u32,
    /// The machine's address as reported by the service's `address` command, the ssh connection or `hostname -i`.
    pub(super) ip: Option<IpAddr>,
    binary: PathBuf,
}

impl Machine {
    /// Inspects a machine, and copies the binary to it unless it is already there.
    pub(super) async fn prepare(remote: Remote, binary: &Binary) -> Result<Machine> {
        let place = shell_quoted(&remote.place().to_string_lossy());
        let (name, sha256) = (binary.name(), &binary.sha256);
        let address = remote.options.service.as_ref().map_or("", |service| &service.address);
        let address = if address.is_empty() { ":".to_owned() } else { remote.filled(address) };
        let script = format!(
            r#"echo "system $(uname -s) $(uname -m)"
echo "user $(id -u)"
if [ -n "$SSH_CONNECTION" ]; then echo "connection $SSH_CONNECTION"; else
  own=$(hostname -i 2> /dev/null); echo "connection - - ${{own%% *}}"; fi
own=; for own in $({address}); do :; done; [ -z "$own" ] || echo "address $own"
d={place}/squall-$(id -u)
umask 022
mkdir -p "$d" || exit 1
[ -O "$d" ] && [ ! -L "$d" ] || {{ echo "$d belongs to someone else" >&2; exit 1; }}
echo "dir $d"
b="$d/{name}"
[ ! -x "$b" ] || [ "$(sha256sum < "$b" | cut -c1-64)" != {sha256} ] || echo "binary there"
"#
        );
        let looked = remote.run(&script, Stdio::null(), LOOK_TIMEOUT).await?;
        let told = |what: &str| {
            let lines = looked.output.lines().filter_map(|line| line.split_once(' '));
            lines.filter(|(name, _)| *name == what).map(|(_, value)| value.trim().to_owned()).next()
        };
        let system = told("system").unwrap_or_default();
        if let Some(missing) = diagnosis::of_system(&remote.name, &remote.address, &system)
            && remote.options.agent.is_none()
        {
            return Err(missing.into());
        }
        let (Some(dir), Some(uid)) = (told("dir"), told("user").and_then(|uid| uid.parse().ok())) else {
            let doing = "making a directory for squall";
            return Err(diagnosis::of_command(&remote.name, &remote.address, doing, &looked.said).into());
        };
        let connection = told("connection").unwrap_or_default();
        let ip = connection.split(' ').nth(2).and_then(|ip| ip.parse::<IpAddr>().ok());
        let ip = told("address").and_then(|ip| ip.parse().ok()).or(ip);
        let dir = PathBuf::from(dir);
        let machine =
            Machine { binary: dir.join(name), ip: ip.map(|ip| ip.to_canonical()), dir, uid, remote };
        if told("binary").is_none() {
            machine.copy(binary).await?;
        }
        Ok(machine)
    }

    async fn copy(&self, binary: &Binary) -> Result<()> {
        let (b, sha256) = (shell_quoted(&self.binary.to_string_lossy()), &binary.sha256);
        // The script reads an exact byte count, because some transports do not signal the end of input.
        let size = binary.open()?.metadata()?.len();
        // Older binaries are deleted. Any that are still running keep running after the unlink.
        let script = format!(
            r#"b={b}
t="$b.$$"
trap 'rm -f "$t"' EXIT
head -c {size} > "$t" && chmod 755 "$t" || exit 1
got=$(sha256sum < "$t" | cut -c1-64)
[ -z "$got" ] || [ "$got" = {sha256} ] || {{ echo "it arrived damaged" >&2; exit 1; }}
mv -f "$t" "$b" || exit 1
for old in "${{b%/*}}"/squall-????????????????; do [ "$old" = "$b" ] || rm -f "$old"; done
"#
        );
        let copied = self.remote.feed(&script, binary.open()?, COPY_TIMEOUT).await?;
        if !copied.status.success() {
            return Err(self.failed("copying squall", &copied.said));
        }
        Ok(())
    }

    /// Starts the agent, which takes over the input and output of the returned script.
    pub(super) async fn start_agent(&self) -> Result<Running> {
        let script = format!(
            "PATH=\"$PATH:/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/bin\"; export PATH\n\
             exec {} env {CONTROL_VARIABLE}=\"$SSH_CONNECTION\" {} agent\n",
            self.remote.sudo(),
            shell_quoted(&self.binary.to_string_lossy())
        );
        self.remote.start(&script, Stdio::piped()).await
    }

    /// The error for a step that failed on this machine, with a remedy.
    pub(super) fn failed(&self, doing: &str, said: &[String]) -> anyhow::Error {
        diagnosis::of_command(&self.remote.name, &self.remote.address, doing, said).into()
    }

    /// Copies the files in a directory on the machine to a local directory.
    pub(super) async fn fetch(&self, from: &Path, to: &Path) -> Result<()> {
        let from = shell_quoted(&from.to_string_lossy());
        // tar refuses to write to a terminal, and some `--via` commands allocate one.
        let on = if self.remote.options.via.is_some() { " | cat" } else { "" };
        let script = format!("exec {} tar -C {from} -cf - .{on}\n", self.remote.sudo());
        let fetching = async {
            let mut running = self.remote.start(&script, Stdio::null()).await?;
            let mut tar = Command::new("tar");
            tar.args(["-xf", "-", "--no-same-owner", "--no-same-permissions", "-C"]).arg(to);
            let mut tar = tar.stdin(Stdio::piped()).kill_on_drop(true).spawn().context("starting tar")?;
            let mut input = tar.stdin.take().expect("stdin should be piped");
            // If tar has exited early, its exit status reports the error.
            let _ = tokio::io::copy(&mut running.output, &mut input).await;
            drop(input);
            let (there, here) = (running.child.wait().await?, tar.wait().await?);
            if !there.success() {
                return Err(self.failed("reading the logs", &running.drain_stderr().await));
            }
            if !here.success() {
                bail!("tar ended with {here}");
            }
            Ok(())
        };
        match tokio::time::timeout(FETCH_TIMEOUT, fetching).await {
            Ok(fetched) => fetched,
            Err(_) => bail!("timed out after {} s", FETCH_TIMEOUT.as_secs()),
        }
    }
}
