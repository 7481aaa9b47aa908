//! The requests of an operation of the driver `http`, as a target file describes them.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use reqwest::Method;
use reqwest::header::{HeaderName, HeaderValue};
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::answers::{Answer, Patterns, check_place, is_pointer};
use super::{CLEAN, Operation, Returns, SETUP, Syntax, Template};

/// A request of an operation, and the meaning of its answers.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct Request {
    /// The path and query of a GET request. A request has exactly one method.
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
    pub(super) headers: BTreeMap<String, String>,
    /// A body that is sent as JSON, such as `'{"value": {value}}'`. A request has at most one body.
    json: Option<String>,
    /// A body that is sent as a form.
    form: Option<String>,
    /// A body that is sent as plain text.
    body: Option<String>,
    /// The responses that mean that the request succeeded.
    ok: Patterns,
    /// The responses that guarantee that the request had no effect and never will.
    fail: Patterns,
    /// For `cas` and `create`: the responses that mean that the key held another value.
    mismatch: Patterns,
    /// The responses that guarantee that the store rejected the whole operation, for example because a version has
    /// changed. They say nothing about the value.
    conflict: Patterns,
    /// For `read` and `dequeue`: the responses that mean that there is no data. The result is then `null`, 0 or an
    /// empty list. For `delete` and `remove`: the responses that mean that there is nothing to delete.
    absent: Patterns,
    /// A JSON pointer to the result, by default the whole body of the last response; `*` selects every element of a
    /// list. `"7"` counts as 7, and `null` as `absent`.
    pub(super) value: Option<String>,
    /// Parts of the response that later requests use as placeholders, such as `{ version = "/meta/version", etag =
    /// "ETag" }`. Each is a JSON pointer or the name of a header.
    pub(super) keep: BTreeMap<String, String>,
    /// For `cas` and `create`: the values that the response must have, such as `{ "/value" = "{old}" }`. Any other
    /// value is a mismatch.
    pub(super) expect: BTreeMap<String, Value>,
    /// The values to wait for, such as `{ "/state" = "done" }`. The request is repeated until an `ok` response has
    /// them.
    pub(super) until: BTreeMap<String, Value>,
    /// Whether the request may change data. By default it may, except for a `get` that polls or is one of several
    /// requests.
    writes: Option<bool>,
}

/// The meaning of an answer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Meaning {
    Ok,
    Fail,
    /// A compare-and-set found another value.
    Mismatch,
    /// The store rejected the whole operation.
    Conflict,
    /// A read found no data.
    Absent,
}

impl Request {
    pub(super) fn targets(&self) -> impl Iterator<Item = (Method, &str)> {
        let methods = [Method::GET, Method::PUT, Method::POST, Method::PATCH, Method::DELETE];
        let paths = [&self.get, &self.put, &self.post, &self.patch, &self.delete];
        methods.into_iter().zip(paths).filter_map(|(method, path)| Some((method, path.as_deref()?)))
    }

