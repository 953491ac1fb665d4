"""The stored schema on real nodes: refusal, renames node by node, and `soma migrate`."""

import pytest

from somac.cli import run_command
from tests.support.clusters import Cluster, build
from tests.support.waiting import wait_until

OLD = """
cell type User { bio: String }
cell People {
    memory { users: Map<String, User> [persistent] }
    state account { fresh -> flagged }
    scale { replicas: 3, consistency: LEVEL }
    on put(id: String) { users.set(id, User { bio: id })  transition(id, "flagged") }
    on edit(id: String, row: Any) { users.set(id, { ...users.get(id) ?? row, bio: "edited" }) }
    on show(id: String) { [(users.get(id) ?? {}).bio, get_status(id)] }
}
"""
RENAMED = OLD.replace("bio", "about")
DECLARED = (
    RENAMED.replace("about: String", 'about: String [was bio], lang: String = "en"')
    .replace("flagged", "reported")
    .replace("fresh ->", "reported [was flagged] fresh ->")
    .replace("users", "members")
    .replace("[persistent", "[was users, persistent")
    .replace("cell People", "cell Folk [was People]")
)


@pytest.mark.soak
@pytest.mark.parametrize("level", ["strong", "eventual"])
def test_a_rename_is_rejected_until_it_is_declared(level, tmp_path, capsys):

    old, renamed, declared = (
        build(text.replace("LEVEL", level), tmp_path / str(at))
        for at, text in enumerate((OLD, RENAMED, DECLARED))
    )
    with Cluster(old, tmp_path) as cluster:
        first, second, last = cluster.of(3)
        assert first.request("POST", "/put", {"id": "a"}).status == 200
        wait_until(lambda: last.get("/show/a") == ["a", "flagged"], "the row arrives")
        assert last.stop() == 0
        for source in (first.bus, last.data):
            assert run_command(["migrate", str(source), str(renamed.parent / "nodes.cell")]) == 1
            assert "'bio' of 'User' was removed (1 row)" in capsys.readouterr().out
        last.package = renamed
        last.start()
        assert last.process.wait(60) == 1
        assert "(1 row): write `about: String [was bio]`" in last.log
        last.start("--fresh")
        assert last.process.wait(60) != 0
        last.package = declared
        last.start()
        last.wait_ready()
        assert last.get("/show/a") == ["a", "reported"]
        assert last.request("POST", "/put", {"id": "b"}).status == 200
        wait_until(
            lambda: second.get("/show/b") == ["b", "flagged"], "an old node reads the new row"
        )
        assert second.request("POST", "/edit", {"id": "b", "row": {}}).status == 200
        wait_until(lambda: last.get("/show/b") == ["edited", "reported"], "the edit arrives")


CARTS = """
cell Shop {
    memory { carts: Map<String, Int> [persistent, TTL] }
    scale { replicas: 3, consistency: LEVEL }
    on put(id: String) { carts.set(id, 1) }
    on show() { carts.keys }
}
"""


@pytest.mark.soak
@pytest.mark.parametrize("level", ["eventual", "causal"])
def test_a_ttl_is_shortened_node_by_node(level, tmp_path):
    old, new = (
        build(CARTS.replace("LEVEL", level).replace("TTL", ttl), tmp_path / str(at))
        for at, ttl in enumerate(("ttl(1h)", "ttl(1ms), expire_existing(1ms)"))
    )
    with Cluster(old, tmp_path) as cluster:
        nodes = cluster.of(3)
        for at, node in enumerate(nodes):
            assert node.request("POST", "/put", {"id": str(at)}).status == 200
            wait_until(lambda at=at: len(nodes[-1].get("/show")) == at + 1, "the row arrives")
            node.kill()
            node.package = new
            node.start()
            node.wait_ready()
            assert node.get("/show") == []
        cluster.settle()
        assert [node.get("/show") for node in nodes] == [[]] * 3
