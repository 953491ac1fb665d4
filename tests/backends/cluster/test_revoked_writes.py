"""A write confirms its session in its own transaction, so a revoked one stores nothing."""

from contextlib import ExitStack, contextmanager

import pytest

from tests.support.clusters import Cluster, build
from tests.support.nodes import ServedNode
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """
cell Shop {
    memory { counts: Map<String, Int> [persistent] }
    SCALE
    on login() [public] { sign_in("ann") }
    on logout() [user] { sign_out() }
    on stored() [user] { _add("stored") }
    on job() [user] { later _add("job") }
    on failing() [user] { fail(409, to_string(_add("failing"))) }
    on _add(name: String) {
        counts.set(name, (counts[name] ?? 0) + 1)
        counts[name]
    }
    on totals() [public] { [counts["stored"], counts["job"], counts["failing"]] }
}
"""
STRONG = "scale { replicas: 3, consistency: strong }"
CALLS = 2, 40
"""After some calls in a task, a node runs a handler inline."""


@contextmanager
def two_nodes(backend, folder, request):
    """Yield the node that revokes sessions, and another that has cached them as valid."""
    source = PROGRAM.replace("SCALE", "" if backend == "embedded" else STRONG)
    if backend == "raft":
        with Cluster(build(source, folder / "program"), folder) as cluster:
            yield cluster.of(3)[:2]
        return
    (program := folder / "main.cell").write_text(source)
    url = request.getfixturevalue("database_url") if backend == "postgres" else ""
    unlinked = ["--peer-listen", "off"] if url else []  # a link would announce the revocation
    names = "ab" if url else "a"
    with ExitStack() as stack:
        nodes = [
            stack.enter_context(ServedNode(folder, name, url, *unlinked, program=program))
            for name in names
        ]
        yield nodes[0].wait_ready(), nodes[-1].wait_ready()


def post(node, path, cookie):
    return node.exchange("POST", path, None, {"Cookie": cookie}).status


@pytest.mark.parametrize("backend", ["embedded", "postgres", "raft"])
def test_a_revoked_session_has_no_effect(backend, tmp_path, request):
    with two_nodes(backend, tmp_path, request) as (first, second):
        for path, status in ("/stored", 200), ("/job", 200), ("/failing", 409):
            for count in CALLS:
                cookie = first.request("POST", "/login").headers["Set-Cookie"].partition(";")[0]
                before = {post(second, path, cookie) for _ in range(count)}
                assert post(first, "/logout", cookie) == 200
                after = {post(second, path, cookie) for _ in range(2)}
                assert (before, after) == ({status}, {401}), (path, count)

        def totals():
            return second.request("POST", "/totals").body

        wait_until(lambda: totals()[1] >= sum(CALLS), "the jobs have run")
        assert totals() == [sum(CALLS), sum(CALLS), None]
