"""The compiler says which shards each handler uses, and `[single_shard]` enforces one."""

import json
import re
from pathlib import Path

import pytest

from tests.compiler.check.shard_programs import SHARDED
from tests.support.commands import call_soma

HANDLERS = re.findall(r"on ((?:none|one|several|all)_\w+)", SHARDED)
SMALL = """cell A {
    memory { a: Map<String, Int> [persistent]  b: Map<(String, Int), Int> [persistent] }
    state s { initial: new  new -> open  open -> shut }
    scale { replicas: 3, shard: a, b, consistency: strong }
    on put(id: String) [single_shard] { a.set(id, 1)  b.set((id, 1), 1)  transition(id, "open") }
    on move(id: String, to: String) {
        a.delete(id)
        a.set(to, 1)
    }
    every 1h { a.set("tick", 1) }
    after 1h in open { a.delete(_id) }
}
"""


def test_each_rule_gives_its_verdict(soma_on):
    assert soma_on(SHARDED, "check").code == 0
    found = json.loads(soma_on(SHARDED, "explain", "--json").out)["shards"]
    verdicts = {one["handler"]: one["shards"] for one in found if one["cell"] == "Shop"}
    assert verdicts == {name: name.partition("_")[0] for name in HANDLERS}
    keys = {one["handler"]: one["by"] for one in found}
    assert [keys[f"one_{name}"] for name in ("drawn", "branch", "computed", "first")] == [
        ["id"],
        ["a", "b"],
        ["(a % 5)"],
        [],
    ]


def test_verify_gives_the_key_or_the_lines_at_fault(soma_on):
    code, out, err = soma_on(SMALL, "verify", "--json")
    assert code == 0
    assert [(one["handler"], one["shards"], one["by"]) for one in json.loads(out)["shards"]] == [
        ("put", "one", ["id"]),
        ("move", "several", []),
        ("every 1h", "several", []),
        ("after 1h in open", "one", ["_id"]),
    ]
    assert (
        "A.move may span shards: `a.delete(id)` (line 7) uses the shard of id,"
        " and `a.set(to, 1)` (line 8) uses the shard of to\n"
    ) in err
    assert "shard 'a', 'b': on PostgreSQL, the keys are spread over the databases" in err


def test_explain_gives_the_verdict_on_the_handler_around_a_line(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("app.cell").write_text(SMALL)
    out = call_soma("explain", "app.cell:8").out
    assert out.startswith("app.cell:6  move\n    on PostgreSQL, may span shards")
    assert "put" not in out


def test_single_shard_is_enforced(soma_on):
    assert soma_on(SMALL, "check").code == 0
    code, out, err = soma_on(SMALL.replace("to: String)", "to: String) [single_shard]"), "check")
    assert code == 1
    assert "handler 'move' is [single_shard], but it may span shards" in out + err


@pytest.mark.slow
def test_long_chains_of_calls_and_keys_are_analyzed(soma_on):
    calls = "".join(f"on f{i}(k: Int) {{ f{i + 1}(k)  f{i + 1}(k + k) }}\n" for i in range(60))
    head = "memory { s: Map<Int, Int> [persistent] } scale { replicas: 3 shard: s }"
    out = soma_on(
        f"cell A {{ {head} {calls} on f60(k: Int) {{ s.get(k) }} }}", "explain", "--json"
    ).out
    assert [one["shards"] for one in json.loads(out)["shards"]] == ["several"] * 60 + ["one"]
