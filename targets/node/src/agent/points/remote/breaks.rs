//! The faults at calls to services that are in force on a node.

use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use squall_history::Receipt;
use squall_history::parallel::Locked;
use squall_history::text::count;

use super::connections::Sent;
use super::socket::swap;
use crate::agent::points::request::{Break, Point};
use crate::supervision::SocketAct;

/// The key in a healing's receipt for the longest time that a caller waited before it closed its connection.
pub const GAVE_UP_MS: &str = "gave_up_ms";

/// How often to check whether a caller has closed a connection on which it hears nothing.
const CHECK_EVERY: Duration = Duration::from_millis(20);

/// A connection on which the caller hears nothing.
struct Silenced {
    sent: Sent,
    how: Break,
    /// The time after which the caller closed the connection.
    gave_up: Mutex<Option<Duration>>,
}

#[derive(Default)]
pub(in crate::agent::points) struct Breaks {
    silenced: Mutex<Vec<Arc<Silenced>>>,
}

impl Breaks {
    /// Breaks the call that is held at this point since this time. Its connection stays reserved while the fault lasts.
    pub(in crate::agent::points) fn inject(
        &self,
        how: Break,
        (point, sent): (&Point, &Sent),
        since: Instant,
    ) -> Result<Receipt> {
        let (call, socket) =
            (point.remote.as_ref().context("the held call goes to no service")?, sent.socket);
        let is_reply = point.is_reply();
        let (act, done) = match how {
            Break::Reset => (SocketAct::Reset, "the connection was reset".to_owned()),
            Break::Silence | Break::Delay => (SocketAct::Look, "the caller hears nothing".to_owned()),
            Break::Status(status) => {
                ensure!(call.protocol == "http", "{} is no HTTP/1 call", point.file);
                (SocketAct::Answer(response(status)), format!("the caller got the status {status}"))
            }
        };
        let withholds = how != Break::Reset;
        if socket.perform(SocketAct::Withhold(withholds || is_reply))?.and(socket.perform(act)?).is_none() {
            return Ok(Receipt::unconfirmed("the caller had closed the connection"));
        }
        swap(&sent.flags.is_cut, matches!(how, Break::Status(_)) || how == Break::Silence && !is_reply);
        if matches!(how, Break::Silence | Break::Delay) {
            let silenced = Arc::new(Silenced { sent: sent.clone(), how, gave_up: Mutex::default() });
            let watched = Arc::downgrade(&silenced);
            self.silenced.locked().push(silenced);
            thread::Builder::new().name("silenced".into()).spawn(move || {
                while watched.upgrade().is_some_and(|silenced| silenced.is_awaited(since)) {
                    thread::sleep(CHECK_EVERY);
                }
            })?;
        }
        let before = match is_reply {
            true => format!("{} had replied", point.peer.as_deref().unwrap_or_default()),
            false => "the request was not sent".to_owned(),
        };
        Ok(Receipt::confirmed(format!("{before}; {done}")))
    }

    /// Delivers the delayed replies, and resets the connections that were silenced for good.
    pub(in crate::agent::points) fn mend(&self) -> Receipt {
        let (mut waited, mut longest) = (0, None);
        for silenced in std::mem::take(&mut *self.silenced.locked()) {
            let (sent, gave_up) = (&silenced.sent, *silenced.gave_up.locked());
            if silenced.how == Break::Silence {
                sent.socket.try_to(SocketAct::Reset);
            }
            swap(&sent.flags.is_cut, false);
            sent.give_back();
            waited += u64::from(gave_up.is_none());
            longest = longest.max(gave_up);
        }
        let gave_up = longest.map(|time| format!("a caller gave up after {:.1} s", time.as_secs_f64()));
        let waited = (waited > 0).then(|| format!("{} had stayed open", count(waited, "connection")));
        let evidence = Vec::from_iter(gave_up.into_iter().chain(waited)).join("; ");
        let receipt = Receipt::confirmed(if evidence.is_empty() { "nothing to undo" } else { &evidence });
        match longest {
            Some(time) => receipt.with(GAVE_UP_MS, time.as_millis() as u64),
            None => receipt,
        }
    }
}

impl Silenced {
    /// Whether the caller still has the connection open. If not, notes how long it waited.
    fn is_awaited(&self, since: Instant) -> bool {
        let is_open = self.sent.socket.copy().is_some();
        *self.gave_up.locked() = (!is_open).then(|| since.elapsed());
        is_open
    }
}

/// An HTTP response without a body, as a proxy would send it.
fn response(status: u16) -> String {
    format!("HTTP/1.1 {status} Injected Fault\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
}
