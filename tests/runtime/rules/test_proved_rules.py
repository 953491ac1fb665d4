"""A node relies on a `[proved]` rule only with a stored proof of the same sources."""

from dataclasses import replace
from pathlib import Path

import pytest
import trio

from somart import App, SomaError
from somart.core.rules.proofs import unproved_rules
from somart.core.schema.check import identify
from tests.runtime.rules.rule_backends import BACKENDS
from tests.support.programs import build_package, compile_text, imported_package

SHOP = """cell type Line { order: Int, currency: String }
cell Shop {
    memory { orders: Map<Int, String>, lines: Map<Int, Line> }
    SCALE(orders, lines)
    rule "same currency" [proved] for l in lines { orders[l.order] == l.currency }
    on put(id: Int, currency: String) { orders.set(id, currency) }
    on add(order: Int) {
        lines.set(next_id(), { order, currency: orders[order] ?? fail(404, "none") })
    }
}"""
LOCAL_SHOP = SHOP.replace("SCALE(orders, lines)", "")
COSTLY = """cell Stock {
    memory { units: Map<String, Int> }
    rule "not negative" [proved] sum(units.values) >= 0
    on add() [POST "/units"] { units.set("a", (units["a"] ?? 0) + 1) }
}"""
IMPOSSIBLE = """cell Stock {
    memory { units: Map<String, Int> }
    scale { replicas: 2, consistency: eventual }
    rule "not negative" [proved] for n in units { n >= 0 }
    on add() [POST "/units"] { units.set("a", 1) }
}"""


@pytest.fixture(autouse=True)
def no_stored_proofs(tmp_path_factory, monkeypatch):
    """Another test, or an earlier run, may have proved the same source."""
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path_factory.mktemp("proofs")))


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
@pytest.mark.slow
def test_a_rule_without_its_proof_is_checked_at_commit(backend):
    async def main():
        async with backend.deploy(SHOP) as node:
            assert await node.accepts("put", 1, "EUR")
            assert await node.accepts("add", 1)
            assert not await node.accepts("put", 1, "USD")
            assert await node.accepts("put", 2, "USD")

    trio.run(main)


def test_nodes_with_and_without_a_proof_are_one_version():
    spec = compile_text(LOCAL_SHOP)
    checking, relying = App(spec), App(replace(spec, proofs=frozenset({"same currency"})))
    assert checking.rules.at_commit
    assert not relying.rules.at_commit
    assert identify(checking)[1:] == identify(relying)[1:]


def test_tests_check_a_costly_rule(soma_on):
    test = 'test "t" { put(1, "EUR")  add(1)  assert (try { put(1, "USD") }).status == 409 }'
    soma_on(f"{LOCAL_SHOP}\n{test}", "test").check()


@pytest.mark.slow
def test_a_proof_replaces_the_check_until_the_sources_change(soma_on):
    assert "so commits check it" in soma_on(COSTLY, "run", "add").check().err
    soma_on(COSTLY, "verify").check()
    assert soma_on(COSTLY, "run", "add").check().err == ""
    assert "so commits check it" in soma_on(COSTLY.replace("+ 1", "- 1"), "run", "add").err
    assert "so commits check it" in soma_on(COSTLY, "run", "add", manifest="[serve]\n").err


@pytest.mark.slow
def test_a_rule_that_nothing_keeps_prevents_the_start(soma_on):
    for command in (["run", "add"], ["serve", "-p", "0"]):
        refused = soma_on(IMPOSSIBLE, *command)
        assert refused.code == 1
        assert "no commit can check it" in refused.err
        assert "run `soma verify`" in refused.err
    assert not Path(".soma_data").exists()
    soma_on(IMPOSSIBLE, "run", "--scratch", "add").check()
    soma_on(IMPOSSIBLE, "verify", "--rule", "not negative").check()
    soma_on(IMPOSSIBLE, "run", "add").check()
    false = IMPOSSIBLE.replace('"a", 1', '"a", -1')
    assert soma_on(false, "verify").code == soma_on(false, "run", "add").code == 1


@pytest.mark.slow
def test_a_package_has_its_proofs_only_while_it_matches_its_certificate(tmp_path, monkeypatch):
    (tmp_path / "stock.cell").write_text(IMPOSSIBLE)
    dist = build_package(tmp_path / "stock.cell", tmp_path / "dist", "--runtime", "shared")
    with imported_package(dist, "stock") as package:
        assert unproved_rules(package.PROGRAM) == []
    (dist / "stock" / "stock.cell").write_text("// edited")
    monkeypatch.setenv("SOMA_UNVERIFIED", "1")
    with imported_package(dist, "stock") as package, pytest.raises(SomaError, match="soma verify"):
        package.open_app(None)
