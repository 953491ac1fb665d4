"""`sse_progress` on real nodes: merged replicas, restarts, access rules and shutdown."""

import http.client
import json
from contextlib import closing, contextmanager

import pytest

from tests.support.clusters import Cluster, build

pytestmark = pytest.mark.slow

PROGRAM = """
cell Import {
    memory { rows: Map<String, Int> [persistent] }
    scale { replicas: 2, consistency: eventual }
    on begin(id: String) [public] { later load(id) }
    on load(id: String) [outside] {
        for i in range(0, 3) { progress(id, i) }
        3
    }
    on load_done(id: String, count: Int) { progress(id, "done") }
    on load_failed(id: String, error: Map) { progress(id, error) }
    on note(id: String, text: String) [public] { progress(id, text) }
    on watch(id: String) [user] { sse_progress(id) }
    on login() [public] { sign_in("ann") }
    on logout() [user] { sign_out() }
}
"""


@contextmanager
def following(node, **headers):
    """Yield an iterator of the ids and values of the stream "a"."""
    with closing(http.client.HTTPConnection(node.host, node.port, timeout=60)) as connection:
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        connection.request("GET", "/watch/a", headers=named)
        with connection.getresponse() as response:
            assert response.headers["Content-Type"] == "text/event-stream"
            yield _events(response)


def _events(response):
    fields = {}
    for line in response:
        name, _, fields[name] = line.decode().rstrip("\n").partition(": ")
        if name == "data" and fields["event"] == "progress":
            yield fields["id"], json.loads(fields["data"])["value"]


def test_a_stream_of_an_eventual_cell_is_followed_on_any_node(tmp_path):
    with Cluster(build(PROGRAM, tmp_path / "program"), tmp_path) as cluster:
        first, second = cluster.of(2)
        assert second.request("GET", "/watch/a").status == 401
        cookies = [
            node.request("POST", "/login").headers["Set-Cookie"].partition(";")[0]
            for node in (first, second)
        ]
        with following(second, Cookie=cookies[1]) as events:
            first.request("POST", "/begin/a")
            ids, values = zip(*(next(events) for _ in range(4)), strict=True)
            assert values == (0, 1, 2, "done")
            second.request("POST", "/note", {"id": "a", "text": "two\r\nlines"})
            assert next(events)[1] == "two\r\nlines"
            assert second.request("POST", "/logout", Cookie=cookies[1]).status == 200
            second.request("POST", "/note/a/private")
            assert list(events) == []
        first.kill()
        first.start()
        first.wait_ready()
        with following(first, Cookie=cookies[0], Last_Event_ID=ids[1]) as events:
            assert [next(events)[1] for _ in range(4)] == [2, "done", "two\r\nlines", "private"]
            assert first.stop() == 0
            assert list(events) == []
