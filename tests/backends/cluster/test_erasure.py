"""`forget` and `soma purge`, judged by searching the bytes of every file."""

import pytest

from somac.cli import run_command
from tests.backends.cluster.people_program import ERASED, KEPT, files_with, join, people, post
from tests.support.clusters import Cluster, build
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

STRONG = "replicas: 3, consistency: strong, tolerance: 1"
EVENTUAL = "replicas: 3, consistency: eventual, tolerance: 1"
DEFAULT_HEARTBEAT = '[package]\nname = "nodes"\n[cluster]\nsync_interval_ms = 500\n'
"""A large write can stall a node beyond the harness's short heartbeat, and get it suspected."""
SETUPS = [
    pytest.param("", 1, id="standalone"),
    pytest.param(STRONG, 2, id="strong", marks=pytest.mark.soak),
    pytest.param(EVENTUAL, 3, id="eventual", marks=pytest.mark.soak),
]


def history(node, name):
    found = node.get(f"/__soma/entity/{name}")["found"]
    return [step["state"] for one in found for step in one.get("history", ())]


@pytest.mark.parametrize(("scale", "count"), SETUPS)
def test_a_purge_erases_deleted_data_from_all_files(scale, count, tmp_path):
    with Cluster(build(people(scale), tmp_path / "app", DEFAULT_HEARTBEAT), tmp_path) as cluster:
        nodes = cluster.of(count, "--cache", "1MiB")
        node, folders = nodes[-1], [one.data for one in nodes]
        join(node, ERASED)
        join(node, KEPT)
        assert post(node, "fill", n=3000).status == 200
        wait_until(
            lambda: (
                post(node, "by_mail", mail="").status == 200
                and any(b"soma_index_" in one.read_bytes() for one in node.data.glob("soma.db*"))
            ),
            "the node has caught up, and the index is on disk",
        )
        assert post(node, "close", id=KEPT).status == post(node, "rejoin", id=KEPT).status == 200
        code = f'users.delete("{ERASED}")  follows.delete(("{ERASED}", 7))  forget("{ERASED}")'
        assert run_command(["eval", node.bus, "--write", code]) == 0
        for one in nodes:
            wait_until(
                lambda one=one: not one.get(f"/__soma/entity/{ERASED}")["found"], "it is gone"
            )
            wait_until(lambda one=one: history(one, KEPT) == ["active"], "the history begins anew")
        assert files_with(ERASED, *folders)

        assert run_command(["purge", node.bus]) == 0
        (tmp_path / "later").mkdir()
        assert run_command(["backup", node.bus, "-o", str(tmp_path / "later" / "backup")]) == 0
        assert files_with(ERASED, *folders, tmp_path / "later") == []
        assert post(node, "join", f"key-{len(ERASED)}", id=ERASED).status == 410

        node.kill()
        node.start("--cache", "1MiB")
        node.wait_ready()
        assert history(node, KEPT) == ["active"]
        assert post(node, "by_mail", mail=f"{KEPT}@example.org").body == {"result": 1}


PLAIN = f"""cell A {{
    memory {{ users: Map<String, String> [persistent] }}
    scale {{ {STRONG} }}
    on put(k: String, v: String) {{ users.set(k, v) }}
    on erase(k: String) {{ users.delete(k) }}
}}"""


@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.soak)])
def test_an_orderly_stop_erases_deleted_rows_and_frees_their_space(count, tmp_path):
    with Cluster(build(PLAIN, tmp_path / "app", DEFAULT_HEARTBEAT), tmp_path) as cluster:
        nodes = cluster.of(count)
        assert post(nodes[-1], "put", k=ERASED, v=ERASED * 200_000).status == 200
        assert post(nodes[-1], "put", k=KEPT, v="").status == 200
        assert post(nodes[-1], "erase", k=ERASED).status == 200
        for node in nodes:
            assert node.stop() == 0
            assert files_with(ERASED, node.data) == []
            assert files_with(KEPT, node.data)
            assert (node.data / "soma.db").stat().st_size < len(ERASED) * 200_000


@pytest.mark.soak
def test_a_purge_fails_while_a_member_is_down(tmp_path, capsys):
    with Cluster(build(PLAIN, tmp_path / "app"), tmp_path) as cluster:
        first, _, last = cluster.of(3)
        last.kill()
        wait_until(lambda: first.observe_change()[last.name] != "alive", "the loss is noticed")
        assert run_command(["purge", first.bus]) == 1
        assert f"node '{last.name}' is" in capsys.readouterr().err
