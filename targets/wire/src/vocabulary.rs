//! Learns which words in the names of calls are parameters, such as the user in `GET cart:alice`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use squall_history::call_acts::WORD_ENDS;

use crate::call::Call;
use crate::input::is_among;
use crate::names::is_camel_case;

/// A place becomes a parameter with this many different words: where data is usual, where the names of operations are
/// usual too, and where these are the rule.
const IN_DATA: usize = 6;
const IN_EITHER: usize = 20;
const IN_OPERATIONS: usize = 200;
/// Words that name an operation wherever they stand.
const OPERATIONS: &str = "add all batch cancel confirm count create delete edit export get import list login logout \
                          me new pay register remove reset search set stats status submit update";
/// The most places whose words are counted.
const PLACES_MAX: usize = 50_000;

/// The words in the calls to one service.
#[derive(Default)]
pub struct Vocabulary {
    /// For each name with a `*` in place of one word, the words that were seen there.
    words: BTreeMap<String, BTreeSet<String>>,
}

impl Vocabulary {
    /// Learns from a call, and returns its name with `*` for each parameter.
    pub fn name(&mut self, call: &Call) -> String {
        let mut name = call.name.clone();
        while let Some(general) = call.has_key.then(|| self.generalized(&name)).flatten() {
            name = general;
        }
        name
    }

    fn generalized(&mut self, name: &str) -> Option<String> {
        let places = places(name);
        let templates = places.iter().map(|(place, needed)| {
            let word = &name[place.clone()];
            // A transaction may have the same word in several keys.
            let same = places.iter().rev().filter(|(other, _)| name[other.clone()] == *word);
            let mut template = name.to_owned();
            same.for_each(|(other, _)| template.replace_range(other.clone(), "*"));
            (template, word, *needed)
        });
        let templates = Vec::from_iter(templates);
        let learnt = |all: &BTreeMap<String, BTreeSet<String>>| {
            let mut learnt =
                templates.iter().filter(|(it, _, needed)| all.get(it).is_some_and(|it| it.len() >= *needed));
            learnt.next().map(|(template, ..)| template.clone())
        };
        learnt(&self.words).or_else(|| {
            for (template, word, _) in &templates {
                if self.words.len() < PLACES_MAX || self.words.contains_key(template) {
                    self.words.entry(template.clone()).or_default().insert((*word).to_owned());
                }
            }
            learnt(&self.words)
        })
    }
}

/// The words of a name that may be data, each with the number of different words that shows it.
fn places(name: &str) -> Vec<(Range<usize>, usize)> {
    let (mut places, mut at, mut previous) = (Vec::new(), 0, "");
    for word in name.split(WORD_ENDS) {
        let (before, place) = (name[..at].chars().next_back(), at..at + word.len());
        let follows_noun = !is_among(previous, " N * api rpc graphql internal admin v1 v2 v3");
        let needed = match before {
            _ if ["", "N", "*"].contains(&word) || is_camel_case(word) || is_among(word, OPERATIONS) => None,
            None => None,
            Some(' ') if !word.contains(char::is_lowercase) => None,
            Some(' ') => Some(IN_OPERATIONS),
            _ if !follows_noun => Some(IN_OPERATIONS),
            Some(':') => Some(IN_DATA),
            Some('/') if previous.ends_with('s') => Some(IN_DATA),
            _ => Some(IN_EITHER),
        };
        (at, previous) = (place.end + 1, word);
        places.extend(needed.map(|needed| (place, needed)));
    }
    places
}
