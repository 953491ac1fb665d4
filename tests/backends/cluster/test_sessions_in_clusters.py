"""A session is valid on every node without a setting, until one of them revokes it."""

import base64
from functools import cache

import pytest

from somac.cli import run_command
from tests.support.clusters import MANIFEST, Cluster, build
from tests.support.soak_cases import ci_keeps
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """
cell Shop {
    memory { orders: Map<String, String> [persistent] }
    scale { replicas: 3, consistency: CONSISTENCY }
    on login(name: String) [public] { sign_in(name) }
    on logout() [public] { sign_out() }
    on dismiss(name: String) [public] { sign_out(name) }
    on who(req: Request) [user] { req.user }
}
"""


@pytest.mark.parametrize(
    "consistency", ci_keeps(["strong", "eventual", "causal"], "strong", "eventual")
)
def test_revocation_reaches_every_node(consistency, tmp_path, monkeypatch):
    monkeypatch.setenv("SESSIONS", "a secret for the sessions")
    source = PROGRAM.replace("CONSISTENCY", consistency)
    package = build(source, tmp_path / "program", MANIFEST + '[auth]\nsecret = "env:SESSIONS"\n')
    with Cluster(package, tmp_path) as cluster:
        nodes = cluster.of(3)
        logins = [nodes[1].request("POST", f"/login/{name}") for name in ("ann", "ann", "bob")]
        cookies = [login.headers["Set-Cookie"].partition(";")[0] for login in logins]

        def statuses(node):
            return [node.request("GET", "/who", Cookie=cookie).status for cookie in cookies]

        def expect_everywhere(expected):
            for node in reversed(nodes):
                if consistency == "strong":
                    assert statuses(node) == expected
                wait_until(
                    lambda node=node: statuses(node) == expected, f"{node.name} has {expected}"
                )

        expect_everywhere([200, 200, 200])
        assert nodes[1].request("POST", "/logout", Cookie=cookies[0]).status == 200
        expect_everywhere([401, 200, 200])
        nodes[2].stop()
        assert nodes[0].request("POST", "/dismiss/bob").status == 200
        nodes[2].start()
        nodes[2].wait_ready()
        expect_everywhere([401, 200, 401])


@pytest.fixture(scope="module")
def without_secret(tmp_path_factory):
    """Builds the program for a consistency, once."""

    @cache
    def of(consistency):
        source = PROGRAM.replace("CONSISTENCY", consistency)
        return build(source, tmp_path_factory.mktemp(consistency))

    return of


def sign_in(node):
    return node.request("POST", f"/login/{node.name}").headers["Set-Cookie"].partition(";")[0]


def statuses_of(cookie, nodes):
    return [node.request("GET", "/who", Cookie=cookie).status for node in nodes]


@pytest.mark.parametrize(
    "consistency", ci_keeps(["strong", "eventual", "causal"], "strong", "eventual")
)
def test_a_session_is_valid_on_every_node_without_a_setting(consistency, without_secret, tmp_path):
    with Cluster(without_secret(consistency), tmp_path) as cluster:
        cookies = [sign_in(cluster.grow()) for _ in range(3)]
        nodes = cluster.nodes
        assert [statuses_of(cookie, nodes) for cookie in cookies] == [[200] * 3] * 3
        for node in nodes:
            node.stop()
        for node in nodes[1:]:  # without the node whose secret has signed them
            node.start()
        wait_until(lambda: nodes[1].is_ready() and nodes[2].is_ready(), "two nodes are ready")
        assert [statuses_of(cookie, nodes[1:]) for cookie in cookies] == [[200] * 2] * 3


@pytest.mark.parametrize(("options", "status"), [([], 200), (["--discard-local"], 401)])
def test_the_sessions_from_before_a_join_go_with_their_data(
    options, status, without_secret, tmp_path
):
    with Cluster(without_secret("strong"), tmp_path) as cluster:
        first, second = nodes = cluster.add(), cluster.add()
        for node in nodes:
            node.start()
        wait_until(lambda: first.is_ready() and second.is_ready(), "each has founded a cluster")
        ours, theirs = map(sign_in, nodes)
        assert statuses_of(theirs, nodes) == [401, 200]
        second.stop()
        second.start("--join", first.bus, *options)
        second.wait_ready()
        assert statuses_of(ours, nodes) == [200, 200]
        assert statuses_of(theirs, nodes) == [status, status]


def test_no_page_log_or_backup_has_the_secret(without_secret, tmp_path):
    with Cluster(without_secret("strong"), tmp_path) as cluster:
        nodes, backup = cluster.of(2), tmp_path / "backup.json"
        assert run_command(["backup", nodes[1].bus, "-o", str(backup)]) == 0
        pages = [str(node.get(f"/__soma/{page}")) for node in nodes for page in ("", "cluster")]
        shown = "".join([backup.read_text(), *pages, *(node.log for node in nodes)])
        for node in nodes:
            secret = (node.data / "session.key").read_bytes()
            encoded = base64.b64encode(secret).decode()
            assert encoded in (nodes[1].data / "session.keys").read_text()
            assert (node.data / "session.keys").stat().st_mode & 0o077 == 0
            assert encoded not in shown
            assert secret.hex() not in shown
