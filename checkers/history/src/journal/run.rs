//! The facts that a history records about the run that produced it.

use crate::{History, Op, OpRef, Origin, Process, Type};

/// The `f` of the nemesis operation that ends the history of a run that was cut off.
const CUT_OFF: &str = "cut-off";

impl OpRef<'_> {
    /// Whether this event says that the run was cut off.
    pub fn marks_cut_off(self) -> bool {
        !self.is_client() && self.f() == CUT_OFF
    }
}

impl History {
    /// Sets the run that recorded this history. In a file, the header holds this information.
    pub fn set_origin(&mut self, origin: Origin) {
        self.about.origin = Some(origin);
    }

    /// Whether this is the full history of a squall run, as opposed to an imported history or an excerpt (a witness).
    pub fn is_of_run(&self) -> bool {
        self.about.origin.is_some() && !self.about.is_excerpt
    }

    /// Whether the run was interrupted or killed before its final reads were over.
    pub fn is_cut_off(&self) -> bool {
        // Search backwards, because the cut-off marker is normally the last event.
        let mut events = (0..self.len()).rev().map(|index| self.get(index));
        self.labels().any(|label| label.f == CUT_OFF) && events.any(OpRef::marks_cut_off)
    }

    /// Appends and returns the event that marks the run as cut off. Returns `None` if the history is already marked.
    pub fn mark_cut_off(&mut self) -> Option<Op> {
        let mark = Op::new(CUT_OFF).process(Process::Nemesis).kind(Type::Info).at(self.end_ns());
        (!self.is_cut_off()).then_some(mark).inspect(|mark| self.push(mark))
    }
}
