//! Faults at one call to a service: `call:lose-reply@api>db COMMIT`.
//!
//! Each is a short form for a crash point and a fault there. A schedule waits for the point, and then injects a kill, a
//! pause, or this nemesis, which has the caller's agent break the call that it holds.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, Error, Result, ensure};
use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;
use squall_history::call_acts::{Act, CallError, Deed, Edit, STATUS, TEST, acts};
use squall_history::{Effects, FaultEvent, Receipt, RemoteCall, Unknown, node_names};
use squall_targets::agent::points::{Break, Pattern, PointsRequest};

use crate::entry::{Entry, Named, Package, Setting, constant};
use crate::injection::Injection;
use crate::nemesis::{Nemesis, Overlap, Plan, Scene};
use crate::runner::at_point::{Hit, at_held_call};
use crate::variants::Variants;

const NAME: &str = "call";

/// The pattern of a fault that names none.
pub const ANY_CALL: &str = "*>*";

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: NAME,
    about: "Makes one call from a node to a service fail: call:lose-reply@api>db COMMIT. Without @, any call.",
    ops: ("start-call", "stop-call"),
    parameters: &PARAMETERS,
    receipt: "the call, and the status of its reply; after healing, when the caller gave up",
    mechanism: "the caller's agent relays the connection, and holds, resets or answers the call",
    heals: "a delayed reply arrives, and a silent connection is reset; with +forever, only at its callee",
    build,
};

const PARAMETERS: [Named; acts().len()] = {
    let mut named = [("", ""); acts().len()];
    let mut at = 0;
    while at < named.len() {
        named[at] = (acts()[at].name, acts()[at].about);
        at += 1;
    }
    named
};

/// A way to make a call fail, such as `lose-reply`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallAct {
    name: &'static str,
    is_at_reply: bool,
    deed: Deed,
    /// The error, if one is chosen.
    error: Option<CallError>,
}

impl CallAct {
    /// All acts, beginning with the default.
    pub fn all() -> impl Iterator<Item = CallAct> {
        acts().iter().map(|&Act { name, is_at_reply, deed, .. }| CallAct {
            name,
            is_at_reply,
            deed,
            error: None,
        })
    }

    /// The act that a line of a journal records, if the line says that a fault was injected at a call.
    pub fn of(event: &FaultEvent, journal: &[FaultEvent]) -> Option<CallAct> {
        let point = Hit::of(event)?.point;
        point.remote.as_ref()?;
        let act =
            CallAct::all().find(|act| act.kind() == event.fault && act.is_at_reply == point.is_reply())?;
        let intent = journal.iter().find(|line| line.id == event.id)?;
        if act.is_on_caller() { Some(act) } else { intent.args.as_str()?.parse().ok() }
    }

    /// Whether it waits for the reply, so that the call takes effect.
    pub fn is_at_reply(self) -> bool {
        self.is_at_reply
    }

    /// The thing that it does.
    pub fn deed(self) -> Deed {
        self.deed
    }

    /// Its error, if one is chosen.
    pub fn error(self) -> Option<CallError> {
        self.error
    }

    /// The forms of this act that suit a call: one for each error, and otherwise at most one.
    pub fn for_call(self, call: &RemoteCall) -> Vec<CallAct> {
        let mut forms = match self.deed {
            // The other statuses say that the call was refused.
            Deed::Error if self.is_at_reply => {
                call.errors.iter().take(1).map(|&error| self.with_error(error)).collect()
            }
            Deed::Error => call.errors.iter().map(|&error| self.with_error(error)).collect(),
            Deed::Repeat if call.is_read_only => Vec::new(),
            _ => vec![self],
        };
        forms.retain(|act| {
            (call.has_reply || !act.is_at_reply)
                && act.edit().is_none_or(|edit| call.resolve(edit, act.is_at_reply).is_some())
        });
        forms
    }

