//! The driver `http`: each operation is one request or several, and the target file says what their answers mean.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use async_trait::async_trait;
use reqwest::Url;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use serde_json::Value;
use squall_history::{CAS_MISMATCH, CLIENT_MISTAKE};
use squall_workloads::{Client, Completion, Node, Op, OpSet};
use tokio::time::{Instant, sleep, timeout_at};

use super::super::Purpose;
use super::answers::{Answer, select, shortened};
use super::request::{Meaning, Request, Requests, header, leading_placeholder};
use super::{CLEAN, Call, SETUP, Syntax, Table, scalar, undeclared};
use crate::clients::attempts::{SET_UP_MAX, repeat};
use crate::clients::http::{Failure, Http, basic_login};
use crate::clients::timeouts::Timeouts;

pub(in crate::clients::drivers) const NAME: &str = "http";
pub(in crate::clients::drivers) const PORT: u16 = 80;

/// The first pause between two polls. Each further one is twice as long, up to the maximum.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(200);

pub(in crate::clients::drivers) fn client(purpose: Purpose) -> Result<Box<dyn Client>> {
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

/// The reason why the requests of an operation ended without a result.
enum Stop {
    /// The operation had no effect and never will.
    Fail(String),
    /// The last request had no effect and never will.
    Refused(String),
    /// The last request may have had an effect.
    Unclear(String),
    /// An answer lacks a part that the target file names.
    Mistake(String),
}

impl Stop {
    fn error(&self) -> &str {
        let (Stop::Fail(error) | Stop::Refused(error) | Stop::Unclear(error) | Stop::Mistake(error)) = self;
        error
    }
}

/// An operation under way.
struct Attempt<'a> {
    client: &'a HttpClient,
    call: Call<'a, Requests>,
    deadline: Instant,
    /// Whether a request that may write has succeeded.
    has_written: bool,
    /// Whether the current request may write.
    is_writing: bool,
    /// Whether any request was answered.
    has_answer: bool,
    lost_node: bool,
}

