//! Decides which values are hidden.
//!
//! No list of names can say which variables are secrets, so every value from the shell or an env file is hidden unless
//! it is plainly ordinary. Each list here only makes exceptions: a gap in it hides too much.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;
use serde_json::Value;
use squall_base::secrets::is_secret;

use super::finder::{Reach, Secrets};
use super::spellings;

/// The least length of a hidden password, and of any other hidden value.
const PASSWORD_MIN: usize = 4;
const VALUE_MIN: usize = 8;
/// A value of letters alone is taken for a word up to this length.
const WORD_MAX: usize = 12;
/// A password of digits alone occurs as an ordinary number up to this length, or if it is round.
const NUMBER_MAX: usize = 6;
/// A long value is also sought in pieces of this length, since messages quote only a part of it.
const PIECE: usize = 32;

/// Passwords of test set-ups that are ordinary words too.
const COMMON: &str = "postgresql mysql mariadb mongodb redis rabbitmq root administrator guest username password \
                      secret testing example default development local";

/// The endings with which the name of a variable says that its value names something, as `ORDERS_TOPIC` does.
const NAMING: &str = "topic queue stream group table schema db database bucket host name user prefix field column \
                      type class module format region zone tz lang locale version tag repository branch ref workflow \
                      job partition_key sort_key routing_key primary_key";

/// The words that mark a password anywhere in the name of a variable.
const MARKS: [&str; 5] = ["password", "passwd", "secret", "salt", "pw"];

/// The values that may be secrets.
#[derive(Default)]
pub(super) struct Values {
    /// The values that are known to be secrets.
    passwords: BTreeSet<String>,
    others: BTreeSet<String>,
}

impl Values {
    pub(super) fn add_password(&mut self, value: &str) {
        self.passwords.insert(value.trim().to_owned());
        self.add_parts(value.trim());
    }

    pub(super) fn add_variable(&mut self, name: &str, value: &str) {
        let (name, value) = (name.to_lowercase(), value.trim());
        let is_own = name.starts_with("squall_") && !name.starts_with("squall_secret_");
        let first_path = Path::new(value.split(':').next().unwrap_or(value));
        if is_own || value.contains('/') && first_path.exists() {
            return;
        }
        let says_name = NAMING.split(' ').any(|end| name == end || name.ends_with(&format!("_{end}")))
            || name.contains("topic_");
        if says_name && value.split(['-', '_', '.', '/', ' ']).all(is_plain) {
            return;
        }
        let is_marked = name.split('_').any(|word| MARKS.contains(&word)) && !is_word(value);
        if is_secret(&name) || name.ends_with("_key") || name.ends_with("_pw") || is_marked {
            return self.add_password(value);
        }
        // Only the parts of a path or of a bare address can be secrets.
        let is_address = value.split_once("://").is_some_and(|(_, rest)| !rest.contains(['/', '@', '?']));
        if !is_address && !value.starts_with('/') {
            self.others.insert(value.to_owned());
        }
        self.add_parts(value);
    }

    /// Adds the parts that a program may use alone, such as the password of a URL and the key in its path.
    fn add_parts(&mut self, value: &str) {
        self.others.extend(value.lines().skip(1).map(|line| line.trim().to_owned()));
        if value.len() > 2 * PIECE {
            let chars = Vec::from_iter(value.chars());
            self.others.extend(chars.chunks_exact(PIECE).map(String::from_iter));
        }
        if let Ok(Value::Object(fields)) = serde_json::from_str(value) {
            for (name, field) in fields {
                self.add_variable(&name, &field.as_str().map_or_else(|| field.to_string(), str::to_owned));
            }
        } else if value.contains("://") || value.starts_with('/') {
            self.others.extend(value.split(|c| "/:@?&=#.,;".contains(c)).map(str::to_owned));
        } else {
            // As in `Bearer TOKEN`, or in a list. Flags and words are no keys.
            let items = value.split([' ', ',', ';']).filter(|item| !item.starts_with('-'));
            self.others.extend(items.filter(|item| item.contains(char::is_numeric)).map(str::to_owned));
        }
        for part in value.split([' ', ',', ';', '&', '?']) {
            let address = part.rsplit("://").next().unwrap_or(part);
            let of_login = address.rsplit_once('@').and_then(|(login, _)| login.split_once(':'));
            let of_setting = part.split_once('=').filter(|(name, _)| is_secret(name));
            for (_, password) in of_login.into_iter().chain(of_setting) {
                let decoded = spellings::percent_decoded(password.as_bytes());
                self.passwords.insert(String::from_utf8_lossy(&decoded.text).into_owned());
            }
        }
    }

