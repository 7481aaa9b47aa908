//! The driver `http`: each operation is one request, and the target file says what its answers mean.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use reqwest::Method;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use serde::Deserialize;
use serde_json::Value;
use squall_history::CAS_MISMATCH;
use squall_history::CLIENT_MISTAKE;
use squall_workloads::{Client, Completion, Node, Op, OpSet};

use super::super::Purpose;
use super::answers::{Answer, Patterns, is_pointer, select, shortened};
use super::{CLEAN, Call, Returns, SETUP, Syntax, Table, Template, undeclared};
use crate::systems::attempts::{SET_UP_MAX, repeat};
use crate::systems::http::{Failure, Http};
use crate::systems::timeouts::Timeouts;

pub(in crate::systems::drivers) const NAME: &str = "http";
pub(in crate::systems::drivers) const PORT: u16 = 80;

/// The request of an operation, and the meaning of its answers.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(in crate::systems) struct Request {
    /// The path and query of a GET request. An operation has exactly one method.
    get: Option<String>,
    /// The path and query of a PUT request.
    put: Option<String>,
    /// The path and query of a POST request.
    post: Option<String>,
    /// The path and query of a PATCH request.
    patch: Option<String>,
    /// The path and query of a DELETE request.
    delete: Option<String>,
    /// HTTP headers, such as `{ Authorization = "Bearer {token}" }`.
    headers: BTreeMap<String, String>,
    /// A body that is sent as JSON, such as `'{"value": {value}}'`. A request has at most one body.
    json: Option<String>,
    /// A body that is sent as a form.
    form: Option<String>,
    /// A body that is sent as plain text.
    body: Option<String>,
    /// The responses that mean that the operation took effect.
    ok: Patterns,
    /// The responses that guarantee that the operation had no effect and never will.
    fail: Patterns,
    /// For `cas` and `create`: the responses that mean that the key held another value.
    mismatch: Patterns,
    /// For `read` and `dequeue`: the responses that mean that there is no data. The result is then `null`, 0 or an
    /// empty list.
    absent: Patterns,
    /// A JSON pointer to the result, by default the whole body; `*` selects every element of a list. `"7"` counts as 7,
    /// and `null` as `absent`.
    value: Option<String>,
}

/// The meaning of an answer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Meaning {
    Ok,
    Fail,
    /// A compare-and-set found another value.
    Mismatch,
    /// A read found no data.
    Absent,
}

impl Request {
    fn targets(&self) -> impl Iterator<Item = (Method, &str)> {
        let methods = [Method::GET, Method::PUT, Method::POST, Method::PATCH, Method::DELETE];
        let paths = [&self.get, &self.put, &self.post, &self.patch, &self.delete];
        methods.into_iter().zip(paths).filter_map(|(method, path)| Some((method, path.as_deref()?)))
    }

