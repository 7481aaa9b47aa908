//! The frames of AMQP 0-9-1. The reply to a message, in either direction, is its acknowledgement.

use std::collections::{BTreeMap, VecDeque};

use squall_history::call_acts::Edit;

use super::{PIPELINE_MAX, Parser};
use crate::call::Effect::{Setup, Write};
use crate::call::{Call, Effect};
use crate::content;
use crate::flow::{Flow, Id, Side, Sides};
use crate::input::{Input, Parsed, Stop, hash, valid};
use crate::ledger::{Event, Ledger, Recent, Stage};

const METHOD_FRAME: usize = 1;
const BODY_FRAME: usize = 3;
const FRAME_END: u8 = 0xce;
const ACK: &str = "basic.ack";

/// Whether the server replies to a method.
#[derive(Clone, Copy)]
enum Reply {
    Always,
    Never,
    /// Unless the no-wait flag is set. It is in the byte after a reserved field and this many strings, with this mask.
    Unless(usize, usize),
    IfConfirming,
}

/// The methods that are requests, by class and method id.
const METHODS: [(usize, usize, &str, Effect, Reply); 27] = [
    (10, 11, "AUTH", Setup, Reply::Always),
    (10, 21, "AUTH", Setup, Reply::Always),
    (10, 40, "connection.open", Setup, Reply::Always),
    (20, 10, "channel.open", Setup, Reply::Always),
    (20, 40, "channel.close", Setup, Reply::Always),
    (40, 10, "exchange.declare", Write, Reply::Unless(2, 0x10)),
    (40, 20, "exchange.delete", Write, Reply::Unless(1, 0x02)),
    (40, 30, "exchange.bind", Write, Reply::Unless(3, 0x01)),
    (40, 40, "exchange.unbind", Write, Reply::Unless(3, 0x01)),
    (50, 10, "queue.declare", Write, Reply::Unless(1, 0x10)),
    (50, 20, "queue.bind", Write, Reply::Unless(3, 0x01)),
    (50, 30, "queue.purge", Write, Reply::Unless(1, 0x01)),
    (50, 40, "queue.delete", Write, Reply::Unless(1, 0x04)),
    (50, 50, "queue.unbind", Write, Reply::Always),
    (60, 10, "basic.qos", Setup, Reply::Always),
    (60, 20, "basic.consume", Write, Reply::Unless(2, 0x08)),
    (60, 30, "basic.cancel", Write, Reply::Always),
    (60, 40, "basic.publish", Write, Reply::IfConfirming),
    (60, 70, "basic.get", Write, Reply::Always),
    (60, 80, "basic.ack", Write, Reply::Never),
    (60, 90, "basic.reject", Write, Reply::Never),
    (60, 110, "basic.recover", Write, Reply::Always),
    (60, 120, "basic.nack", Write, Reply::Never),
    (85, 10, "confirm.select", Setup, Reply::Always),
    (90, 10, "tx.select", Setup, Reply::Always),
    (90, 20, "tx.commit", Write, Reply::Always),
    (90, 30, "tx.rollback", Setup, Reply::Always),
];

#[derive(Default)]
pub(super) struct Amqp {
    has_started: bool,
    channels: BTreeMap<usize, Channel>,
}

#[derive(Default)]
struct Channel {
    /// The methods that await their replies, each with its class, and with the source that it asks for.
    awaited: VecDeque<(Id, usize, Source)>,
    /// The number of publishes since the server began to confirm them.
    published: Option<usize>,
    /// The messages of each side that await their acknowledgements, by delivery tag.
    unsettled: Sides<Recent<usize, Unsettled>>,
    /// By the hashes of consumer tags.
    consumers: Recent<u64, Source>,
}

/// The call of a message, if it is one, and its queue.
type Unsettled = (Option<Id>, Vec<u8>);

/// A queue from which a client receives.
#[derive(Clone, Default)]
struct Source {
    queue: Vec<u8>,
    acknowledges: bool,
}

/// The short string at an offset, and the offset after it.
fn string(method: Input<'_>, at: usize) -> Parsed<(&[u8], usize)> {
    let length = method.big(at, 1)?;
    Ok((method.get(at + 1, length)?, at + 1 + length))
}

/// The flags of a method that follow `strings` short strings.
fn flags(method: Input, strings: usize) -> Parsed {
    method.big((0..strings).try_fold(6, |at, _| string(method, at).map(|(_, end)| end))?, 1)
}

/// Adds a queue, an exchange or a routing key to a name.
fn about(call: Call, object: &[u8]) -> Call {
    let generated =
        [&b"amq.gen"[..], b"amq.rabbitmq.reply-to"].into_iter().find(|start| object.starts_with(start));
    Call { has_key: true, ..call.refined(generated.unwrap_or(object)) }
}

impl Channel {
    /// Ends the messages of a side that `basic.ack`, `basic.reject` or `basic.nack` settles. Returns the last queue.
    fn settle(&mut self, side: Side, name: &str, method: Input, found: &mut Ledger) -> Parsed<Vec<u8>> {
        let tags = match (method.big(4, 8)?, name != "basic.reject" && method.big(12, 1)? & 1 == 1) {
            (0, true) => 0..=usize::MAX,
            (tag, true) => 0..=tag,
            (tag, false) => tag..=tag,
        };
        let mut settled = self.unsettled[side].remove_range(tags);
        settled.iter().for_each(|(id, _)| found.end(*id, name));
        Ok(settled.pop().unwrap_or_default().1)
    }

