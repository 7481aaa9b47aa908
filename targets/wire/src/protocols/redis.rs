//! The protocol of Redis, in both versions of RESP.
//!
//! For an error, the server gets an unknown command in place of the real one. That also dooms an open transaction.
//! A server in cluster mode never answers `READONLY`, so before that error it is asked for its mode where it can be.

use std::collections::{BTreeMap, VecDeque};
use std::mem::take;

use squall_history::call_acts::{CallError, Edit};

use super::{PIPELINE_MAX, Parser};
use crate::call::{Call, Changes, Effect};
use crate::content;
use crate::flow::{Flow, Id, Side, Sides};
use crate::input::{Input, Parsed, Stop, code, contains, is_among, number, valid, words};
use crate::ledger::{Event, Ledger, Switch};

/// Commands that set up or check a connection. Their arguments are never part of a name.
const SETUP: &str = "AUTH HELLO PING ECHO SELECT CLIENT COMMAND INFO ROLE TIME READONLY READWRITE ASKING RESET MULTI \
                     DISCARD UNWATCH UNSUBSCRIBE PUNSUBSCRIBE SUNSUBSCRIBE";

const READS: &str = "GET MGET GETRANGE GETBIT BITCOUNT BITPOS STRLEN EXISTS TYPE TTL PTTL EXPIRETIME KEYS SCAN DBSIZE \
                     DUMP RANDOMKEY HGET HMGET HGETALL HKEYS HVALS HLEN HEXISTS HSCAN HSTRLEN HRANDFIELD LLEN LRANGE \
                     LINDEX LPOS SCARD SMEMBERS SISMEMBER SMISMEMBER SRANDMEMBER SSCAN SINTER SUNION SDIFF ZCARD \
                     ZCOUNT ZSCORE ZMSCORE ZRANK ZREVRANK ZRANGE ZREVRANGE ZRANGEBYSCORE ZREVRANGEBYSCORE ZRANGEBYLEX \
                     ZSCAN XLEN XRANGE XREVRANGE XREAD XPENDING XINFO PFCOUNT GEOPOS GEODIST GEOSEARCH EVAL_RO \
                     EVALSHA_RO FCALL_RO SUBSCRIBE PSUBSCRIBE SSUBSCRIBE WATCH WAIT JSON.GET";

/// Commands that a replica refuses.
const WRITES: &str = "SET SETNX SETEX PSETEX MSET MSETNX GETSET GETDEL GETEX APPEND SETBIT SETRANGE DEL UNLINK RENAME \
                      INCR INCRBY INCRBYFLOAT DECR DECRBY EXPIRE PEXPIRE EXPIREAT PEXPIREAT PERSIST HSET HSETNX HMSET \
                      HDEL HINCRBY HINCRBYFLOAT LPUSH RPUSH LPUSHX RPUSHX LPOP RPOP BLPOP BRPOP LMPOP BLMPOP LMOVE \
                      BLMOVE RPOPLPUSH BRPOPLPUSH LINSERT LREM LSET LTRIM SADD SREM SPOP SMOVE ZADD ZREM ZINCRBY \
                      ZPOPMIN ZPOPMAX BZPOPMIN BZPOPMAX ZMPOP BZMPOP ZREMRANGEBYSCORE ZREMRANGEBYRANK XADD XDEL XTRIM \
                      XACK XCLAIM XAUTOCLAIM XREADGROUP PFADD GEOADD FLUSHALL FLUSHDB BITFIELD BITOP COPY MOVE \
                      RENAMENX RESTORE PFMERGE SDIFFSTORE SINTERSTORE SUNIONSTORE ZDIFFSTORE ZINTERSTORE ZUNIONSTORE \
                      ZRANGESTORE ZREMRANGEBYLEX XGROUP";
