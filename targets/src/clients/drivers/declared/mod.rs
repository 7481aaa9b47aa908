//! Clients whose operations a target file declares: as HTTP requests under `[client.http]`, or as SQL statements under
//! `[client.sql]`. This module holds the shared parts: the operations of each op set, their placeholders and their
//! results.

mod answers;
mod escaping;
pub(super) mod http;
mod request;

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;
use serde_json::{Value, json};
use squall_history::Unknown;
use squall_workloads::{Completion, Op};

pub(super) use self::escaping::Syntax;
pub(crate) use self::request::{Requests, check_headers, header};

/// The placeholder for the name of the run.
pub(crate) const RUN: &str = "run.name";

/// The result of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Returns {
    Nothing,
    /// Whether the comparison of a compare-and-set succeeded.
    Swapped,
    /// A value, or `null` if there is none.
    Optional,
    /// A value that always exists.
    Value,
    /// A number that starts at 0.
    Sum,
    /// A list that starts empty.
    List,
}

impl Returns {
    fn has_value(self) -> bool {
        !matches!(self, Returns::Nothing | Returns::Swapped)
    }

    /// The result if the store has no data; `None` if the operation must return something.
    fn when_absent(self) -> Option<Value> {
        match self {
            Returns::Optional => Some(Value::Null),
            Returns::Sum => Some(json!(0)),
            Returns::List => Some(json!([])),
            Returns::Nothing | Returns::Swapped | Returns::Value => None,
        }
    }
}

/// An operation that a file can declare.
#[derive(Debug)]
pub(super) struct Operation {
    pub(super) name: &'static str,
    /// The placeholders that the operation's template must use.
    arguments: &'static [&'static str],
    pub(super) returns: Returns,
    is_required: bool,
}

const fn required(name: &'static str, arguments: &'static [&'static str], returns: Returns) -> Operation {
    Operation { name, arguments, returns, is_required: true }
}

const fn optional(name: &'static str, arguments: &'static [&'static str], returns: Returns) -> Operation {
    Operation { name, arguments, returns, is_required: false }
}

/// Runs once, before the first operation of a run.
pub(super) const SETUP: &str = "setup";
/// Removes the data of a run from a cluster that outlives the run.
pub(super) const CLEAN: &str = "clean";

/// The optional operations that every table may declare.
static HOOKS: [Operation; 2] =
    [optional(SETUP, &[], Returns::Nothing), optional(CLEAN, &[], Returns::Nothing)];

const COUNTER: &[Operation] =
    &[required("read", &[], Returns::Sum), required("add", &["value"], Returns::Nothing)];
const QUEUE: &[Operation] =
    &[required("enqueue", &["value"], Returns::Nothing), required("dequeue", &[], Returns::Optional)];

/// The TOML tables that a target file can declare, each named after its op set, with their operations.
static TABLES: &[(&str, &[Operation])] = &[
    (
        "register",
        &[
            required("read", &["key"], Returns::Optional),
            required("write", &["key", "value"], Returns::Nothing),
            optional("cas", &["key", "old", "new"], Returns::Swapped),
            optional("create", &["key", "new"], Returns::Swapped),
            optional("delete", &["key"], Returns::Nothing),
        ],
    ),
    (
        "set",
        &[
            required("read", &[], Returns::List),
            required("add", &["value"], Returns::Nothing),
            optional("remove", &["value"], Returns::Nothing),
        ],
    ),
    ("counter", COUNTER),
    ("counter-negative", COUNTER),
    ("queue", QUEUE),
    ("queue-fifo", QUEUE),
    ("unique-ids", &[required("generate", &[], Returns::Value)]),
    ("monotonic", &[required("read", &[], Returns::Sum), required("inc", &[], Returns::Value)]),
    (
        "txn",
        &[required("r", &["key"], Returns::List), required("append", &["key", "value"], Returns::Nothing)],
    ),
    (
        "txn-register",
        &[required("r", &["key"], Returns::Optional), required("w", &["key", "value"], Returns::Nothing)],
    ),
];

/// Op sets that need only one operation more than an existing table. Each entry is (op set, table, extra operation).
const EXTENSIONS: [(&str, &str, &str); 2] =
    [("register-delete", "register", "delete"), ("set-remove", "set", "remove")];

/// The name of the table that serves an op set.
fn table_of(op_set: &str) -> &str {
    EXTENSIONS.iter().find(|(name, ..)| *name == op_set).map_or(op_set, |(_, table, _)| table)
}

fn operations_of(table: &str) -> impl Iterator<Item = &'static Operation> + Clone + use<> {
    let own = TABLES.iter().find(|(name, _)| *name == table).map(|(_, operations)| *operations);
    own.unwrap_or_default().iter().chain(&HOOKS)
}

/// The placeholders that the template of this operation may use, in addition to the target's options.
pub(crate) fn placeholders(table: &str, operation: &str) -> Vec<&'static str> {
    let found = operations_of(table).find(|known| known.name == operation);
    found.iter().flat_map(|found| found.arguments).copied().chain([RUN]).collect()
}

