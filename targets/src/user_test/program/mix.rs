//! The mix of a test program's actions, and the workload that performs them.

use std::fmt;

use anyhow::{Context as _, Result, ensure};
use rand::seq::IndexedRandom as _;
use rand::{Rng, RngCore};
use squall_history::exchanges::FIRST_NUMBER;
use squall_history::{Op, Unknown};
use squall_workloads::Workload;
use squall_workloads::generator::from_fn;

use super::TestProgram;
use super::catalog::WEIGHT_MAX;

/// The name of the workload of a test program's actions, and of its op set.
pub const ACTIONS: &str = squall_history::Origin::ACTIONS;

/// After this many operations, the actions that chance has left out so far come next.
const DRAWS_FIRST: u64 = 10;

/// The actions that clients perform, each with its weight. It displays as the value of `--actions`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Mix(Vec<(String, u32)>);

impl Mix {
    /// All actions, with the weights that the program gives them.
    pub fn of(program: &TestProgram) -> Mix {
        Mix(program
            .catalog
            .actions
            .iter()
            .map(|action| (action.name.clone(), action.weight.unwrap_or(1)))
            .collect())
    }

    /// The actions in a list such as `order=3,cancel`.
    ///
    /// # Errors
    /// An action does not exist, or a weight is out of range.
    pub fn chosen(&self, list: &str) -> Result<Mix> {
        let item = |item: &str| {
            let (name, weight) =
                item.split_once('=').map_or((item, None), |(name, weight)| (name, Some(weight)));
            let known = self.0.iter().find(|(known, _)| known == name);
            let (_, usual) =
                known.ok_or_else(|| Unknown::new("action", name, self.0.iter().map(|it| &*it.0)))?;
            let weight =
                weight.map_or(Ok(*usual), str::parse).with_context(|| format!("the weight of {name}"))?;
            ensure!((1..=WEIGHT_MAX).contains(&weight), "the weight of {name} is not 1 to {WEIGHT_MAX}");
            Ok((name.to_owned(), weight))
        };
        list.split(',').map(str::trim).map(item).collect::<Result<_>>().map(Mix)
    }

    /// A random variant. An action can hide a bug by undoing what others do, so most variants leave some out.
    #[must_use]
    pub fn varied(&self, rng: &mut impl RngCore) -> Mix {
        if self.0.len() < 2 || rng.random_bool(0.3) {
            return self.clone();
        }
        let kept = rng.random_range(0..self.0.len());
        let varied = self.0.iter().enumerate().filter_map(|(at, (name, weight))| {
            let factor = 1 << (2 * rng.random_range(0..3));
            (at == kept || rng.random_bool(0.7)).then(|| (name.clone(), (weight * factor).min(WEIGHT_MAX)))
        });
        Mix(varied.collect())
    }

    /// The workload, without checkers. The value of each operation is a number that no other has.
    pub fn workload(&self) -> Workload {
        let (actions, mut numbers) = (self.0.clone(), FIRST_NUMBER..);
        let mut untried: Vec<String> = actions.iter().rev().map(|(name, _)| name.clone()).collect();
        let next = from_fn(move |ctx| {
            let (name, _) =
                actions.choose_weighted(ctx.rng, |it| u64::from(it.1)).expect("a mix has an action");
            let overdue = untried.pop_if(|_| numbers.start >= FIRST_NUMBER + DRAWS_FIRST);
            let name = overdue.unwrap_or_else(|| name.clone());
            untried.retain(|other| *other != name);
            Op::new(name).value(numbers.next())
        });
        Workload::new(ACTIONS, next)
    }
}

impl fmt::Display for Mix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.iter().map(|(name, weight)| format!("{name}={weight}"))).join(","))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::SeedableRng as _;
    use rand::rngs::StdRng;

    use super::*;

    fn mix() -> Mix {
        Mix([("order", 3), ("cancel", 1), ("list", 1)].map(|(name, weight)| (name.to_owned(), weight)).into())
    }

    #[test]
    fn a_list_chooses_actions_and_weights() {
        assert_eq!(mix().chosen("order, list=5").unwrap().to_string(), "order=3,list=5");
        assert!(mix().chosen("ordr").unwrap_err().to_string().contains("did you mean `order`?"));
        assert!(mix().chosen("order=0").is_err() && mix().chosen("").is_err());
    }

    #[test]
    fn variants_have_every_subset_of_the_actions_but_the_empty_one() {
        let variants = Vec::from_iter((0..500).map(|seed| mix().varied(&mut StdRng::seed_from_u64(seed))));
        assert!(variants.iter().all(|variant| mix().chosen(&variant.to_string()).unwrap() == *variant));
        let subsets = variants.iter().map(|variant| Vec::from_iter(variant.0.iter().map(|(name, _)| name)));
        assert_eq!(BTreeSet::from_iter(subsets).len(), 7);
    }
}
