//! `squall serve`: the runs of a store in a browser.
//!
//! By default the server listens on the loopback interface. There it accepts only requests with a loopback `Host`
//! header, which defeats DNS rebinding, and only its own pages may delete and label runs. On any other address the
//! server is read-only, except that it re-renders a report that is missing or older than its run.

mod api;
mod files;
mod pages;

use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use anyhow::{Context, Result};
use axum::Router;
use axum::extract::{Path, Query, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::{delete, get, put};

use self::pages::{Page, Place};
use crate::{Store, hunt};

/// The list of hunts shows this many of the newest.
const HUNTS_MAX: usize = 200;

/// The store that is served, and whether it may be changed.
struct Site {
    store: Store,
    place: Place,
}

/// Prints the address and serves a store until ctrl-c. Port 0 picks a free port.
pub async fn serve(store: Store, addr: SocketAddr) -> Result<()> {
    let listener = tokio::net::TcpListener::bind(addr)
        .await
        .with_context(|| format!("cannot listen on {addr}; port 0 picks a free port"))?;
    let addr = listener.local_addr()?;
    println!("runs in {} at http://{addr}/ (ctrl-c ends it)", store.dir().display());
    let stop = async {
        if tokio::signal::ctrl_c().await.is_err() {
            // If the handler cannot be installed, ctrl-c still terminates the process by default.
            std::future::pending::<()>().await;
        }
    };
    serve_until(listener, store, stop).await
}

async fn serve_until(
    listener: tokio::net::TcpListener,
    store: Store,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<()> {
    let is_loopback = listener.local_addr()?.ip().is_loopback();
    let app = match is_loopback {
        true => writable(store).layer(middleware::from_fn(only_for_loopback)),
        false => router(store),
    };
    axum::serve(listener, app).with_graceful_shutdown(stop).await.context("the web server stopped")
}

/// A read-only router with the pages of a store, for embedding in another server: `/`, `/hunts`, `/trend`, `/compare`,
/// `/run/<id>`, `/api/runs`, and the files of a run under `/runs/<id>/`.
pub fn router(store: Store) -> Router {
    site(reading(), store, Place::ReadOnly)
}

/// Like [`router`], plus the routes that delete and label runs.
fn writable(store: Store) -> Router {
    let changes = Router::new()
        .route("/api/runs/{id}", delete(api::remove))
        .route("/api/runs/{id}/remarks", put(api::remark))
        .layer(middleware::from_fn(only_from_own_pages));
    site(reading().merge(changes), store, Place::Writable)
}

fn site(routes: Router<Arc<Site>>, store: Store, place: Place) -> Router {
    routes.layer(middleware::map_response(with_safe_headers)).with_state(Arc::new(Site { store, place }))
}

fn reading() -> Router<Arc<Site>> {
    Router::new()
        .route("/", get(async |State(site): State<Arc<Site>>| page(&site, &pages::LIST)))
        .route("/trend", get(trend_page))
        .route("/hunts", get(hunts_page))
        .route("/hunts/{id}", get(hunt_page))
        .route("/compare", get(compare_page))
        .route("/run/{id}", get(async |State(site): State<Arc<Site>>| page(&site, &pages::RUN)))
        .route("/zip/{id}", get(api::zip))
        .route("/api/runs", get(api::list))
        .route("/api/runs/{id}", get(api::details))
        .route("/api/compare", get(api::comparison))
        .route("/api/trend", get(api::trends))
        .route("/runs/{id}", get(run_page))
        .route("/runs/{id}/", get(run_page))
        .route("/runs/{id}/{*path}", get(run_file))
}

/// Renders a page without embedded data. Its script fetches the data from the API.
fn page(site: &Site, page: &Page) -> Html<String> {
    Html(page.render(site.place, &()))
}

async fn trend_page(State(site): State<Arc<Site>>) -> Response {
    let place = site.place;
    let trends = blocking(move || Ok(Some(site.store.trends()?))).await;
    answer(trends, |trends| Html(pages::TREND.render(place, &trends)).into_response())
}

async fn hunts_page(State(site): State<Arc<Site>>) -> Response {
    let page = move || Ok(Some(hunt::list_page(&Vec::from_iter(site.store.hunts(|_| true).take(HUNTS_MAX)))));
    answer(blocking(page).await, |page| Html(page).into_response())
}

async fn hunt_page(State(site): State<Arc<Site>>, Path(id): Path<String>) -> Response {
    let page = move || Ok(site.store.hunt(&id).map(|hunt| hunt.page(&hunt.findings(), hunt::Links::Server)));
    answer(blocking(page).await, |page| Html(page).into_response())
}

async fn compare_page(State(site): State<Arc<Site>>, Query(pair): Query<api::Pair>) -> Response {
    let place = site.place;
    let comparison = blocking(move || api::compare(&site.store, &pair)).await;
    answer(comparison, |comparison| Html(pages::COMPARE.render(place, &comparison)).into_response())
}

async fn run_page(Path(id): Path<String>) -> Redirect {
    Redirect::to(&format!("/runs/{}/report.html", crate::report::percent_encoded(&id)))
}

async fn run_file(State(site): State<Arc<Site>>, Path((id, path)): Path<(String, String)>) -> Response {
    let file = blocking(move || files::open(&site.store, &id, &path)).await;
    answer(file, |file| ([(header::CONTENT_TYPE, file.content_type)], file.bytes).into_response())
}

/// Turns a lookup result into a response: 404 for `None`, and 500 for an error.
fn answer<T>(found: Result<Option<T>>, respond: impl FnOnce(T) -> Response) -> Response {
    match found {
        Ok(Some(found)) => respond(found),
        Ok(None) => (StatusCode::NOT_FOUND, "there is no such file or run in this store\n").into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}\n")).into_response(),
    }
}

/// Runs file I/O on a blocking thread, so that it does not stall the threads that serve sockets.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.context("the request was dropped")?
}

async fn with_safe_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, header::HeaderValue::from_static("nosniff"));
    headers.insert(header::REFERRER_POLICY, header::HeaderValue::from_static("no-referrer"));
    // Forbid framing, to prevent clickjacking.
    headers.insert(header::X_FRAME_OPTIONS, header::HeaderValue::from_static("DENY"));
    response
}

async fn only_for_loopback(request: Request, next: Next) -> Response {
    if names_loopback(request.headers()) {
        return next.run(request).await;
    }
    (StatusCode::FORBIDDEN, "this server accepts only localhost or a loopback address as Host\n")
        .into_response()
}

/// Rejects cross-origin changes. Browsers send `Origin` with them; other clients may omit it and are allowed.
async fn only_from_own_pages(request: Request, next: Next) -> Response {
    let headers = request.headers();
    let own =
        headers.get(header::HOST).and_then(|host| host.to_str().ok()).map(|host| format!("http://{host}"));
    let origin = headers.get(header::ORIGIN).map(|origin| origin.to_str().unwrap_or_default());
    if origin.is_none_or(|origin| own.as_deref() == Some(origin)) {
        return next.run(request).await;
    }
    (StatusCode::FORBIDDEN, "only this server's own pages may change its runs\n").into_response()
}

fn names_loopback(headers: &HeaderMap) -> bool {
    let Some(host) = headers.get(header::HOST).and_then(|host| host.to_str().ok()) else { return false };
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    let literal = name.trim_start_matches('[').trim_end_matches(']');
    name == "localhost" || literal.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests;
