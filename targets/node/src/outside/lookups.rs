//! The outside names that services have looked up in vain. The resolvers append them to a file in the cell's memory.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use squall_history::parallel::Locked as _;

use crate::isolation::mounts::SHARED;

/// The most names that a node records. A program may make up a name for each request.
const NOTED_MAX: usize = 20;

fn file() -> PathBuf {
    Path::new(SHARED).join(".outside-lookups")
}

/// Whether a name in lower case could be that of a host on the internet.
pub fn is_public_name(name: &str) -> bool {
    let is_allowed = |c: char| matches!(c, 'a'..='z' | '0'..='9' | '-' | '_');
    let is_top = |top: &str| {
        top.chars().all(char::is_alphabetic) && !["arpa", "localhost", "localdomain"].contains(&top)
    };
    name.split('.').all(|label| !label.is_empty() && label.chars().all(is_allowed))
        && name.rsplit_once('.').is_some_and(|(_, top)| is_top(top))
}

/// Records that a service has asked for a name that the resolver does not have.
pub(crate) fn note_lookup(service: &str, name: &str) {
    static NOTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let mut noted = NOTED.locked();
    if is_public_name(name) && noted.len() < NOTED_MAX && noted.insert(name.to_owned()) {
        // The list is only a hint.
        let opened = File::options().create(true).append(true).open(file());
        let _ = opened.and_then(|mut file| file.write_all(format!("{name} {service}\n").as_bytes()));
    }
}

/// The recorded names, each with the services that have asked for it.
pub fn unanswered() -> BTreeMap<String, BTreeSet<String>> {
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    for (name, service) in
        fs::read_to_string(file()).unwrap_or_default().lines().filter_map(|it| it.split_once(' '))
    {
        all.entry(name.to_owned()).or_default().insert(service.to_owned());
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_addresses_and_urls_are_no_public_names() {
        assert!(["api.stripe.com", "s3.eu-west-1.amazonaws.com"].into_iter().all(is_public_name));
        for name in
            ["db", "db.shop_back", "10.0.0.1", "1.0.0.10.in-addr.arpa", "https://a.com", "*.a.com", "a..com"]
        {
            assert!(!is_public_name(name), "{name}");
        }
    }
}
