"""The compiler says which shards each handler uses, and `[single_shard]` enforces one."""

from __future__ import annotations

import json
import re

import pytest

from somac.cli import run_command
from tests.compiler.check.shard_programs import SHARDED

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


@pytest.fixture
def soma(tmp_path, capsys):
    def run(source, command, *options, place=""):
        (tmp_path / "app.cell").write_text(source)
        code = run_command([command, f"{tmp_path / 'app.cell'}{place}", *options])
        return code, *capsys.readouterr()

    return run


def test_each_rule_gives_its_verdict(soma):
    assert soma(SHARDED, "check")[0] == 0
    found = json.loads(soma(SHARDED, "explain", "--json")[1])["shards"]
    verdicts = {one["handler"]: one["shards"] for one in found if one["cell"] == "Shop"}
    assert verdicts == {name: name.partition("_")[0] for name in HANDLERS}
    keys = {one["handler"]: one["by"] for one in found}
    assert [keys[f"one_{name}"] for name in ("drawn", "branch", "computed", "first")] == [
        ["id"],
        ["a", "b"],
        ["(a % 5)"],
        [],
    ]


def test_verify_gives_the_key_or_the_lines_at_fault(soma):
    code, out, err = soma(SMALL, "verify", "--json")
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


def test_explain_gives_the_verdict_on_the_handler_around_a_line(soma):
    out = soma(SMALL, "explain", place=":8")[1]
    assert out.startswith("app.cell:6  move\n    on PostgreSQL, may span shards")
    assert "put" not in out


def test_single_shard_is_enforced(soma):
    assert soma(SMALL, "check")[0] == 0
    code, out, err = soma(SMALL.replace("to: String)", "to: String) [single_shard]"), "check")
    assert code == 1
    assert "handler 'move' is [single_shard], but it may span shards" in out + err


@pytest.mark.slow
def test_long_chains_of_calls_and_keys_are_analyzed(soma):
    calls = "".join(f"on f{i}(k: Int) {{ f{i + 1}(k)  f{i + 1}(k + k) }}\n" for i in range(60))
    head = "memory { s: Map<Int, Int> [persistent] } scale { replicas: 3 shard: s }"
    out = soma(f"cell A {{ {head} {calls} on f60(k: Int) {{ s.get(k) }} }}", "explain", "--json")[1]
    assert [one["shards"] for one in json.loads(out)["shards"]] == ["several"] * 60 + ["one"]
