//! Checks linearizability as a fallback for a weaker model, when deletes or repeated values hide which write a read
//! saw.

use crate::entry::Facts;
use crate::model::{MultiRegister, Register};
use crate::{Budget, Checker, History, Linearizable, Model, Type, Verdict};

/// The maximum number of configurations to explore per object. It is low because this search is only a fallback.
const STEPS_MAX: u64 = 1_000_000;

/// Checks the linearizability of registers, with or without transactions. Explaining a violation takes time, so unless
/// `explained` is set, a non-linearizable history yields an unknown verdict.
pub(crate) fn linearizability(history: &History, explained: bool, budget: &Budget) -> Verdict {
    fn bounded<M: Model>(model: M, explained: bool) -> Linearizable<M> {
        let checker = Linearizable::new("linearizable", model).steps_max(STEPS_MAX);
        if explained { checker } else { checker.unexplained() }
    }
    let (history, facts) = (history.canonical(), Facts::of(history));
    if !facts.transactions() {
        return bounded(Register, explained).keyed(&facts).check_within(history, budget);
    }
    let mut invocations = history.iter().filter(|event| event.is_client() && event.kind() == Type::Invoke);
    match facts.keyed || invocations.all(|event| event.f() == "txn" || event.raw().is_transaction()) {
        true => bounded(MultiRegister, explained).check_within(history, budget),
        false => Verdict::unknown("linearizable", "single operations beside transactions name no key"),
    }
}
