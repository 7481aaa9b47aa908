//! The objects of an [`AtomClient`](super::AtomClient) other than registers, lists and sets.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use serde_json::{Map, json};
use squall_checkers::{Op, Process, Value};

use super::{Cell, Completion, Mistakes, without_last};

/// The number of bank accounts, and the initial balance of each.
const ACCOUNTS: usize = 8;
const BALANCE: i64 = 10;

/// The lease duration of a lock, with and without tokens.
const LEASE_NS: u64 = 2_000_000_000;
const LEASE_WITHOUT_TOKENS_NS: u64 = 20_000_000_000;

/// How long a cached value stays fresh.
const COPY_NS: u64 = 500_000_000;

/// The number of leader queries between two elections.
const QUERIES_PER_TERM: u64 = 20;

/// The maximum number of messages that a poll returns from one log.
const POLL_MAX: usize = 100;

/// Each field is used by only some op sets. Mixing op sets on one store gives wrong results.
#[derive(Debug, Default)]
pub(super) struct Objects {
    number: Cell<i64>,
    queue: VecDeque<Value>,
    balances: Option<Cell<[i64; ACCOUNTS]>>,
    lock: Lock,
    /// The logs by key; the changes of the watched value are under the empty key. A lost message leaves a gap.
    logs: BTreeMap<String, Vec<Option<Value>>>,
    /// The keys that each client polls, and its position in each log.
    consumers: HashMap<Process, (Vec<Value>, BTreeMap<String, usize>)>,
    submitted: HashSet<Value>,
    jobs: Vec<Value>,
    leaders: Leaders,
    /// How often the cached value was computed, and when the cached copy expires.
    cached: (u64, u64),
}

/// The election state, and the number of leader queries so far.
#[derive(Debug, Default)]
struct Leaders {
    term: u64,
    elections: u64,
    asked: u64,
}

#[derive(Debug, Default)]
struct Lock {
    token: i64,
    /// The highest token of an accepted write.
    written: i64,
    /// The token of the holder, and when its lease ends.
    held: Option<(i64, u64)>,
}

impl Objects {
    /// Returns `None` if the op set does not use these objects, and `Some(None)` for an unsupported operation.
    pub(super) fn apply(
        &mut self,
        op_set: &str,
        op: &Op,
        mistakes: &mut Mistakes,
    ) -> Option<Option<Completion>> {
        Some(match op_set {
            "counter" | "counter-negative" | "monotonic" => self.number(op, mistakes),
            "queue" | "queue-fifo" => self.queue(op, mistakes),
            "bank" => self.bank(op, mistakes),
            "unique-ids" => self.generate(mistakes),
            "lock" => self.lock.apply(op, LEASE_NS, mistakes),
            "mutex" => self.lock.without_tokens(op, mistakes),
            "log" => self.log(op, mistakes),
            "watch" => self.watch(op, mistakes),
            "jobs" => self.job(op, mistakes),
            "leader" => self.leader(mistakes),
            "cached" => self.cached(op, mistakes),
            _ => return None,
        })
    }

    fn number(&mut self, op: &Op, mistakes: &mut Mistakes) -> Option<Completion> {
        let by = match &*op.f {
            "read" if mistakes.read_is_stale() => return Some(Completion::value(self.number.before)),
            "read" => return Some(Completion::value(self.number.now)),
            "add" => op.value.as_i64()?,
            "inc" => 1,
            _ => return None,
        };
        let sum = self.number.now + by;
        if mistakes.write_holds() {
            self.number.change(|now| *now = sum);
        }
        Some(if &*op.f == "inc" { Completion::value(sum) } else { Completion::ok() })
    }

    fn queue(&mut self, op: &Op, mistakes: &mut Mistakes) -> Option<Completion> {
        match &*op.f {
            "enqueue" => {
                if mistakes.write_holds() {
                    self.queue.push_back(op.value.clone());
                }
                Some(Completion::ok())
            }
            "dequeue" => Some(Completion::value(self.queue.pop_front().unwrap_or_default())),
            _ => None,
        }
    }

    /// A transfer is two changes, so that one of them can be lost.
    fn bank(&mut self, op: &Op, mistakes: &mut Mistakes) -> Option<Completion> {
        let balances =
            self.balances.get_or_insert(Cell { now: [BALANCE; ACCOUNTS], before: [BALANCE; ACCOUNTS] });
        if &*op.f == "read" {
            let balances = if mistakes.read_is_stale() { balances.before } else { balances.now };
            let named =
                balances.iter().enumerate().map(|(account, balance)| (account.to_string(), json!(balance)));
            return Some(Completion::value(named.collect::<Map<_, _>>()));
        }
        let account = |name: &str| Some(op.value[name].as_u64()? as usize).filter(|at| *at < ACCOUNTS);
        let (from, to, amount) = (account("from")?, account("to")?, op.value["amount"].as_i64()?);
        if balances.now[from] < amount {
            return Some(Completion::fail("not enough money"));
        }
        let kept = [mistakes.write_holds(), mistakes.write_holds()].map(|holds| i64::from(holds) * amount);
        balances.change(|now| {
            now[from] -= kept[0];
            now[to] += kept[1];
        });
        Some(Completion::ok())
    }

