//! The built-in Elle-style checkers: for each consistency model, one over lists and one over registers.

use super::consistency::Consistency;
use super::{Append, RwRegister};
use crate::entry::{CheckerEntry, Object, Order};
use crate::models::{checker_name, levels};

/// The name of a checker. The checker of strict serializability has just the family's name.
pub(crate) fn name(family: &str, model: Consistency) -> String {
    if model == Consistency::StrictSerializable { family.to_owned() } else { format!("{family}-{model}") }
}

const fn order(model: Consistency) -> Order {
    if model.needs_real_time() { Order::RealTime } else { Order::Sessions }
}

macro_rules! entries {
    ($($model:ident [$name:literal $($alias:literal)*] $about:literal implies $weaker:tt forbids $bad:tt;)*) => {
        /// The built-in checkers of this family.
        pub(crate) const CHECKERS: &[CheckerEntry] = &[
            CheckerEntry {
                name: "append-causal",
                about: "list-append transactions are causally consistent, within sessions too",
                order: Order::Sessions,
                on: Object::Lists,
                build: |_| Box::new(Append::causal()),
            },
            $(CheckerEntry {
                name: checker_name!("append", $model, $name),
                about: concat!("list-append transactions are ", $name),
                order: order(Consistency::$model),
                on: Object::Lists,
                build: |_| Box::new(Append::new(Consistency::$model)),
            },)*
            $(CheckerEntry {
                name: checker_name!("rw-register", $model, $name),
                about: concat!("transactions over registers with unique writes are ", $name),
                order: order(Consistency::$model),
                on: Object::Registers,
                build: |_| Box::new(RwRegister::new(Consistency::$model)),
            },)*
            CheckerEntry {
                name: "rw-register-open",
                about: "like rw-register, but values may also come from writes outside the history",
                order: Order::RealTime,
                on: Object::Registers,
                build: |_| Box::new(RwRegister::default().open()),
            },
        ];
    };
}

levels!(entries);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_model_has_both_checkers() {
        assert_eq!(CHECKERS.len(), 2 * Consistency::all().count() + 2);
        for family in ["append", "rw-register"] {
            let order = |model: Consistency| match model.needs_real_time() {
                true => Order::RealTime,
                false => Order::Sessions,
            };
            let named = |model| {
                CHECKERS.iter().any(|entry| entry.name == name(family, model) && entry.order == order(model))
            };
            assert!(Consistency::all().all(named));
        }
    }
}
