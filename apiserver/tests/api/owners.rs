//! Who owns which field after each kind of write: the stock kube-apiserver says the same of every kind.
use super::alike::{Kind, kinds};
use super::harness::{Answer, Cluster, User};
use super::peer::Peer;
use super::*;

/// The entries of `managedFields` by manager, without their times, and without those of controllers within the server,
/// which come when they come.
fn owners(answer: &Answer) -> Value {
    let mut list = match answer.code {
        200..=299 => answer.json()["metadata"]["managedFields"].take(),
        code => return json!([code, answer.json()["message"]]),
    };
    if let Some(list) = list.as_array_mut() {
        // The first one's name ends in its version, if the build has one.
        let inside = ["kube-apiserver", "api-priority-and-fairness-config-consumer-v1"];
        list.retain(|e| {
            !inside
                .iter()
                .any(|name| e["manager"].as_str().unwrap().starts_with(name))
        });
        list.iter_mut()
            .for_each(|e| drop(e.as_object_mut().unwrap().remove("time")));
        list.sort_by_key(|e| (e["manager"].to_string(), e["operation"].to_string()));
    }
    list
}

async fn apply(user: &User, path: &str, manager: &str, object: &Value) -> Answer {
    let path = format!("{path}?fieldManager={manager}&force=true&dryRun=All");
    user.apply(&path, object).await
}

/// What a user sees of one kind: after a create, an apply that creates, an apply over what is there, and one of its
/// status.
async fn told(user: &User, kind: &Kind) -> Vec<(&'static str, Value)> {
    let one = kind.object_path();
    let mut all = vec![("applied anew", owners(&apply(user, &one, "first", &kind.object).await))];
    let path = format!("{}?fieldManager=maker", kind.path);
    all.push(("created", owners(&user.post(&path, kind.object.clone()).await)));
    all.push(("applied", owners(&apply(user, &one, "second", &kind.object).await)));
    let mut labelled = kind.object.clone();
    labelled["metadata"]["labels"] = json!({"owners": "test"});
    let answer = apply(user, &format!("{one}/status"), "third", &labelled).await;
    all.push(("applied to its status", owners(&answer)));
    // Upstream means to keep a definition's metadata, as we do, but restores it from the new object.
    if answer.code == 200 && kind.object["kind"] != "CustomResourceDefinition" {
        all.push((
            "labelled through its status",
            answer.json()["metadata"]["labels"]["owners"].clone(),
        ));
    }
    let patch = json!({"metadata": {"labels": {"owners": "test"}, "annotations": {"a": "b"}}});
    let path = format!("{one}?fieldManager=fourth");
    all.push(("patched", owners(&user.patch(&path, "merge", patch).await)));
    all
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn fields_are_owned_as_upstream_has_it() {
    let c = Cluster::start().await;
    let peer = Peer::start(&c).await;
    peer.admin.create(ACCOUNTS, named("ServiceAccount", "default")).await;
    let (admin, mut compared, mut wrong) = (c.admin(), 0, Vec::new());
    for kind in kinds() {
        let (ours, theirs) = tokio::join!(told(&admin, &kind), told(&peer.admin, &kind));
        for ((what, ours), (_, theirs)) in ours.iter().zip(&theirs) {
            compared += 1;
            if ours != theirs {
                let name = kind.object["kind"].as_str().unwrap();
                wrong.push(format!("{name} {what}\n  ours:   {ours}\n  theirs: {theirs}"));
            }
        }
    }
    assert!(compared > 200, "{compared} cases");
    assert!(wrong.is_empty(), "{} of {compared}\n{}", wrong.len(), wrong.join("\n"));
}