    fn generate(&mut self, mistakes: &mut Mistakes) -> Option<Completion> {
        let id = self.number.now;
        if mistakes.write_holds() {
            self.number.change(|now| *now += 1);
        }
        Some(Completion::value(id))
    }

    /// Answers a leader query. If the write of a new term is lost, the old term gets two leaders.
    fn leader(&mut self, mistakes: &mut Mistakes) -> Option<Completion> {
        let leaders = &mut self.leaders;
        if leaders.asked.is_multiple_of(QUERIES_PER_TERM) {
            leaders.elections += 1;
            leaders.term += u64::from(mistakes.write_holds());
        }
        leaders.asked += 1;
        let leader = format!("n{}", leaders.elections % 3);
        Some(Completion::value(json!({"term": leaders.term, "leader": leader})))
    }

    /// Reads the cached value. If the write of the cache entry is lost, the next read computes the value again.
    fn cached(&mut self, op: &Op, mistakes: &mut Mistakes) -> Option<Completion> {
        let (computed, good_until_ns) = &mut self.cached;
        if *computed == 0 || op.time_ns >= *good_until_ns {
            *computed += 1;
            *good_until_ns = op.time_ns + if mistakes.write_holds() { COPY_NS } else { 0 };
        }
        Some(Completion::value(*computed))
    }

    fn log(&mut self, op: &Op, mistakes: &mut Mistakes) -> Option<Completion> {
        let mops = op.value.as_array()?;
        if &*op.f == "assign" {
            self.consumers.entry(op.process).or_default().0.clone_from(mops);
            return Some(Completion::ok());
        }
        let done: Option<Vec<Value>> = mops
            .iter()
            .map(|mop| match mop.as_array()?.as_slice() {
                [f, key, message] if f == "send" => {
                    let log = self.logs.entry(key.to_string()).or_default();
                    log.push(mistakes.write_holds().then(|| message.clone()));
                    Some(json!([f, key, [log.len() - 1, message]]))
                }
                [f] if f == "poll" => Some(json!([f, self.poll(op.process)])),
                _ => None,
            })
            .collect();
        done.map(Completion::value)
    }

    /// Returns the next messages for a client, by log key, and advances its positions.
    fn poll(&mut self, process: Process) -> Map<String, Value> {
        let (keys, positions) = self.consumers.entry(process).or_default();
        let mut polled = Map::new();
        for key in keys.iter().map(Value::to_string) {
            let log = self.logs.get(&key).map_or(&[][..], Vec::as_slice);
            let position = positions.entry(key.clone()).or_default();
            let end = log.len().min(*position + POLL_MAX);
            let messages = (*position..end).filter_map(|offset| Some(json!([offset, log[offset].as_ref()?])));
            let messages: Vec<Value> = messages.collect();
            *position = end;
            if !messages.is_empty() {
                polled.insert(key, messages.into());
            }
        }
        polled
    }

    fn watch(&mut self, op: &Op, mistakes: &mut Mistakes) -> Option<Completion> {
        let changes = self.logs.entry(String::new()).or_default();
        match &*op.f {
            "write" => {
                changes.push(mistakes.write_holds().then(|| op.value.clone()));
                Some(Completion::ok())
            }
            "watch" => {
                let (_, positions) = self.consumers.entry(op.process).or_default();
                let seen = positions.entry(String::new()).or_default();
                let fresh = changes.iter().enumerate().skip(*seen);
                let fresh: Vec<Value> =
                    fresh.filter_map(|(at, value)| Some(json!([at + 1, value.as_ref()?]))).collect();
                *seen = changes.len();
                Some(Completion::value(fresh))
            }
            _ => None,
        }
    }

    fn job(&mut self, op: &Op, mistakes: &mut Mistakes) -> Option<Completion> {
        match &*op.f {
            "submit" => {
                if self.submitted.insert(op.value.clone()) && mistakes.write_holds() {
                    self.jobs.push(op.value.clone());
                }
                Some(Completion::ok())
            }
            "read" => Some(Completion::value(without_last(&self.jobs, mistakes.read_is_stale()))),
            _ => None,
        }
    }
}

impl Lock {
    fn without_tokens(&mut self, op: &Op, mistakes: &mut Mistakes) -> Option<Completion> {
        if op.f == "release" {
            self.held = None;
            return Some(Completion::ok());
        }
        let done = self.apply(op, LEASE_WITHOUT_TOKENS_NS, mistakes)?;
        Some(Completion { value: None, ..done })
    }

    fn apply(&mut self, op: &Op, lease_ns: u64, mistakes: &mut Mistakes) -> Option<Completion> {
        let held = self.held.filter(|(_, end)| op.time_ns < *end);
        match &*op.f {
            "acquire" if held.is_some() => Some(Completion::fail("held")),
            "acquire" => {
                let token = self.token + 1;
                if mistakes.write_holds() {
                    (self.token, self.held) = (token, Some((token, op.time_ns + lease_ns)));
                }
                Some(Completion::value(token))
            }
            "release" => {
                self.held = held.filter(|(token, _)| op.value != *token);
                Some(Completion::ok())
            }
            "write" => {
                let token = op.value.as_i64()?;
                if token < self.written {
                    return Some(Completion::fail("an old token"));
                }
                self.written = token;
                Some(Completion::ok())
            }
            _ => None,
        }
    }
}
