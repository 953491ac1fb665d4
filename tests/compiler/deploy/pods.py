"""Emulates a generated StatefulSet with processes in network namespaces. Requires root.

A pod gets a new address at each start, and its name resolves to it. Commands, variables, probes and
the upgrade order come from the generated files.
"""

import http.client
import json
import os
import re
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from tests.backends.cluster.machines import Network
from tests.support.waiting import wait_until

PORT = 8080


def entrypoint(dockerfile: Path) -> list[str]:
    """Return the Dockerfile's ENTRYPOINT."""
    (line,) = re.findall(r"^ENTRYPOINT (.*)$", dockerfile.read_text(encoding="utf-8"), re.M)
    words: list[str] = json.loads(line)
    return words


@dataclass
class Pod:
    name: str
    folder: Path
    space: str = ""
    address: str = ""
    process: subprocess.Popen[bytes] | None = None

    def request(self, method: str, path: str) -> tuple[int, Any]:
        """Send a request. Raises OSError if the pod is unreachable."""
        connection = http.client.HTTPConnection(self.address, PORT, timeout=10)
        try:
            connection.request(method, path)
            answer = connection.getresponse()
            return answer.status, json.loads(answer.read())
        except http.client.HTTPException as error:
            raise OSError(str(error)) from error
        finally:
            connection.close()


@dataclass
class StatefulSet:
    """The pods of a generated manifest. `network` is the cluster network."""

    files: Path
    folder: Path
    network: Network
    pods: list[Pod] = field(default_factory=list)

    def __post_init__(self) -> None:
        written = list(yaml.safe_load_all((self.files / "kubernetes.yaml").read_text()))
        self.spec = next(one for one in written if one["kind"] == "StatefulSet")["spec"]
        self.template = self.spec["template"]["spec"]
        self.container = self.template["containers"][0]
        self.probe = self.container["readinessProbe"]["httpGet"]["path"]
        self.folder.mkdir()
        (self.folder / "secret").write_text("x" * 32)
        selector = self.spec["selector"]["matchLabels"]["app"]
        self.pods = [
            Pod(f"{selector}-{n}", self.folder / str(n)) for n in range(self.spec["replicas"])
        ]

    def start(self, pod: Pod, package: Path) -> None:
        """Start the pod's container at a new address, with its existing volume."""
        pod.space, pod.address = self.network.machine()
        self._name_all()
        data = pod.folder / "data"
        data.mkdir(parents=True, exist_ok=True)
        secret = next(v for v in self.container["volumeMounts"] if v["name"] == "cluster")
        words = [*entrypoint(self.files / "Dockerfile"), *self.container["args"]]
        given = [
            word.replace("$(POD_NAME)", pod.name)
            .replace("/data", str(data))
            .replace(secret["mountPath"], str(self.folder))
            for word in words
        ]
        variables = {one["name"]: one.get("value", pod.name) for one in self.container["env"]}
        with (pod.folder / "log").open("ab") as log:
            pod.process = subprocess.Popen(
                ["ip", "netns", "exec", pod.space, sys.executable, *given[1:]],
                cwd=package,
                stdout=log,
                stderr=log,
                env={"PATH": os.environ["PATH"], "PYTHONDONTWRITEBYTECODE": "1", **variables},
            )

    def _name_all(self) -> None:
        """Emulate the headless service: make each pod's name resolve from every pod."""
        service = self.spec["serviceName"]
        self.network.name(
            {f"{pod.name}.{service}": pod.address for pod in self.pods if pod.address}
        )

    def ready(self, pod: Pod) -> bool:
        """Return the result of the readiness probe."""
        assert pod.process is not None
        assert pod.process.poll() is None, (pod.folder / "log").read_text()
        try:
            return pod.request("GET", self.probe)[0] == 200
        except OSError:
            return False

    def stop(self, pod: Pod) -> int:
        """Send SIGTERM and wait for at most the manifest's grace period."""
        assert pod.process is not None
        pod.process.terminate()
        return pod.process.wait(self.template["terminationGracePeriodSeconds"])

    def upgrade(self, package: Path) -> None:
        """Restart the pods from last to first, waiting for each to become ready."""
        for pod in reversed(self.pods):
            assert self.stop(pod) == 0
            self.start(pod, package)
            wait_until(lambda pod=pod: self.ready(pod), f"{pod.name} is ready", 90)

    def end(self) -> None:
        for pod in self.pods:
            if pod.process is not None and pod.process.poll() is None:
                pod.process.kill()
                pod.process.wait()
            log = pod.folder / "log"
            print(f"--- {pod.name}\n{log.read_text()[-6000:] if log.exists() else ''}")