/// The template of one operation: HTTP requests or SQL statements, with placeholders.
pub(super) trait Template {
    /// The texts in which placeholders are replaced.
    fn texts(&self) -> Vec<&str>;

    /// Checks that the template is valid for this operation.
    fn check(&self, operation: &Operation) -> Result<()>;

    fn uses(&self, placeholder: &str) -> bool {
        self.texts().iter().any(|text| text.contains(&format!("{{{placeholder}}}")))
    }
}

/// Templates by table and operation.
pub(crate) type Tables<T> = BTreeMap<String, BTreeMap<String, T>>;

/// One SQL statement, or several that form a transaction.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged, expecting = "expected a statement or a list of statements")]
pub(crate) enum Statements {
    One(String),
    Many(Vec<String>),
}

impl Template for Statements {
    fn texts(&self) -> Vec<&str> {
        match self {
            Statements::One(statement) => vec![statement],
            Statements::Many(statements) => statements.iter().map(String::as_str).collect(),
        }
    }

    fn check(&self, _: &Operation) -> Result<()> {
        let texts = self.texts();
        ensure!(!texts.is_empty() && texts.iter().all(|text| !text.trim().is_empty()), "empty statement");
        for text in texts {
            let first = text.trim_start().split(|c: char| !c.is_alphabetic()).next().unwrap_or_default();
            ensure!(
                !["BEGIN", "START", "COMMIT", "END", "ROLLBACK"].contains(&first.to_uppercase().as_str()),
                "remove the {first} statement: squall runs a list of statements as one transaction"
            );
        }
        Ok(())
    }
}

/// The operations that a target file declares under `[client]`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Declared {
    pub(crate) port: Option<u16>,
    /// Headers of every HTTP request.
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) http: Tables<Requests>,
    pub(crate) sql: Tables<Statements>,
}

impl Declared {
    /// The op sets that the tables serve; empty if the file declares no operations.
    pub(crate) fn op_sets(&self) -> Vec<&'static str> {
        op_sets(&self.http).into_iter().chain(op_sets(&self.sql)).collect()
    }

    /// Checks the tables, and that they belong to this driver.
    pub(crate) fn check(&self, driver: Option<&str>) -> Result<()> {
        if driver == Some(http::NAME) {
            ensure!(
                !self.http.is_empty(),
                "the driver http needs requests in a table such as [client.http.register]"
            );
            ensure!(
                self.port.is_some(),
                "the driver http needs the port of the nodes: set `port` in [client]"
            );
            request::check_headers(&self.headers).context("client.headers")?;
        } else {
            ensure!(self.http.is_empty(), "[client.http] needs driver = \"http\"");
            ensure!(self.headers.is_empty(), "client.headers needs driver = \"http\"");
        }
        ensure!(
            self.sql.is_empty() || matches!(driver, Some("postgres" | "patroni" | "mysql")),
            "[client.sql] needs the driver postgres, patroni or mysql"
        );
        let names = TABLES.iter().map(|(name, _)| *name);
        // A transaction takes several requests, and HTTP has no standard way to tie them together.
        check_tables("client.http", &self.http, names.clone().filter(|name| !name.starts_with("txn")))?;
        check_tables("client.sql", &self.sql, names)
    }
}

/// Whether a workload's operation is an optional one that the table of its op set leaves out.
pub(crate) fn lacks<T>(tables: &Tables<T>, op_set: &str, op: &Op) -> bool {
    let (table, name) = (table_of(op_set), declared_name(op));
    tables.get(table).is_some_and(|templates| !templates.contains_key(name))
        && operations_of(table).any(|operation| operation.name == name)
}

