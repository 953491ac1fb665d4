"""A transaction beyond the size limit gets 413 and writes nothing, but a migration is exempt."""

import pytest

from tests.support.nodes import ServedNode
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """cell Mail {
    memory { sent: Map<Int, String> [persistent] }
    scale { replicas: 2, consistency: strong, shard: sent }
    on fill(n: Int, s: String) [POST "/fill"] { for i in range(0, n) { sent.set(i, s) } }
    on put(n: Int, s: String) [POST "/put"] { sent.set(n, s) }
    on flood() [POST "/flood"] { while true { later put(0, "") } }
    on wide(s: String) [POST "/wide"] { mailing(1, s) }
    on body(n: Int, s: String) { require n < 1000 else 409 "the loop has gone on"  "{n}{s}" }
    workflow mailing(id: Int, s: String) { step a: all put(n, body(n, s)) for n in range(0, 2000) }
    on skew(s: String) [POST "/skew"] { fill(15, "")  put(15, s) }
    on total() [POST "/total"] { sent.len }
    // migration
}"""


@pytest.mark.parametrize("fixture", ["database_url", "shard_urls"])
def test_a_large_transaction_is_rejected(tmp_path, request, monkeypatch, fixture):
    monkeypatch.setenv("SOMA_TRANSACTION_SIZE", "0.25MiB")
    (tmp_path / "soma.toml").write_text('[package]\nname = "mail"\n')
    (program := tmp_path / "app.cell").write_text(PROGRAM)
    urls, large = request.getfixturevalue(fixture), "x" * 100_000
    url = urls if isinstance(urls, str) else " ".join(urls)
    with ServedNode(tmp_path, "a", url, program=program) as node:
        node.wait_ready()
        floods = ("/fill", {"n": 600, "s": ""}), ("/fill", {"n": 3, "s": large}), ("/flood", {})
        for path, arguments in (*floods, ("/wide", {"s": large})):
            status, body, _ = node.request("POST", path, arguments)
            assert status == 413
            assert "0.25 MiB (SOMA_TRANSACTION_SIZE)" in body["error"]
        assert node.call("total") == 0
        node.call("skew", s=large)
        assert node.call("total") == 16
        node.stop()
    migration = 'migrate 1 { convert sent(s: String) { "{s}{s}{s}" } }'
    program.write_text(PROGRAM.replace("// migration", migration))
    with ServedNode(tmp_path, "a", url, program=program) as node:
        node.wait_ready()
        wait_until(lambda: "Mail: done" in (tmp_path / "a.log").read_text(), "the migration ends")
