//! Serves HTTP for a handler of the test program, which gets each request as JSON.

use std::collections::BTreeMap;
use std::io;

use anyhow::{Context as _, Result};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::CONTENT_TYPE;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::user_test::program::Session;

/// The largest body of a request.
const BODY_MAX: usize = 32 << 20;

/// The result of a handler.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Answer {
    status: Option<u16>,
    headers: Option<BTreeMap<String, Value>>,
    #[serde(default)]
    body: Value,
    base64: Option<String>,
}

/// Serves one connection.
pub(super) async fn serve(
    client: impl AsyncRead + AsyncWrite + Unpin,
    program: Session,
    name: String,
) -> io::Result<()> {
    let respond = service_fn(move |request: Request<Incoming>| {
        let (program, name) = (program.clone(), name.clone());
        async move {
            let (head, body) = request.into_parts();
            let body = Limited::new(body, BODY_MAX).collect().await.map_err(io::Error::other)?.to_bytes();
            let request = described(&Request::from_parts(head, &body));
            // Like a real server, the handler finishes its work even if the caller has gone.
            let handled = tokio::spawn(async move { program.handle(&name, request, response).await });
            handled.await?.map_or_else(|| response(json!({ "status": 500 })), Ok).map_err(io::Error::other)
        }
    });
    http1::Builder::new()
        .half_close(true)
        .serve_connection(TokioIo::new(client), respond)
        .await
        .map_err(io::Error::other)
}

fn described(request: &Request<&[u8]>) -> Value {
    let fields = |text: &[u8]| Value::from_iter(form_urlencoded::parse(text).into_owned());
    let headers =
        request.headers().iter().map(|(name, it)| (name.as_str(), String::from_utf8_lossy(it.as_bytes())));
    let (headers, bytes) = (Value::from_iter(headers), *request.body());
    let is_form =
        headers[CONTENT_TYPE.as_str()].as_str().is_some_and(|it| it.contains("x-www-form-urlencoded"));
    let other = |_| if is_form { fields(bytes) } else { String::from_utf8_lossy(bytes).into() };
    json!({
        "method": request.method().as_str(),
        "path": request.uri().path(),
        "query": fields(request.uri().query().unwrap_or_default().as_bytes()),
        "headers": headers,
        "body": serde_json::from_slice(bytes).unwrap_or_else(other),
        "base64": BASE64_STANDARD.encode(bytes),
    })
}

fn response(answer: Value) -> Result<Response<Full<Bytes>>> {
    let Answer { status, headers, body, base64 } = serde_json::from_value(answer).context("its result")?;
    let (kind, body) = match (base64, body) {
        (Some(bytes), _) => ("application/octet-stream", BASE64_STANDARD.decode(bytes)?),
        (None, Value::Null) => ("text/plain", Vec::new()),
        (None, Value::String(text)) => ("text/plain; charset=utf-8", text.into()),
        (None, json) => ("application/json", json.to_string().into()),
    };
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let head = Response::builder().status(status.unwrap_or(200));
    let mut response = headers
        .iter()
        .flatten()
        .fold(head, |head, (name, it)| head.header(name, text(it)))
        .body(body.into())?;
    response.headers_mut().entry(CONTENT_TYPE).or_insert(kind.parse()?);
    Ok(response)
}
