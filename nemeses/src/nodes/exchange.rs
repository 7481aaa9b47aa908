//! Two nodes that take each other's place.

/// A swap of two nodes. In a phase with `leader = "n1"`, n1 swaps with whichever node leads when the phase begins.
pub(crate) struct Exchange(pub(crate) [String; 2]);

impl Exchange {
    /// The node that takes the place of this one.
    pub(crate) fn node(&self, name: &str) -> String {
        match &self.0 {
            [one, other] | [other, one] if one == name => other.clone(),
            _ => name.to_owned(),
        }
    }

    /// The nodes that take the places of these.
    pub(crate) fn nodes<'a>(&self, names: impl IntoIterator<Item = &'a String>) -> Vec<String> {
        names.into_iter().map(|name| self.node(name)).collect()
    }

    /// Whether the swap changes this set of nodes.
    pub(crate) fn changes(&self, names: &[String]) -> bool {
        let [one, other] = &self.0;
        names.contains(one) != names.contains(other)
    }
}
