//! The ConfigMap through which all machines share the [`ClusterSettings`].

use crate::state::ClusterSettings;
use keelson_client::Client;
use keelson_stdx::failure::{Context as _, Result};
use serde_json::json;

/// The name of the ConfigMap in `kube-system`.
pub const NAME: &str = "keelson-cluster";

const CONFIG_MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";

/// Returns the ConfigMap's path in the API.
pub fn path() -> String {
    format!("{CONFIG_MAPS}/{NAME}")
}

/// Writes the ConfigMap.
pub async fn publish(admin: &Client, settings: &ClusterSettings) -> Result<()> {
    let settings = serde_json::to_string(settings).context(|| "encode the cluster's settings")?;
    let map = json!({"metadata": {"name": NAME}, "data": {"facts": settings, "version": env!("CARGO_PKG_VERSION")}});
    crate::operations::objects::set(admin, CONFIG_MAPS, map).await
}

/// Parses the value of the ConfigMap's key `facts`.
pub fn parse(text: &str) -> Result<ClusterSettings> {
    let settings: ClusterSettings =
        serde_json::from_str(text).context(|| format!("parse ConfigMap kube-system/{NAME}"))?;
    settings.validate().map(|()| settings)
}