    fn request(&mut self, ids: (usize, usize), method: Input, found: &mut Ledger) -> Parsed<()> {
        let Some(&(class, _, name, effect, reply)) = METHODS.iter().find(|it| (it.0, it.1) == ids) else {
            return Ok(());
        };
        valid(self.awaited.len() < PIPELINE_MAX)?;
        let has_reply = match reply {
            Reply::Always => true,
            Reply::Never => false,
            Reply::Unless(strings, mask) => flags(method, strings)? & mask == 0,
            Reply::IfConfirming => self.published.is_some(),
        };
        let (mut call, mut source) = (Call { has_reply, ..Call::new(effect, name) }, Source::default());
        let first = string(method, 6);
        let second = || string(method, first?.1).map(|(text, _)| text);
        match name {
            "channel.open" => *self = Channel::default(),
            "confirm.select" => _ = self.published.get_or_insert(0),
            "basic.publish" => {
                let id = found.add(about(about(call, first?.0), second()?));
                self.published = self.published.map(|count| count + 1);
                self.published
                    .iter()
                    .for_each(|&tag| self.unsettled.client.insert(tag, (Some(id), Vec::new())));
                return Ok(());
            }
            ACK | "basic.reject" | "basic.nack" => {
                call = about(call, &self.settle(Side::Server, name, method, found)?)
            }
            "basic.get" => {
                source = Source { queue: first?.0.to_vec(), acknowledges: flags(method, 1)? & 1 == 0 }
            }
            "basic.consume" => {
                source = Source { queue: first?.0.to_vec(), acknowledges: flags(method, 2)? & 2 == 0 };
                self.consumers.insert(hash(second()?), source.clone());
            }
            _ if matches!(class, 40 | 50) => call = about(call, first?.0),
            _ => {}
        }
        let id = found.add(about(call, &source.queue));
        self.awaited.extend(has_reply.then_some((id, class, source)));
        Ok(())
    }

    fn response(&mut self, ids: (usize, usize), method: Input, found: &mut Ledger) -> Parsed<()> {
        match ids {
            (60, 60) => {
                let (consumer, at) = string(method, 4)?;
                let Source { queue, acknowledges } =
                    self.consumers.get(&hash(consumer)).cloned().unwrap_or_default();
                let (tag, call) = (method.big(at, 8)?, about(Call::new(Write, "basic.deliver"), &queue));
                let id = found.add(Call { has_reply: acknowledges, can_repeat: acknowledges, ..call });
                self.unsettled.server.insert(tag, (Some(id), queue));
            }
            (60, 80) => _ = self.settle(Side::Client, ACK, method, found)?,
            (60, 120) => _ = self.settle(Side::Client, "basic.nack", method, found)?,
            // The server closes the connection or the channel.
            (10, 50) | (20, 40) => {
                let status = format!("error {}", method.big(4, 2)?);
                self.awaited.drain(..).for_each(|(id, ..)| found.end(id, &status));
            }
            // Notices: blocked, unblocked, flow, cancel and return.
            (10, 60 | 61) | (20, 20) | (60, 30 | 50) => {}
            _ => {
                // Earlier methods of other classes were sent with the no-wait flag.
                let Some(at) = self.awaited.iter().position(|(_, class, _)| *class == ids.0) else {
                    return Ok(());
                };
                let (id, _, source) = self.awaited.drain(..=at).next_back().ok_or(Stop::Invalid)?;
                match ids {
                    (60, 21) => self.consumers.insert(hash(string(method, 4)?.0), source),
                    (60, 71) => self.unsettled.server.insert(method.big(4, 8)?, (None, source.queue)),
                    _ => {}
                }
                found.end(id, if ids == (60, 72) { "get-empty" } else { "ok" });
            }
        }
        Ok(())
    }
}

impl Amqp {
    fn frame(&mut self, side: Side, input: Input, found: &mut Ledger) -> Parsed {
        let kind = input.big(0, 1)?;
        valid(matches!(kind, 1..=3 | 8))?;
        let (channel, end) = (input.big(1, 2)?, 7 + input.big(3, 4)?);
        if kind == METHOD_FRAME {
            let method = input.body(7, end)?;
            valid(end >= 11)?;
            let handle = if side == Side::Client { Channel::request } else { Channel::response };
            let (channel, ids) =
                (self.channels.entry(channel).or_default(), (method.big(0, 2)?, method.big(2, 2)?));
            handle(channel, ids, method, found).or(Err(Stop::Invalid))?;
        } else if kind == BODY_FRAME {
            found.quote(|| content::text(input.visible(7, end)));
        }
        Ok(end + 1)
    }
}

impl Parser for Amqp {
    fn protocol(&self) -> &'static str {
        "amqp"
    }

    fn client(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        if self.has_started {
            return self.frame(Side::Client, input, found);
        }
        let length = input.expect(b"AMQP\0\0\x09\x01")?;
        self.has_started = true;
        self.channels.entry(0).or_default().awaited.push_back((
            found.add_setup("connect"),
            10,
            Source::default(),
        ));
        Ok(length)
    }

    fn server(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        self.frame(Side::Server, input, found)
    }

    fn allows(&self, event: &Event, _: Edit) -> bool {
        event.stage == Stage::Reply(ACK.to_owned())
    }

    /// Turns the acknowledgement into a `basic.nack` that requeues, so that the broker itself delivers again.
    fn repeat(&mut self, event: &Event, flows: &mut Sides<Flow>) {
        flows.client.replace(|frame| {
            let ack = frame.bytes.first_chunk::<20>().filter(|_| frame.serial == event.serial)?;
            Some([&ack[..10], &[120], &ack[11..19], &[ack[19] | 2, FRAME_END]].concat())
        });
    }
}