const SCRIPTS: &str = "EVAL EVALSHA FCALL";
/// Commands that get one confirmation for each channel.
const SUBSCRIPTIONS: &str = "SUBSCRIBE PSUBSCRIBE SSUBSCRIBE UNSUBSCRIBE PUNSUBSCRIBE SUNSUBSCRIBE";
/// Errors that only a server in cluster mode sends.
const CLUSTER_ERRORS: &str = "MOVED ASK CLUSTERDOWN CROSSSLOT";
/// A harmless command that succeeds only in cluster mode.
const CLUSTER_PROBE: [&str; 3] = ["CLUSTER", "KEYSLOT", "squall"];

#[derive(Default)]
pub(super) struct Redis {
    has_started: bool,
    transaction: Option<Transaction>,
    awaited: VecDeque<Awaited>,
    /// The commands of a transaction whose `EXEC` is on its way.
    queued: Vec<Id>,
    /// The number of values that the current message of each side still has.
    left: Sides<usize>,
    /// The latest command, and whether the rest of its arguments is dropped.
    latest: Option<Id>,
    drops_arguments: bool,
    is_subscribed: bool,
    /// Whether replies no longer follow commands.
    is_streaming: bool,
}

struct Transaction {
    /// The first of its most significant commands.
    best: Call,
    changes: Changes,
    errors: Vec<CallError>,
}

struct Awaited {
    id: Id,
    kind: Kind,
    is_script: bool,
    /// Whether the server gets a command that succeeds only in cluster mode.
    needs_cluster: bool,
    /// Whether all its arguments are in its first message.
    is_whole: bool,
    /// The errors that it can get, and the one that it does get.
    errors: Vec<CallError>,
    error: Option<CallError>,
    /// Its bytes, while the server is asked for its mode in its place.
    withheld: Option<Vec<u8>>,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Plain,
    Queued,
    Exec,
    /// It awaits this many confirmations.
    Subscription(usize),
}

/// A value, without the elements that it may have.
struct Value<'a> {
    marker: u8,
    /// The rest of its first line.
    line: &'a [u8],
    /// The offsets after that line, and after the string that may follow it.
    start: usize,
    end: usize,
    elements: usize,
}

impl Value<'_> {
    fn text(&self, input: Input) -> String {
        content::text(if self.marker == b':' { self.line } else { input.visible(self.start, self.end) })
    }
}

fn value(input: Input<'_>, at: usize) -> Parsed<Value<'_>> {
    let marker = input.get(at, 1)?[0];
    valid(b"+-:$*_#,(!=%~>|".contains(&marker))?;
    let start = at + 1 + memchr::memchr(b'\n', &input.bytes[at..]).ok_or(Stop::Incomplete)?;
    let line = input.bytes[at + 1..start].trim_ascii_end();
    let (length, elements) = match marker {
        _ if line == b"-1" => (0, 0),
        b'$' | b'!' | b'=' => (number(line, 10)? + 2, 0),
        b'*' | b'~' | b'>' => (0, number(line, 10)?),
        b'%' => (0, 2 * number(line, 10)?),
        // Attributes precede the value that they describe.
        b'|' => (0, 2 * number(line, 10)? + 1),
        _ => (0, 0),
    };
    Ok(Value { marker, line, start, end: start + length, elements })
}

/// The texts of at most `most` first elements of an array, as far as they are visible, and the offset after them.
fn texts<'a>(input: Input<'a>, array: &Value, most: usize) -> Parsed<(Vec<&'a [u8]>, usize)> {
    let (mut texts, mut end) = (Vec::new(), array.end);
    for _ in 0..array.elements.min(most) {
        let whole = value(input, end).and_then(|it| Ok((input.get(it.start, it.end - it.start)?, it)));
        let (string, element) = match whole {
            Err(Stop::Incomplete) if input.is_cut => break,
            whole => whole?,
        };
        if element.elements > 0 {
            break;
        }
        texts.push(string.strip_suffix(b"\r\n").unwrap_or(element.line));
        end = element.end;
    }
    Ok((texts, end))
}

fn status(reply: &Value) -> String {
    match (reply.marker, reply.line) {
        (b'+' | b'-', line) => {
            format!("{}{}", char::from(reply.marker), code(words(line).first().unwrap_or(&line)))
        }
        (b':', _) => "an integer".to_owned(),
        (b'_', _) | (_, b"-1") => "nil".to_owned(),
        (b'*' | b'~', _) => format!("an array of {}", reply.elements),
        _ => "a value".to_owned(),
    }
}

