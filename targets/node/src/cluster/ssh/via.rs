//! A command that reaches a node instead of ssh.

use std::fmt;
use std::str::FromStr;

use tokio::process::Command;

use super::SshAddress;

/// The placeholder for the node in the command.
const NODE: &str = "{node}";

/// A command such as `docker exec -i {node}`, which runs its further arguments on the node and forwards stdin and
/// stdout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Via {
    text: String,
    words: Vec<String>,
}

impl Via {
    /// The command line for one node.
    pub(super) fn words(&self, node: &SshAddress) -> Vec<String> {
        self.words.iter().map(|word| word.replace(NODE, &node.destination)).collect()
    }

    /// A command that runs a POSIX shell script on the node.
    pub(super) fn command(&self, node: &SshAddress, script: &str) -> Command {
        let words = self.words(node);
        let mut command = Command::new(&words[0]);
        // Some transports allocate a terminal, which would alter the data unless it is in raw mode.
        let script = format!("[ ! -t 0 ] || stty raw -echo\n{script}");
        command.args(&words[1..]).args(["/bin/sh", "-c", &script]);
        // Keep Ctrl-C from reaching the command: the controller still needs the connection to heal the node.
        command.process_group(0).kill_on_drop(false);
        command
    }
}

impl FromStr for Via {
    type Err = String;

    fn from_str(text: &str) -> Result<Via, String> {
        let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
        for c in text.chars() {
            match quote {
                Some(open) if c == open => quote = None,
                None if c == '\'' || c == '"' => {
                    quote = Some(c);
                    word.get_or_insert_default();
                }
                None if c.is_whitespace() => words.extend(word.take()),
                _ => word.get_or_insert_default().push(c),
            }
        }
        words.extend(word);
        if quote.is_some() {
            return Err(format!("a quotation mark is not closed in {text}"));
        }
        if !text.contains(NODE) {
            return Err(format!("{NODE} is missing, as in 'docker exec -i {NODE}'"));
        }
        Ok(Via { text: text.to_owned(), words })
    }
}

impl fmt::Display for Via {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_names_the_node_and_may_have_quotes() {
        let words = |text: &str| Ok::<_, String>(text.parse::<Via>()?.words(&"db1".parse()?));
        assert_eq!(words("docker exec  -i {node}").unwrap(), ["docker", "exec", "-i", "db1"]);
        assert_eq!(words("ip netns exec 'my {node}' ''").unwrap(), ["ip", "netns", "exec", "my db1", ""]);
        assert!(words("docker exec -i db1").unwrap_err().contains("{node} is missing"));
        assert!(words("sh 'a {node}").unwrap_err().contains("is not closed"));
    }
}
