//! Combinations of the target options that change how a target works, but not its guarantees.

use rand_chacha::ChaCha8Rng;
use squall_results::Coverage;
use squall_targets::Target;
use squall_targets::target::HuntHints;

use super::dealer::Dealer;

/// The weight of a setting's default value. Every other value has weight 1.
const USUAL_WEIGHT: f64 = 1.3;

/// The settings that a hunt varies independently of each other. Each has its choices, and a choice is a list of
/// `KEY=VALUE`. The usual choice, an empty list, is not among them.
pub(crate) struct Variations(Vec<(String, Vec<Vec<String>>)>);

/// The option, or the flag of the target, that a `KEY=VALUE` sets: `flag=--port` of `flag=--port=80`.
fn setting(option: &str) -> &str {
    let (key, value) = option.split_once('=').unwrap_or((option, ""));
    let flag = value.split_once('=').filter(|(flag, _)| flag.starts_with("--"));
    flag.map_or(key, |(flag, _)| &option[..key.len() + 1 + flag.len()])
}

/// Whether one of the `given` options has the key of this one.
fn is_given(option: &str, given: &[String]) -> bool {
    given.iter().any(|given| given.split('=').next() == option.split('=').next())
}

/// The options that shorten the target's time-outs. They must be consistent with each other, so the list is empty if
/// any of them was `given`.
pub(crate) fn quick(hints: &HuntHints, given: &[String]) -> Vec<String> {
    if hints.quick.iter().any(|option| is_given(option, given)) { Vec::new() } else { hints.quick.clone() }
}

impl Variations {
    /// The variations of a target, except those of options that the user has `given`.
    pub(crate) fn new(target: &dyn Target, hints: &HuntHints, given: &[String]) -> Variations {
        let listed =
            target.variations().iter().map(|choice| choice.iter().map(ToString::to_string).collect());
        let stated = hints.vary.iter().flat_map(|(key, values)| {
            // The first value is the usual one.
            values.iter().skip(1).map(move |value| vec![format!("{key}={value}")])
        });
        let is_given = |option: &String| is_given(option, given);
        let mut settings: Vec<(String, Vec<Vec<String>>)> = Vec::new();
        for choice in listed.chain(stated).filter(|choice: &Vec<String>| !choice.iter().any(is_given)) {
            let Some(name) = choice.first().map(|option| setting(option).to_owned()) else { continue };
            match settings.iter_mut().find(|(known, _)| *known == name) {
                Some((_, choices)) if choices.contains(&choice) => {}
                Some((_, choices)) => choices.push(choice),
                None => settings.push((name, vec![choice])),
            }
        }
        Variations(settings)
    }

    /// Every option of every choice.
    pub(crate) fn all(&self) -> impl Iterator<Item = &String> {
        self.0.iter().flat_map(|(_, choices)| choices).flatten()
    }

    /// Chooses a value for each setting. Skips values with which runs never reach a verdict.
    pub(crate) fn deal(&self, coverage: &Coverage, dealer: &mut Dealer, rng: &mut ChaCha8Rng) -> Vec<String> {
        let is_useless = |option: &String| coverage.get(Coverage::OPTIONS, option).is_futile();
        let mut options = Vec::new();
        for (name, choices) in &self.0 {
            let card = |choice: &&[String]| {
                let weight =
                    if choice.is_empty() { USUAL_WEIGHT } else { f64::from(!choice.iter().any(is_useless)) };
                (choice.join(" "), weight)
            };
            let all = choices.iter().map(Vec::as_slice).chain([&[][..]]);
            options.extend_from_slice(dealer.deal(name, all, card, rng).unwrap_or_default());
        }
        options
    }
}
