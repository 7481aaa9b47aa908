//! Operations as SQL, for PostgreSQL and for MySQL and MariaDB.
//!
//! A key-value table named `squall` holds registers, lists and counters. Transactions send one statement at a time, as
//! applications do, so that the transactions of different clients overlap. A target file can replace the table and the
//! statements with its own.

mod from_file;

use anyhow::{Result, bail};
use async_trait::async_trait;
use serde_json::{Map, Value, json};
use squall_history::CAS_MISMATCH;
use squall_workloads::{Completion, Op};

use super::Purpose;
use super::declared::{CLEAN, SETUP, Syntax};

pub(super) const OP_SETS: &[&str] = &[
    "register",
    "register-delete",
    "set",
    "txn",
    "txn-register",
    "counter",
    "counter-negative",
    "bank",
    "unique-ids",
    "monotonic",
];

/// The operation whose value is a query, and which returns its rows. No workload has it.
pub(crate) const QUERY: &str = "query";

/// The number of bank accounts, and the initial balance of each.
const ACCOUNTS: i64 = 8;
const BALANCE: i64 = 10;

/// The result of a statement.
#[derive(Debug, Default)]
pub(super) struct Answer {
    pub(super) rows: Vec<Vec<Option<String>>>,
    /// The number of rows that were inserted, updated or deleted; `None` for a statement that does not count them.
    pub(super) changed: Option<u64>,
    /// Whether the statement returned a result set, which may be empty.
    pub(super) is_query: bool,
}

/// The verbs of the statements that report how many rows they have changed.
pub(super) const COUNTING: [&str; 5] = ["INSERT", "UPDATE", "DELETE", "MERGE", "REPLACE"];

/// The first word of a statement, in upper case.
pub(super) fn verb(statement: &str, syntax: Syntax) -> String {
    syntax
        .skip_comments(statement)
        .split(|c: char| !c.is_alphabetic())
        .next()
        .unwrap_or_default()
        .to_uppercase()
}

impl Answer {
    /// The first value of the first row.
    fn first(&self) -> Option<&str> {
        self.rows.first()?.first()?.as_deref()
    }
}

/// The reason why a statement failed.
pub(super) enum Failure {
    /// The server returned an error that, according to its manual, means that the statement had no effect.
    Refused(String),
    /// The outcome of the statement is unknown.
    Unknown(anyhow::Error),
}

impl<E: Into<anyhow::Error>> From<E> for Failure {
    fn from(error: E) -> Failure {
        Failure::Unknown(error.into())
    }
}

/// A connection to a database.
#[async_trait]
pub(super) trait Session: Send + Sync {
    /// Whether the server uses the MySQL dialect.
    const IS_MYSQL: bool;
    const SYNTAX: Syntax = if Self::IS_MYSQL { Syntax::MySql } else { Syntax::Postgres };

    async fn query(&mut self, statement: &str) -> Result<Answer, Failure>;

    /// Marks the connection as unusable. The server rolls back an open transaction when it is closed.
    fn discard(&mut self);
}

/// Runs a statement that must succeed.
pub(super) async fn must<S: Session>(session: &mut S, statement: &str) -> Result<()> {
    match session.query(statement).await {
        Ok(_) => Ok(()),
        Err(Failure::Refused(why)) => bail!("{statement}: {why}"),
        Err(Failure::Unknown(error)) => Err(error.context(statement.to_owned())),
    }
}

/// Whether the set-up changes nothing when it takes effect again. Each statement of a target file must say so itself.
pub(super) fn has_idempotent_set_up<S: Session>(purpose: &Purpose) -> bool {
    let declared = from_file::table(purpose).and_then(|table| from_file::hook(&table, SETUP, S::SYNTAX).ok());
    let text = declared.unwrap_or_default().join(";").to_uppercase();
    text.split(';').map(str::trim).all(|statement| {
        statement.is_empty()
            || statement.starts_with("CREATE") && statement.contains("IF NOT EXISTS")
            || statement.starts_with("INSERT") && statement.ends_with("DO NOTHING")
            || statement.starts_with("INSERT IGNORE")
    })
}

