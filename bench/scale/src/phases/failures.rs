//! The phases in which the master or nodes fail.

use super::{Run, until};
use crate::Result;
use crate::load::{Deployment, SMALL};
use crate::objects::ZONES;
use crate::stream::{after, follow};
use crate::watches::Watch;
use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

impl Run<'_> {
    pub(super) async fn restart(&mut self) -> Result<()> {
        let (watches, relists) = (
            self.fleet.current_watches.load(Relaxed),
            self.fleet.relists.load(Relaxed),
        );
        let (started, began) = (self.started(), Instant::now());
        self.master.crash()?;
        self.write(Deployment::extra("after-restart").create()).await;
        let time = async |name, is_done: &dyn Fn() -> bool| {
            until(is_done).await;
            self.figures.put(name, began.elapsed().as_secs_f64());
        };
        time("restart: until the first write, s", &|| true).await;
        // At any time a few are being renewed.
        let are_back = || self.fleet.current_watches.load(Relaxed) >= watches - watches / 1000;
        let runs = || self.started() > started;
        tokio::join!(
            time("restart: until a new pod runs, s", &runs),
            time("restart: until the watches are back, s", &are_back)
        );
        until(|| self.started() >= started + SMALL).await;
        self.figures.put(
            "restart: watches that listed again",
            (self.fleet.relists.load(Relaxed) - relists) as f64,
        );
        self.figures
            .put("restart: peak memory, MB", self.master.take_peak_bytes()? as f64 / 1e6);
        Ok(())
    }

    pub(super) async fn hold(&self) -> Result<()> {
        until(|| !self.master.is_scrubbing()).await;
        self.take_calls_p99();
        let (renewals, usage, seconds) = (
            self.fleet.renewals.load(Relaxed),
            self.master.usage()?,
            self.options.hold as f64,
        );
        tokio::time::sleep(Duration::from_secs(self.options.hold)).await;
        let renewal_count = (self.fleet.renewals.load(Relaxed) - renewals) as f64;
        let cpu_seconds = self.master.usage()?.since(usage).cpu_seconds;
        self.figures
            .put("hold: renewals a second", renewal_count / seconds.max(1.0));
        self.figures.put("hold: cores", cpu_seconds / seconds.max(1.0));
        self.figures
            .put("hold: CPU a renewal, µs", cpu_seconds * 1e6 / renewal_count.max(1.0));
        self.figures.put("hold: calls p99, s", self.take_calls_p99());
        self.time_deployment("hold").await;
        self.put_memory("hold: memory, MB")
    }

    async fn time_deployment(&self, phase: &str) {
        let (started, created) = (self.started(), Instant::now());
        self.write(Deployment::extra(&format!("after-{phase}")).create()).await;
        until(|| self.started() >= started + SMALL).await;
        self.figures.put(
            &format!("{phase}: then until a new Deployment runs, s"),
            created.elapsed().as_secs_f64(),
        );
    }

    pub(super) async fn lose_zone(&self) -> Result<()> {
        let (tainted, began) = (Mutex::new(HashSet::new()), Instant::now());
        self.zones[0].cancel();
        let on_node = |line: &str| {
            let name = after(line, "\"name\":\"").filter(|_| line.contains("node.kubernetes.io/unreachable"));
            tainted.lock().extend(name.map(str::to_owned));
        };
        let nodes = Watch {
            fields: "spec",
            ..Watch::new("/api/v1/nodes", "")
        };
        tokio::select! {
            () = until(|| tainted.lock().len() >= self.options.nodes.div_ceil(ZONES)) => {}
            () = follow(&self.admin, &self.fleet, &nodes, Some(&on_node)) => {}
        }
        self.figures
            .put("loss: until all are tainted, s", began.elapsed().as_secs_f64());
        self.time_deployment("loss").await;
        self.settle().await?;
        self.figures
            .put("loss: until endpoints have settled, s", began.elapsed().as_secs_f64());
        self.figures.put("loss: calls p99, s", self.take_calls_p99());
        Ok(())
    }
}
