//! The names that k3s and its helm-controller use in HelmCharts.

use keelson_machinery::meta;
use serde_json::Value;

/// The API group of HelmCharts and HelmChartConfigs.
pub const GROUP: &str = "helm.cattle.io";
/// The annotation that keeps every controller away from a HelmChart.
pub const UNMANAGED: &str = "helmcharts.helm.cattle.io/unmanaged";

/// Returns whether a helm-controller of the user's own has claimed a HelmChart.
pub fn is_claimed(chart: &Value) -> bool {
    meta::annotation(chart, "helmcharts.cattle.io/managed-by").is_some_and(|controller| controller != "k3s")
}

/// Returns the file below `server/static` that `spec.chart` names, if it is an address on the API server of k3s.
pub fn static_file(chart: &str) -> Option<&str> {
    chart.strip_prefix("https://%{KUBERNETES_API}%/static/")
}

/// Returns whether `spec.chart` names one of the Traefik charts that k3s brings along.
pub fn is_traefik_of_k3s(chart: &str) -> bool {
    static_file(chart).is_some_and(|file| file.starts_with("charts/traefik-"))
}