    /// The act with this error. The default error is left unnamed.
    fn with_error(self, error: CallError) -> CallAct {
        let is_default = error == CallError::Status(STATUS);
        CallAct { error: if is_default { None } else { Some(error) }, ..self }
    }

    fn edit(self) -> Option<Edit> {
        if let Some(Break::Edit(edit)) = self.on_connection() { Some(edit) } else { None }
    }

    /// Whether its effect depends on how long it lasts.
    pub fn takes_time(self) -> bool {
        matches!(self.deed, Deed::Pause | Deed::Silence | Deed::Forget | Deed::Delay)
    }

    /// The kind of fault that is injected at the call.
    pub fn kind(self) -> &'static str {
        match self.deed {
            Deed::Reset | Deed::Silence | Deed::Forget | Deed::Delay | Deed::Error | Deed::Repeat => NAME,
            Deed::Kill => "kill",
            Deed::Pause => "pause",
        }
    }

    /// The effects of the fault that is injected at the call.
    pub fn effects(self) -> Effects {
        Effects::of_name(self.kind())
    }

    /// Whether it acts on the caller's processes, and not on the connection.
    pub fn is_on_caller(self) -> bool {
        self.on_connection().is_none()
    }

    fn on_connection(self) -> Option<Break> {
        match self.deed {
            Deed::Reset => Some(Break::Reset),
            Deed::Silence => Some(Break::Silence),
            Deed::Forget => Some(Break::Forget),
            Deed::Delay => Some(Break::Delay),
            Deed::Error => Some(Break::Edit(Edit::Error(self.error))),
            Deed::Repeat => Some(Break::Edit(Edit::Repeat)),
            Deed::Kill | Deed::Pause => None,
        }
    }
}

impl FromStr for CallAct {
    type Err = Error;

    fn from_str(text: &str) -> Result<CallAct> {
        let (name, error) = text.split_once('=').map_or((text, None), |(name, error)| (name, Some(error)));
        let act = CallAct::all().find(|act| act.name == name || name.is_empty());
        let act =
            act.ok_or_else(|| Unknown::new("fault at a call", name, PARAMETERS.map(|(name, _)| name)))?;
        let Some(error) = error else { return Ok(act) };
        ensure!(act.deed == Deed::Error, "{act} takes no value");
        let error: CallError = error.parse().map_err(Error::msg)?;
        ensure!(
            error.may_follow_effect() || !act.is_at_reply,
            "no server sends {} after a call has taken effect: use error={error}",
            error.words()
        );
        Ok(CallAct { error: Some(error), ..act })
    }
}

impl fmt::Display for CallAct {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.error {
            None => f.write_str(self.name),
            Some(error) => write!(f, "{}={error}", self.name),
        }
    }
}

/// The parameter of the nemesis: an act, and the crash point at which it is injected.
pub(crate) struct AtCall {
    pub(crate) act: CallAct,
    pub(crate) point: Pattern,
}

impl AtCall {
    /// Parses a fault at a call, in a cluster whose nodes have these names.
    pub(crate) fn of(asked: &Injection, names: &[String]) -> Result<AtCall> {
        let act: CallAct = asked.settings().unwrap_or_default().parse()?;
        let calls = asked.nodes().map_or_else(|| ANY_CALL.to_owned(), ToString::to_string);
        let no_call = format!("`{calls}` is no call: write FROM>TO NAME, as in {NAME}:{act}@api>db COMMIT");
        ensure!(calls.contains('>'), no_call);
        let mut point: Pattern = calls.parse()?;
        let pattern = point.remote_mut().context(no_call)?;
        ensure!(act.is_at_reply || !pattern.is_reply, "{act} happens before the reply: leave out reply:");
        pattern.is_reply = act.is_at_reply;
        pattern.edit = act.edit().or(pattern.edit);
        // With no hint of a protocol, an error is one of HTTP/1.
        pattern.is_http |= act.edit() == Some(Edit::Error(None)) && pattern.is_broad();
        let names_test =
            pattern.nodes().any(|word| word == TEST) && !node_names::with_groups(names).contains(&TEST);
        ensure!(
            !act.is_on_caller() || !names_test,
            "{act} would hit the test itself: use lose-request, lose-reply or delay-reply"
        );
        check_names(&point, names)?;
        Ok(AtCall { act, point })
    }
}