/// Creates the table, and the accounts for the bank workload. A late repetition leaves the balances alone.
pub(super) async fn set_up<S: Session>(session: &mut S, purpose: &Purpose) -> Result<()> {
    if let Some(table) = from_file::table(purpose) {
        if purpose.endpoints.are_given() {
            table.check_isolation()?;
        }
        for statement in from_file::hook(&table, SETUP, S::SYNTAX)? {
            must(session, &statement).await?;
        }
        return Ok(());
    }
    let key =
        if S::IS_MYSQL { "VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin" } else { "TEXT COLLATE \"C\"" };
    let mut statements =
        vec![format!("CREATE TABLE IF NOT EXISTS squall (k {key} PRIMARY KEY, v TEXT NOT NULL)")];
    if purpose.op_set == "bank" {
        let accounts = (0..ACCOUNTS)
            .map(|account| upsert::<S>(&account_key(purpose, account), &BALANCE.to_string(), Change::Keep));
        statements.extend(accounts);
    }
    for statement in statements {
        must(session, &statement).await?;
    }
    Ok(())
}

/// Removes the run's keys, and drops the table if it is then empty. Returns `false` if the server refuses, as a replica
/// does: the clean-up is then left to the primary.
pub(super) async fn clean_up<S: Session>(session: &mut S, purpose: &Purpose) -> Result<bool> {
    if let Some(table) = from_file::table(purpose) {
        let statements = from_file::hook(&table, CLEAN, S::SYNTAX)?;
        for statement in &statements {
            match session.query(statement).await {
                Ok(_) => {}
                Err(Failure::Refused(_)) => return Ok(false),
                Err(Failure::Unknown(error)) => return Err(error.context(statement.clone())),
            }
        }
        return Ok(!statements.is_empty());
    }
    let statements = [
        format!("DELETE FROM squall WHERE {}", below::<S>(&purpose.prefix())),
        "SELECT k FROM squall LIMIT 1".to_owned(),
        "DROP TABLE squall".to_owned(),
    ];
    for statement in statements {
        match session.query(&statement).await {
            Ok(answer) if answer.rows.is_empty() => {}
            Ok(_) => break,
            Err(Failure::Refused(_)) => return Ok(false),
            Err(Failure::Unknown(error)) => return Err(error.context(statement)),
        }
    }
    Ok(true)
}

/// Performs an operation. A refused transaction is rolled back and completes as `fail`.
pub(super) async fn perform<S: Session>(session: &mut S, purpose: &Purpose, op: &Op) -> Result<Completion> {
    match statements(session, purpose, op).await {
        Ok(completion) => Ok(completion),
        Err(Failure::Unknown(error)) => Err(error),
        Err(Failure::Refused(why)) => match session.query("ROLLBACK").await {
            Err(Failure::Unknown(error)) => Err(error.context(why)),
            // The rollback failed, so discard the connection: in MySQL the next BEGIN would commit the transaction.
            Err(Failure::Refused(_)) => {
                session.discard();
                Ok(Completion::fail(why))
            }
            Ok(_) => Ok(Completion::fail(why)),
        },
    }
}