    /// The body fields that are set, each with its content type and its syntax.
    fn bodies(&self) -> impl Iterator<Item = ((&'static str, Syntax), &str)> {
        let types = [
            ("application/json", Syntax::Json),
            ("application/x-www-form-urlencoded", Syntax::Form),
            ("text/plain", Syntax::Plain),
        ];
        let bodies = [&self.json, &self.form, &self.body];
        types.into_iter().zip(bodies).filter_map(|(kind, body)| Some((kind, body.as_deref()?)))
    }

    fn meanings(&self) -> [(&'static str, Meaning, &Patterns); 4] {
        [
            ("ok", Meaning::Ok, &self.ok),
            ("fail", Meaning::Fail, &self.fail),
            ("mismatch", Meaning::Mismatch, &self.mismatch),
            ("absent", Meaning::Absent, &self.absent),
        ]
    }

    /// The meaning of the most specific pattern that matches. An unlisted or ambiguous answer is an error.
    fn meaning(&self, answer: &Answer) -> Result<Meaning> {
        let matches =
            self.meanings().map(|(key, meaning, patterns)| (key, meaning, patterns.best_match(answer)));
        let best = matches.iter().filter_map(|(.., rank)| *rank).max();
        match Vec::from_iter(matches.iter().filter(|(.., rank)| rank.is_some() && *rank == best))[..] {
            [] => bail!("unlisted answer: {}", answer.summary()),
            [(_, meaning, _)] => Ok(*meaning),
            [(one, ..), (other, ..), ..] => bail!("both `{one}` and `{other}` match {}", answer.summary()),
        }
    }
}

impl Template for Request {
    fn texts(&self) -> Vec<&str> {
        let (paths, bodies) = (self.targets().map(|(_, path)| path), self.bodies().map(|(_, body)| body));
        paths.chain(bodies).chain(self.headers.values().map(String::as_str)).collect()
    }

    fn check(&self, returns: Returns) -> Result<()> {
        let [(_, path)] = Vec::from_iter(self.targets())[..] else {
            bail!("a request has exactly one of get, put, post, patch and delete");
        };
        ensure!(path.starts_with('/'), "expected a path that begins with /, found {path:?}");
        ensure!(self.bodies().count() <= 1, "a request has at most one of json, form and body");
        check_headers(&self.headers)?;
        ensure!(!self.ok.0.is_empty(), "`ok` is missing: list the answers that mean success, as in ok = 200");
        ensure!(
            self.mismatch.0.is_empty() || returns == Returns::Swapped,
            "only cas and create take `mismatch`"
        );
        ensure!(
            self.absent.0.is_empty() || returns.when_absent().is_some(),
            "only read and dequeue take `absent`"
        );
        if let Some(pointer) = &self.value {
            ensure!(returns.has_value(), "the operation returns nothing, so it takes no `value`");
            ensure!(is_pointer(pointer), "`value` is a JSON pointer such as /node/value, not {pointer:?}");
        }
        let meanings = self.meanings();
        for (at, (one, _, patterns)) in meanings.iter().enumerate() {
            for (other, _, earlier) in &meanings[..at] {
                let is_shared = patterns.0.iter().any(|pattern| earlier.0.contains(pattern));
                ensure!(!is_shared, "`{other}` and `{one}` list the same answer");
            }
        }
        Ok(())
    }
}

/// Checks that HTTP allows these names and values.
pub(super) fn check_headers(headers: &BTreeMap<String, String>) -> Result<()> {
    headers.iter().try_for_each(|(name, value)| header(name, value).map(drop))
}

fn header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue)> {
    Ok((
        name.parse().map_err(|_| anyhow!("invalid header name {name:?}"))?,
        value.parse().map_err(|_| anyhow!("invalid value of the header {name}"))?,
    ))
}

pub(in crate::systems::drivers) fn client(purpose: Purpose) -> Result<Box<dyn Client>> {
    let http = http(&purpose, purpose.timeouts)?;
    Ok(Box::new(HttpClient { purpose: Arc::new(purpose), http, node: None, lost_node: false }))
}

fn http(purpose: &Purpose, timeouts: Timeouts) -> Result<Http> {
    let http = Http::without_redirects(purpose.port(PORT), timeouts)?;
    Ok(http.at(purpose.endpoints.clone()).over(purpose.login.tls.clone()))
}

#[derive(Clone)]
struct HttpClient {
    purpose: Arc<Purpose>,
    http: Http,
    node: Option<Node>,
    /// Whether the last operation got no answer.
    lost_node: bool,
}

impl HttpClient {
    fn table(&self) -> Result<Table<'_, Request>> {
        let Purpose { declared, op_set, run, options, .. } = &*self.purpose;
        Table::find(&declared.http, op_set, run, options)
            .with_context(|| format!("the target file has no requests for {op_set}"))
    }

    /// The headers of a call. Headers from the target file override the content type and the login.
    fn headers(&self, call: &Call<'_, Request>) -> Result<HeaderMap> {
        let (mut headers, login) = (HeaderMap::new(), &self.purpose.login);
        if let Some(((kind, _), _)) = call.template.bodies().next() {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        }
        if login.user.is_some() || login.password.is_some() {
            let credentials = BASE64.encode(format!("{}:{}", login.user_or(""), login.password()));
            headers.insert(AUTHORIZATION, format!("Basic {credentials}").parse()?);
        }
        for (name, value) in self.purpose.declared.headers.iter().chain(&call.template.headers) {
            let (name, value) = header(name, &call.fill(value, Syntax::Plain))?;
            headers.insert(name, value);
        }
        Ok(headers)
    }

