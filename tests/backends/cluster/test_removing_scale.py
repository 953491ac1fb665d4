"""Only a node that never had other members can lose its program's `scale`."""

import pytest

from somac.cli import run_command
from tests.support.clusters import Cluster, build

pytestmark = pytest.mark.slow

PROGRAM = """
SCALE
cell Desk {
    memory {
        tickets: Map<Int, String> [persistent]
        journal: List<String> [persistent]
    }
    state life { initial: new  new -> open }
    on report(title: String) [POST "/report", public] {
        let id = next_id()
        tickets.set(id, title)
        journal.append(title)
        transition(id, "open")
    }
    on known() [GET "/known", public] {
        return [tickets.values, journal.list, tickets.keys |> map(id => get_status(id))]
    }
}
"""


@pytest.fixture(scope="module")
def versions(tmp_path_factory):
    scales = ("scale { replicas: 3, consistency: strong }", "")
    sources = (PROGRAM.replace("SCALE", scale) for scale in scales)
    return [build(source, tmp_path_factory.mktemp("desk")) for source in sources]


def report(node, title):
    assert node.request("POST", "/report", {"title": title}).status == 200


def known(titles):
    return [titles, titles, ["open"] * len(titles)]


@pytest.mark.parametrize("runs_first", [False, True])
def test_a_lone_member_keeps_its_data_without_scale_and_with_it_again(
    versions, tmp_path, monkeypatch, runs_first
):
    scaled, plain = versions
    with Cluster(scaled, tmp_path) as cluster:
        node, titles = cluster.grow(), []
        monkeypatch.chdir(tmp_path)
        (tmp_path / ".soma_data").symlink_to(node.data)  # where `soma run` looks
        for package in (plain, scaled):
            titles.append(f"t{len(titles)}")
            report(node, titles[-1])
            node.kill()
            if runs_first:  # which stores the new schema
                source = str(package.parent / "nodes.cell")
                assert run_command(["run", source, "known"]) == 0
            node.package = package
            node.start()
            node.wait_ready()
            assert node.get("/known") == known(titles)
        second = cluster.grow()
        report(second, "last")
        assert second.get("/known") == node.get("/known") == known([*titles, "last"])


def test_a_member_with_peers_is_rejected(versions, tmp_path):
    scaled, plain = versions
    with Cluster(scaled, tmp_path) as cluster:
        node = cluster.of(2)[0]
        node.stop()
        node.package = plain
        node.start()
        assert node.process.wait(60) == 1
        assert "incompatible with this program" in node.log
