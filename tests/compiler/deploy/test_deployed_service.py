"""Runs the output of `soma deploy`: the image as a container, and a rolling upgrade."""

import json
import os
import shutil
import signal
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from somac.cli import run_command
from tests.backends.cluster.machines import Network
from tests.compiler.deploy.images import TOOLS, Image, inside, process_in
from tests.compiler.deploy.pods import Pod, StatefulSet
from tests.support.clusters import MANIFEST, build
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """
cell Notes {
    memory { notes: Map<String, Int> [persistent] }
    scale { replicas: 3, consistency: strong, tolerance: 1 }
    on put(key: String, n: Int) { notes.set(key, n) n }
    on all() { notes.keys }
    on version() { VERSION }
}
"""

CAN_READ = ("--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search")
"""As the image's own process, because the tests' Python may be in a home directory."""

POST = """import urllib.request as r
print(r.urlopen("http://127.0.0.1:8080/f", b"").read().decode())"""


def test_image_runs_as_any_user_with_one_writable_directory(
    tmp_path: Path,
) -> None:
    if os.geteuid() != 0 or not all(map(shutil.which, TOOLS)):
        pytest.skip(f"only root can play a container here, with {', '.join(TOOLS)}")
    root = Path("/var/tmp") / f"soma-{os.getpid()}"  # other users cannot enter tmp_path
    root.mkdir()
    program = "cell A { memory { n: Map<String, Int> [persistent] } on f() { n.set(1, 1)  n.len } }"
    build(program, tmp_path, MANIFEST, "vendored")
    assert run_command(["deploy", "docker", str(tmp_path / "nodes.cell")]) == 0
    try:
        image = Image(tmp_path / "Dockerfile", root)
        container = image.start(user=1_234_567)
        assert container.stderr is not None
        with container.stderr as log:
            lines = []
            for line in log:
                lines.append(line)
                if " bus: " in line:
                    break
            assert any(" listening on " in line for line in lines), "".join(lines)
            assert json.loads(inside(container, "/python/bin/python", "-c", POST)) == {"result": 1}
            inside(container, f"/python/bin/{image.health[0]}", *image.health[1:])
            as_user = ["setpriv", "--reuid=1234567", "--regid=0", "--clear-groups", *CAN_READ]
            backup = ["/python/bin/python", "-m", "nodes", "backup", "localhost:8080", "-o", "-"]
            assert '"sha256"' in inside(container, *as_user, "env", "-i", "--chdir=/data", *backup)
            os.kill(process_in(container), signal.SIGTERM)
            assert container.wait(60) == 0
        assert (root / "data" / "soma.db").stat().st_uid == 1_234_567
    finally:
        shutil.rmtree(root)


@pytest.fixture
def network() -> Iterator[Network]:
    try:
        made = Network()
    except OSError as error:
        pytest.skip(f"no network namespaces here: {error}")
    yield made
    made.remove()


class Clients(threading.Thread):
    """Writes keys one at a time to any ready pod. `stored` holds the acknowledged keys.

    After a rejection or a lost connection it moves to the next pod, with a new key.
    """

    def __init__(self, cluster: StatefulSet) -> None:
        super().__init__()
        self.cluster = cluster
        self.stored: list[str] = []
        self.done = threading.Event()

    def run(self) -> None:
        sent = 0
        while not self.done.wait(0.05):
            pods = self.cluster.pods
            pod = pods[sent % len(pods)]
            sent += 1
            try:
                if pod.request("POST", f"/put/k{sent}/{sent}")[0] == 200:
                    self.stored.append(f"k{sent}")
            except OSError, ValueError:
                continue


def test_an_upgrade_of_the_stateful_set_loses_nothing(tmp_path: Path, network: Network) -> None:
    old, new = (
        build(PROGRAM.replace("VERSION", str(n)), tmp_path / f"v{n}", MANIFEST) for n in (1, 2)
    )
    assert run_command(["deploy", "kubernetes", str(tmp_path / "v1" / "nodes.cell")]) == 0
    cluster = StatefulSet(tmp_path / "v1", tmp_path / "pods", network)
    clients = Clients(cluster)
    try:
        for pod in cluster.pods:  # all at once: podManagementPolicy: Parallel
            cluster.start(pod, old)
        for pod in cluster.pods:
            wait_until(lambda pod=pod: cluster.ready(pod), f"{pod.name} is ready", 90)
        before = [pod.address for pod in cluster.pods]
        clients.start()
        wait_until(lambda: len(clients.stored) > 20, "clients write")
        cluster.upgrade(new)
        after = len(clients.stored)
        wait_until(lambda: len(clients.stored) > after + 20, "clients go on")
        clients.done.set()
        clients.join()
        assert not set(before) & {pod.address for pod in cluster.pods}
        assert {told(pod, "/version") for pod in cluster.pods} == {2}
        for pod in cluster.pods:
            found = pod.request("GET", "/all")[1]
            assert set(clients.stored) <= set(found), f"{pod.name} lacks acknowledged writes"
    finally:
        clients.done.set()
        cluster.end()


def told(pod: Pod, path: str) -> object:
    return pod.request("GET", path)[1]["result"]
