//! Which path is what (upstream: pkg/kubelet/server/server.go).
use super::answer::{self, Refusal};
use super::auth::{self, Certificate};
use super::query::{Query, segments};
use super::streams::{self, Verb};
use super::{State, configz, container_logs, metrics, summary, target};
use crate::pod::PodExt;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ListMeta;
use keelson_client::Body;
use keelson_net::Connection;
use keelson_net::http::RequestBody;
use keelson_status_pages::accept_header;
use keelson_stdx::log_level;
use keelson_upstream::Gate;
use std::sync::Arc;
use std::time::Duration;

/// A command of `/run`.
const RUN_TIMEOUT: Duration = Duration::from_secs(120);
/// What `enableDebuggingHandlers: false` switches off.
const DEBUGGING: [&str; 10] = [
    "logs",
    "checkpoint",
    "podLogs",
    "run",
    "exec",
    "attach",
    "portForward",
    "containerLogs",
    "runningpods",
    "configz",
];

pub async fn handle(
    state: &Arc<State>,
    connection: &Connection,
    certificate: &Certificate,
    request: Request<RequestBody>,
) -> Response<Body> {
    let (method, path) = (request.method().clone(), request.uri().path().to_owned());
    let answer = authorized(state, connection, certificate, request)
        .await
        .unwrap_or_else(|r| r.response());
    tracing::debug!(%method, path, status = answer.status().as_u16(), "request");
    answer
}

async fn authorized(
    state: &Arc<State>,
    connection: &Connection,
    certificate: &Certificate,
    request: Request<RequestBody>,
) -> Result<Response<Body>, Refusal> {
    let asked = auth::attributes(request.method(), request.uri().path());
    let user = state.auth.check(certificate, request.headers(), &asked).await?;
    if user.name != auth::ANONYMOUS {
        connection.identify(&user.name, false);
    }
    let parent = keelson_trace::Context::from_header(request.headers(), keelson_trace::HEADER);
    let route = request.uri().path().split('/').nth(1).unwrap_or_default();
    let span = keelson_trace::Span::new(
        crate::trace::SERVICE,
        format_args!("{} /{route}", request.method()),
        parent,
    );
    span.kind(keelson_trace::Kind::Server)
        .around(dispatch(state, request))
        .await
}

