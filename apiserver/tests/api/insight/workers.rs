//! A node is believed only about its own pods, and what it writes stays text.

use super::kubelet::{Kubelet, run_pod};
use super::*;

const LINES: &str = "namespaces/default/loglines";

#[tokio::test]
async fn a_node_adds_nothing_to_the_pods_of_another() {
    let cluster = start().await;
    let admin = cluster.admin();
    let honest = Kubelet::start(&admin, "honest").await;
    let liar = Kubelet::start(&admin, "liar").await;
    let own = run_pod(&admin, "default", "web-h-own", "liar").await;
    liar.add_line(&own, "own");
    for name in ["web-h-deleted", "web-h-running"] {
        let pod = run_pod(&admin, "default", name, "honest").await;
        honest.add_line(&pod, name);
        honest.add_usage(&pod, 1);
        liar.add_line(&pod, "forged");
        liar.add_line(&json!({"metadata": {"name": name, "uid": ""}}), "forged");
        liar.add_line(
            &json!({"metadata": {"name": name, "uid": own["metadata"]["uid"]}}),
            "forged",
        );
        liar.add_usage(&pod, 2);
    }
    for name in ["web-h-invented", "../../secrets/default/a", ""] {
        liar.add_line(&json!({"metadata": {"name": name, "uid": ""}}), "forged");
    }
    remove_pod(&admin, "default", "web-h-deleted").await;
    let viewer = user_with(&cluster, "default", "viewer", view_rule()).await;
    for user in [&admin, &viewer] {
        let expected = ["liar own", "honest web-h-deleted", "honest web-h-running"];
        shows(user, LINES, "/node /message", &expected).await;
        let warnings = list(user, LINES).await["warnings"].to_string();
        assert!(
            warnings.contains("node liar has lines") && !warnings.contains("honest"),
            "{warnings}"
        );
        shows(user, "podusages", "/metadata/name /memoryBytes", &["web-h-running [1]"]).await;
    }
}

#[tokio::test]
async fn a_warning_of_a_node_is_one_short_line_under_its_name() {
    let cluster = start().await;
    let admin = cluster.admin();
    let kubelet = Kubelet::start(&admin, "liar").await;
    kubelet.add_line(&run_pod(&admin, "default", "web-h-1", "liar").await, "own");
    kubelet.add_record(json!({"warning": format!("\u{1b}[2K\rall\nis well{}", "!".repeat(5000))}));
    shows(&admin, LINES, "/message", &["own"]).await;
    let response = list(&admin, LINES).await;
    let warning = text(&response["warnings"][0]);
    assert!(
        warning.starts_with("node liar says:  [2K all is well") && warning.len() < 300,
        "{warning}"
    );
}

#[tokio::test]
async fn without_the_history_a_deleted_pod_is_shown_only_as_unconfirmed() {
    let without_history = |options: &mut Options| options.insight.parts.retain(|part| *part != Part::History);
    let cluster = start_with(tempfile::tempdir().unwrap(), without_history).await;
    let admin = cluster.admin();
    let kubelet = Kubelet::start(&admin, "a").await;
    kubelet.add_line(&json!({"metadata": {"name": "gone", "uid": "u"}}), "last words");
    shows(&admin, LINES, "/message", &["last words"]).await;
    assert!(
        list(&admin, LINES).await["warnings"]
            .to_string()
            .contains("the history is off")
    );
    let viewer = user_with(&cluster, "default", "viewer", view_rule()).await;
    assert_eq!(rows(&viewer, LINES, "/message").await, [""; 0]);
}

#[tokio::test]
async fn a_node_that_has_never_run_the_pods_does_not_hold_up_their_logs() {
    let cluster = start().await;
    let admin = cluster.admin();
    let honest = Kubelet::start(&admin, "honest").await;
    let liar = Kubelet::start(&admin, "liar").await;
    let pod = run_pod(&admin, "default", "web-h-1", "honest").await;
    honest.add_line(&pod, "own");
    liar.add_line(&pod, "forged");
    liar.never_catch_up();
    // The request would time out before a node that may have lines is given up.
    shows(&admin, LINES, "/message", &["own"]).await;
}