async fn statements<S: Session>(session: &mut S, purpose: &Purpose, op: &Op) -> Result<Completion, Failure> {
    if let (QUERY, Value::String(query)) = (&*op.f, &op.value) {
        return Ok(Completion::value(json!(session.query(query).await?.rows)));
    }
    if let Some(table) = from_file::table(purpose) {
        return from_file::perform(session, &table, op).await;
    }
    let own = purpose.key(&purpose.op_set);
    Ok(match (&*op.f, &op.value) {
        ("txn", Value::Array(mops)) => return transaction(session, purpose, mops).await,
        ("transfer", transfer) => return self::transfer(session, purpose, transfer).await,
        ("read", Value::Null) if purpose.op_set == "bank" => {
            let mut balances = Map::new();
            for account in 0..ACCOUNTS {
                balances.insert(account.to_string(), json!(0));
            }
            let first = account_key(purpose, 0);
            let answer = session
                .query(&format!("SELECT k, v FROM squall WHERE {}", below::<S>(&first[..first.len() - 1])))
                .await?;
            for row in &answer.rows {
                if let [Some(key), Some(balance)] = row.as_slice() {
                    let account = key.rsplit('/').next().unwrap_or_default();
                    balances.insert(account.to_owned(), json!(balance.parse::<i64>()?));
                }
            }
            Completion::value(balances)
        }
        ("read", Value::Null) if purpose.op_set == "set" => {
            let answer = session
                .query(&format!("SELECT v FROM squall WHERE {}", below::<S>(&format!("{own}/"))))
                .await?;
            let elements = answer
                .rows
                .iter()
                .filter_map(|row| row.first()?.as_deref())
                .map(serde_json::from_str::<Value>);
            Completion::value(elements.collect::<Result<Value, _>>()?)
        }
        ("add", element) if purpose.op_set == "set" => {
            session
                .query(&upsert::<S>(&format!("{own}/{element}"), &element.to_string(), Change::Set))
                .await?;
            Completion::ok()
        }
        ("read", Value::Null) => Completion::value(read(session, &own).await?.unwrap_or_else(|| json!(0))),
        ("add", number) => {
            session.query(&upsert::<S>(&own, &number.to_string(), Change::Add)).await?;
            Completion::ok()
        }
        ("inc" | "generate", _) => {
            session.query("BEGIN").await?;
            session.query(&upsert::<S>(&own, "1", Change::Add)).await?;
            let sum = read(session, &own).await?;
            session.query("COMMIT").await?;
            Completion::value(sum.unwrap_or_default())
        }
        (f, Value::Array(pair)) if pair.len() == 2 => {
            let key = purpose.key_of(&pair[0]);
            match (f, &pair[1]) {
                ("read", _) => Completion::value(json!([pair[0], read(session, &key).await?])),
                ("write", value) => {
                    session.query(&upsert::<S>(&key, &value.to_string(), Change::Set)).await?;
                    Completion::ok()
                }
                ("delete", _) => {
                    session.query(&format!("DELETE FROM squall WHERE k = {}", quoted::<S>(&key))).await?;
                    Completion::ok()
                }
                ("cas", Value::Array(values)) if values.len() == 2 => {
                    let [old, new] = [&values[0], &values[1]].map(|value| quoted::<S>(&value.to_string()));
                    let key = quoted::<S>(&key);
                    let statement = match (values[0].is_null(), S::IS_MYSQL) {
                        (false, _) => format!("UPDATE squall SET v = {new} WHERE k = {key} AND v = {old}"),
                        (true, false) => {
                            format!("INSERT INTO squall VALUES ({key}, {new}) ON CONFLICT DO NOTHING")
                        }
                        (true, true) => format!("INSERT IGNORE INTO squall VALUES ({key}, {new})"),
                    };
                    match session.query(&statement).await?.changed {
                        Some(0) => Completion::fail(CAS_MISMATCH),
                        Some(_) => Completion::ok(),
                        None => Completion::info("the server sent no row count"),
                    }
                }
                _ => return Err(unknown(op)),
            }
        }
        _ => return Err(unknown(op)),
    })
}

fn unknown(op: &Op) -> Failure {
    Failure::Unknown(anyhow::anyhow!("the SQL client does not support {op}"))
}

async fn transaction<S: Session>(
    session: &mut S,
    purpose: &Purpose,
    mops: &[Value],
) -> Result<Completion, Failure> {
    session.query("BEGIN").await?;
    let mut done = Vec::with_capacity(mops.len());
    for mop in mops {
        let key = purpose.key_of(&mop[1]);
        done.push(match mop[0].as_str() {
            Some("r") => {
                let answer = session.query(&select::<S>(&key)).await?;
                let text = answer.first().unwrap_or_default();
                // Lists are stored as comma-separated elements.
                let value = match purpose.op_set.as_str() {
                    "txn" => serde_json::from_str(&format!("[{text}]"))?,
                    _ if text.is_empty() => Value::Null,
                    _ => serde_json::from_str(text)?,
                };
                json!(["r", mop[1], value])
            }
            Some(f) => {
                let change = if f == "append" { Change::Append } else { Change::Set };
                session.query(&upsert::<S>(&key, &mop[2].to_string(), change)).await?;
                mop.clone()
            }
            None => return Err(anyhow::anyhow!("a micro-operation is [f, key, value], not {mop}").into()),
        });
    }
    session.query("COMMIT").await?;
    Ok(Completion::value(done))
}