/// The name under which a file declares an operation of a workload.
fn declared_name(op: &Op) -> &str {
    if op.f == "cas" && op.value[1][0].is_null() { "create" } else { &op.f }
}

fn op_sets<T>(tables: &Tables<T>) -> Vec<&'static str> {
    let own = TABLES.iter().map(|(name, _)| *name).filter(|name| tables.contains_key(*name));
    let has = |table: &str, operation: &str| tables.get(table).is_some_and(|all| all.contains_key(operation));
    let extended = EXTENSIONS.iter().filter(|(_, table, operation)| has(table, operation));
    own.chain(extended.map(|(name, ..)| *name)).collect()
}

fn check_tables<T: Template>(
    path: &str,
    tables: &Tables<T>,
    known: impl Iterator<Item = &'static str> + Clone,
) -> Result<()> {
    for (table, templates) in tables {
        if let Some((_, base, operation)) = EXTENSIONS.iter().find(|(name, ..)| name == table) {
            bail!("[{path}.{table}]: write [{path}.{base}], which serves {table} if it has `{operation}`");
        }
        if !known.clone().any(|name| name == table) {
            bail!("[{path}.{table}]: {}", Unknown::new("table", table, known));
        }
        let operations = operations_of(table);
        for (name, template) in templates {
            let Some(operation) = operations.clone().find(|operation| operation.name == name) else {
                let names = operations.map(|operation| operation.name);
                bail!("[{path}.{table}]: {}", Unknown::new("operation", name, names));
            };
            template.check(operation).with_context(|| format!("{path}.{table}.{name}"))?;
            if let Some(unused) = operation.arguments.iter().find(|argument| !template.uses(argument)) {
                bail!("{path}.{table}.{name} must use {{{unused}}}");
            }
            ensure!(
                name != CLEAN || template.uses(RUN),
                "{path}.{table}.{name} must use {{{RUN}}}, so that it removes only the data of one run"
            );
        }
        for operation in operations.filter(|operation| operation.is_required) {
            let name = operation.name;
            ensure!(templates.contains_key(name), "[{path}.{table}] lacks the operation `{name}`");
        }
    }
    Ok(())
}

/// The table of one op set, with the values of the placeholders that are constant during a run.
pub(super) struct Table<'a, T> {
    name: &'a str,
    templates: &'a BTreeMap<String, T>,
    run: &'a str,
    options: &'a [(String, String)],
}

/// A declared operation with its arguments.
pub(super) struct Call<'a, T> {
    pub(super) operation: &'static Operation,
    pub(super) template: &'a T,
    values: Vec<(&'a str, String)>,
}

impl<'a, T: Template> Table<'a, T> {
    /// The table for an op set, if the file has one.
    pub(super) fn find(
        tables: &'a Tables<T>,
        op_set: &'a str,
        run: &'a str,
        options: &'a [(String, String)],
    ) -> Option<Table<'a, T>> {
        let name = table_of(op_set);
        // A readiness probe has no run name. Substitute one, because an empty path segment would
        // change a URL's meaning.
        let run = if run.is_empty() { "probe" } else { run };
        Some(Table { name, templates: tables.get(name)?, run, options })
    }

    /// Checks that no operation can see the data of another run.
    pub(super) fn check_isolation(&self) -> Result<()> {
        // `generate` is exempt, because ids must be unique whatever other runs did.
        let mut all = self.templates.iter().filter(|(name, _)| ![SETUP, "generate"].contains(&name.as_str()));
        match all.find(|(_, template)| !template.uses(RUN)) {
            Some((name, _)) => bail!(
                "{}.{name} must use {{{RUN}}} on an already running cluster, or it would see the data of \
                 other runs",
                self.name
            ),
            None => Ok(()),
        }
    }

    /// The operation of this name, if the file declares it. Arguments are integers, or the letters and digits of a
    /// large value, so they need no escaping.
    pub(super) fn call(&self, name: &str, arguments: &[&Value]) -> Result<Option<Call<'a, T>>> {
        let operation = operations_of(self.name).find(|operation| operation.name == name);
        let Some((operation, template)) = operation.zip(self.templates.get(name)) else { return Ok(None) };
        let mut values = Vec::new();
        for (placeholder, argument) in operation.arguments.iter().zip(arguments) {
            let text = match argument {
                Value::String(text) if text.bytes().all(|byte| byte.is_ascii_alphanumeric()) => text.clone(),
                _ if argument.is_i64() => argument.to_string(),
                _ => bail!("{{{placeholder}}} must be an integer, not {argument}"),
            };
            values.push((*placeholder, text));
        }
        let is_safe = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        values.push((RUN, self.run.replace(|c| !is_safe(c), "_")));
        values.extend(self.options.iter().map(|(name, value)| (name.as_str(), value.clone())));
        Ok(Some(Call { operation, template, values }))
    }

    /// The call for an operation of the workload, if the file declares one.
    pub(super) fn call_for(&self, op: &Op) -> Result<Option<Call<'a, T>>> {
        let (key, value) = (&op.value[0], &op.value[1]);
        match (self.name, &*op.f) {
            (_, SETUP | CLEAN | "create") => Ok(None),
            ("register", "cas") if value[0].is_null() => self.call("create", &[key, &value[1]]),
            ("register", "cas") => self.call("cas", &[key, &value[0], &value[1]]),
            ("register", f) => self.call(f, &[key, value]),
            (_, f) => self.call(f, &[&op.value]),
        }
    }
}