    async fn send(&self, call: &Call<'_, Request>) -> Result<Answer, Failure> {
        let unsent = |error: String| Failure { definite: true, status: None, error };
        let node = self.node.as_ref().ok_or_else(|| unsent("the client is not open".to_owned()))?;
        let headers = self.headers(call).map_err(|error| unsent(error.to_string()))?;
        let (method, path) = call.template.targets().next().expect("a checked request has a method");
        let body = call.template.bodies().next().map(|((_, syntax), body)| call.fill(body, syntax));
        let (status, body) =
            self.http.exchange(method, node, &call.fill(path, Syntax::Url), headers, body).await?;
        Ok(Answer::new(status, &body))
    }

    /// Sends `setup` or `clean`, which must succeed. Returns whether the file declares it.
    async fn run_hook(&self, name: &str) -> Result<bool> {
        let Some(call) = self.table()?.call(name, &[])? else { return Ok(false) };
        let answer = self.send(&call).await.map_err(|failure| anyhow!("{name}: {failure}"))?;
        let meaning = call.template.meaning(&answer).with_context(|| name.to_owned())?;
        ensure!(meaning == Meaning::Ok, "{name}: {}", answer.summary());
        Ok(true)
    }
}

/// The completion that an answer proves, or an error if the answer is inconclusive.
fn completion(call: &Call<'_, Request>, op: &Op, answer: &Answer) -> Result<Completion> {
    match call.template.meaning(answer)? {
        Meaning::Fail => Ok(Completion::fail(answer.summary())),
        Meaning::Mismatch => Ok(Completion::fail(CAS_MISMATCH)),
        Meaning::Absent => call.completion(op, Value::Null),
        Meaning::Ok => {
            let pointer = call.template.value.as_deref().unwrap_or_default();
            let found = select(&answer.body, pointer);
            let found = found.with_context(|| format!("no value at {pointer} in {}", answer.summary()));
            let completion = found.and_then(|found| call.completion(op, found));
            completion.map_err(|error| anyhow!("{CLIENT_MISTAKE}{}", shortened(&error.to_string())))
        }
    }
}

#[async_trait]
impl Client for HttpClient {
    async fn open(&self, node: &Node) -> Result<Box<dyn Client>> {
        Ok(Box::new(HttpClient { node: Some(node.clone()), lost_node: false, ..self.clone() }))
    }

    async fn setup(&mut self) -> Result<()> {
        if self.purpose.endpoints.are_given() {
            self.table()?.check_isolation()?;
        }
        let Some(call) = self.table()?.call(SETUP, &[])? else { return Ok(()) };
        let is_idempotent = call.template.targets().all(|(method, _)| method.is_idempotent());
        let timeouts =
            Timeouts { answer: self.purpose.timeouts.answer.max(SET_UP_MAX), ..self.purpose.timeouts };
        let attempt = || async {
            Ok(HttpClient { http: http(&self.purpose, timeouts)?, ..self.clone() }.run_hook(SETUP).await?)
        };
        repeat(SET_UP_MAX, is_idempotent, attempt).await.map(drop)
    }

    /// Checks that the node answers a read and accepts the login. Any other answer will do, because `setup` may not
    /// have run yet.
    async fn ready(&mut self) -> Result<()> {
        let Some(op) = OpSet::find(&self.purpose.op_set).and_then(OpSet::question) else { return Ok(()) };
        let Some(call) = self.table()?.call_for(&op)? else { return Ok(()) };
        let answer = self.send(&call).await.map_err(|failure| anyhow!("{failure}"))?;
        let is_denied = [401, 403].contains(&answer.status) && call.template.meaning(&answer).is_err();
        ensure!(!is_denied, "access denied: {}", answer.summary());
        Ok(())
    }

    async fn invoke(&mut self, op: &Op) -> Result<Completion> {
        self.lost_node = false;
        let Some(call) = self.table()?.call_for(op)? else { return Ok(undeclared(op)) };
        let failure = match self.send(&call).await {
            Ok(answer) => {
                let completion = completion(&call, op, &answer);
                return Ok(completion.unwrap_or_else(|error| Completion::info(error.to_string())));
            }
            Err(failure) => failure,
        };
        self.lost_node = true;
        Ok(if failure.definite { Completion::fail(failure.error) } else { Completion::info(failure.error) })
    }

    async fn clean_up(&mut self) -> Result<bool> {
        self.run_hook(CLEAN).await
    }

    fn lost_node(&self) -> bool {
        self.lost_node
    }
}
