//! The words by which secrets are recognized.

use std::ops::Range;

/// The endings of the names of secrets, in lower case and without separators.
const ENDINGS: [&str; 10] = [
    "password",
    "passwd",
    "passphrase",
    "requirepass",
    "secret",
    "token",
    "credentials",
    "apikey",
    "secretkey",
    "accesskey",
];

/// These name a secret only as whole words.
const WORDS: [&str; 2] = ["pass", "pwd"];

/// In the content of a call, these suggest a secret too. A JSON Web Token begins with `eyJ`, and the last three
/// words precede passwords in SQL and in Redis.
const HINTS: [&str; 13] = [
    "passw",
    "pwd",
    "credential",
    "cookie",
    "session",
    "authoriz",
    "bearer",
    "signature",
    "private",
    "eyj",
    "identified",
    "masterauth",
    "setuser",
];
const HINT_WORDS: [&str; 2] = ["pw", "otp"];

const SEPARATORS: [char; 3] = ['-', '_', '.'];

/// Whether the name of a setting says that its value is a secret.
pub fn is_secret(name: &str) -> bool {
    let name = name.to_lowercase();
    let letters = name.replace(SEPARATORS, "");
    name.rsplit(SEPARATORS).next().is_some_and(|last| WORDS.contains(&last))
        || ENDINGS.iter().any(|ending| letters.ends_with(ending))
}

/// The place of the first word in a call's content that suggests a secret, or of the `://` before a login.
pub fn secret_in(text: &str) -> Option<Range<usize>> {
    let text = text.as_bytes();
    let is_boundary = |at: usize| match (text[..at].last(), text.get(at)) {
        (Some(before), Some(after)) if before.is_ascii_alphabetic() && after.is_ascii_alphabetic() => {
            before.is_ascii_lowercase() && after.is_ascii_uppercase()
        }
        _ => true,
    };
    (0..text.len()).find_map(|at| {
        let first = text[at].to_ascii_lowercase();
        let end_of = |word: &&str| (word.as_bytes()[0] == first).then(|| end_of(word, text, at))?;
        let whole = || {
            WORDS
                .iter()
                .chain(&HINT_WORDS)
                .find_map(end_of)
                .filter(|&end| is_boundary(at) && is_boundary(end))
        };
        Some(
            at..ENDINGS
                .iter()
                .chain(&HINTS)
                .find_map(end_of)
                .or_else(whole)
                .or_else(|| before_login(text, at))?,
        )
    })
}

/// The end of `://` at this place, if a user and a password follow.
fn before_login(text: &[u8], at: usize) -> Option<usize> {
    let authority = text[at..].strip_prefix(b"://")?.split(|byte| b"/ \"".contains(byte)).next()?;
    authority.iter().skip_while(|&&byte| byte != b':').any(|&byte| byte == b'@').then_some(at + 3)
}

/// The end of a word that begins at this place, in any case. A separator may stand before `key`.
fn end_of(word: &str, text: &[u8], at: usize) -> Option<usize> {
    if let Some(stem) = word.strip_suffix("key").filter(|stem| !stem.is_empty()) {
        let end = end_of(stem, text, at)?;
        return end_of("key", text, end + usize::from(SEPARATORS.contains(&char::from(*text.get(end)?))));
    }
    text.get(at..at + word.len())?.eq_ignore_ascii_case(word.as_bytes()).then_some(at + word.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_secret_setting_is_also_recognized_in_a_call() {
        for name in ENDINGS.into_iter().chain(WORDS).chain(["DB_PASS", "api-key", "aws.Access_Key"]) {
            assert!(is_secret(name) && secret_in(&format!("\u{e9} {name}=1")).is_some(), "{name}");
        }
        assert_eq!(secret_in("{userPass: 1, token: 2}"), Some(5..9));
        assert_eq!(
            ["smtp://bob:x@mail", "http://api:80/a@b", "pw=x"].map(secret_in),
            [Some(4..7), None, Some(0..2)]
        );
        assert_eq!(["dbpwd=x", "passwort=x"].map(secret_in), [Some(2..5), Some(0..5)]);
        assert_eq!(secret_in("the passenger has passed the bypass, key_job, api"), None);
    }
}