    /// The body fields that are set, each with its content type and its syntax.
    pub(super) fn bodies(&self) -> impl Iterator<Item = ((&'static str, Syntax), &str)> {
        let types = [
            ("application/json", Syntax::Json),
            ("application/x-www-form-urlencoded", Syntax::Form),
            ("text/plain", Syntax::Plain),
        ];
        let bodies = [&self.json, &self.form, &self.body];
        types.into_iter().zip(bodies).filter_map(|(kind, body)| Some((kind, body.as_deref()?)))
    }

    fn meanings(&self) -> [(&'static str, Meaning, &Patterns); 5] {
        [
            ("ok", Meaning::Ok, &self.ok),
            ("fail", Meaning::Fail, &self.fail),
            ("mismatch", Meaning::Mismatch, &self.mismatch),
            ("conflict", Meaning::Conflict, &self.conflict),
            ("absent", Meaning::Absent, &self.absent),
        ]
    }

    /// The meaning of the most specific pattern that matches. An unlisted or ambiguous answer is an error.
    pub(super) fn meaning(&self, answer: &Answer) -> Result<Meaning> {
        let matches =
            self.meanings().map(|(key, meaning, patterns)| (key, meaning, patterns.best_match(answer)));
        let best = matches.iter().filter_map(|(.., rank)| *rank).max();
        match Vec::from_iter(matches.iter().filter(|(.., rank)| rank.is_some() && *rank == best))[..] {
            [] => bail!("unlisted answer: {}", answer.summary()),
            [(_, meaning, _)] => Ok(*meaning),
            [(one, ..), (other, ..), ..] => bail!("both `{one}` and `{other}` match {}", answer.summary()),
        }
    }

    fn texts(&self) -> Vec<&str> {
        let (paths, bodies) = (self.targets().map(|(_, path)| path), self.bodies().map(|(_, body)| body));
        let wanted = self.expect.values().chain(self.until.values()).filter_map(Value::as_str);
        paths.chain(bodies).chain(self.headers.values().map(String::as_str)).chain(wanted).collect()
    }

    /// Checks the request by itself. `kept` names the values that earlier requests keep.
    fn check(&self, operation: &Operation, kept: &[&str]) -> Result<()> {
        let returns = operation.returns;
        let [(_, path)] = Vec::from_iter(self.targets())[..] else {
            bail!("a request has exactly one of get, put, post, patch and delete");
        };
        ensure!(
            path.starts_with('/') || leading_placeholder(path).is_some_and(|(name, _)| kept.contains(&name)),
            "expected a path that begins with /, found {path:?}"
        );
        ensure!(self.bodies().count() <= 1, "a request has at most one of json, form and body");
        check_headers(&self.headers)?;
        ensure!(!self.ok.0.is_empty(), "`ok` is missing: list the answers that mean success, as in ok = 200");
        for (key, is_empty) in [("mismatch", self.mismatch.0.is_empty()), ("expect", self.expect.is_empty())]
        {
            ensure!(is_empty || returns == Returns::Swapped, "only cas and create take `{key}`");
        }
        ensure!(
            self.absent.0.is_empty()
                || returns.when_absent().is_some()
                || ["delete", "remove"].contains(&operation.name),
            "only read, dequeue, delete and remove take `absent`"
        );
        if let Some(pointer) = &self.value {
            ensure!(returns.has_value(), "the operation returns nothing, so it takes no `value`");
            ensure!(is_pointer(pointer), "`value` is a JSON pointer such as /node/value, not {pointer:?}");
        }
        for (name, place) in &self.keep {
            ensure!(
                name.starts_with(|c: char| c.is_ascii_lowercase())
                    && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-'),
                "keep: a name consists of lowercase letters, digits and hyphens, unlike {name:?}"
            );
            ensure!(!operation.arguments.contains(&name.as_str()), "keep: {{{name}}} is an argument already");
            check_place(place).context("keep")?;
        }
        for (key, conditions) in [("expect", &self.expect), ("until", &self.until)] {
            for (place, value) in conditions {
                check_place(place).context(key)?;
                ensure!(
                    !value.is_array() && !value.is_object(),
                    "{key}: expected a single value, found {value}"
                );
            }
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

/// The name of the placeholder with which a path begins, and the rest of the path.
pub(super) fn leading_placeholder(path: &str) -> Option<(&str, &str)> {
    path.strip_prefix('{')?.split_once('}')
}

/// The requests of an operation, in order. A file gives one table or a list of tables.
#[derive(Clone, Debug)]
pub(crate) struct Requests(pub(super) Vec<Request>);

impl Requests {
    /// Whether one of these requests may change data.
    pub(super) fn may_write(&self, request: &Request) -> bool {
        request.writes.unwrap_or(request.get.is_none() || self.0.len() == 1 && request.until.is_empty())
    }

    /// Checks that the request at this position fits those before it.
    fn check_step(&self, at: usize, operation: &Operation) -> Result<()> {
        let (earlier, request) = (&self.0[..at], &self.0[at]);
        let kept = Vec::from_iter(earlier.iter().flat_map(|it| it.keep.keys()).map(String::as_str));
        request.check(operation, &kept)?;
        for name in self.0[at..].iter().flat_map(|it| it.keep.keys()) {
            let is_used = request.texts().iter().any(|text| text.contains(&format!("{{{name}}}")));
            ensure!(!is_used || kept.contains(&name.as_str()), "no earlier request keeps {{{name}}}");
        }
        ensure!(
            request.until.is_empty() || !self.may_write(request),
            "`until` repeats the request, so it must only read: if it does, set writes = false"
        );
        ensure!(
            request.expect.is_empty() || !self.0[..=at].iter().any(|it| self.may_write(it)),
            "`expect` must come before every request that may write: set writes = false in those that only read"
        );
        ensure!(
            request.mismatch.0.is_empty() || earlier.iter().all(|it| it.expect.is_empty()),
            "`expect` has compared the value, and a version can change without it: write `conflict` instead of \
             `mismatch`"
        );
        Ok(())
    }
}

impl Template for Requests {
    fn texts(&self) -> Vec<&str> {
        self.0.iter().flat_map(Request::texts).collect()
    }

    fn check(&self, operation: &Operation) -> Result<()> {
        match self.0.len() {
            0 => bail!("the list of requests is empty"),
            1 => self.check_step(0, operation)?,
            all => (0..all).try_for_each(|at| {
                self.check_step(at, operation).with_context(|| format!("request {}", at + 1))
            })?,
        }
        ensure!(self.0.iter().filter(|it| it.value.is_some()).count() <= 1, "only one request takes `value`");
        ensure!(
            ["read", SETUP, CLEAN].contains(&operation.name) || self.0.iter().any(|it| self.may_write(it)),
            "no request may write: set writes = true in the one that does"
        );
        Ok(())
    }
}

/// Not an untagged enum, whose error would not name a misspelt key.
impl<'de> Deserialize<'de> for Requests {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Requests, D::Error> {
        struct OneOrMany;

        impl<'de> Visitor<'de> for OneOrMany {
            type Value = Vec<Request>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a request such as { get = \"/path\", ok = 200 }, or a list of requests")
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Vec<Request>, A::Error> {
                Request::deserialize(MapAccessDeserializer::new(map)).map(|request| vec![request])
            }

            fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Vec<Request>, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(list))
            }
        }

        deserializer.deserialize_any(OneOrMany).map(Requests)
    }
}

/// Checks that HTTP allows these names and values.
pub(crate) fn check_headers(headers: &BTreeMap<String, String>) -> Result<()> {
    headers.iter().try_for_each(|(name, value)| header(name, value).map(drop))
}

pub(crate) fn header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue)> {
    Ok((
        name.parse().map_err(|_| anyhow!("invalid header name {name:?}"))?,
        value.parse().map_err(|_| anyhow!("invalid value of the header {name}"))?,
    ))
}
