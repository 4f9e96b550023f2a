use k8s_openapi::api::core::v1::ConfigMap;
use keelson_test::Cluster;
use kube::api::{Api, PostParams};
use kube::config::{Config, KubeConfigOptions, Kubeconfig};
use serde_json::json;

#[tokio::test]
async fn a_write_whose_response_is_lost_has_happened() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = Cluster::start(&[])?;
    let kubeconfig = Kubeconfig::read_from(cluster.kubeconfig())?;
    let config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await?;
    let config_maps: Api<ConfigMap> = Api::default_namespaced(config.try_into()?);

    // kube-rs repeats the request, and then finds that the object exists.
    cluster.run(&["fault", "--verb=create", "--answer=lost", "--times=1"])?;
    let settings = serde_json::from_value(json!({"metadata": {"name": "settings"}}))?;
    assert!(config_maps.create(&PostParams::default(), &settings).await.is_err());
    assert!(config_maps.get_opt("settings").await?.is_some());

    cluster.reset("start")?;
    assert!(config_maps.get_opt("settings").await?.is_none());
    Ok(())
}
