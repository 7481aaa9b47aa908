//! Compares the table of models with the checkers and with Elle's lattice.

use super::*;
use crate::Consistency;
use crate::registry::{self, ModelName, Order};

#[test]
fn every_name_in_the_table_exists() {
    for row in rows() {
        for checker in row.entry.checkers.iter().copied().chain(row.fallback).chain(row.relaxes) {
            assert!(registry::named(checker).is_some(), "{}: {checker}", row.entry.name);
        }
        assert!(row.implied_by.is_none_or(|model| named(model).is_some()), "{}", row.entry.name);
        for name in row.entry.aliases.iter().chain(row.unlisted_aliases).chain([&row.entry.name]) {
            assert!(ModelName::find(name).is_ok(), "{name}");
        }
    }
}

#[test]
fn a_model_comes_before_those_that_it_implies() {
    for (at, row) in table::TABLE.iter().enumerate() {
        for place in row.places {
            let later = || table::TABLE[at + 1..].iter().filter_map(|row| row.rung(place.hierarchy));
            for weaker in place.implies {
                assert!(later().any(|rung| rung.name == *weaker), "{} implies {weaker}", row.entry.name);
            }
        }
    }
}

#[test]
fn a_model_needs_real_time_exactly_if_its_checkers_do() {
    for row in table::TABLE.iter().filter(|row| !row.only_counts) {
        for checker in row.entry.checkers {
            let needs = registry::named(checker).unwrap().order == Order::RealTime;
            assert_eq!(row.needs_real_time, needs, "{}: {checker}", row.entry.name);
        }
    }
}

#[test]
fn implications_between_isolation_levels_are_those_of_the_lattice() {
    let level = |rung: &Rung| Some((rung.name, Consistency::from_name(rung.name)?));
    let levels: Vec<_> = TRANSACTIONS.iter().filter_map(level).collect();
    assert_eq!(levels.len(), TRANSACTIONS.len() - 1, "all but causal");
    for (stronger, above) in &levels {
        for (weaker, below) in &levels {
            let implied = Hierarchy::Transactions.implies(stronger, weaker);
            assert!(!implied || above.implies(*below), "{stronger} implies {weaker}");
        }
    }
}

#[test]
fn implication_does_not_cross_from_transactions_to_registers() {
    let implies = |stronger, weaker| named(stronger).unwrap().implies(named(weaker).unwrap());
    assert!(
        implies("sequential", "session") && implies("si", "bank") && implies("serializable", "long-fork")
    );
    assert!(!implies("sequential", "read-atomic") && !implies("serializable", "read-your-writes"));
    assert!(
        !implies("repeatable-read", "bank") && !implies("psi", "long-fork") && !implies("causal", "pram")
    );
}
