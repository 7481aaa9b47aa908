//! Turns the error output of ssh, the node's shell or sudo into a diagnosis and a remedy.

use std::env::consts::ARCH;

use squall_base::shell::shell_quoted;

use super::SshAddress;
use crate::cluster::Unavailable;

/// Explains why ssh, or the command of `--via`, failed. `ssh` is the command that a user would type to log in.
pub(super) fn of_ssh(
    node: &str,
    address: &SshAddress,
    ssh: &str,
    is_via: bool,
    said: &[String],
) -> Unavailable {
    let mut line = said.last().map_or("ssh exited without a message", String::as_str);
    let has = |words: &[&str]| said.iter().any(|line| words.iter().any(|word| line.contains(word)));
    if is_via {
        let what = format!("{node} ({address}): `{ssh} sh` does not start a shell there ({line})");
        return Unavailable::new(what, format!("correct --via: `{ssh} sh -c true` must work"));
    }
    let (what, remedy) = if has(&["IDENTIFICATION HAS CHANGED"]) {
        (
            "its host key has changed",
            format!(
                "make sure that it is the right machine, then remove the old key: ssh-keygen -R {}",
                known_as(address)
            ),
        )
    } else if has(&["Host key verification failed", "No ED25519 host key is known", "host key is known for"])
    {
        ("its host key is not known", format!("log in once by hand ({ssh}) and accept its key"))
    } else if let Some(open) = said.iter().find(|line| line.contains("are too open")) {
        line = open;
        ("ssh refuses a key that other users can read", "chmod 600 it".to_owned())
    } else if has(&["Permission denied"]) {
        (
            "the ssh login was denied",
            format!(
                "make `{ssh} -o BatchMode=yes true` work: with the right user (USER@HOST), and a key \
                 without a password or in an agent"
            ),
        )
    } else if has(&["Could not resolve hostname"]) {
        (
            "its host name cannot be resolved",
            format!("correct it, or add it to ~/.ssh/config or /etc/hosts: `{ssh}` must work"),
        )
    } else if has(&["Bad owner or permissions", "Bad configuration option", "command-line", "terminating, "])
    {
        (
            "ssh's configuration is wrong",
            "correct it: in --ssh-option, in --ssh-config, or in ~/.ssh/config".to_owned(),
        )
    } else if has(&["Connection refused"]) {
        (
            "it cannot be reached",
            format!("check that sshd listens on that port (set another with HOST:PORT): `{ssh}` must work"),
        )
    } else {
        ("it cannot be reached", format!("check that it is up and that `{ssh}` works"))
    };
    Unavailable::new(format!("{node} ({address}): {what} (ssh: {line})"), remedy)
}

/// The name of the machine as it appears in known_hosts.
fn known_as(address: &SshAddress) -> String {
    let host = address.host();
    match address.port {
        Some(port) if port != 22 => shell_quoted(&format!("[{host}]:{port}")),
        _ => host.to_owned(),
    }
}

/// Reports a node whose OS or architecture does not match this binary. `system` is the output of `uname -s -m`.
pub(super) fn of_system(node: &str, address: &SshAddress, system: &str) -> Option<Unavailable> {
    let same = match system.split_once(' ') {
        Some(("Linux", machine)) => match machine {
            "amd64" => "x86_64",
            "arm64" => "aarch64",
            "i386" | "i486" | "i586" | "i686" => "x86",
            other => other,
        },
        _ => {
            let what = format!("{node} ({address}) runs {system}, and agents run on Linux only");
            return Some(Unavailable::new(what, "use a Linux machine"));
        }
    };
    (same != ARCH).then(|| {
        Unavailable::new(
            format!("{node} ({address}) is a {same} machine, and this squall is built for {ARCH}"),
            format!("pass a binary that is built for {same} with --agent FILE, or use {ARCH} nodes"),
        )
    })
}

/// The messages with which sudo denies access. The first five come from sudo, the others from sudo-rs.
const SUDO_REFUSALS: [&str; 9] = [
    "password is required",
    "a terminal is required",
    "may not run",
    "not in the sudoers",
    "not allowed to execute",
    "I'm afraid I can't do that",
    "authentication is required",
    "Interaction is required",
    "Authentication required",
];

