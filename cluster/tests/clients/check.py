"""The official Python client, with the default kubeconfig and the pod `web`."""

import base64
import os
import sys
from typing import Any

from kubernetes import client, config, stream, watch


def start(script: str) -> Any:
    """Runs a shell script in the pod."""
    return stream.stream(
        client.CoreV1Api().connect_get_namespaced_pod_exec,
        "web",
        "default",
        command=["sh", "-c", script],
        stdin=True,
        stdout=True,
        stderr=True,
        _preload_content=False,
    )


def run(script: str) -> tuple[str, str, int]:
    """Returns a script's output, errors and exit code."""
    session = start(script)
    session.run_forever()
    return session.read_stdout(0), session.read_stderr(0), session.returncode


def check_watch() -> None:
    api = client.CoreV1Api()
    api.create_namespaced_config_map("default", {"metadata": {"name": "python"}})
    events = watch.Watch().stream(
        api.list_namespaced_config_map, "default", field_selector="metadata.name=python"
    )
    assert next(events)["type"] == "ADDED"
    api.delete_namespaced_config_map("python", "default")
    assert next(events)["type"] == "DELETED"


def check_exec() -> None:
    assert run("echo out; echo err >&2; exit 3") == ("out\n", "err\n", 3)


def check_copy() -> None:
    """The client has no function for this: people write the file and close."""
    for size in (10, 3 << 20):
        data, path = os.urandom(size), f"/tmp/python-{size}"
        session = start(f"cat >{path}.part && mv {path}.part {path}")
        session.write_stdin(data)
        session.close()
        text = run(f"until [ -e {path} ]; do sleep 0.1; done; base64 {path}")[0]
        assert base64.b64decode(text) == data


def check_forward() -> None:
    connect = client.CoreV1Api().connect_get_namespaced_pod_portforward
    socket = stream.portforward(connect, "web", "default", ports="8080").socket(8080)
    socket.sendall(b"GET / HTTP/1.0\r\n\r\n")
    assert b"hello from web" in socket.makefile("rb").read()


# Since this version, Python checks certificates strictly.
assert sys.version_info >= (3, 13)
config.load_kube_config()
for check in (check_watch, check_exec, check_copy, check_forward):
    check()
    print(check.__name__.removeprefix("check_"), flush=True)
