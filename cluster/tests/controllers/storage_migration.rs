//! A StorageVersionMigration stores every object anew, and only then trims the versions of its definition.

use crate::world::{World, until};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn custom_objects_move_to_the_storage_version_of_their_definition() {
    const NAME: &str = "kites.example.com";
    let world = World::newest().await;
    let definitions = world.collection("apiextensions.k8s.io/v1/customresourcedefinitions");
    let migrations = world.collection("storagemigration.k8s.io/v1/storageversionmigrations");
    let kites = world.collection("example.com/v1/namespaces/default/kites");
    let versions = |stored: &str| -> [Value; 2] {
        let schema = json!({"openAPIV3Schema": {"type": "object"}});
        ["v1", "v2"].map(|name| json!({"name": name, "served": true, "storage": name == stored, "schema": schema}))
    };
    let spec = json!({"group": "example.com", "scope": "Namespaced", "names": {"plural": "kites", "kind": "Kite"},
        "versions": versions("v1")});
    definitions.create(NAME, json!({"spec": spec})).await;
    let kite = json!({"apiVersion": "example.com/v1", "kind": "Kite"});
    until("kites are served", || async {
        kites.try_create("red", kite.clone()).await.ok()
    })
    .await;
    definitions
        .patch(NAME, json!({"spec": {"versions": versions("v2")}}))
        .await;
    assert_eq!(
        definitions.get(NAME, "/status/storedVersions").await,
        json!(["v1", "v2"])
    );

    for (group, resource, outcome) in [
        ("example.com", "kites", "Succeeded"),
        ("", "namespaces", "Succeeded"),
        ("", "bindings", "Failed"),
    ] {
        migrations
            .create(
                resource,
                json!({"spec": {"resource": {"group": group, "resource": resource}}}),
            )
            .await;
        until(outcome, || async {
            let conditions = migrations.get(resource, "/status/conditions").await;
            let holding = conditions
                .as_array()?
                .iter()
                .find(|condition| condition["status"] == "True")?;
            (holding["type"] == outcome).then_some(())
        })
        .await;
    }
    let stored: Value = world
        .stored("/registry/example.com/kites/default/red")
        .await
        .parse()
        .unwrap();
    assert_eq!(stored["apiVersion"], "example.com/v2");
    assert_eq!(definitions.get(NAME, "/status/storedVersions").await, json!(["v2"]));
    world.stop().await;
}