fn error_reply(error: CallError, kind: Kind) -> Vec<u8> {
    let start = if kind == Kind::Exec { "EXECABORT Transaction discarded because of: " } else { "" };
    let text = match error {
        CallError::ReadOnly => "READONLY You can't write against a read only replica.",
        _ => "LOADING Redis is loading the dataset in memory",
    };
    format!("-{start}{text}\r\n").into_bytes()
}

fn encoded(words: &[&str]) -> Vec<u8> {
    let mut text = format!("*{}\r\n", words.len());
    for word in words {
        text += &format!("${}\r\n{word}\r\n", word.len());
    }
    text.into_bytes()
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

fn call(verb: &str, arguments: &[&[u8]], prefix: &str) -> Call {
    let (effect, errors) = match verb {
        _ if is_among(verb, WRITES) => (Effect::Write, vec![CallError::ReadOnly, CallError::Loading]),
        _ if is_among(verb, SETUP) => return Call::new(Effect::Setup, [prefix, verb].concat()),
        _ if is_among(verb, SCRIPTS) => (Effect::Write, vec![CallError::Loading]),
        _ if is_among(verb, SUBSCRIPTIONS) || verb == "WATCH" => (Effect::Read, Vec::new()),
        _ if is_among(verb, READS) => (Effect::Read, vec![CallError::Loading]),
        _ => (Effect::Write, Vec::new()),
    };
    let call = Call::new(effect, [prefix, verb].concat()).on_key(key(verb, arguments).unwrap_or_default());
    Call { errors, lease_ms: lease_ms(verb, arguments), ..call }
}

impl Redis {
    fn command(&mut self, verb: &str, arguments: &[&[u8]]) -> (Call, Kind) {
        let plain = call(verb, arguments, "");
        match (verb, &mut self.transaction) {
            ("MULTI", transaction) => {
                let (best, changes, errors) = (Call::new(Effect::Setup, ""), Changes::default(), Vec::new());
                *transaction = Some(Transaction { best, changes, errors });
            }
            ("DISCARD" | "RESET", transaction) => *transaction = None,
            ("EXEC", transaction) => {
                if let Some(Transaction { best, changes, errors }) = transaction.take() {
                    let name = format!("EXEC {}", changes.listed().unwrap_or(best.name));
                    return (
                        Call { name, former: format!("EXEC {}", best.former), errors, ..best },
                        Kind::Exec,
                    );
                }
            }
            (_, Some(Transaction { best, changes, errors })) => {
                changes.add(&plain);
                if plain.errors.len() > errors.len() {
                    errors.clone_from(&plain.errors);
                }
                if plain.effect > best.effect {
                    *best = plain;
                }
                return (call(verb, arguments, "MULTI "), Kind::Queued);
            }
            _ if is_among(verb, SUBSCRIPTIONS) => return (plain, Kind::Subscription(arguments.len())),
            _ => {}
        }
        (plain, Kind::Plain)
    }

    /// Passes over the values of the current message that have begun to arrive, from offset `end` on.
    fn skip(&mut self, side: Side, input: Input, mut end: usize, found: &mut Ledger) -> Parsed {
        while self.left[side] > 0 {
            match value(input, end) {
                Ok(next) => {
                    found.quote(|| next.text(input));
                    (self.left[side], end) = ((self.left[side] - 1).saturating_add(next.elements), next.end)
                }
                Err(stop) if end == 0 => return Err(stop),
                Err(_) => break,
            }
        }
        Ok(end)
    }

    /// Handles a message of publish and subscribe. Returns `false` for any other.
    fn pushed(&mut self, texts: &[&[u8]], found: &mut Ledger) -> bool {
        match texts {
            [b"message" | b"smessage", channel, ..] | [b"pmessage", _, channel] => {
                found.add(Call { has_reply: false, ..Call::new(Effect::Write, "message").on_key(channel) });
            }
            [verb, _, count] if is_among(verb, SUBSCRIPTIONS) => {
                self.is_subscribed = *count != b"0";
                match self.awaited.front_mut().map(|first| &mut first.kind) {
                    Some(Kind::Subscription(left @ 2..)) => *left -= 1,
                    Some(Kind::Subscription(_)) => {
                        found.end(self.awaited.pop_front().map(|it| it.id), "a confirmation")
                    }
                    _ => {}
                }
            }
            _ => return false,
        }
        true
    }

    /// Sends a command after all, unless later ones have overtaken it.
    fn withdraw(&mut self, awaited: Awaited, found: &mut Ledger) {
        let reason = "in cluster mode, Redis does not answer READONLY";
        let Some(command) = awaited.withheld.as_ref().filter(|_| self.awaited.is_empty()) else {
            return found.hang_up(reason);
        };
        found.checking.refute(reason);
        found.drop_message();
        found.appended.client.extend(command);
        self.awaited.push_back(Awaited { needs_cluster: false, error: None, withheld: None, ..awaited });
    }

    fn reply(&mut self, reply: &Value, found: &mut Ledger) {
        let Some(awaited) = self.awaited.pop_front() else { return };
        let Awaited { id, kind, needs_cluster, error, .. } = awaited;
        let shows_cluster = match reply.marker {
            b'-' => words(reply.line).first().is_some_and(|word| is_among(word, CLUSTER_ERRORS)),
            _ => needs_cluster,
        };
        if shows_cluster {
            found.servers.add_redis_cluster();
        }
        match error {
            Some(CallError::ReadOnly) if shows_cluster => return self.withdraw(awaited, found),
            // `DISCARD` must succeed, and any other substitute must fail.
            Some(_) if (reply.marker == b'-') == (kind == Kind::Exec) => {
                return found.hang_up(&format!("squall's own command got {}", status(reply)));
            }
            Some(error) => {
                found.substitute = Some(error_reply(error, kind));
                found.checking.confirm();
            }
            None => {}
        }
        let is_executed =
            || self.awaited.iter().find(|it| it.kind != Kind::Queued).is_some_and(|it| it.kind == Kind::Exec);
        if kind == Kind::Queued && reply.marker == b'+' && (!self.queued.is_empty() || is_executed()) {
            found.part(id);
            return self.queued.push(id);
        }
        let queued = if kind == Kind::Exec { take(&mut self.queued) } else { Vec::new() };
        queued.into_iter().chain([id]).for_each(|id| found.end(id, status(reply)));
    }
}

impl Parser for Redis {
    fn protocol(&self) -> &'static str {
        "redis"
    }

    fn client(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        if self.left.client > 0 {
            let end = self.skip(Side::Client, input, 0, found)?;
            (found.frame.owner, found.substitute) = (self.latest, self.drops_arguments.then(Vec::new));
            return Ok(end);
        }
        let (command, end, left) = if input.bytes.starts_with(b"*") {
            let array = value(input, 0)?;
            let (texts, end) = texts(input, &array, usize::MAX)?;
            let left = array.elements - texts.len();
            (texts, end, left)
        } else {
            // An inline command opens a connection only if it is in capitals, unlike those of memcached, and is listed.
            let verb =
                &input.bytes[..input.bytes.iter().take_while(|byte| byte.is_ascii_uppercase()).count()];
            let is_listed =
                || [SETUP, READS, WRITES, "PUBLISH EVAL CONFIG"].iter().any(|list| is_among(verb, list));
            valid(self.has_started || verb == input.bytes || is_listed())?;
            let (line, end) = input.line(0)?;
            valid(self.has_started || !contains(line, b" HTTP/"))?;
            (words(line), end, 0)
        };
        let Some((verb, arguments)) = command.split_first() else {
            return valid(self.has_started && left == 0).map(|()| end);
        };
        let is_verb = |byte: &u8| byte.is_ascii_alphabetic() || b"._-".contains(byte);
        valid(
            (1..=32).contains(&verb.len()) && verb.iter().all(is_verb) && self.awaited.len() < PIPELINE_MAX,
        )?;
        (self.has_started, self.left.client, self.drops_arguments) = (true, left, false);
        let verb = String::from_utf8_lossy(verb).to_ascii_uppercase();
        if verb == "QUIT" {
            return Ok(end);
        }
        let (mut call, kind) = self.command(&verb, arguments);
        call.is_in_transaction = self.transaction.is_some();
        call.errors.retain(|&error| error != CallError::ReadOnly || !found.servers.has_redis_cluster());
        // The first argument of a script is its source.
        let values = arguments.iter().skip(usize::from(is_among(&verb, SCRIPTS)));
        if call.effect != Effect::Setup {
            call.opening = content::joined(values.map(|value| content::text(value)), " ");
        }
        let (errors, id) = (call.errors.clone(), found.add(call));
        (self.latest, found.frame.owner) = (Some(id), Some(id));
        self.is_streaming |= is_among(&verb, "MONITOR SYNC PSYNC")
            || verb == "CLIENT" && arguments.first().is_some_and(|word| is_among(word, "REPLY"));
        found.switch = self.is_streaming.then_some(Switch::Unpair);
        self.awaited.extend((!self.is_streaming).then_some(Awaited {
            id,
            kind,
            is_script: is_among(&verb, SCRIPTS),
            needs_cluster: verb == "CLUSTER" && kind == Kind::Plain,
            is_whole: left == 0,
            errors,
            error: None,
            withheld: None,
        }));
        Ok(end)
    }

    fn server(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        if self.left.server > 0 {
            return self.skip(Side::Server, input, 0, found);
        }
        let reply = value(input, 0)?;
        let subscribes =
            self.awaited.front().is_some_and(|first| matches!(first.kind, Kind::Subscription(_)));
        let may_be_pushed =
            reply.marker == b'>' || reply.marker == b'*' && (self.is_subscribed || subscribes);
        let is_pushed = may_be_pushed && self.pushed(&texts(input, &reply, 3)?.0, found);
        if reply.marker == b'>' {
            // In RESP3, arrays are always replies.
            self.is_subscribed = false;
        } else if !is_pushed {
            self.reply(&reply, found);
        }
        self.left.server = reply.elements;
        found.quote(|| reply.text(input));
        self.skip(Side::Server, input, reply.end, found)
    }

    /// A replica refuses a script only if that writes, which cannot be known.
    fn allows(&self, event: &Event, edit: Edit) -> bool {
        let mut later = self.awaited.iter().rev().take_while(|it| it.id > event.id);
        edit != Edit::Error(Some(CallError::ReadOnly))
            || !later.any(|it| it.is_script && it.kind == Kind::Plain)
    }

    /// The server's condition also holds for the commands that follow in the pipeline.
    fn fail(
        &mut self,
        event: &Event,
        error: CallError,
        flows: &mut Sides<Flow>,
        found: &mut Ledger,
    ) -> Option<Vec<u8>> {
        let mut substitutes = BTreeMap::new();
        for awaited in self.awaited.iter_mut().filter(|it| it.id >= event.id && it.errors.contains(&error)) {
            let command = match awaited.kind {
                // The server itself refuses a transaction that has had an error.
                Kind::Exec if awaited.id > event.id => continue,
                Kind::Exec => encoded(&["DISCARD"]),
                Kind::Plain if awaited.id == event.id && error == CallError::ReadOnly => {
                    awaited.needs_cluster = true;
                    awaited.withheld =
                        flows.client.head(event.serial).filter(|_| awaited.is_whole).map(Vec::from);
                    encoded(&CLUSTER_PROBE)
                }
                _ => encoded(&["SQUALL.ERROR"]),
            };
            awaited.error = Some(error);
            found.forget(awaited.id);
            substitutes.insert(Some(awaited.id), command);
        }
        found.checking.begin();
        self.drops_arguments |= substitutes.contains_key(&self.latest);
        flows.client.replace(|frame| substitutes.get_mut(&frame.owner).map(take));
        None
    }
}