impl<'a> Attempt<'a> {
    fn new(client: &'a HttpClient, call: Call<'a, Requests>, within: Duration) -> Attempt<'a> {
        let (has_written, is_writing, has_answer, lost_node) = Default::default();
        let deadline = Instant::now() + within;
        Attempt { client, call, deadline, has_written, is_writing, has_answer, lost_node }
    }

    /// Sends the requests in order, and returns the value that the store has; `null` if it has none.
    async fn run(&mut self) -> Result<Value, Stop> {
        let (requests, mut result) = (self.call.template, None);
        for (request, nth) in requests.0.iter().zip(1..) {
            self.is_writing = requests.may_write(request);
            let Some(answer) = self.poll(request).await? else { return Ok(Value::Null) };
            self.has_written |= self.is_writing;
            let lacks = |place: &str| Stop::Mistake(format!("no value at {place} in {}", answer.summary()));
            for (name, place) in &request.keep {
                let found = answer.at(place).filter(|found| !found.is_null()).ok_or_else(|| lacks(place))?;
                self.call.values.insert(0, (name.as_str(), text(found)));
            }
            if let Some(place) = request.expect.keys().find(|place| answer.at(place).is_none()) {
                return Err(lacks(place));
            }
            if !self.holds(&request.expect, &answer) {
                return Err(Stop::Fail(CAS_MISMATCH.to_owned()));
            }
            if request.value.is_some() || result.is_none() && nth == requests.0.len() {
                let pointer = request.value.as_deref().unwrap_or_default();
                result = Some(select(&answer.body, pointer).ok_or_else(|| lacks(pointer))?);
            }
        }
        Ok(result.unwrap_or_default())
    }

    /// Sends a request until its answer is `ok` and has the values of `until`. `None` if the store has no data.
    async fn poll(&mut self, request: &Request) -> Result<Option<Answer>, Stop> {
        let mut pause = PAUSE_MIN;
        loop {
            let answer = self.send(request).await?;
            match request.meaning(&answer).map_err(|error| Stop::Unclear(error.to_string()))? {
                Meaning::Fail => return Err(Stop::Refused(answer.summary())),
                Meaning::Mismatch => return Err(Stop::Fail(CAS_MISMATCH.to_owned())),
                Meaning::Conflict => return Err(Stop::Fail(format!("conflict: {}", answer.summary()))),
                Meaning::Absent => return Ok(None),
                Meaning::Ok if self.holds(&request.until, &answer) => return Ok(Some(answer)),
                // The next poll needs time for its answer, too.
                Meaning::Ok if Instant::now() + 2 * pause >= self.deadline => {
                    return Err(Stop::Unclear(format!("`until` did not hold in time: {}", answer.summary())));
                }
                Meaning::Ok => sleep(pause).await,
            }
            pause = PAUSE_MAX.min(2 * pause);
        }
    }

    async fn send(&mut self, request: &Request) -> Result<Answer, Stop> {
        let sent = self.client.send(&self.call, request);
        // The first request has the same time-out by itself, and can tell whether it was sent.
        let answer = match self.has_answer {
            true => timeout_at(self.deadline, sent).await.ok(),
            false => Some(sent.await),
        };
        self.has_answer = true;
        self.lost_node = !matches!(answer, Some(Ok(_)));
        match answer {
            Some(Ok(answer)) => Ok(answer),
            Some(Err(Failure { definite: true, error, .. })) => Err(Stop::Refused(error)),
            Some(Err(Failure { error, .. })) => Err(Stop::Unclear(error)),
            None => Err(Stop::Unclear("timeout".to_owned())),
        }
    }

    /// Whether an answer has all the values of `expect` or `until`.
    fn holds(&self, conditions: &BTreeMap<String, Value>, answer: &Answer) -> bool {
        let normal = |value: Value| text(scalar(value.clone()).unwrap_or(value));
        conditions.iter().all(|(place, wanted)| {
            let wanted = self.call.fill(&text(wanted.clone()), Syntax::Plain);
            answer.at(place).is_some_and(|found| normal(found) == normal(wanted.into()))
        })
    }

    /// The completion that the answers prove.
    async fn complete(&mut self, op: &Op) -> Completion {
        let completion = self.run().await.and_then(|found| {
            self.call.completion(op, found).map_err(|error| Stop::Mistake(error.to_string()))
        });
        match completion {
            Ok(completion) => completion,
            Err(Stop::Fail(error)) => Completion::fail(error),
            Err(Stop::Refused(error)) if !self.has_written => Completion::fail(error),
            Err(Stop::Unclear(error)) if !self.has_written && !self.is_writing => Completion::fail(error),
            Err(Stop::Refused(error) | Stop::Unclear(error)) => Completion::info(error),
            Err(Stop::Mistake(error)) => Completion::info(format!("{CLIENT_MISTAKE}{}", shortened(&error))),
        }
    }
}

/// A string as it is, and any other value as JSON.
fn text(value: Value) -> String {
    if let Value::String(text) = value { text } else { value.to_string() }
}

/// The path and query of a request. A placeholder at its start holds a path or a URL, whose host is ignored: requests
/// go to the client's node, whatever an answer says.
fn path(call: &Call<'_, Requests>, template: &str) -> Result<String> {
    let Some((name, rest)) = leading_placeholder(template) else {
        return Ok(call.fill(template, Syntax::Url));
    };
    let location = call.fill(&format!("{{{name}}}"), Syntax::Plain);
    let url = Url::parse("http://node/")?.join(&location).ok().filter(|url| url.path().starts_with('/'));
    let url =
        url.with_context(|| format!("{{{name}}} is neither a path nor a URL: {}", shortened(&location)))?;
    let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
    // Braces are encoded, so that the answer's text is not searched for placeholders.
    Ok(call.fill(&(format!("{}{query}", url.path()).replace('{', "%7B") + rest), Syntax::Url))
}

