//! Cuts links with nftables, through a resident `nft -i`.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use squall_node::agent::ControlPath;

use super::{At, CutOptions, Filter, Pair};
use crate::chain::run;

/// The table on a node, with its family.
const AT_NODE: &str = "inet squall";
const ANSWER: Duration = Duration::from_secs(5);
/// A command without side effects that always prints one line, which marks the end of the preceding output.
const MARK: (&str, &str) = ("describe mark", "datatype mark ");

/// A resident `nft -i` that owns one table with a set of (source, destination) pairs for each IP version.
///
/// The table has `flags owner`: only the process that created it can change it, and the kernel removes it when that
/// process exits. `nft` exits when its standard input closes, so nothing outlives the agent. Without that flag (before
/// Linux 5.12 or nft 1.0), the agent or a later [sweep](Nft::sweep) removes the table.
///
/// Neighbour discovery is always allowed, like ARP: otherwise a one-way IPv6 cut would soon affect both directions.
/// Traffic from the controller to this agent is allowed too.
pub(super) struct Nft {
    child: Child,
    stdin: ChildStdin,
    lines: Receiver<String>,
    table: &'static str,
    /// The kernel removes the table when `nft` ends.
    is_owner: bool,
    /// The commands that add the drop rules for the pairs in the sets.
    rules: String,
}

impl Nft {
    pub(super) fn open(at: At) -> Result<Nft> {
        let (table, hook) = match at {
            At::Switch => ("bridge squall", "forward"),
            At::Node => (AT_NODE, "input"),
        };
        let mut nft = Nft::start(table)?;
        let make = format!(
            "add set {table} cut4 {{ type ipv4_addr . ipv4_addr; counter; }}; \
             add set {table} cut6 {{ type ipv6_addr . ipv6_addr; counter; }}; \
             add chain {table} cuts {{ type filter hook {hook} priority 0; }}"
        );
        if let Err(error) = nft.ask(&format!("add table {table} {{ flags owner; }}; {make}")) {
            nft.is_owner = false;
            // Another agent may have left a table behind.
            let empty = format!("add table {table}; delete table {table}; add table {table}");
            nft.ask(&format!("{empty}; {make}")).map_err(|_| error)?;
            nft.counts()?;
        }
        Ok(nft)
    }

    /// Whether the kernel removes the table when the `nft` process exits, for whatever reason.
    pub(super) fn is_owner(&self) -> bool {
        self.is_owner
    }

    /// Removes the table that a killed agent left on a node. Returns whether there was one.
    pub(super) fn sweep() -> bool {
        delete(AT_NODE)
    }

    fn start(table: &'static str) -> Result<Nft> {
        let (output, input) = std::io::pipe()?;
        let mut child = Command::new("nft")
            .arg("-i")
            // Otherwise `nft` writes a command history to the user's home directory.
            .env("HOME", "/dev/null")
            .env("LC_ALL", "C")
            .stdin(Stdio::piped())
            .stdout(input.try_clone()?)
            .stderr(input)
            .spawn()
            .context("cannot run it")?;
        let stdin = child.stdin.take().expect("piped");
        let (sender, lines) = channel();
        thread::spawn(move || {
            BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Ok(Nft { child, stdin, lines, table, is_owner: true, rules: String::new() })
    }

    /// Checks that set counters work: kernels before Linux 5.7 accept them but do not count.
    fn counts(&mut self) -> Result<()> {
        let (table, any) = (self.table, "0.0.0.1 . 0.0.0.1");
        self.ask(&format!("add element {table} cut4 {{ {any} }}"))?;
        self.read()?;
        self.ask(&format!("delete element {table} cut4 {{ {any} }}")).map(drop)
    }

    /// Sends one line of commands, which `nft` runs as one transaction, and returns the output.
    fn ask(&mut self, line: &str) -> Result<String> {
        // A write fails when nft has ended; the reason is in what it printed.
        let written = writeln!(self.stdin, "{line}\n{}", MARK.0);
        let mut printed = String::new();
        loop {
            match self.lines.recv_timeout(ANSWER) {
                Ok(line) if line.contains(MARK.1) => break,
                Ok(line) => printed.extend([line.as_str(), "\n"]),
                Err(RecvTimeoutError::Timeout) => bail!("no answer within {} s: {printed}", ANSWER.as_secs()),
                Err(RecvTimeoutError::Disconnected) => return Err(anyhow!("it ended. {}", printed.trim())),
            }
        }
        written?;
        match printed.lines().find(|line| line.contains("Error: ")) {
            Some(error) => bail!("{error} in: {line}"),
            None => Ok(printed),
        }
    }
}

impl Filter for Nft {
    fn program(&self) -> &'static str {
        "nft"
    }

    fn set(&mut self, pairs: &[Pair], how: &CutOptions) -> Result<()> {
        let table = self.table;
        self.rules = rules(table, how);
        let flush = format!("flush chain {table} cuts; flush set {table} cut4; flush set {table} cut6");
        let mut line = flush + &self.rules;
        for (set, v4) in [("cut4", true), ("cut6", false)] {
            let of_version = pairs.iter().filter(|(from, _)| from.is_ipv4() == v4);
            let elements: Vec<String> = of_version.map(|(from, to)| format!("{from} . {to}")).collect();
            if !elements.is_empty() {
                line += &format!("; add element {table} {set} {{ {} }}", elements.join(", "));
            }
        }
        self.ask(&line).map(drop)
    }

    fn read(&mut self) -> Result<Vec<(Pair, u64)>> {
        let table = self.table;
        let mut counts = parse(&self.ask(&format!("list set {table} cut4"))?)?;
        counts.extend(parse(&self.ask(&format!("list set {table} cut6"))?)?);
        Ok(counts)
    }

    fn engage(&mut self, on: bool) -> Result<()> {
        let rules = if on { self.rules.as_str() } else { "" };
        self.ask(&format!("flush chain {} cuts{rules}", self.table)).map(drop)
    }
}

impl Drop for Nft {
    fn drop(&mut self) {
        // The kernel removes the table before the process can be waited for.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if !self.is_owner {
            delete(self.table);
        }
    }
}

