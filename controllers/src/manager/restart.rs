//! Starts one controller again when it panics or ends, while the others go on.
use crate::MANAGER;
use crate::common::Context;
use crate::table::Run;
use futures::FutureExt;
use keelson_stdx::Backoff;
use std::panic::AssertUnwindSafe;
use std::time::Duration;
use tokio::time::Instant;

/// The pause before a restart doubles from the first to the longest. A run that outlasts the longest resets it.
const PAUSE_FIRST: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Runs the controller until the factory of `ctx` is stopped or this future is dropped.
pub async fn keep_running(name: &'static str, ctx: Context, run: Run) {
    let metrics = &ctx.options.metrics;
    let running = metrics
        .gauges(
            "running_managed_controllers",
            "1 while the controller runs.",
            &["manager", "name"],
        )
        .with(&[MANAGER, name]);
    let restarts = metrics
        .counters(
            "keelson_controller_restarts_total",
            "Restarts after a panic or an unexpected end.",
            &["name"],
        )
        .with(&[name]);
    let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_MAX);
    loop {
        tracing::debug!(controller = name, "starting");
        let began = Instant::now();
        let outcome = {
            let factory = ctx.factory.scoped();
            // Removes this run's handlers from the shared informers, and stops the informers of its own.
            let _scope = factory.stop.clone().drop_guard();
            let _running = running.enter();
            AssertUnwindSafe(run(Context { factory, ..ctx.clone() }))
                .catch_unwind()
                .await
        };
        if ctx.factory.stop.is_cancelled() {
            return;
        }
        if began.elapsed() > PAUSE_MAX {
            backoff.reset();
        }
        let pause = backoff.next_pause();
        let how = if outcome.is_ok() { "ended" } else { "panicked" };
        tracing::error!(
            controller = name,
            ?pause,
            "the controller {how}; it will be started again"
        );
        restarts.inc();
        tokio::time::sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_client::{Client, Config, EventRecorder, InformerFactory};
    use parking_lot::Mutex;
    use tokio_util::sync::CancellationToken;

    static SCOPES: Mutex<Vec<CancellationToken>> = Mutex::new(Vec::new());

    async fn panics_then_ends_then_runs(ctx: Context) {
        SCOPES.lock().push(ctx.factory.stop.clone());
        let runs = SCOPES.lock().len();
        assert_ne!(runs, 1, "the first run panics");
        if runs > 2 {
            std::future::pending::<()>().await;
        }
    }

    #[tokio::test]
    async fn a_controller_restarts_after_a_panic_and_after_an_end() {
        // No request is sent.
        let config = Config {
            insecure_skip_tls_verify: true,
            ..Config::new("https://unused.invalid")
        };
        let client = Client::from_config(config, "test").unwrap();
        let ctx = Context {
            factory: InformerFactory::new(client.clone(), CancellationToken::new()),
            events: EventRecorder::new(client.clone(), "test", ""),
            options: Default::default(),
            workers: 1,
            client,
        };
        let task = tokio::spawn(keep_running("flaky", ctx.clone(), |c| {
            panics_then_ends_then_runs(c).boxed()
        }));
        while SCOPES.lock().len() < 3 {
            assert!(!task.is_finished());
            tokio::time::sleep(PAUSE_FIRST).await;
        }
        let ended: Vec<bool> = SCOPES.lock().iter().map(CancellationToken::is_cancelled).collect();
        assert_eq!(ended, [true, true, false]);
        assert!(!ctx.factory.stop.is_cancelled(), "the others go on");
        let metrics = ctx.options.metrics.render();
        assert!(metrics.contains("restarts_total{name=\"flaky\"} 2\n"), "{metrics}");
        assert!(metrics.contains(",name=\"flaky\"} 1\n"), "{metrics}");
    }
}
