//! The commands of Redis, as RESP arrays or inline.

use super::{Call, Effect, Found, Input, Parsed, Parser, Stop, is_among, number, valid, words};

/// Commands that set up or check a connection. Their arguments are never part of a name.
const SETUP: &str = "AUTH HELLO PING ECHO SELECT CLIENT COMMAND INFO ROLE TIME READONLY READWRITE ASKING RESET MULTI \
                     DISCARD UNWATCH UNSUBSCRIBE PUNSUBSCRIBE SUNSUBSCRIBE";

const READS: &str = "GET MGET GETRANGE GETBIT BITCOUNT BITPOS STRLEN EXISTS TYPE TTL PTTL EXPIRETIME KEYS SCAN DBSIZE \
                     DUMP RANDOMKEY HGET HMGET HGETALL HKEYS HVALS HLEN HEXISTS HSCAN HSTRLEN HRANDFIELD LLEN LRANGE \
                     LINDEX LPOS SCARD SMEMBERS SISMEMBER SMISMEMBER SRANDMEMBER SSCAN SINTER SUNION SDIFF ZCARD \
                     ZCOUNT ZSCORE ZMSCORE ZRANK ZREVRANK ZRANGE ZREVRANGE ZRANGEBYSCORE ZREVRANGEBYSCORE ZRANGEBYLEX \
                     ZSCAN XLEN XRANGE XREVRANGE XREAD XPENDING XINFO PFCOUNT GEOPOS GEODIST GEOSEARCH EVAL_RO \
                     EVALSHA_RO FCALL_RO SUBSCRIBE PSUBSCRIBE SSUBSCRIBE WATCH WAIT JSON.GET";

/// An inline command opens a connection only if it is in capitals, unlike those of memcached, and is listed.
const INLINE_WRITES: &str = "SET SETNX SETEX DEL INCR INCRBY DECR EXPIRE HSET LPUSH RPUSH LPOP RPOP BLPOP BRPOP SADD \
                             ZADD XADD PUBLISH EVAL CONFIG FLUSHALL FLUSHDB";

#[derive(Default)]
pub(super) struct Redis {
    has_started: bool,
    /// Whether the connection began with an inline command. Otherwise a line of text is taken for part of a value.
    is_inline: bool,
    /// The most significant command so far of the open transaction.
    transaction: Option<Call>,
}

/// The number after `marker` on the line at `at`, and the offset of the next line.
fn header(input: Input, at: usize, marker: u8) -> Parsed<(usize, usize)> {
    valid(input.get(at, 1)? == [marker])?;
    let (line, end) = input.line(at + 1)?;
    Ok((number(line, 10)?, end))
}

/// The visible elements of an array, and the offset up to which it was parsed.
fn array(input: Input<'_>) -> Parsed<(Vec<&[u8]>, usize)> {
    let (count, mut end) = header(input, 0, b'*')?;
    let mut elements = Vec::new();
    for _ in 0..count {
        let element = header(input, end, b'$').and_then(|(length, start)| {
            end = start + length + 2;
            valid(input.get(start + length, 2)? == b"\r\n")?;
            input.get(start, length)
        });
        match element {
            Err(Stop::Incomplete) if input.is_cut => break,
            element => elements.push(element?),
        }
    }
    Ok((elements, end))
}

fn key<'a>(verb: &str, arguments: &[&'a [u8]]) -> Option<&'a [u8]> {
    let at = match verb {
        "EVAL" | "EVALSHA" | "FCALL" | "EVAL_RO" | "EVALSHA_RO" | "FCALL_RO" | "BLMPOP" | "BZMPOP" => {
            (*arguments.get(1)? != b"0").then_some(2)?
        }
        "LMPOP" | "ZMPOP" | "BITOP" | "XGROUP" | "XINFO" => 1,
        "XREAD" | "XREADGROUP" => 1 + arguments.iter().position(|word| is_among(word, "STREAMS"))?,
        "SCAN" | "WAIT" | "MIGRATE" => return None,
        _ => 0,
    };
    arguments.get(at).copied()
}

fn lease_ms(verb: &str, arguments: &[&[u8]]) -> Option<u64> {
    let (at, is_seconds) = match verb {
        "SETEX" | "EXPIRE" => (1, true),
        "PSETEX" | "PEXPIRE" => (1, false),
        "SET" | "GETEX" => {
            let options = if verb == "SET" { 2 } else { 1 };
            let at = (options..arguments.len()).find(|&at| is_among(arguments[at], "EX PX"))?;
            (at + 1, is_among(arguments[at], "EX"))
        }
        _ => return None,
    };
    let amount = u64::try_from(number(arguments.get(at)?, 10).ok()?).ok()?;
    Some(if is_seconds { amount * 1000 } else { amount })
}

impl Redis {
    fn command(&mut self, verb: &str, arguments: &[&[u8]], found: &mut Found) {
        let mut call = if is_among(verb, SETUP) {
            Call::new(Effect::Setup, verb)
        } else {
            let effect = if is_among(verb, READS) { Effect::Read } else { Effect::Write };
            Call::new(effect, verb).on(key(verb, arguments).unwrap_or_default())
        };
        found.lease_ms = found.lease_ms.max(lease_ms(verb, arguments));
        match (verb, &mut self.transaction) {
            ("QUIT", _) => return,
            ("MULTI", transaction) => *transaction = Some(Call::new(Effect::Setup, "")),
            ("DISCARD" | "RESET", transaction) => *transaction = None,
            // This name is chosen only if the transaction spans several sends.
            ("EXEC", transaction) => {
                if let Some(best) = transaction.take() {
                    call = Call::new(best.effect, format!("EXEC {}", best.name));
                }
            }
            (_, Some(best)) => {
                if call.effect > best.effect {
                    *best = call.clone();
                }
                call.name.insert_str(0, "MULTI ");
            }
            (_, None) => {}
        }
        found.add(call);
    }
}

impl Parser for Redis {
    fn protocol(&self) -> &'static str {
        "redis"
    }

    fn parse(&mut self, input: Input, found: &mut Found) -> Parsed {
        let first = input.get(0, 1)?[0];
        let (command, end) = match first {
            b'*' => array(input)?,
            // An argument after a large one.
            b'$' if self.has_started => return header(input, 0, b'$').map(|(length, at)| at + length + 2),
            _ => {
                valid(if self.has_started { self.is_inline } else { first.is_ascii_uppercase() })?;
                input.line(0).map(|(line, end)| (words(line), end))?
            }
        };
        let (verb, arguments) = command.split_first().ok_or(Stop::Invalid)?;
        let is_verb = |byte: &u8| byte.is_ascii_alphabetic() || b"._".contains(byte);
        valid((1..=32).contains(&verb.len()) && verb.iter().all(is_verb))?;
        if !self.has_started && first != b'*' {
            valid([SETUP, READS, INLINE_WRITES].iter().any(|list| is_among(verb, list)))?;
            self.is_inline = true;
        }
        self.has_started = true;
        self.command(&String::from_utf8_lossy(verb).to_ascii_uppercase(), arguments, found);
        Ok(end)
    }

    fn miss_bytes(&mut self) {
        // EXEC usually ends the send that holds the transaction.
        self.transaction = None;
    }
}
