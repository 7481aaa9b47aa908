//! Maelstrom's `--consistency-models`, whose names do not all have the same meaning in squall.

use squall_checkers::{Consistency, Unknown};

use super::TestSpec;

impl TestSpec {
    /// The model that the test asks for, with `--model` or `--consistency-models`. As in Maelstrom, the second flag
    /// applies only to transactions.
    pub(crate) fn model_for(&self, op_set: &str) -> Result<Option<&str>, String> {
        let Some(names) = &self.consistency_models else { return Ok(self.model.as_deref()) };
        if self.model.is_some() {
            return Err("--model and --consistency-models cannot be used with each other".to_owned());
        }
        let level = strongest(names).map_err(|why| format!("--consistency-models {names}: {why}"))?;
        // Maelstrom uses Elle's names for models. In `--model` two of these names mean stronger models, so translate
        // them.
        Ok(match (op_set, level) {
            ("txn" | "txn-register", Consistency::ReadCommitted) => Some("pl-2"),
            ("txn-register", Consistency::ReadAtomic) => Some("rw-register-read-atomic"),
            ("txn" | "txn-register", _) => Some(level.name()),
            _ => None,
        })
    }
}

/// The model in a comma-separated list that implies all the others.
fn strongest(names: &str) -> Result<Consistency, String> {
    let find = |name: &str| match name.trim() {
        "update-atomic" => Ok(Consistency::Rola),
        name => Consistency::from_name(name).ok_or_else(|| {
            Unknown::new("model", name, Consistency::all().map(Consistency::name)).to_string()
        }),
    };
    let levels: Vec<Consistency> = names.split(',').map(find).collect::<Result<_, _>>()?;
    let strongest = levels.iter().find(|level| levels.iter().all(|other| level.implies(*other)));
    strongest.copied().ok_or_else(|| "none of these implies all the others; run one test for each".to_owned())
}

#[cfg(test)]
mod tests {
    use squall_checkers::history;
    use squall_checkers::registry::{Facts, ModelName};

    use super::*;

    fn model(names: &str, op_set: &str) -> Result<Option<String>, String> {
        let spec = TestSpec::from_flags(["--consistency-models", names]).unwrap();
        spec.model_for(op_set).map(|model| model.map(str::to_owned))
    }

    #[test]
    fn every_level_is_judged_by_the_checker_of_elles_level() {
        for (op_set, f, object) in [("txn", "append", "append"), ("txn-register", "w", "rw-register")] {
            let text = format!("[0 :invoke :txn [[:{f} 1 1]]] [0 :ok :txn [[:{f} 1 1]]]");
            let facts = Facts::of(&history::read(text.as_bytes(), "history.edn").unwrap().history);
            for level in Consistency::all() {
                let name = model(level.name(), op_set).unwrap().unwrap();
                let checker = ModelName::find(&name).unwrap().checker(&facts).unwrap().name;
                let expected = format!("{object}-{}", level.name());
                assert_eq!(checker, expected.trim_end_matches("-strict-serializable"));
            }
        }
    }

    #[test]
    fn a_list_means_its_strongest_level_and_only_transactions_have_levels() {
        assert_eq!(model("read-committed, serializable", "txn").unwrap().unwrap(), "serializable");
        assert!(model("prefix,repeatable-read", "txn").unwrap_err().contains("one test for each"));
        assert_eq!(model("read-uncommitted", "register"), Ok(None));
        let both = TestSpec::from_flags(["--consistency-models", "prefix", "--model", "causal"]).unwrap();
        assert!(both.model_for("txn").is_err());
    }
}
