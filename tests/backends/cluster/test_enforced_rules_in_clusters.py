"""Enforced rules under Raft, with concurrent calls to all nodes."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from somac.cli import run_command
from tests.backends.cluster.on_call_program import ON_CALL
from tests.backends.cluster.people_program import post
from tests.support.clusters import Cluster, build

pytestmark = [pytest.mark.slow, pytest.mark.soak]


def test_one_of_two_conflicting_calls_is_rejected(tmp_path, capsys):
    with (
        Cluster(build(ON_CALL, tmp_path / "app"), tmp_path) as cluster,
        ThreadPoolExecutor() as pool,
    ):
        nodes = cluster.of(3)
        for team in range(9):
            pair = nodes[team % 3], nodes[(team + 1) % 3]
            assert post(pair[0], "form", id=f"t{team}", pager=f"p{team}").status == 200
            calls = [
                pool.submit(post, node, "leave", doctor=f"t{team}-{number}")
                for number, node in enumerate(pair, 1)
            ]
            first, second = sorted((call.result() for call in calls), key=lambda one: one.status)
            assert (first.status, second.status) == (200, 409)
            assert "someone is on call" in str(second.body)
        code = 'teams.set("x", { pager: "p0" })'
        assert run_command(["eval", nodes[1].bus, "--write", code]) == 1
        assert 'rule "a pager is not shared" violated' in capsys.readouterr().err
