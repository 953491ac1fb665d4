"""The nodes of a database share a rate limit, and count a GET's effects exactly once."""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.nodes import ServedNode

pytestmark = pytest.mark.slow

PROGRAM = """
cell Files {
    memory { counts: Map<String, Int> [persistent] }
    on download(name: String) [GET "/files/{name}", effects, rate_limit(60, "1h", ip)] {
        counts.set(name, (counts[name] ?? 0) + 1)
        bytes("content")
    }
    on total(name: String) -> Int [GET "/totals/{name}"] { counts[name] ?? 0 }
}
"""


def test_two_nodes_admit_exactly_the_limit(tmp_path, database_url):
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (program := tmp_path / "app.cell").write_text(PROGRAM)
    with (
        ServedNode(tmp_path, "a", database_url, program=program).wait_ready() as first,
        ServedNode(tmp_path, "b", database_url, program=program).wait_ready() as second,
        ThreadPoolExecutor(8) as pool,
    ):
        replies = pool.map(lambda node: node.request("GET", "/files/a")[0], [first, second] * 50)
        assert Counter(replies) == {200: 60, 429: 40}
        assert second.get("/totals/a") == {"result": 60}


LOGINS = """
cell Accounts {
    memory { unused: Map<String, Int> [persistent] }
    on login(name: String, pin: Int)
        [POST "/login/{name}/{pin}", rate_limit(3, "1h", name, failures)]
    {
        require pin == 7 else 401 "wrong"
    }
    on unlock(name: String) [POST "/unlock/{name}"] { reset_rate_limit("login", { name }) }
}
"""


def test_two_nodes_count_only_failures_and_see_a_reset(tmp_path, database_url):
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (program := tmp_path / "app.cell").write_text(LOGINS)
    with (
        ServedNode(tmp_path, "a", database_url, program=program).wait_ready() as first,
        ServedNode(tmp_path, "b", database_url, program=program).wait_ready() as second,
        ThreadPoolExecutor(8) as pool,
    ):
        nodes = [first, second] * 6
        assert {node.request("POST", "/login/ann/7")[0] for node in nodes} == {200}
        guesses = pool.map(lambda node: node.request("POST", "/login/ann/1")[0], nodes)
        assert Counter(guesses) == {401: 3, 429: 9}
        assert first.request("POST", "/unlock/ann")[0] == 200
        assert second.request("POST", "/login/ann/7")[0] == 200
