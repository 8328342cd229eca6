//! The HTTP server. One thread serves all connections. Requests that wait for nodes run on other threads.

use crate::api::Api;
use crate::files;
use crate::guard::Guard;
use crate::refusal::Refusal;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use serde_json::{Value as Json, json};
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

/// The maximum number of connections. Further ones wait in the queue of the system.
const CONNECTIONS_MAX: usize = 128;
/// The maximum number of requests that ask nodes at a time. Further ones are refused.
const WORKERS_MAX: usize = 16;
const HEAD_BYTES_MAX: usize = 32 * 1024;
const BODY_BYTES_MAX: usize = 128 * 1024;
/// An edit has a page of text twice, and one byte can take five in JSON.
const EDIT_BYTES_MAX: usize = 1024 * 1024;
/// The time limit for the head of a request, and for its body. It also ends idle connections.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a failure to accept, which usually means that the process has too many files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The headers of all responses. The policy allows only the console's own files, and forbids turning text
/// into markup.
const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

type Response = hyper::Response<Full<Bytes>>;

struct Site {
    guard: Guard,
    api: Api,
    workers: Arc<Semaphore>,
}

/// Serves the page on a new thread until the program ends.
pub(crate) fn start(listener: std::net::TcpListener, guard: Guard, api: Api) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    listener.set_nonblocking(true)?;
    let listener = runtime.block_on(async { TcpListener::from_std(listener) })?;
    let site = Arc::new(Site { guard, api, workers: Arc::new(Semaphore::new(WORKERS_MAX)) });
    std::thread::Builder::new()
        .name("http".to_owned())
        .spawn(move || runtime.block_on(accept(listener, site)))?;
    Ok(())
}

async fn accept(listener: TcpListener, site: Arc<Site>) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let site = Arc::clone(&site);
        let service = service_fn(move |request| respond(Arc::clone(&site), request));
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(REQUEST_TIMEOUT)
            .max_buf_size(HEAD_BYTES_MAX)
            .serve_connection(TokioIo::new(stream), service);
        tokio::spawn(async move {
            // A failed connection concerns only its client.
            let _ = connection.await;
            drop(permit);
        });
    }
}

async fn respond(site: Arc<Site>, request: Request<Incoming>) -> Result<Response, Infallible> {
    let mut response = route(site, request).await.unwrap_or_else(|Refusal(status, text)| {
        let mut response = with_json(&json!({"error": text}));
        *response.status_mut() = status;
        response
    });
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    Ok(response)
}

async fn route(site: Arc<Site>, request: Request<Incoming>) -> Result<Response, Refusal> {
    if !site.guard.is_own_site(request.headers()) {
        return Err(Refusal::new(
            StatusCode::FORBIDDEN,
            "The Host or the Origin of the request is not this console.",
        ));
    }
    let Some(name) = request.uri().path().strip_prefix("/api/").map(str::to_owned) else {
        // The files hold no data, and the browser must load them before the page can read its token.
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        let file = if is_read { files::find(request.uri().path()) } else { None };
        let (media_type, text) =
            file.ok_or_else(|| Refusal::new(StatusCode::NOT_FOUND, "This file does not exist."))?;
        return Ok(with_body(media_type, text.into()));
    };
    if !site.guard.has_token(request.headers()) {
        return Err(Refusal::new(StatusCode::UNAUTHORIZED, "The token is missing or wrong."));
    }
    if request.method() != Method::POST {
        return Err(Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "Use POST, with a JSON object."));
    }
    let bytes_max = if name == "edit" { EDIT_BYTES_MAX } else { BODY_BYTES_MAX };
    let parameters = read_json(request.into_body(), bytes_max).await?;
    if let Some(outcome) = site.api.answer_at_once(&name, &parameters) {
        return Ok(with_json(&outcome?));
    }
    let busy = || Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "The console is busy. Try again.");
    let permit = Arc::clone(&site.workers).try_acquire_owned().map_err(|_| busy())?;
    let work = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        site.api.ask_nodes(&name, &parameters).map(|result| with_json(&result))
    });
    work.await.map_err(|_| Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, "The console has failed."))?
}

async fn read_json(body: Incoming, bytes_max: usize) -> Result<Json, Refusal> {
    let collected = tokio::time::timeout(REQUEST_TIMEOUT, Limited::new(body, bytes_max).collect()).await;
    let Ok(Ok(collected)) = collected else {
        return Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, "The body is too long or incomplete."));
    };
    let object = serde_json::from_slice(&collected.to_bytes()).ok().filter(Json::is_object);
    object.ok_or_else(|| Refusal::new(StatusCode::BAD_REQUEST, "The body is not a JSON object."))
}

fn with_json(value: &Json) -> Response {
    with_body("application/json", value.to_string().into())
}

fn with_body(media_type: &'static str, body: Bytes) -> Response {
    let mut response = Response::new(Full::new(body));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}