async fn dispatch(state: &Arc<State>, request: Request<RequestBody>) -> Result<Response<Body>, Refusal> {
    let query = Query::parse(request.uri().query().unwrap_or_default());
    let parts = segments(request.uri().path());
    let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
    let method = request.method().clone();
    let serving = &state.agent.options.serving;
    match (&method, parts.as_slice()) {
        (_, [first, ..]) if !serving.debugging_handlers && DEBUGGING.contains(first) => {
            Err(disabled("Debug endpoints are disabled."))
        }
        (&Method::GET, ["healthz"] | ["healthz", "ping" | "log" | "syncloop"]) => {
            state.agent.metrics.health.record("healthz", "ping", true);
            Ok(answer::text("ok"))
        }
        (&Method::GET, _)
            if let Some(page) = state
                .agent
                .metrics
                .status_pages
                .respond(request.uri().path(), request.headers()) =>
        {
            let mut response = answer::typed(page.content_type, page.body);
            *response.status_mut() = page.status;
            Ok(response)
        }
        (&Method::GET, ["pods"]) => pods(state.pods.list()),
        (&Method::GET, ["runningpods"]) => pods(target::running(&state.agent.cri).await?),
        (&Method::GET, ["configz"]) => answer::json(&configz::document(&state.agent.options)),
        (&Method::GET, ["metrics"]) => match query.get("component") {
            Some(name) => metrics::component(state, name, accept_header(request.headers())),
            None => Ok(metrics::own(state, accept_header(request.headers())).await),
        },
        (&Method::GET, ["metrics", "slis"]) => Ok(answer::typed(
            keelson_metrics::CONTENT_TYPE,
            state.agent.metrics.health.render(),
        )),
        (&Method::GET, ["stats", "history"]) if state.agent.options.insight.keeps_usage => {
            answer::json(&crate::usage::select(
                &state.agent,
                query.flag(&["node"]),
                query.get("namespace"),
                query.get("pod"),
            ))
        }
        (&Method::GET, ["podLogs"]) => super::pod_logs::serve(state, request.uri().query().unwrap_or_default()),
        (&Method::PUT, ["debug", "flags", "v"]) if serving.debugging_handlers && serving.debug_flags_handler => {
            set_verbosity(request).await
        }
        (&Method::GET, ["metrics", "resource"]) => Ok(metrics::resource(state).await),
        (&Method::GET, ["metrics", "probes"]) => Ok(metrics::probes(state)),
        (&Method::GET, ["metrics", "cadvisor"]) => Ok(metrics::cadvisor(state).await?),
        (&Method::GET, ["stats"] | ["stats", "summary"]) => {
            answer::json(&summary::summary(&state.agent, query.flag(&["only_cpu_and_memory"])).await?)
        }
        (&Method::GET, ["containerLogs", namespace, pod, container]) => {
            let served = container_logs::serve(state, namespace, pod, container, &query).await;
            Ok(served.unwrap_or_else(|refusal| refusal.response_ending_in("")))
        }
        (&Method::POST, ["run", namespace, pod, rest @ ..]) if matches!(rest.len(), 1 | 2) => {
            let (uid, container) = uid_and_name(rest);
            run(state, namespace, pod, uid, container, &query).await
        }
        (&Method::GET | &Method::POST, ["exec", namespace, pod, rest @ ..]) if matches!(rest.len(), 1 | 2) => {
            let (uid, container) = uid_and_name(rest);
            let pod = target::pod(&state.pods, namespace, pod, uid)?;
            streams::remote_command(state, Verb::Exec, &pod, container, &query, request).await
        }
        (&Method::GET | &Method::POST, ["attach", namespace, pod, rest @ ..]) if matches!(rest.len(), 1 | 2) => {
            let (uid, container) = uid_and_name(rest);
            let pod = target::pod(&state.pods, namespace, pod, uid)?;
            streams::remote_command(state, Verb::Attach, &pod, container, &query, request).await
        }
        (&Method::GET | &Method::POST, ["portForward", namespace, pod, rest @ ..]) if rest.len() < 2 => {
            let pod = target::pod(&state.pods, namespace, pod, rest.first().copied())?;
            streams::port_forward(state, &pod, &query, request).await
        }
        (&Method::POST, ["checkpoint", namespace, pod, container])
            if state.agent.options.features.has(Gate::ContainerCheckpoint) =>
        {
            let pod = target::pod(&state.pods, namespace, pod, None)?;
            super::checkpoint::serve(&state.agent, &pod, container, &query).await
        }
        (&Method::GET, ["logs", path @ ..]) if serving.system_log_handler => {
            super::system_logs::serve(&state.agent.options, path, &query).await
        }
        (_, ["logs", ..]) => Err(disabled("logs endpoint is disabled.")),
        (_, ["debug", ..]) => Err(disabled("profiling endpoint is disabled.")),
        (
            _,
            [
                "pods" | "stats" | "metrics" | "run" | "exec" | "attach" | "portForward" | "containerLogs",
                ..,
            ],
        ) if !matches!(method, Method::GET | Method::POST) => {
            Err(Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "405: Method Not Allowed"))
        }
        _ => Err(Refusal::not_found("404 page not found")),
    }
}

async fn set_verbosity(request: Request<RequestBody>) -> Result<Response<Body>, Refusal> {
    let body: Body = Limited::new(request.into_body(), log_level::BODY_BYTES_MAX).boxed();
    match log_level::put(&body.collect().await.unwrap_or_default().to_bytes()) {
        (200, text) => Ok(answer::text(text)),
        (_, text) => Err(Refusal::bad_request(text.trim_end())),
    }
}

fn disabled(message: &str) -> Refusal {
    Refusal::new(StatusCode::METHOD_NOT_ALLOWED, message)
}

/// `[uid/]name`
fn uid_and_name<'a>(rest: &[&'a str]) -> (Option<&'a str>, &'a str) {
    match rest {
        [uid, name, ..] => (Some(uid), name),
        [name] => (None, name),
        [] => (None, ""),
    }
}

fn pods(pods: Vec<Arc<Pod>>) -> Result<Response<Body>, Refusal> {
    let mut items: Vec<Pod> = pods.iter().map(|p| Pod::clone(p)).collect();
    items.sort_by(|a, b| (a.namespace(), a.name()).cmp(&(b.namespace(), b.name())));
    answer::json(&k8s_openapi::List {
        items,
        metadata: ListMeta::default(),
    })
}

async fn run(
    state: &State,
    namespace: &str,
    pod: &str,
    uid: Option<&str>,
    container: &str,
    query: &Query,
) -> Result<Response<Body>, Refusal> {
    let pod = target::pod(&state.pods, namespace, pod, uid)?;
    let found = target::container(&state.agent.cri, &pod, container).await?;
    let command = query.get("cmd").unwrap_or_default();
    let command = command.split(' ').map(str::to_owned).collect();
    let done = state.agent.cri.exec_sync(&found.id, command, RUN_TIMEOUT).await?;
    let output = [done.stdout.as_ref(), done.stderr.as_ref()].concat();
    if done.exit_code != 0 {
        // Upstream tells the code and drops the output.
        let message = format!("command terminated with exit code {}", done.exit_code);
        return Err(Refusal::internal(message));
    }
    Ok(answer::text(output))
}