/// Reads both balances and writes them back, like an application that relies on transaction isolation.
async fn transfer<S: Session>(
    session: &mut S,
    purpose: &Purpose,
    transfer: &Value,
) -> Result<Completion, Failure> {
    let number = |name: &str| {
        transfer[name].as_i64().ok_or_else(|| anyhow::anyhow!("{name} is not a number in {transfer}"))
    };
    let (from, to, amount) = (number("from")?, number("to")?, number("amount")?);
    session.query("BEGIN").await?;
    let mut balances = [0, 0];
    for (balance, account) in balances.iter_mut().zip([from, to]) {
        let answer = session.query(&select::<S>(&account_key(purpose, account))).await?;
        *balance = answer.first().unwrap_or("0").parse::<i64>()?;
    }
    if balances[0] < amount {
        session.query("ROLLBACK").await?;
        return Ok(Completion::fail("insufficient funds"));
    }
    for (account, balance) in [(from, balances[0] - amount), (to, balances[1] + amount)] {
        session
            .query(&upsert::<S>(&account_key(purpose, account), &balance.to_string(), Change::Set))
            .await?;
    }
    session.query("COMMIT").await?;
    Ok(Completion::ok())
}

fn account_key(purpose: &Purpose, account: i64) -> String {
    purpose.key(format_args!("bank/{account}"))
}

/// The update that an upsert applies if the key already exists.
#[derive(Clone, Copy)]
enum Change {
    /// An existing value stays.
    Keep,
    Set,
    Append,
    Add,
}

fn upsert<S: Session>(key: &str, value: &str, change: Change) -> String {
    let insert = format!("INSERT INTO squall (k, v) VALUES ({}, {})", quoted::<S>(key), quoted::<S>(value));
    let (conflict, new) = match (S::IS_MYSQL, change) {
        (false, Change::Keep) => return insert + " ON CONFLICT (k) DO NOTHING",
        (false, Change::Set) => ("ON CONFLICT (k) DO UPDATE SET", "EXCLUDED.v"),
        (false, Change::Append) => ("ON CONFLICT (k) DO UPDATE SET", "squall.v || ',' || EXCLUDED.v"),
        (false, Change::Add) => {
            ("ON CONFLICT (k) DO UPDATE SET", "(squall.v::bigint + EXCLUDED.v::bigint)::text")
        }
        (true, Change::Keep) => ("ON DUPLICATE KEY UPDATE", "v"),
        (true, Change::Set) => ("ON DUPLICATE KEY UPDATE", "VALUES(v)"),
        (true, Change::Append) => ("ON DUPLICATE KEY UPDATE", "CONCAT(v, ',', VALUES(v))"),
        (true, Change::Add) => ("ON DUPLICATE KEY UPDATE", "CAST(v AS SIGNED) + CAST(VALUES(v) AS SIGNED)"),
    };
    format!("{insert} {conflict} v = {new}")
}

fn select<S: Session>(key: &str) -> String {
    format!("SELECT v FROM squall WHERE k = {}", quoted::<S>(key))
}

async fn read<S: Session>(session: &mut S, key: &str) -> Result<Option<Value>, Failure> {
    Ok(session.query(&select::<S>(key)).await?.first().map(serde_json::from_str).transpose()?)
}

/// A condition for the keys with a prefix that ends in `/`. The upper bound uses `0`, the character after `/`.
fn below<S: Session>(prefix: &str) -> String {
    format!(
        "k >= {} AND k < {}",
        quoted::<S>(prefix),
        quoted::<S>(&format!("{}0", prefix.trim_end_matches('/')))
    )
}

fn quoted<S: Session>(text: &str) -> String {
    let text = if S::IS_MYSQL { text.replace('\\', "\\\\") } else { text.to_owned() };
    format!("'{}'", text.replace('\'', "''"))
}
