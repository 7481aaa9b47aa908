//! An iptables chain that is removed when its owner is dropped.

use std::io::Write as _;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};
use squall_node::agent::ControlPath;

/// The iptables program for each IP version, and whether that version is IPv4.
pub(super) const VERSIONS: [(&str, bool); 2] = [("iptables", true), ("ip6tables", false)];

/// A custom chain in the IPv4 and IPv6 filter tables, and a rule that jumps to it. Both are removed on drop.
///
/// Neighbour discovery is always allowed, like ARP: otherwise a one-way IPv6 fault would soon affect both directions.
/// Traffic from the controller to this agent is allowed too.
pub(super) struct Chain {
    name: &'static str,
    /// The built-in chain, followed by the matches that select the packets for this chain.
    hook: &'static [&'static str],
}

impl Chain {
    /// Creates an empty chain that no packet traverses yet.
    pub(super) fn open(name: &'static str, hook: &'static [&'static str]) -> Result<Chain> {
        let chain = Chain { name, hook };
        // If this fails halfway, dropping `chain` removes the part that was created.
        chain.set(|_| Vec::new())?;
        Ok(chain)
    }

    /// Removes a chain left behind by a killed agent. Returns whether there was one.
    pub(super) fn sweep(name: &'static str, hook: &'static [&'static str]) -> bool {
        let chain = Chain { name, hook };
        let was_there = chain.remove();
        std::mem::forget(chain);
        was_there
    }

    fn remove(&self) -> bool {
        let mut was_there = false;
        for (program, _) in VERSIONS {
            while self.call(program, "-D").is_ok() {}
            let act = |act: &str| run(program, &["-w", "5", act, self.name], "").is_ok();
            act("-F");
            was_there |= act("-X");
        }
        was_there
    }

    /// Replaces the chain's rules, in one transaction per IP version. `rules` is called with `true` for IPv4 and
    /// returns the text after `-A chain` of each rule.
    pub(super) fn set(&self, rules: impl Fn(bool) -> Vec<String>) -> Result<()> {
        let name = self.name;
        for (program, v4) in VERSIONS {
            let mut table = format!("*filter\n:{name} - [0:0]\n");
            if !v4 {
                for kind in ["neighbour-solicitation", "neighbour-advertisement"] {
                    table += &format!("-A {name} -p icmpv6 --icmpv6-type {kind} -j RETURN\n");
                }
            }
            if let Some(ControlPath { from, from_port, to_port }) = ControlPath::own() {
                if from.is_ipv4() == v4 {
                    table += &format!(
                        "-A {name} -s {from} -p tcp --sport {from_port} --dport {to_port} -j RETURN\n"
                    );
                }
                // Allows the replies of other nodes to a controller that runs on this node.
                table += &format!("-A {name} -p tcp --sport {to_port} -j RETURN\n");
            }
            for rule in rules(v4) {
                table += &format!("-A {name} {rule}\n");
            }
            table += "COMMIT\n";
            run(&format!("{program}-restore"), &["-w", "5", "--noflush"], &table)?;
        }
        Ok(())
    }

    /// Adds or removes the rule that sends packets through the chain.
    pub(super) fn engage(&self, on: bool) -> Result<()> {
        for (program, _) in VERSIONS {
            let is_on = self.call(program, "-C").is_ok();
            if is_on != on {
                self.call(program, if on { "-I" } else { "-D" })?;
            }
        }
        Ok(())
    }

    fn call(&self, program: &str, act: &str) -> Result<String> {
        run(program, &[&["-w", "5", act], self.hook, &["-j", self.name]].concat(), "")
    }

    /// The rules of both IP versions in `iptables -S` format, with `-c PACKETS BYTES`.
    pub(super) fn rules(&self) -> Result<Vec<String>> {
        let mut rules = Vec::new();
        for (program, _) in VERSIONS {
            let listing = run(program, &["-w", "5", "-v", "-S", self.name], "")?;
            rules.extend(listing.lines().map(str::to_owned));
        }
        Ok(rules)
    }
}

impl Drop for Chain {
    fn drop(&mut self) {
        self.remove();
    }
}

/// A program has exited with a failure status.
#[derive(Debug)]
pub(super) struct Failed {
    command: String,
    pub(super) stderr: String,
}

impl std::fmt::Display for Failed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.command, self.stderr)
    }
}

/// Runs a program to its end and returns what it printed.
pub(super) fn run(program: &str, args: &[&str], input: &str) -> Result<String> {
    let mut child = Command::new(program)
        .args(args)
        .env("LC_ALL", "C")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot run {program}"))?;
    // A program that exits without reading its input reports the reason on standard error.
    let _ = child.stdin.take().expect("piped").write_all(input.as_bytes());
    let output = child.wait_with_output()?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        bail!(Failed { command: format!("{program} {}", args.join(" ")), stderr: said.trim().to_owned() });
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