/// Checks that the caller and the callee in a pattern exist, if the nodes' names are known.
pub(crate) fn check_names(point: &Pattern, names: &[String]) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    let known = node_names::with_groups(names);
    for word in point.remote().into_iter().flat_map(|pattern| pattern.nodes()) {
        ensure!(word == TEST || known.contains(&word), Unknown::new("service", word, known));
    }
    Ok(())
}

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let AtCall { act, .. } = AtCall::of(asked, &setting.names)?;
    let draw = constant(Injection::with_settings(act.to_string()));
    Ok(Some(Package::new(Call::default(), setting.interval, draw)))
}

/// Breaks the call that a node holds at a crash point.
#[derive(Default)]
struct Call {
    /// The nodes that have a break to mend.
    broken: BTreeSet<String>,
}

#[async_trait]
impl Nemesis for Call {
    fn fault(&self) -> &str {
        NAME
    }

    fn effects(&self) -> Effects {
        Effects::CUTS_NETWORK | Effects::DELAYS_CALL
    }

    /// A hunt has runs of their own for these faults.
    fn variants(&self) -> Variants {
        Variants::on(&[])
    }

    fn overlap(&self) -> Overlap {
        Overlap::EndsWithLast
    }

    /// The injection has the act and the node that holds the call, as in `lose-reply@api-2`.
    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, _: &mut ChaCha8Rng) -> Result<Plan> {
        let (act, node) = at_held_call(asked, on)?;
        Ok(Plan { what: format!("{act} on {node}"), nodes: vec![node], args: act.into() })
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let act: CallAct = plan.args.as_str().unwrap_or_default().parse()?;
        let how =
            act.on_connection().with_context(|| format!("{act} is a fault of the kind {}", act.kind()))?;
        if act.takes_time() {
            self.broken.extend(plan.nodes.iter().cloned());
        }
        on.each(&plan.nodes, |node| node.points(PointsRequest::Break { how })).await
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        if self.broken.is_empty() {
            return Ok(Receipt::confirmed("nothing had to be undone"));
        }
        let broken = Vec::from_iter(self.broken.iter().cloned());
        let receipt = on.each(&broken, |node| node.points(PointsRequest::Mend)).await?;
        self.broken.clear();
        Ok(receipt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meaning(text: &str) -> String {
        match AtCall::of(&text.into(), &["api-1", "api-2", "db"].map(str::to_owned)) {
            Ok(AtCall { act, point }) => format!("{act}: {} at {point}", act.kind()),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn a_short_form_expands_to_a_point_and_a_fault() {
        for (text, expected) in [
            ("", "lose-reply: call at reply:*>*"),
            ("lose-request@api>db COMMIT#3", "lose-request: call at api>db COMMIT#3"),
            ("kill-after@api-2>db", "kill-after: kill at reply:api-2>db"),
            ("error-after=500@api>*", "error-after=500: call at reply:error=500:api>*"),
            ("error", "error: call at http:error:*>*"),
            ("error=READONLY@api>db", "error=readonly: call at error=readonly:api>db"),
            ("error-after=deadlock", "no server sends a deadlock error after"),
            ("lose-repl", "there is no fault at a call `lose-repl`, did you mean `lose-reply`?"),
            ("error=200", "an error is a status from 400 to 599"),
            ("delay-reply=2s", "delay-reply takes no value"),
            ("error@db", "`db` is no call: write FROM>TO NAME"),
            ("error@reply:api>db", "error happens before the reply"),
            ("error@apy>db", "there is no service `apy`, did you mean `api`?"),
        ] {
            assert!(meaning(text).starts_with(expected), "{text}: {}", meaning(text));
        }
    }
}
