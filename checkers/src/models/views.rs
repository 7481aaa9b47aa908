//! The public lists of models, computed from the table at compile time.

use super::table::TABLE;
use super::{Hierarchy, ModelEntry, Row, Source};
use crate::Unknown;
use crate::entry::Facts;

/// A model in the hierarchy of one kind of object.
#[derive(Clone, Copy, Debug)]
pub struct Rung {
    /// The model's name in a consistency profile, which lists the models that a history satisfies.
    pub name: &'static str,
    /// The next weaker models. Implication is transitive.
    pub implies: &'static [&'static str],
    pub(crate) model: ModelEntry,
    pub(crate) fits: fn(&Facts) -> bool,
}

/// `filter_map` over the table's rows at compile time: collects the expression's `Some` values.
macro_rules! view {
    (|$row:ident| $value:expr) => {{
        const VALUES: ([Option<View>; TABLE.len()], usize) = {
            let (mut values, mut len, mut rest) = ([None; TABLE.len()], 0, TABLE);
            while let [$row, others @ ..] = rest {
                values[len] = $value;
                (len, rest) = (len + values[len].is_some() as usize, others);
            }
            (values, len)
        };
        let (mut values, mut at) = ([VALUES.0[0].unwrap(); VALUES.1], 0);
        while at < values.len() {
            values[at] = VALUES.0[at].unwrap();
            at += 1;
        }
        values
    }};
}

/// Every model: sequential specifications, then consistency models from strong to weak, then properties.
pub const MODELS: &[ModelEntry] = &{
    type View = ModelEntry;
    view!(|row| if matches!(row.source, Source::Model) { Some(row.entry) } else { None })
};

/// Models of registers, from strong to weak.
pub const REGISTERS: &[Rung] = &{
    type View = Rung;
    view!(|row| row.rung(Hierarchy::Registers))
};

/// Models of transactions, from strong to weak.
pub const TRANSACTIONS: &[Rung] = &{
    type View = Rung;
    view!(|row| row.rung(Hierarchy::Transactions))
};

/// The model of that name.
///
/// # Errors
/// If there is no such model. The error lists the known models and suggests the closest match.
pub fn find_model(name: &str) -> Result<&'static ModelEntry, Unknown> {
    let lower = name.to_ascii_lowercase();
    let known = |model: &&ModelEntry| model.name == lower || model.aliases.contains(&lower.as_str());
    let names = || MODELS.iter().map(|model| model.name);
    MODELS.iter().find(known).ok_or_else(|| Unknown::new("model", name, names()))
}

impl Row {
    /// This model as a member of a hierarchy, if it is one.
    pub(super) const fn rung(&self, hierarchy: Hierarchy) -> Option<Rung> {
        let mut places = self.places;
        while let [place, rest @ ..] = places {
            if place.hierarchy as u8 == hierarchy as u8 {
                let name = if let Some(name) = place.name { name } else { self.entry.name };
                return Some(Rung { name, implies: place.implies, model: self.entry, fits: place.fits });
            }
            places = rest;
        }
        None
    }
}