/// Deletes a table. Returns whether it existed.
fn delete(table: &str) -> bool {
    let [family, name] = table.split(' ').collect::<Vec<_>>()[..] else { return false };
    run("nft", &["delete", "table", family, name], "").is_ok()
}

/// The commands that add the drop rules for the pairs in the sets, each preceded by a semicolon.
fn rules(table: &str, how: &CutOptions) -> String {
    let ports: Vec<String> = how.ports.iter().map(u16::to_string).collect();
    // A set counts every lookup that matches, so the set lookup comes last in a rule.
    let matches = match ports.is_empty() {
        true => vec![String::new()],
        false => ["sport", "dport"]
            .map(|side| format!("meta l4proto {{ tcp, udp }} th {side} {{ {} }} ", ports.join(", ")))
            .to_vec(),
    };
    let control = ControlPath::own().map_or_else(String::new, |path| {
        let version = if path.from.is_ipv4() { "ip" } else { "ip6" };
        let ControlPath { from, from_port, to_port } = path;
        // Also allow the replies of other nodes to a controller that runs on this node.
        format!(
            "; add rule {table} cuts {version} saddr {from} tcp sport {from_port} tcp dport {to_port} accept; \
             add rule {table} cuts tcp sport {to_port} accept"
        )
    });
    let mut rules = control;
    rules +=
        &format!("; add rule {table} cuts icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} accept");
    if how.reset {
        // Otherwise the cut in the opposite direction would drop the reset that answers a packet.
        rules += &format!("; add rule {table} cuts tcp flags & rst == rst accept");
    }
    for pairs in ["ip saddr . ip daddr @cut4", "ip6 saddr . ip6 daddr @cut6"] {
        for matches in &matches {
            if how.reset {
                rules += &format!(
                    "; add rule {table} cuts {matches}meta l4proto tcp {pairs} reject with tcp reset"
                );
            }
            rules += &format!("; add rule {table} cuts {matches}{pairs} drop");
        }
    }
    rules
}

/// Parses the pairs and their packet counts from
/// `… elements = { 10.0.0.2 . 10.0.0.1 counter packets 3 bytes 180, … } …`.
fn parse(listing: &str) -> Result<Vec<(Pair, u64)>> {
    let Some((_, rest)) = listing.split_once("elements = {") else {
        return Ok(Vec::new());
    };
    let elements = rest.split('}').next().unwrap_or_default();
    let parsed = elements.split(',').map(|element| {
        let words: Vec<&str> = element.split_whitespace().collect();
        match words[..] {
            [from, ".", to, "counter", "packets", packets, ..] => {
                Some(((from.parse().ok()?, to.parse().ok()?), packets.parse().ok()?))
            }
            _ => None,
        }
    });
    parsed.collect::<Option<_>>().with_context(|| format!("cannot read: {listing}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listings_are_read() {
        let listing = "table bridge squall {\n\tset cut4 {\n\t\ttype ipv4_addr . ipv4_addr\n\t\tcounter\n\t\t\
            elements = { 10.0.0.2 . 10.0.0.1 counter packets 3 bytes 180,\n\t\t\t     \
            fd00::1 . fd00::2 counter packets 0 bytes 0 }\n\t}\n}\n";
        let pair = |from: &str, to: &str| (from.parse().unwrap(), to.parse().unwrap());
        assert_eq!(
            parse(listing).unwrap(),
            [(pair("10.0.0.2", "10.0.0.1"), 3), (pair("fd00::1", "fd00::2"), 0)]
        );
        assert_eq!(parse("table bridge squall {\n}\n").unwrap(), []);
        assert!(parse("elements = { 10.0.0.2 . 10.0.0.1 }").is_err());
    }
}