/// Explains a command that failed on the node while the binary was copied or the agent was started.
pub(super) fn of_command(node: &str, address: &SshAddress, doing: &str, said: &[String]) -> Unavailable {
    let line = said.last().map_or("no error message", String::as_str);
    let has = |words: &[&str]| said.iter().any(|line| words.iter().any(|word| line.contains(word)));
    let remedy = if has(&["No space left", "Disk quota exceeded"]) {
        "make room there, or choose another place with --ssh-dir"
    } else if has(&["must have a tty"]) {
        "take `requiretty` out of sudoers there, or log in as root: --nodes root@…"
    } else if has(&SUDO_REFUSALS) {
        "let that user run sudo without a password, for every command (in sudoers: USER ALL=(root) NOPASSWD: \
         ALL), or log in as root: --nodes root@…"
    } else if has(&["sudo: not found", "sudo: command not found"]) {
        "install sudo there, or log in as root: --nodes root@…"
    } else if has(&["GLIBC_", "cannot execute: required file not found", "libgcc_s"]) {
        "its C library is incompatible: pass a squall binary that is built on the node's system, or a \
         static one, with --agent FILE"
    } else if has(&["Exec format error", "cannot execute binary file", "syntax error"]) {
        "pass a squall binary that is built for that machine with --agent FILE"
    } else if has(&["Permission denied", "Read-only file system", "cannot execute"]) {
        "choose a place with --ssh-dir that may be written to and is not mounted noexec"
    } else {
        "investigate on that machine"
    };
    Unavailable::new(format!("{node} ({address}): {doing} failed ({line})"), remedy)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::SshOptions;
    use super::*;
    use crate::cluster::ssh::remote::Remote;

    #[test]
    fn a_machine_with_another_os_or_architecture_is_detected() {
        let address: SshAddress = "db1".parse().unwrap();
        let of = |system: &str| of_system("n1", &address, system).map(|missing| missing.what);
        assert_eq!(of(&format!("Linux {ARCH}")), None);
        assert!(of("Linux riscv64").unwrap().contains("n1 (db1) is a riscv64 machine"));
        assert!(of("FreeBSD amd64").unwrap().contains("runs FreeBSD amd64"));
    }

    #[test]
    fn the_remedy_matches_the_ssh_error() {
        let address: SshAddress = "root@db1:2222".parse().unwrap();
        let config = Some("my config".into());
        let options = SshOptions { config, ..SshOptions::new(vec![address.clone()]) };
        let remote =
            Remote { name: "n1".to_owned(), address: address.clone(), options: Arc::new(options.into()) };
        let ssh = |line: &str| remote.diagnose(&[line.to_owned(), "the end".to_owned()]).to_string();
        assert!(ssh("Host key verification failed.").contains("accept its key"));
        assert!(ssh("root@db1: Permission denied (publickey).").contains("BatchMode"));
        assert!(ssh("ssh: connect to host db1 port 2222: Connection refused").contains("HOST:PORT"));
        assert!(ssh("Permissions 0644 for '/key' are too open.").contains("chmod 600"));
        // The suggested command must include the user's ssh options, or it would test a different connection.
        assert!(ssh("Connection timed out").contains("`ssh -F 'my config' -p 2222 root@db1` works"));
        assert!(ssh("REMOTE HOST IDENTIFICATION HAS CHANGED!").contains("-R '[db1]:2222'"));
        let on = |line: &str| of_command("n1", &address, "copying", &[line.to_owned()]).remedy;
        assert!(on("cat: write error: No space left on device").contains("--ssh-dir"));
        assert!(on("sudo: a password is required").contains("without a password"));
        assert!(on("sudo: interactive authentication is required").contains("without a password"));
        assert!(on("sudo: I'm sorry me. I'm afraid I can't do that").contains("without a password"));
        assert!(on("sudo: sorry, you must have a tty to run sudo").contains("requiretty"));
        assert!(on("sh: 1: exec: /tmp/x: Permission denied").contains("noexec"));
        assert!(on("/x: /lib/libc.so.6: version `GLIBC_2.38' not found").contains("--agent"));
    }
}
