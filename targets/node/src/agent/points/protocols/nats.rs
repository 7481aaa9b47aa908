//! The client protocol of NATS, with the subjects of JetStream.

use super::{Call, Effect, Found, Input, Parsed, Parser, Stop, is_among, names, number, valid, words};

#[derive(Default)]
pub(super) struct Nats {
    has_started: bool,
}

/// Names an operation on a subject.
fn call(verb: &str, mut effect: Effect, subject: &[u8]) -> Call {
    let tokens: Vec<_> = subject.strip_prefix(b"$").unwrap_or(subject).split(|&byte| byte == b'.').collect();
    let kept = match tokens[..] {
        [first, ..] if first.starts_with(b"_INBOX") || first == b"_R_" => {
            return Call::new(if verb == "SUB" { Effect::Setup } else { effect }, format!("{verb} INBOX"));
        }
        // The long form has a domain and an account before the stream.
        [js @ b"JS", ack @ b"ACK", _, _, stream, _, _, _, _, _, _, ..]
        | [js @ b"JS", ack @ b"ACK", stream, ..] => {
            vec![js, ack, stream]
        }
        // The operation, and then the stream. A consumer may have a random name.
        [b"JS", b"API", ..] => {
            let is_operation = |token: &&&[u8]| {
                is_among(token, "JS API STREAM CONSUMER MSG DURABLE DIRECT CREATE UPDATE DELETE PURGE NEXT")
                    || is_among(token, "INFO NAMES LIST GET")
            };
            let length = tokens.iter().take_while(is_operation).count();
            if is_among(tokens[length - 1], "INFO NAMES LIST GET") {
                effect = Effect::Read;
            }
            tokens[..tokens.len().min(length + 1)].to_vec()
        }
        _ if subject.contains(&b'@') => return Call::new(effect, verb).on(subject),
        _ => tokens,
    };
    let kept: Vec<_> = kept.into_iter().map(names::without_ids).collect();
    Call::new(effect, format!("{verb} {}", kept.join(".")))
}

impl Parser for Nats {
    fn protocol(&self) -> &'static str {
        "nats"
    }

    fn parse(&mut self, input: Input, found: &mut Found) -> Parsed {
        if !self.has_started {
            input.expect(if input.bytes.starts_with(b"c") { b"connect {" } else { b"CONNECT {" })?;
        }
        let (line, mut end) = input.line(0)?;
        let words = words(line);
        let (verb, arguments) = words.split_first().ok_or(Stop::Invalid)?;
        match (&verb.to_ascii_uppercase()[..], arguments) {
            (b"CONNECT", _) => found.add_setup("connect"),
            (b"PING", []) => {
                found.add_setup("PING");
                // Clients flush with PING: its PONG confirms the operations before it.
                found.best.iter_mut().for_each(|best| best.has_reply = true);
            }
            (b"PONG", []) | (b"UNSUB", [_, ..]) => {}
            (b"SUB", [subject, _, ..]) => {
                found.add(Call { has_reply: false, ..call("SUB", Effect::Read, subject) })
            }
            (verb @ (b"PUB" | b"HPUB"), [subject, between @ .., size]) => {
                let header_sizes = usize::from(verb == b"HPUB");
                valid(between.len() <= header_sizes + 1)?;
                end += number(size, 10)? + 2;
                found.add(Call {
                    has_reply: between.len() > header_sizes,
                    ..call("PUB", Effect::Write, subject)
                });
            }
            _ => return Err(Stop::Invalid),
        }
        self.has_started = true;
        Ok(end)
    }
}