impl<T> Call<'_, T> {
    /// A text of the template with its placeholders replaced by their escaped values.
    pub(super) fn fill(&self, text: &str, syntax: Syntax) -> String {
        let mut pieces = text.split('{');
        let mut filled = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let found = piece.split_once('}').and_then(|(name, rest)| {
                self.values.iter().find(|(known, _)| *known == name).map(|(_, value)| (value, rest))
            });
            let (start, rest) = match found {
                Some((value, rest)) => (syntax.escaped(&filled, value), rest),
                None => ("{".to_owned(), piece),
            };
            filled.extend([start.as_str(), rest]);
        }
        filled
    }

    /// The result of the operation, given the value that the store returned; `null` means that it has none.
    pub(super) fn result(&self, found: Value) -> Result<Value> {
        let returns = self.operation.returns;
        match found {
            Value::Null => returns.when_absent().context("the answer has no value"),
            Value::Array(items) if returns == Returns::List => items.into_iter().map(scalar).collect(),
            other if returns == Returns::List => bail!("expected a list, found {other}"),
            other => scalar(other),
        }
    }

    /// The completion of an operation that succeeded and returned this value.
    pub(super) fn completion(&self, op: &Op, found: Value) -> Result<Completion> {
        if !self.operation.returns.has_value() {
            return Ok(Completion::ok());
        }
        let result = self.result(found)?;
        let is_keyed = self.operation.arguments.contains(&"key");
        Ok(Completion::value(if is_keyed { json!([op.value[0], result]) } else { result }))
    }
}

/// The completion of an operation that the file does not declare, and that was therefore not sent.
pub(super) fn undeclared(op: &Op) -> Completion {
    Completion::fail(format!("the target file does not declare `{}`", declared_name(op)))
}

/// Normalizes a single value. Many stores return integers as text.
fn scalar(value: Value) -> Result<Value> {
    match value {
        Value::Array(_) | Value::Object(_) => bail!("expected a single value, found {value}"),
        Value::String(text) if text.is_empty() => bail!("the value is empty"),
        Value::String(text) => {
            // Decimal columns return 1 as 1.00.
            let whole =
                text.split_once('.').filter(|(_, fraction)| fraction.bytes().all(|digit| digit == b'0'));
            let number = serde_json::from_str::<i64>(whole.map_or(&text, |(whole, _)| whole));
            Ok(number.map_or(Value::String(text), Value::from))
        }
        Value::Number(number) if number.is_f64() => match number.as_f64().unwrap_or_default() {
            real if real.abs() >= 2_f64.powi(53) => bail!("{number} has lost digits: return it as a string"),
            real if real.fract() == 0.0 => Ok((real as i64).into()),
            real => Ok(real.into()),
        },
        other => Ok(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_value_or_are_refused() {
        let of_body = |body: &str| scalar(answers::Answer::new(200, body.as_bytes()).body).unwrap();
        let long = "1267650600228229401496703205377";
        let expected = [json!(7), json!(7), json!("7.5"), json!(long), json!("1e-999")];
        assert_eq!(["7", "7.00", "7.5", long, "1e-999"].map(of_body), expected);
        assert_eq!(scalar(json!(7.0)).unwrap(), 7);
        assert!(scalar(serde_json::from_str(long).unwrap()).is_err());
    }
}
