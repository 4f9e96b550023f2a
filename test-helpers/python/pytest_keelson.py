"""Fixtures that start a Kubernetes cluster with simulated nodes. They run $KEELSON_BIN, or keelson on the PATH."""

import json
import os
import subprocess
from collections.abc import Iterator

import pytest


class KeelsonError(RuntimeError):
    """A command of `keelson test` has failed."""


class Cluster:
    """A running cluster. It stops at the latest when this process ends, even by a kill."""

    def __init__(self, *flags: str) -> None:
        """Starts a cluster with these flags of `keelson test up`."""
        self._command = [os.environ.get("KEELSON_BIN") or "keelson", "test"]
        arguments = [*self._command, "up", "--attached", "--output=json", *flags]
        pipe = subprocess.PIPE
        try:
            self._process = subprocess.Popen(arguments, stdin=pipe, stdout=pipe, stderr=pipe, text=True)
        except FileNotFoundError as error:
            raise KeelsonError(f"{error}; install keelson, or set KEELSON_BIN") from error
        assert self._process.stdout is not None
        description = self._process.stdout.readline()
        if not description:
            raise KeelsonError(self._process.communicate()[1].strip())
        self.kubeconfig: str = json.loads(description)["kubeconfig"]
        """The path of an administrator's kubeconfig."""

    def stop(self) -> None:
        """Stops the cluster, and waits until its process has ended."""
        if self._process.returncode is None:
            # Closing its input is not enough if a forked child shares that pipe.
            self._process.terminate()
            self._process.communicate()

    def save(self, name: str) -> None:
        """Saves all objects under a name."""
        self.run("save", name)

    def reset(self, name: str) -> None:
        """Returns the cluster to a save. Every cluster has the save "start"."""
        self.run("reset", name)

    def run(self, *arguments: str) -> None:
        """Runs a subcommand of `keelson test` on this cluster, such as run("node", "off", "node-1")."""
        environment = {**os.environ, "KUBECONFIG": self.kubeconfig}
        result = subprocess.run([*self._command, *arguments], env=environment, capture_output=True, text=True, check=False)
        if result.returncode != 0:
            raise KeelsonError(result.stderr.strip())


def pytest_addoption(parser: pytest.Parser) -> None:
    """Adds the setting `keelson_flags`."""
    parser.addini("keelson_flags", "flags of `keelson test up`", type="args")


@pytest.fixture(scope="session")
def keelson_session(pytestconfig: pytest.Config) -> Iterator[Cluster]:
    """The cluster that all tests share. Its nodes are simulated."""
    cluster = Cluster(*pytestconfig.getini("keelson_flags"))
    yield cluster
    cluster.stop()


@pytest.fixture
def keelson(keelson_session: Cluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """The shared cluster, which is in KUBECONFIG during the test. Whatever the test changes is undone after it."""
    monkeypatch.setenv("KUBECONFIG", keelson_session.kubeconfig)
    keelson_session.save("before-test")
    yield keelson_session
    keelson_session.reset("before-test")
