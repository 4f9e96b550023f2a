import pytest
from kubernetes import client, config, watch


# Both tests create a pod of the same name, because each begins with a clean cluster.
@pytest.mark.parametrize(("failed_node", "other_node"), [("node-1", "node-2"), ("node-2", "node-1")])
def test_a_pod_runs_on_the_remaining_node(keelson, failed_node, other_node):
    core = client.CoreV1Api(config.new_client_from_config(keelson.kubeconfig))
    keelson.run("node", "remove", failed_node)

    pod = {"metadata": {"name": "web"}, "spec": {"containers": [{"name": "web", "image": "nginx"}]}}
    core.create_namespaced_pod("default", pod)

    events = watch.Watch().stream(core.list_namespaced_pod, "default", timeout_seconds=30)
    running = next(event["object"] for event in events if event["object"].status.phase == "Running")
    assert running.spec.node_name == other_node