    /// The values to hide. Hiding one that occurs in the `public` text would only garble the output.
    pub(super) fn secrets(&self, public: &str) -> Result<Secrets> {
        let public = format!("{public}\n{COMMON}").to_ascii_lowercase();
        let mut secrets = Vec::new();
        for password in self.passwords.iter().filter(|password| password.len() >= PASSWORD_MIN) {
            let is_number = !password.contains(char::is_alphabetic);
            let is_usual_number = is_number && (password.len() <= NUMBER_MAX || password.ends_with("000"));
            let reach = if is_usual_number || public.contains(&password.to_ascii_lowercase()) {
                Reach::AsPassword
            } else if is_number {
                Reach::AsNumber
            } else {
                Reach::Anywhere
            };
            secrets.push((password.as_str(), reach));
        }
        for value in self.others.iter().filter(|value| !is_plain(value)) {
            if !public.contains(&value.to_ascii_lowercase()) {
                secrets.push((value, Reach::Anywhere));
            }
        }
        Secrets::new(&secrets)
    }
}

/// Whether a value is short, one word, or a number, a version or an IP address.
fn is_plain(value: &str) -> bool {
    value.len() < VALUE_MIN || is_word(value) || !value.contains(char::is_alphabetic)
}

fn is_word(value: &str) -> bool {
    let mut rest = value.chars().skip(1);
    let has_one_case = rest.clone().all(char::is_lowercase) || rest.all(char::is_uppercase);
    value.starts_with(char::is_alphabetic) && has_one_case && value.len() <= WORD_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hidden(variable: &str, text: &str) -> String {
        let (name, value) = variable.split_once('=').unwrap();
        let mut values = Values::default();
        values.add_variable(name, value);
        values.secrets("image: shop:build-4711").unwrap().hidden(text.to_owned())
    }

    /// Regression: a value was hidden only if its name was on a list.
    #[test]
    fn a_value_is_hidden_whatever_its_name() {
        let long = String::from_iter((0..40).map(|number| format!("t{number}")));
        for (variable, text, expected) in [
            ("X=made-up-5", "key 'made-up-5'", "key '***'"),
            ("X=xKqpLmzw", "xKqpLmzw", "***"),
            ("PASSWORD_PROD=Zq1abc", "Zq1abc", "***"),
            ("DB_PASSWORD=48151623", "48151623 at 17948151623", "*** at 17948151623"),
            ("AUTH=Bearer Zq1abcdef", "got Zq1abcdef", "got ***"),
            ("KEYS=Zq1abcdef,Zq2abcdef", "got Zq2abcdef", "got ***"),
            (
                "GOOGLE={\"type\":\"service_account\",\"id\":\"Zq1abcdef\"}",
                "service_account Zq1abcdef",
                "service_account ***",
            ),
            ("DB_NAME=Zq1abcdef", "Zq1abcdef", "***"),
            ("DB_PASS=sesame", "open sesame", "open ***"),
            ("SENTRY_DSN=https://4f9a77c1@sentry.example/1", "key=4f9a77c1", "key=***"),
            ("HOOK=https://hooks.example/T0/b2c3d4e5", "POST /T0/b2c3d4e5", "POST /T0/***"),
            ("HOOK=https://hooks.example/word", "to https://hooks.example/word", "to ***"),
            ("URL=pg://app:p%40ssw@db/x", "denied: p@ssw", "denied: ***"),
            ("DSN=host=db password=sesame", "open sesame", "open ***"),
            ("PEM=begin\nMIIEvQIBADAN\nend", "line MIIEvQIBADAN", "line ***"),
            (&format!("X={long}"), &long[..64], "***"),
        ] {
            assert_eq!(hidden(variable, text), expected, "{variable}");
        }
    }

    #[test]
    fn ordinary_values_stay() {
        for variable in [
            "MODE=production",
            "PORT=8080",
            "IP=10.92.0.12",
            "TAG=build-4711",
            "KEY_PREFIX=orders",
            "ORDERS_TOPIC=order-events",
            "PARTITION_KEY=order_id",
            "GITHUB_REPOSITORY=acme/shop-backend",
            "AWS_REGION=eu-central-1",
            "TZ=Europe/Berlin",
            "LANG=en_US.UTF-8",
            "PGDATA=/no/such/postgresql/data",
            "API=http://payments:8080",
            "KEY_FILE_KEY=src/secrets/values.rs",
            "SQUALL_NEMESIS=partition,kill",
        ] {
            assert_eq!(hidden(variable, variable), variable);
        }
    }

    /// Regression: the password `postgres` turned `postgresql.conf` into `***ql.conf`.
    #[test]
    fn an_ordinary_password_is_hidden_only_where_it_stands_as_one() {
        for password in ["postgres", "shop", "1", "4711", "1000000"] {
            let text = format!("user {password} reads {password}ql.conf, {{\"token\":4711}}");
            assert_eq!(hidden(&format!("POSTGRES_PASSWORD={password}"), &text), text);
        }
        let text =
            "pg://postgres:postgres@db PASSWORD 'postgres' {\"pwd\": \"postgres\"} password=postgresql";
        let expected = "pg://postgres:***@db PASSWORD '***' {\"pwd\": \"***\"} password=postgresql";
        assert_eq!(hidden("POSTGRES_PASSWORD=postgres", text), expected);
    }
}
