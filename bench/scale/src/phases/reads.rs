//! The phases in which nothing changes.

use super::Run;
use crate::Result;
use crate::connection::{JSON, PROTOBUF, chunk};
use std::time::{Duration, Instant};

/// One round of heartbeats.
const IDLE: Duration = Duration::from_secs(10);
/// The most pods in a list whose time and memory are compared.
const LISTED_PODS: usize = 30_000;
/// The stock server needs 0.8 MB for each pod of a list in YAML: 30,000 would exhaust the machine.
const STOCK_YAML_PODS_MAX: usize = 5000;
const FORMS: [(&str, &str); 5] = [
    (
        "metadata",
        "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1",
    ),
    ("Table", "application/json;as=Table;g=meta.k8s.io;v=v1"),
    ("protobuf", PROTOBUF),
    ("JSON", JSON),
    ("YAML", "application/yaml"),
];

/// A text that no object has is the slowest to search for.
const INSIGHT: [&str; 7] = [
    "problems",
    "summaries?by=phase",
    "summaries?by=node",
    "summaries?by=namespace",
    "summaries?by=owner",
    "searchresults?text=nowhere.example",
    "changes?show=all",
];

impl Run<'_> {
    pub(super) async fn idle(&self) -> Result<()> {
        let before = self.master.usage()?;
        tokio::time::sleep(IDLE).await;
        self.figures.put(
            "idle: cores",
            self.master.usage()?.since(before).cpu_seconds / IDLE.as_secs_f64(),
        );
        Ok(())
    }

    pub(super) async fn list(&self) -> Result<()> {
        let scanned = || self.metric("apiserver_cache_list_fetched_objects_total", &["pods"]);
        let before = scanned().await?;
        self.time_list("?resourceVersion=0&fieldSelector=spec.nodeName=hollow-000000", JSON)
            .await?;
        self.figures
            .put("list of a node's pods: objects scanned", scanned().await? - before);
        for (form, accept) in FORMS {
            if form == "YAML" && self.fleet.is_stock && self.options.pods > STOCK_YAML_PODS_MAX {
                continue;
            }
            self.master.take_peak_bytes()?;
            let before = self.master.usage()?.resident_bytes;
            self.figures.put(
                &format!("list as {form}: seconds"),
                self.time_list(&format!("?limit={LISTED_PODS}"), accept).await?,
            );
            let added = self.master.take_peak_bytes()?.saturating_sub(before);
            self.figures
                .put(&format!("list as {form}: memory added, MB"), added as f64 / 1e6);
        }
        if self.options.pods > LISTED_PODS {
            self.figures
                .put("list of all pods as JSON: seconds", self.time_list("", JSON).await?);
        }
        Ok(())
    }

    pub(super) async fn insight(&self) -> Result<()> {
        for query in INSIGHT.into_iter().filter(|_| self.master.side.is_none()) {
            let mut seconds = [0.0; 5];
            for one in &mut seconds {
                *one = self
                    .time_get(&format!("/apis/insight.keelson.io/v1alpha1/{query}"), JSON)
                    .await?;
            }
            seconds.sort_by(f64::total_cmp);
            self.figures.put(&format!("{query}: median, ms"), seconds[2] * 1e3);
            self.figures.put(&format!("{query}: slowest, ms"), seconds[4] * 1e3);
        }
        Ok(())
    }

    async fn time_list(&self, query: &str, accept: &str) -> Result<f64> {
        self.time_get(&format!("/api/v1/pods{query}"), accept).await
    }

    async fn time_get(&self, path: &str, accept: &str) -> Result<f64> {
        let began = Instant::now();
        let mut body = self.admin.get(path, accept, "").await?.into_body();
        // On the connection's thread: from another one, each piece would cost a wake-up.
        let read = tokio::spawn(async move {
            while chunk(&mut body).await?.is_some() {}
            Ok(began.elapsed().as_secs_f64())
        });
        read.await?
    }
}
