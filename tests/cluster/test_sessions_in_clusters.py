"""A session that is revoked through one node is revoked on all, also after a restart."""

import pytest
from processes import MANIFEST, Cluster, build, until
from soak_cases import ci_keeps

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
                until(lambda node=node: statuses(node) == expected, f"{node.name} has {expected}")

        expect_everywhere([200, 200, 200])
        assert nodes[1].request("POST", "/logout", Cookie=cookies[0]).status == 200
        expect_everywhere([401, 200, 200])
        nodes[2].stop()
        assert nodes[0].request("POST", "/dismiss/bob").status == 200
        nodes[2].start()
        nodes[2].wait_ready()
        expect_everywhere([401, 200, 401])
