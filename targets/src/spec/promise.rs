//! The consistency models that a target file promises, which may depend on the op set or on options.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use serde::Deserialize;
use squall_history::Unknown;
use squall_workloads::op_set::OP_SETS;

/// A consistency model, or a table of them by op set or by the value of an option.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum Promise {
    Model(String),
    By(BTreeMap<String, Promise>),
}

impl Promise {
    /// Checks that every table is keyed by op sets, or by options and their values.
    pub(crate) fn checked(&self, options: &[&str], op_sets: &[&str]) -> Result<()> {
        let Promise::By(table) = self else { return Ok(()) };
        for (name, promise) in table {
            match promise {
                Promise::By(values) if options.contains(&name.as_str()) => {
                    values.values().try_for_each(|promise| promise.checked(options, op_sets))?;
                }
                // Any known op set is accepted, because a replacement client may support fewer than the original one.
                _ if op_sets.contains(&name.as_str()) || OP_SETS.iter().any(|known| known.name == name) => {
                    promise.checked(options, op_sets)?
                }
                Promise::Model(_) if options.contains(&name.as_str()) => {
                    bail!("promises.{name} needs a model for each value of that option")
                }
                _ => {
                    let known = options.iter().chain(op_sets).copied();
                    bail!("promises.{name}: {}", Unknown::new("option or op set", name, known))
                }
            }
        }
        Ok(())
    }

    /// The values of an option that have an entry in the table.
    pub(crate) fn values_of(&self, option: &str) -> Vec<&String> {
        let Promise::By(table) = self else { return Vec::new() };
        let mut named: Vec<_> = table.values().flat_map(|promise| promise.values_of(option)).collect();
        if let Some(Promise::By(values)) = table.get(option) {
            named.extend(values.keys());
        }
        named
    }

    /// The consistency model that is promised for an op set with these options. `None` means the strongest.
    pub(crate) fn model(&self, op_set: &str, chosen: &[(String, String)]) -> Option<&str> {
        let table = match self {
            Promise::Model(model) => return Some(model),
            Promise::By(table) => table,
        };
        if let Some(promise) = table.get(op_set) {
            return promise.model(op_set, chosen);
        }
        chosen.iter().find_map(|(option, value)| match table.get(option)? {
            Promise::By(values) => values.get(value)?.model(op_set, chosen),
            Promise::Model(_) => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Deserialize)]
    struct Table {
        promises: Promise,
    }

    fn promise(text: &str) -> Promise {
        toml::from_str::<Table>(text).unwrap().promises
    }

    #[test]
    fn a_promise_depends_on_op_set_and_options() {
        let chosen = |reads: &str| vec![("reads".to_owned(), reads.to_owned())];
        assert_eq!(promise("promises = \"causal\"").model("set", &[]), Some("causal"));
        let text = "promises.reads = { local = \"sequential\" }\npromises.set = \"set-full\"";
        let by = promise(text);
        assert_eq!(by.model("register", &chosen("local")), Some("sequential"));
        assert_eq!(by.model("register", &chosen("sync")), None);
        assert_eq!(by.model("set", &chosen("sync")), Some("set-full"));
        assert!(by.checked(&["reads"], &["set", "register"]).is_ok());
        let error = by.checked(&["reeds"], &["set"]).unwrap_err().to_string();
        assert!(error.contains("no option or op set `reads`, did you mean `reeds`?"), "{error}");
    }
}
