//! The `-o key=value` options of a target.

use anyhow::{Result, anyhow, bail};
use squall_base::secrets::is_secret;
use squall_history::Unknown;

/// A secret with the value `env:NAME` is read from the environment variable `NAME`.
const FROM_VARIABLE: &str = "env:";

/// The prefix of the variable from which a repetition reads a secret option.
const OF_SECRET: &str = "SQUALL_SECRET_";

/// The prefix of the options that set a variable of a compose file, as in `var.TAG=17`.
pub(crate) const VARIABLE: &str = "var.";

/// Whether an option holds a secret.
fn holds_secret(key: &str, value: &str) -> bool {
    match key.strip_prefix(VARIABLE) {
        Some(name) => TargetOptions::is_secret_variable(name, value),
        None => is_secret(key) || has_login(value),
    }
}

/// Whether a value has a password in a URL, as in `postgres://app:pw@db`.
fn has_login(value: &str) -> bool {
    let mut logins = value.split("://").skip(1).filter_map(|url| url.rsplit_once('@'));
    logins.any(|(login, _)| login.contains(':'))
}

/// The `key=value` options of a target. A key may occur several times.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TargetOptions(Vec<(String, String)>);

impl TargetOptions {
    /// Reads `key=value` items.
    ///
    /// # Errors
    /// An item without `=`, or a secret whose value `env:NAME` names a variable that is not set.
    pub fn parse<S: AsRef<str>>(items: impl IntoIterator<Item = S>) -> Result<TargetOptions> {
        let pair = |item: S| {
            let (key, value) = item
                .as_ref()
                .split_once('=')
                .ok_or_else(|| anyhow!("a target option is key=value, not {:?}", item.as_ref()))?;
            let value = match value
                .strip_prefix(FROM_VARIABLE)
                .filter(|name| is_secret(key) || key.starts_with(VARIABLE) || name.starts_with(OF_SECRET))
            {
                Some(name) => std::env::var(name).map_err(|_| {
                    anyhow!("option {key} is a secret and is not stored: set the variable {name} to it")
                })?,
                None => value.to_owned(),
            };
            Ok((key.to_owned(), value))
        };
        items.into_iter().map(pair).collect::<Result<_>>().map(TargetOptions)
    }

    /// Redacts an item for storing or printing: a secret's value is replaced by a reference to an environment variable.
    pub fn redacted(item: &str) -> String {
        match item.split_once('=') {
            Some((key, value))
                if holds_secret(key, value) && !value.is_empty() && !value.starts_with(FROM_VARIABLE) =>
            {
                let name = key.to_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
                format!("{key}={FROM_VARIABLE}{OF_SECRET}{name}")
            }
            _ => item.to_owned(),
        }
    }

    /// The values of the secret options, so that they can be hidden.
    pub fn secrets(&self) -> Vec<String> {
        self.0
            .iter()
            .filter(|(key, value)| holds_secret(key, value))
            .map(|(_, value)| value.clone())
            .collect()
    }

    /// Whether a variable holds a secret, judging by its name, or by a password in a URL or a connection string. Other
    /// people choose the names of variables, so more of them count than of the names of options.
    pub(crate) fn is_secret_variable(name: &str, value: &str) -> bool {
        let is_secret_word = |word: &str| is_secret(word) || ["key", "pw", "salt"].contains(&word);
        let names_secret = |before: &str| before.rsplit([' ', '&', ';', '?']).next().is_some_and(is_secret);
        let is_named = is_secret(name) || name.to_lowercase().split(['_', '-', '.']).any(is_secret_word);
        (is_named && name != "PWD" && !value.is_empty())
            || has_login(value)
            || value.contains("@tcp(")
            || value.rsplit('=').skip(1).any(names_secret)
    }

    /// The option that takes a variable of a compose file from the environment.
    pub(crate) fn of_variable(name: &str) -> String {
        format!("{VARIABLE}{name}={FROM_VARIABLE}{name}")
    }

    /// Appends an option.
    pub fn push(&mut self, key: impl Into<String>, value: impl Into<String>) {
        self.0.push((key.into(), value.into()));
    }

    /// All values of a key, in order.
    pub fn all(&self, key: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(name, _)| name == key).map(|(_, value)| value.as_str())
    }

    /// All keys and values, in order.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// The last value of a key.
    pub fn last(&self, key: &str) -> Option<&str> {
        self.all(key).last()
    }

    /// Whether there are no options.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Splits the options into those whose key satisfies `is_one`, and the rest.
    pub fn split(&self, is_one: impl Fn(&str) -> bool) -> (TargetOptions, TargetOptions) {
        let (ones, others) = self.0.iter().cloned().partition(|(key, _)| is_one(key));
        (TargetOptions(ones), TargetOptions(others))
    }

    /// Returns an error if any key is not in `known`.
    pub fn only(&self, known: &[&str]) -> Result<()> {
        match self.0.iter().find(|(key, _)| !known.contains(&key.as_str())) {
            Some((key, _)) => bail!(Unknown::new("target option", key, known.iter().copied())),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_is_a_secret_by_its_name_or_by_a_password_in_its_value() {
        let is_redacted = |item: &str| TargetOptions::redacted(&format!("var.{item}")).contains("=env:");
        for item in [
            "PGPASSWORD=a",
            "SECRET_KEY_BASE=a",
            "SIGNING_KEY=a",
            "DB=pg://u:a@db/x",
            "DSN=host=db password=a",
        ] {
            assert!(is_redacted(item), "{item}");
        }
        for item in
            ["TAG=17", "PWD=/a", "DB=pg://u@db:5432/x", "KEYSPACE=a", "IMAGE=db:1@sha256:ab", "OPTIONS=a=b"]
        {
            assert!(!is_redacted(item), "{item}");
        }
    }

    #[test]
    fn only_the_values_of_secrets_are_redacted() {
        assert_eq!(TargetOptions::redacted("db.Password=a=b"), "db.Password=env:SQUALL_SECRET_DB_PASSWORD");
        assert_eq!(TargetOptions::redacted("url=pg://me:pw@db"), "url=env:SQUALL_SECRET_URL");
        for secret in ["api_key", "auth-token", "root-pwd", "aws-secret-access-key"] {
            assert!(!TargetOptions::redacted(&format!("{secret}=hunter2")).contains("hunter2"), "{secret}");
        }
        for item in
            ["password-env=PW", "key=me.key", "num_tokens=16", "bypass=on", "password=", "token=env:T"]
        {
            assert_eq!(TargetOptions::redacted(item), item);
        }
    }
}
