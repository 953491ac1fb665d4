"""Nodes that serve over HTTP on each backend, and are replaced one by one or all at once."""

import http.client
import json
from contextlib import closing
from hashlib import md5

from somart.core.jobs.job_admin import retry_jobs
from tests.support.ports import free_port
from tests.support.waiting import wait_until
from tests.system.model.laws.nodes import SourceNode

SIZES = {"single": 1, "postgres": 2, "raft": 3}
PATIENCE_SECONDS = 60


def wait_for(condition, describe, pause=0.05):
    """Wait for `PATIENCE_SECONDS`, which a test that expects a timeout shortens."""
    wait_until(condition, describe, PATIENCE_SECONDS, pause)


def request(port, path, body=None, cookie=""):
    """Return the status, the result and the cookie. The status is 0 without a response.

    Bytes are uploaded as a file whose name is their MD5.
    """
    try:
        with closing(http.client.HTTPConnection("127.0.0.1", port, PATIENCE_SECONDS)) as connection:
            headers = {"Content-Type": "application/json", "Cookie": cookie}
            if isinstance(body, bytes):
                method, content, headers["Content-Type"] = "PUT", body, "image/png"
                headers["Content-Disposition"] = f"attachment; filename={md5(body).hexdigest()}"
            else:
                method, content = ("GET", None) if body is None else ("POST", json.dumps(body))
            connection.request(method, path, content, headers)
            response = connection.getresponse()
            result = json.loads(response.read() or "null")
    except ConnectionError as error:
        return 0, repr(error), ""
    return response.status, result, (response.getheader("Set-Cookie") or "").partition(";")[0]


class Deployment:
    """The nodes of one service."""

    def __init__(self, backend, folder, database_url):
        self._backend, self._folder, self._url = backend, folder, database_url
        self.ports = [free_port() for _ in range(SIZES[backend])]
        self.nodes, self._all_nodes = {}, []

    def _arguments(self, index):
        own = ["-p", str(self.ports[index]), "--data", str(self._folder / f"node{index}")]
        if self._backend == "postgres":
            return [*own, "--database", self._url]
        return own + (["--join", f"127.0.0.1:{self.ports[0]}"] if index else [])

    def start(self, spec, indexes):
        """Start some nodes at once, and return the log of one that fails, or ""."""
        for index in indexes:
            self.nodes[index] = SourceNode(spec, {}, self._arguments(index))
            self._all_nodes.append(self.nodes[index])

        def refusals():
            nodes = [self.nodes[index] for index in indexes]
            return [x.log() for x in nodes if not x.is_running() or "init failed" in x.log()]

        def are_ready():
            return all(request(self.ports[x], "/__soma/ready")[0] == 200 for x in indexes)

        wait_for(lambda: refusals() or are_ready(), self.logs)
        return "".join(refusals()[:1])

    def replace(self, spec, indexes):
        """Stop some nodes, and `start` them with another program."""
        self.stop(indexes)
        return self.start(spec, indexes)

    def stop(self, indexes):
        nodes = [self.nodes.pop(index) for index in indexes if index in self.nodes]
        for node in nodes:
            if not self.nodes and len(nodes) > 1:  # the last members would wait for a quorum
                node.interrupt()
        for node in nodes:
            node.stop()

    def retry_jobs(self):
        """Requeue the dead-lettered jobs."""
        self.nodes[0].call(retry_jobs, "")

    def status(self, index):
        """Return the state of the deploy on a node, and that of its migrations."""
        app = self.nodes[index].app
        migrations = app.migrations.status.values() if app.migrations else ()
        return app.deploy.status.get("phase"), [migration["phase"] for migration in migrations]

    def logs(self):
        return "\n".join(node.log() for node in self._all_nodes)
