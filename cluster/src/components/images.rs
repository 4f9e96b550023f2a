//! Imports the archives in a machine's `agent/images`, and pulls the images that its `.txt` files list.

use super::Context;
use super::supervisor::Trouble;
use super::watched_directory::{self, CHECK, WatchedDirectory};
use crate::host::{images, runtime};
use keelson_stdx::failure::{Context as _, Result};
use std::path::{Path, PathBuf};
use std::time::Duration;

const NAME: &str = "images";
const ENDINGS: &[&str] = &[
    ".tar", ".tar.gz", ".tgz", ".tar.zst", ".tzst", ".tar.bz2", ".tbz", ".tar.lz4", ".txt",
];
const RETRY_MAX: Duration = Duration::from_secs(600);
/// How long a start waits for the files that are there already.
const START_WAIT: Duration = Duration::from_secs(60);

pub fn start(ctx: &Context) {
    let (own, has_files) = (
        ctx.clone(),
        !crate::state::data::entries(&ctx.layout.image_archives()).is_empty(),
    );
    ctx.supervisor
        .set_trouble(NAME, has_files.then(|| Trouble::Passing("importing".into())));
    ctx.supervisor.run_until_stop(NAME, move || {
        let ctx = own.clone();
        async move {
            let release = async {
                tokio::time::sleep(START_WAIT).await;
                ctx.supervisor.set_trouble(NAME, None);
            };
            tokio::join!(follow(&ctx), release).0
        }
    });
}

async fn follow(ctx: &Context) -> Result<()> {
    let mut watched = WatchedDirectory::new(
        ctx.layout.image_archives(),
        ENDINGS,
        RETRY_MAX,
        ctx.node_client("keelson"),
        &ctx.state.node_name,
    );
    loop {
        for path in watched.due() {
            ctx.wait_for(match ctx.state.external_runtime() {
                Some(_) => super::external_runtime::NAME,
                None => super::containerd::NAME,
            })
            .await;
            watched.report(
                &path,
                ["ImportedImages", "ImportImagesFailed"],
                load(ctx, path.clone()).await,
            );
        }
        ctx.supervisor.set_trouble(NAME, None);
        tokio::time::sleep(CHECK).await;
    }
}

/// A restart of the process does not load a file again; one of the machine does.
async fn load(ctx: &Context, path: PathBuf) -> Result<String> {
    let marker = ctx
        .layout
        .run
        .join(format!("imported-{}", watched_directory::version(&path)));
    if marker.exists() {
        return Ok(String::new());
    }
    let names = match path.extension().is_some_and(|end| end.eq_ignore_ascii_case("txt")) {
        true => pull(ctx, &path).await?,
        false => ctx.unblock(move |layout, _| images::import(layout, &path)).await?,
    };
    keelson_stdx::atomic::write_private(&marker, b"").map(|()| names.join(", "))
}

async fn pull(ctx: &Context, list: &Path) -> Result<Vec<String>> {
    let socket = runtime::socket(&ctx.layout, &ctx.state).display().to_string();
    let mut outcomes = Vec::new();
    for line in crate::state::config::read_text(list)?.lines() {
        let image = line.trim();
        if !image.is_empty() && !image.starts_with('#') {
            outcomes.push(
                keelson_kubelet::preload_image(&socket, image)
                    .await
                    .context(|| format!("pull {image}")),
            );
        }
    }
    outcomes.into_iter().collect()
}
