//! Makes the names of requests equal in every run, and easy to type.

mod files;

use self::files::is_random;
pub use self::files::{normalized, replace_uuids};

/// A longer name is cut, and ends with a checksum of the whole.
pub(crate) const NAME_MAX: usize = 160;
/// Release 0.3 cut names at this length.
const FORMER_MAX: usize = 60;
/// The parts of identifiers that are too short, or have too few vowels, to be told from random letters.
const SHORT_WORDS: &str = "As At By Db Do Go Id If In Ip Is It Me My No Of Ok On Or To Tx Up Html Http Msg Pdf Sms Sql \
                           Txn Xml HTML HTTP JSON UUID API CSV JWT OTP PDF SKU SMS SQL URI URL XML 2FA IDs DB ID IP \
                           S3 V1 V2 V3 do go is my on to";

/// Only this much of a key or path is examined.
const OBJECT_MAX: usize = 512;

/// Restricts a name to the alphabet and the length of names.
pub(crate) fn finished(name: &str) -> String {
    let name = typable(name);
    if name.len() <= NAME_MAX {
        return name;
    }
    let sum = squall_base::fnv::hash_32(name.bytes());
    format!("{}..{:06x}", &name[..NAME_MAX - 8], sum >> 8)
}

pub(crate) fn finished_formerly(name: &str) -> String {
    let name = typable(name);
    name[..name.len().min(FORMER_MAX)].trim_end().to_owned()
}

fn typable(name: &str) -> String {
    let typable = |c: char| if c.is_ascii_alphanumeric() || "_./:- ".contains(c) { c } else { '_' };
    let name = name.split_whitespace().collect::<Vec<_>>().join(" ");
    name.chars().map(typable).collect()
}

/// Replaces the ids in a path, key, table or topic with `N`. Also returns the former name, in which identifiers such
/// as `addToCart` count as ids.
pub(crate) fn without_ids(object: &[u8]) -> [String; 2] {
    let former = with_words(object, |_| false);
    [
        if object.iter().any(u8::is_ascii_uppercase) {
            with_words(object, is_camel_case)
        } else {
            former.clone()
        },
        former,
    ]
}

/// Whether a run of letters and digits consists of several pronounceable words.
pub(crate) fn is_camel_case(mut text: &str) -> bool {
    let mut words = 0;
    while let Some(first) = text.bytes().next().filter(u8::is_ascii) {
        let word = &text[..1 + text.bytes().skip(1).take_while(u8::is_ascii_lowercase).count()];
        let consonants = word.split(|c| "aeiouyAEIOUY".contains(c)).map(str::len).max().unwrap_or(0);
        let is_word = first.is_ascii_alphabetic() && word.len() >= 3 && consonants < word.len().min(5);
        let is_short =
            |short: &&str| text.strip_prefix(short).is_some_and(|rest| !rest.starts_with(char::is_lowercase));
        let Some(word) = SHORT_WORDS.split(' ').find(is_short).or(is_word.then_some(word)) else {
            return false;
        };
        (text, words) = (&text[word.len()..], words + 1);
    }
    words > 1
}

fn with_words(object: &[u8], is_word: fn(&str) -> bool) -> String {
    let is_separator = |byte: &u8| b"/:|{}".contains(byte);
    let mut result = String::new();
    for piece in object[..object.len().min(OBJECT_MAX)].split_inclusive(is_separator) {
        // In free text or binary data, separators occur by chance.
        if !piece.iter().all(u8::is_ascii_graphic) {
            return result + "N";
        }
        let separator = piece.last().copied().filter(is_separator);
        result += &segment(&piece[..piece.len() - usize::from(separator.is_some())], is_word);
        result.extend(separator.map(char::from));
    }
    result
}

/// Normalizes printable ASCII text between two separators.
fn segment(bytes: &[u8], is_word: fn(&str) -> bool) -> String {
    let text = replace_uuids(&String::from_utf8_lossy(bytes), "0");
    let is_punctuation = |c: char| !c.is_ascii_alphanumeric();
    // Base64 has punctuation at random places, so no part of such a token is kept.
    let is_base64 =
        |word: &str| is_random(word) && !is_word(word) && word.contains(|c: char| c.is_ascii_uppercase());
    let is_token = text.len() >= 20 && text.split(is_punctuation).any(is_base64);
    if is_token || text.contains(['@', '%', '=', '+', '"', '\'']) {
        return "N".to_owned();
    }
    let mut result = String::new();
    let mut first_id = None;
    for piece in text.split_inclusive(is_punctuation) {
        let word = piece.trim_end_matches(is_punctuation);
        if is_word(word) || is_version(word) {
            result += word;
        } else if is_id(word) {
            // An id may have several parts, as a date has.
            result.truncate(*first_id.get_or_insert(result.len()));
            result.push('N');
        } else {
            result += &normalized(word);
        }
        result += &piece[word.len()..];
    }
    result
}

fn is_version(word: &str) -> bool {
    matches!(word.as_bytes(), [b'v', b'0'..=b'9'] | [b'v', b'0'..=b'9', b'0'..=b'9'])
}

fn is_id(word: &str) -> bool {
    let is_hex = word.len() >= 8 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_long = word.len() >= 32 || word.len() >= 16 && word.contains(|c: char| c.is_ascii_digit());
    is_hex || is_long || is_random(word)
}
