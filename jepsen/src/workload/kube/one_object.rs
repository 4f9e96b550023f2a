//! A client that changes one object slowly, and watches it by its name from its earlier versions.
//!
//! After a restart, the API server resumes such a watch from the object's own versions. That needs an object which is never
//! deleted and has changed only a few times, and the other objects of the workload are not like that.

use super::api::Access;
use super::client::{Client, Failed};
use super::informer::{End, Informer, RETRY};
use super::object::PatchForm;
use crate::history::InformerStart;
use http::StatusCode;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

const OBJECT_NAME: &str = "watched-by-name";
/// A watch starts at the oldest of this many revisions that the client has written last.
const REVISIONS_KEPT: usize = 4;
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
/// Short watches reach a restarted server before the other informers have made it read its whole history.
const WATCH_DURATION: Duration = Duration::from_millis(200);

/// Changes or creates the object, and returns its new revision.
async fn write(client: &mut Client) -> Result<i64, Failed> {
    let server = client.any();
    let content = client.content();
    let written = match client.patch(server, OBJECT_NAME, &content, "", PatchForm::Merge).await {
        Err(Failed::Refused(StatusCode::NOT_FOUND, _)) => {
            let content = client.content();
            client.create(server, OBJECT_NAME, &content).await
        }
        outcome => outcome,
    };
    written.map(|object| object.rv)
}

/// Writes, and watches at each API server in turn, until the run stops.
pub async fn run(mut client: Client, access: Access, workload: &str) {
    let env = client.env.clone();
    let path = client.config_maps();
    let mut informer = Informer::new(&env.recorder, &access, format!("{workload}-by-name"));
    let mut revisions = VecDeque::new();
    let mut next_write_at = Instant::now();
    for server in client.servers().cycle().take_while(|_| !env.stopped()) {
        if Instant::now() >= next_write_at {
            // A failed write is in the history, and has no revision to start from.
            if let Ok(revision) = write(&mut client).await {
                revisions.push_front(revision);
                revisions.truncate(REVISIONS_KEPT);
            }
            next_write_at = Instant::now() + WRITE_INTERVAL;
        }
        let Some(revision) = revisions.back() else {
            env.rest(RETRY).await;
            continue;
        };
        let start = InformerStart {
            prefix: format!("/registry/configmaps/{workload}/"),
            name: OBJECT_NAME.to_owned(),
            resource_version: revision.to_string(),
            bookmarks: true,
            ..InformerStart::default()
        };
        let end = tokio::select! {
            end = informer.stream(server, &path, &start, Instant::now() + WATCH_DURATION, "") => end,
            () = env.until_stopped() => End::Closed,
        };
        if end != End::Closed {
            env.rest(RETRY).await;
        }
    }
}