impl HttpClient {
    fn table(&self) -> Result<Table<'_, Requests>> {
        let Purpose { declared, op_set, run, options, .. } = &*self.purpose;
        Table::find(&declared.http, op_set, run, options)
            .with_context(|| format!("the target file has no requests for {op_set}"))
    }

    /// The headers of a request. Headers from the target file override the content type and the login.
    fn headers(&self, call: &Call<'_, Requests>, request: &Request) -> Result<HeaderMap> {
        let (mut headers, login) = (HeaderMap::new(), &self.purpose.login);
        if let Some(((kind, _), _)) = request.bodies().next() {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        }
        if login.user.is_some() || login.password.is_some() {
            let credentials = format!("{}:{}", login.user_or(""), login.password());
            headers.insert(AUTHORIZATION, basic_login(credentials.as_bytes()));
        }
        for (name, value) in self.purpose.declared.headers.iter().chain(&request.headers) {
            let (name, value) = header(name, &call.fill(value, Syntax::Plain))?;
            headers.insert(name, value);
        }
        Ok(headers)
    }

    async fn send(&self, call: &Call<'_, Requests>, request: &Request) -> Result<Answer, Failure> {
        let unsent = |error: String| Failure { definite: true, status: None, error };
        let node = self.node.as_ref().ok_or_else(|| unsent("the client is not open".to_owned()))?;
        let headers = self.headers(call, request).map_err(|error| unsent(error.to_string()))?;
        let (method, template) = request.targets().next().expect("a checked request has a method");
        let path = path(call, template).map_err(|error| unsent(error.to_string()))?;
        let body = request.bodies().next().map(|((_, syntax), body)| call.fill(body, syntax));
        let (status, headers, body) =
            self.http.exchange_with_headers(method, node, &path, headers, body).await?;
        Ok(Answer { headers, ..Answer::new(status, &body) })
    }

    /// Sends `setup` or `clean`, which must succeed in this time. Returns whether the file declares it.
    async fn run_hook(&self, name: &str, within: Duration) -> Result<bool> {
        let Some(call) = self.table()?.call(name, &[])? else { return Ok(false) };
        Attempt::new(self, call, within).run().await.map_err(|stop| anyhow!("{name}: {}", stop.error()))?;
        Ok(true)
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
        let is_idempotent =
            call.template.0.iter().flat_map(Request::targets).all(|(method, _)| method.is_idempotent());
        let timeouts =
            Timeouts { answer: self.purpose.timeouts.answer.max(SET_UP_MAX), ..self.purpose.timeouts };
        let attempt = || async {
            Ok(HttpClient { http: http(&self.purpose, timeouts)?, ..self.clone() }
                .run_hook(SETUP, timeouts.answer)
                .await?)
        };
        repeat(SET_UP_MAX, is_idempotent, attempt).await.map(drop)
    }

    /// Checks that the node answers a read and accepts the login. Any other answer will do, because `setup` may not
    /// have run yet.
    async fn ready(&mut self) -> Result<()> {
        let Some(op) = OpSet::find(&self.purpose.op_set).and_then(OpSet::question) else { return Ok(()) };
        let Some(call) = self.table()?.call_for(&op)? else { return Ok(()) };
        let first = &call.template.0[0];
        let answer = self.send(&call, first).await.map_err(|failure| anyhow!("{failure}"))?;
        let is_denied = [401, 403].contains(&answer.status) && first.meaning(&answer).is_err();
        ensure!(!is_denied, "access denied: {}", answer.summary());
        Ok(())
    }

    async fn invoke(&mut self, op: &Op) -> Result<Completion> {
        self.lost_node = false;
        let Some(call) = self.table()?.call_for(op)? else { return Ok(undeclared(op)) };
        let mut attempt = Attempt::new(self, call, self.purpose.timeouts.answer);
        let completion = attempt.complete(op).await;
        self.lost_node = attempt.lost_node;
        Ok(completion)
    }

    async fn clean_up(&mut self) -> Result<bool> {
        self.run_hook(CLEAN, self.purpose.timeouts.answer).await
    }

    fn lost_node(&self) -> bool {
        self.lost_node
    }
}
