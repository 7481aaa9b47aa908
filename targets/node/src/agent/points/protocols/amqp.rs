//! The frames of AMQP 0-9-1.

use std::collections::BTreeSet;

use super::Effect::{Setup, Write};
use super::{Call, Effect, Found, Input, MESSAGE_MAX, Parsed, Parser, Stop, valid};

const METHOD_FRAME: usize = 1;
const FRAME_END: u8 = 0xce;

/// Publisher confirms are tracked on this many channels.
const CHANNELS_MAX: usize = 2048;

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
    /// The channels on which the server confirms publishes.
    confirming: BTreeSet<usize>,
}

/// The flags of a method that follow `strings` short strings.
fn flags(method: Input, strings: usize) -> Parsed {
    let at = (0..strings).try_fold(6, |at, _| Ok::<_, Stop>(at + 1 + method.big(at, 1)?))?;
    method.big(at, 1)
}

impl Parser for Amqp {
    fn protocol(&self) -> &'static str {
        "amqp"
    }

    fn parse(&mut self, input: Input, found: &mut Found) -> Parsed {
        if !self.has_started {
            let length = input.expect(b"AMQP\0\0\x09\x01")?;
            self.has_started = true;
            found.add_setup("connect");
            return Ok(length);
        }
        let kind = input.big(0, 1)?;
        valid(matches!(kind, 1..=3 | 8))?;
        let (channel, end) = (input.big(1, 2)?, 7 + input.big(3, 4)?);
        valid(end < MESSAGE_MAX && input.bytes.get(end).is_none_or(|&byte| byte == FRAME_END))?;
        if kind != METHOD_FRAME {
            return Ok(end + 1);
        }
        let method = input.body(7, end)?;
        valid(end >= 11)?;
        let ids = (method.big(0, 2)?, method.big(2, 2)?);
        if let Some(&(_, _, name, effect, reply)) = METHODS.iter().find(|it| (it.0, it.1) == ids) {
            match name {
                "confirm.select" if self.confirming.len() < CHANNELS_MAX => {
                    _ = self.confirming.insert(channel)
                }
                "channel.open" | "channel.close" => _ = self.confirming.remove(&channel),
                _ => {}
            }
            let has_reply = match reply {
                Reply::Always => true,
                Reply::Never => false,
                Reply::Unless(strings, mask) => flags(method, strings).unwrap_or(0) & mask == 0,
                Reply::IfConfirming => self.confirming.contains(&channel),
            };
            found.add(Call { has_reply, ..Call::new(effect, name) });
        }
        Ok(end + 1)
    }
}
