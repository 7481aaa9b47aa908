//! The ways to divide the history of a workload into parts that can be judged separately.

use crate::history::{OpRef, Origin, Raw};
use crate::judge::Judge;
use crate::judge::live::window::Scope;
use crate::{Consistency, History, Type};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Division {
    /// A part has all operations on some keys, and no transaction has keys of two parts. Such groups of keys are
    /// independent objects, and linearizability is local (Herlihy and Wing, TOPLAS 1990). So is an isolation level that
    /// forbids cycles of dependencies, unless it has session order without real time.
    Keys(Scope),
    /// Like `Keys`. An operation without messages may move a consumer, so it belongs to every part that it interrupts.
    Logs,
    /// Each read is judged by itself against the first read, which therefore belongs to every part.
    Bank,
    /// One part, without the elements that were enqueued and then dequeued, about which nothing can be wrong.
    Queue,
    /// One part, with only the elements that a pass over the reads has found fault with.
    Set,
}

impl Division {
    /// The division for a run; `None` if its history must be judged as a whole.
    pub(super) fn of(origin: &Origin) -> Option<Division> {
        let workload = origin.workload.as_str();
        if let Some(model) = origin.model.as_deref().filter(|model| Judge::is_weaker(model)) {
            let is_local =
                Consistency::from_name(model).is_some_and(|level| !level.name().contains("session"));
            (is_local && ["append", "txn-list-append", "bank"].contains(&workload)).then_some(())?;
        }
        match workload {
            "register" | "lin-kv" | "append" | "txn-list-append" | "rw-register" | "txn-rw-register" => {
                Some(Division::Keys(Scope::of_workload(workload)))
            }
            "log" => Some(Division::Logs),
            "bank" => Some(Division::Bank),
            "queue" => Some(Division::Queue),
            "set" | "set-reads" => Some(Division::Set),
            _ => None,
        }
    }

    /// Calls `each` with the keys that an event of a client uses.
    pub(super) fn keys_of(self, event: OpRef<'_>, mut each: impl FnMut(i64)) {
        match (self, event.kind()) {
            (Division::Keys(scope), Type::Invoke) => scope.keys_of(event, each),
            (Division::Logs, Type::Invoke) if event.f() == "send" => Scope::StepsOnKeys.keys_of(event, each),
            (Division::Logs, _) if event.f() == "poll" => {
                let steps = event.raw().items().into_iter().flatten();
                for (key, messages) in steps.filter_map(|step| step.pair()?.1.entries()).flatten() {
                    if let Raw::Int(key) = key
                        && messages != Raw::Text(b"[]")
                    {
                        each(key);
                    }
                }
            }
            _ => {}
        }
    }

    /// Whether a part has an answer that a checker can judge.
    pub(super) fn can_show_violation(self, part: &History) -> bool {
        let has_messages = |answer| {
            let mut has_keys = false;
            self.keys_of(answer, |_| has_keys = true);
            has_keys
        };
        let mut answers = part.iter().filter(|event| event.is_client() && event.kind() == Type::Ok);
        answers.any(|answer| match self {
            Division::Logs => has_messages(answer),
            Division::Bank => answer.f() == "read",
            Division::Keys(_) | Division::Queue | Division::Set => true,
        })
    }
}
