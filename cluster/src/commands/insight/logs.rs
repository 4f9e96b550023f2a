//! `keelson logs` for pods.

use super::print;
use super::session::{ConnectionArgs, failure, object_name};
use keelson_reports::logs::{Filter, Line, Query, Record};
use keelson_stdx::failure::{Context, Failure, Result};
use std::io::Write;

#[derive(clap::Args)]
pub struct PodLogsArgs {
    /// A pod, a workload or a Service, such as deploy/web, or a namespace as ns/NAME. Pods and workloads may have been
    /// deleted
    object: Option<String>,
    /// Select the pods that match this label selector
    #[arg(short = 'l', long)]
    selector: Option<String>,
    /// Namespace of the pods. Without an object or a selector, it selects all its pods (default: the context's
    /// namespace)
    #[arg(long)]
    namespace: Option<String>,
    /// Print only the logs of containers with this name
    #[arg(short, long)]
    container: Option<String>,
    /// Print only lines that match this regular expression. Start it with (?i) to ignore case
    #[arg(long, value_name = "REGEX", allow_hyphen_values = true)]
    grep: Option<String>,
    /// Print only lines after this time, or within a duration such as 1h
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl PodLogsArgs {
    /// Fails for flags that need pods, if none are selected.
    pub fn selects_pods(&self, namespace: Option<&str>) -> Result<bool> {
        let is_any = |flags: [&Option<String>; 3]| flags.iter().any(|flag| flag.is_some());
        let selects = namespace.is_some() || is_any([&self.object, &self.selector, &self.namespace]);
        if !selects && (self.connection.is_given() || is_any([&self.container, &self.grep, &self.since])) {
            return Err(Failure::new(
                "these flags are for pods: name an object such as deploy/web, a --selector or a --namespace",
            ));
        }
        Ok(selects)
    }

    pub async fn run(&self, namespace: Option<&str>, tail: Option<usize>, follow: bool) -> Result<()> {
        let [object, selector, container, grep, since] =
            [&self.object, &self.selector, &self.container, &self.grep, &self.since]
                .map(|flag| flag.as_deref().unwrap_or_default());
        let (namespace, kind, name) = match object.split_once('/').unwrap_or(("", object)) {
            ("ns" | "namespace" | "namespaces", name) => (Some(name), "", ""),
            (kind, name) => (self.namespace.as_deref().or(namespace), kind, name),
        };
        namespace.map(object_name).transpose().context(|| "the namespace")?;
        // The server checks the pattern too, but a very long one does not fit into a URL.
        let pattern = Query {
            grep: grep.into(),
            ..Query::default()
        };
        Filter::new(pattern).map_err(Failure::new)?;
        let (session, tail) = (
            self.connection.connect(namespace)?,
            tail.map_or(String::new(), |count| count.to_string()),
        );
        let parameters = [
            ("kind", kind),
            ("name", name),
            ("labelSelector", selector),
            ("container", container),
            ("grep", grep),
            ("since", since),
            ("tail", &tail),
            ("follow", &follow.to_string()),
        ];
        let body = session
            .client
            .stream(&session.path("loglines/all/log", &parameters), "application/json")
            .await;
        let (mut lines, mut is_whole) = (
            keelson_client::Lines::new(body.map_err(|error| failure("loglines", &error))?),
            false,
        );
        while let Some(line) = lines.next().await.context(|| "read the logs")? {
            let text = match serde_json::from_slice(&line).context(|| "read the logs")? {
                Record::Line(_) if session.is_json => String::from_utf8_lossy(&line).into(),
                Record::Line(Line {
                    time,
                    pod,
                    container,
                    message,
                    ..
                }) => print::plain(&format!("{time:.3} {pod}/{container} {}", without_colours(&message))),
                Record::Warning { warning } => {
                    print::warning(&warning);
                    continue;
                }
                Record::CaughtUp { .. } => {
                    is_whole = !follow;
                    continue;
                }
            };
            match writeln!(std::io::stdout(), "{text}") {
                Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => return Ok(()),
                written => written.context(|| "print the logs")?,
            }
        }
        is_whole
            .then_some(())
            .ok_or_else(|| Failure::new("the server has ended the stream. A warning above may say why; to continue, pass the last line's time to --since"))
    }
}

/// Many programs colour their lines, and the escaped sequences would be noise.
fn without_colours(message: &str) -> String {
    let mut parts = message.trim_end_matches('\r').split("\x1b[");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |out, part| {
        match part
            .trim_start_matches(|c: char| c.is_ascii_digit() || c == ';')
            .strip_prefix('m')
        {
            Some(rest) => out + rest,
            None => out + "\x1b[" + part,
        }
    })
}
