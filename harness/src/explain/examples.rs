//! Short histories that violate a model, and commands that show a similar violation on a running system.

use std::sync::LazyLock;

use serde::Deserialize;
use squall_checkers::profile::{REGISTERS, Rung, TRANSACTIONS};
use squall_checkers::registry::find_model;

/// A history that breaks some models.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Example {
    /// The models, as `squall list models` or a profile names them.
    pub(crate) models: Vec<String>,
    /// A description of what happens in the history.
    pub(crate) about: String,
    /// A command that finds a similar violation in a running system; `MODEL` is a placeholder for the model.
    live: Option<String>,
    /// The lines of the history, in Jepsen's notation: process, type, function, value.
    history: String,
}

impl Example {
    /// The history as a file.
    pub(crate) fn text(&self) -> String {
        self.history.clone()
    }

    /// A command that finds a violation of this model in a running system.
    pub(crate) fn live(&self, model: &str) -> Option<String> {
        self.live.as_ref().map(|command| command.replace("MODEL", model))
    }
}

/// The example history that violates a model. `model` may be an alias.
pub(crate) fn of(model: &str) -> Option<&'static Example> {
    let find = |name: &str| EXAMPLES.iter().find(|example| example.models.iter().any(|model| model == name));
    find(model).or_else(|| find(find_model(model).ok()?.name))
}

/// The models that have an example.
pub(crate) fn models() -> impl Iterator<Item = &'static str> {
    EXAMPLES.iter().flat_map(|example| example.models.iter().map(String::as_str))
}

/// For each kind of object that has a model of this name: the next stronger and the next weaker models.
pub(crate) fn neighbours(model: &str) -> Vec<(&'static str, Vec<&'static str>, Vec<&'static str>)> {
    let beside = |(ladder, rungs): (&'static str, &'static [Rung])| {
        let weaker = rungs.iter().find(|rung| rung.name == model)?.implies.to_vec();
        let stronger = rungs.iter().filter(|rung| rung.implies.contains(&model)).map(|rung| rung.name);
        Some((ladder, stronger.collect(), weaker))
    };
    [("registers", REGISTERS), ("transactions", TRANSACTIONS)].into_iter().filter_map(beside).collect()
}

static EXAMPLES: LazyLock<Vec<Example>> =
    LazyLock::new(|| super::entries(include_str!("texts/examples.toml")));

#[cfg(test)]
mod tests {
    use squall_checkers::profile::Profile;
    use squall_checkers::registry::{Facts, MODELS};
    use squall_checkers::{Budget, Valid, history};

    use super::*;

    #[test]
    fn every_example_breaks_its_models() {
        for example in EXAMPLES.iter() {
            let history = history::read(example.text().as_bytes(), "example").unwrap().history;
            let profile = Profile::of(&history, &Budget::default()).unwrap();
            for name in &example.models {
                let level = profile.levels.iter().find(|level| level.model == *name);
                let verdict = level.map(|level| level.verdict.clone()).unwrap_or_else(|| {
                    let facts = Facts::of(&history);
                    let model = MODELS.iter().find(|model| model.name == *name).expect("a model");
                    (model.checker(&facts).unwrap().build)(&facts).check(&history)
                });
                assert_eq!(verdict.valid, Valid::False, "{name}: {}", verdict.summary.as_str());
                for anomaly in verdict.all_anomalies() {
                    assert!(crate::explain::topic(&anomaly.kind).is_some(), "{name}: {}", anomaly.kind);
                }
            }
        }
    }

    #[test]
    fn every_model_has_one_example() {
        for name in MODELS
            .iter()
            .map(|model| model.name)
            .chain(REGISTERS.iter().chain(TRANSACTIONS).map(|rung| rung.name))
        {
            let count = models().filter(|model| *model == name).count();
            assert_eq!(count, 1, "{name}");
        }
    }

    /// An example that also violates all weaker models would not show how its model differs from them.
    #[test]
    fn an_example_does_not_violate_weaker_models() {
        for rungs in [REGISTERS, TRANSACTIONS] {
            for rung in rungs.iter().filter(|rung| !rung.implies.is_empty()) {
                let history =
                    history::read(of(rung.name).unwrap().text().as_bytes(), "example").unwrap().history;
                let profile = Profile::of(&history, &Budget::default()).unwrap();
                // `causal` is a model of both registers and transactions; its example uses registers.
                let held = profile.levels.iter().filter(|level| level.verdict.valid == Valid::True);
                assert!(held.count() > 0, "{}", rung.name);
            }
        }
    }
}
