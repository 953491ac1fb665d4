"""New constraints over stored rows: their validation, and the writes that remain possible."""

import json
import re
from pathlib import Path

import pytest
import trio

from somac.cli.commands import invoke
from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.prover import prove
from somart import SomaError
from somart.core.jobs.transactions import transact
from somart.core.operations.status.node_overview import state_of
from somart.core.rules.status import Status, advance
from somart.core.txn.transaction import CURRENT, drive
from tests.runtime.rules.rule_backends import BACKENDS
from tests.runtime.schema.schema_programs import changed, started

OLD = """cell type Order { customer: String, seat: String, n: Int, note: String }
cell Shop {
    memory { customers: Map<String, Int> [persistent] }
    memory { orders: Map<String, Order> [persistent ] }
    SCALE(orders)
    on put(id: String, customer: String, seat: String, n: Int) {
        orders.set(id, { customer: customer, seat: seat, n: n, note: "" })
    }
    on annotate(id: String) {
        let order = orders[id] ?? fail(404, "no order")
        orders.set(id, { ...order, note: "seen" })
    }
    on drop(id: String) { orders.delete(id) }
    on register(id: String) { customers.set(id, 0) }
    on fill() {
        register("ann")
        for i in range(0, 20) { put("o{i}", "ann", "s{i}", 0) }
        for id in ["x", "y", "z"] { put(id, "gone", "same", -1) }
    }
}"""
LOCAL = OLD.replace("SCALE(orders)", "")


def rule(condition, marks="[enforced]"):
    return {"on put": f'rule "r" {marks} {condition}\n on put'}


def invariant(condition):
    return {" ] }": f" ] invariant {condition} }}"}


GROUPED = rule("(orders.values |> count(o => o.seat == _id)) <= 1", "[enforced, scan]")
POSITIVE = "orders.values |> all(o => o.n >= 0)"
TOTAL = "(orders.values |> map(o => o.n) |> sum()) >= 0"
EVERYTHING = {
    **GROUPED,
    **invariant(POSITIVE),
    "persistent ]": "persistent, unique(seat), references(customer -> customers)]",
    "n: Int,": "n: Int [ge(0)],",
}
KINDS = ("invariant", "rule", "foreign", "unique(seat)", "type")


@pytest.mark.slow
@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_validation_resumes_lists_keys_and_runs_once(backend):
    new = changed(OLD, EVERYTHING)

    async def test():
        async with backend.deploy(OLD) as shop:
            await shop("fill")
        async with backend.deploy(new) as shop:
            await shop.validation.step()
            assert shop.states() == dict.fromkeys(KINDS, "validating")
            assert await shop.accepts("put", "a", "ann", "a", 1)  # behind the cursor
        async with backend.deploy(new) as shop:
            assert await shop.validate() == dict.fromkeys(KINDS, "violated")
            assert {one.rows for one in shop.app.rules.status.values()} == {23}
            assert sum("3 stored rows: orders 'x', 'y', 'z'" in line for line in shop.log) == 5
            state = state_of(shop.app, {}, None, stored=False)
            assert [one["kind"] for one in state["attention"]] == ["waiting", *["rule"] * 5]
            assert not await shop.accepts("put", "b", "gone", "b", 1)
            await shop("register", "bob")
            await shop("drop", "x")
            await shop("put", "y", "ann", "y", 1)
            await shop("put", "z", "ann", "z", 1)
            assert await shop.validate() == dict.fromkeys(KINDS, "holds")
        async with backend.deploy(new.replace("o => o.n", "row =>  row.n")) as shop:
            assert not await shop.validation.step()
            assert shop.states() == dict.fromkeys(KINDS, "holds")
        async with backend.deploy(OLD) as shop:
            await shop("fill")
        async with backend.deploy(new) as shop:
            assert await shop.validate() == dict.fromkeys(KINDS, "violated")

    trio.run(test)


@pytest.mark.slow
@pytest.mark.parametrize(
    "changes",
    [
        GROUPED,
        rule("!orders.has(_id) || customers.has(orders[_id].customer)"),
        rule(POSITIVE),
        rule(TOTAL),
        invariant(f"_slot_len < 99 && ({POSITIVE})"),
        invariant(TOTAL),
        invariant("!orders.has(_key) || orders[_key].n >= 0"),
    ],
    ids=lambda changes: next(iter(changes.values()))[:60],
)
def test_a_violation_blocks_only_writes_that_add_to_it(tmp_path, changes):
    with started(tmp_path, LOCAL) as app:
        app.call("Shop", "fill")
    with started(tmp_path, changed(LOCAL, changes)) as app:
        assert "does not hold for" in app.warnings[0]
        with pytest.raises(SomaError, match="violated"):
            app.call("Shop", "put", ["new", "gone", "same", -1])
        app.call("Shop", "put", ["new", "ann", "new", 0])
        app.call("Shop", "register", ["bob"])
        app.call("Shop", "annotate", ["x"])
        app.call("Shop", "drop", ["x"])
        app.call("Shop", "put", ["y", "ann", "y", 0])
        app.call("Shop", "drop", ["z"])
    with started(tmp_path, changed(LOCAL, changes)) as app:
        assert not app.warnings


def test_appended_records_are_validated_one_by_one(tmp_path):
    old = (
        "cell A { memory { log: List<Map> [persistent] } on add(n: Int) { log.append({ n: n }) } }"
    )
    with started(tmp_path, old) as app:
        for n in (1, -1, 1):
            app.call("A", "add", [n])
    new = old.replace("t]", "t, unique(n)] invariant log.list |> all(r => r.n > 0)")
    with started(tmp_path, new) as app:
        assert [line.partition(" for ")[2][:8] for line in app.warnings] == ["1 stored", "2 stored"]
        app.call("A", "add", [2])
        with pytest.raises(SomaError, match="invariant"):
            app.call("A", "add", [-2])


BANK = """cell Shop {
    memory {
        balances: Map<String, Int> [persistent]
        deposits: Map<String, Any> [persistent]
    }
    rule "no overdraft" [proved, unchecked] (balances[_id] ?? 0) >= 0
    on announce(id: String, amount: Int) { require amount >= 0 else "no"  deposits.set(id, amount) }
    on settle(id: String) { balances.set(id, (balances[id] ?? 0) + (deposits[id] ?? 0)) }
}"""


@pytest.mark.slow
@pytest.mark.parametrize("amount", [-50, "many"])
@pytest.mark.parametrize("name", ["no overdraft", "Shop: no overdraft"])
def test_a_proved_rule_holds_only_on_data_that_fits_its_proof(backend, amount, name):
    proof = prove(load_text(BANK).program, Manifest())["no overdraft"]

    async def test():
        async with backend.deploy(BANK) as shop:

            def bypass():
                drive(shop.app.Shop.deposits.set("a", amount))
                shop.app.rules.forget_unenforced(CURRENT.get())

            await shop("announce", "b", 5)
            assert await shop.validate() == {"rule": "validated"}
            shop.app.rules.add_assumptions({name: json.loads(proof.facts)})
            assert shop.states() == {"rule": "validating"}
            assert await shop.validate() == {"rule": "holds"}
            await transact(shop.app, shop.app.Shop, bypass)
            assert await shop.validate() == {"rule": "unproved"}
            assert "1 stored row: deposits 'a'" in shop.log[-1]
            await shop("announce", "a", 5)
            assert await shop.validate() == {"rule": "holds"}

    trio.run(test)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "call", "new", "said"),
    [
        (LOCAL, ["fill"], changed(LOCAL, GROUPED), "it is false for 'z' (3 rows)"),
        (BANK.replace(">= 0 else", "< 0 else"), ["announce", ["a", -5]], BANK, "assumes `"),
    ],
    ids=["grouped", "lemma"],
)
def test_the_dry_run_uses_the_same_evaluator(tmp_path, monkeypatch, capsys, old, call, new, said):
    monkeypatch.chdir(tmp_path)
    with started(tmp_path / "data", old) as app:
        app.call("Shop", *call)
    Path("app.cell").write_text(new)
    assert invoke(["migrate", "--check", "data", "app.cell"]) == 1
    assert said in capsys.readouterr().out


LEMMAS = {
    "job": "on f() { later _g(?) [in 1h] } on _g(x: Int) { n.set(0, x) }",
    "items": "on f() { m.set(0, [?]) } on g() { for x in m.get(0) ?? [] { n.set(0, x) } }",
    "state": """state s { initial: a  a -> b }
        on f() { if ? > 0 { m.set(0, 1) }  transition(0, "b") }
        on g() { if get_status(0) == "b" { n.set(0, m.get(0) ?? -1) } }""",
    "id": "on f() { m.set(if ? > 0 { next_id() } else { 9 }, 1) }"
    "on g() { if m.has(next_id()) { n.set(0, -1) } }",
}


@pytest.mark.slow
@pytest.mark.parametrize("kind", LEMMAS)
def test_each_kind_of_lemma_is_evaluated(tmp_path, kind):
    text = f"""cell A {{
        memory {{ n: Map<String, Int> [persistent]  m: Map<String, Any> [persistent] }}
        rule "r" (n.get(_id) ?? 0) >= 0
        {LEMMAS[kind]}
    }}"""
    good, bad = (re.sub(r"(?<!\?)\?(?!\?)", value, text) for value in ("1", "-1"))
    proof = prove(load_text(good).program, Manifest())["r"]
    for source in (good, bad):
        with started(tmp_path / str(source == good), source) as app:
            app.call("A", "f")
            app.rules.add_assumptions({"r": json.loads(proof.facts)})
            with app.transaction():
                status = drive(advance(app.rules.constraints[-1], Status(), 99))
        assert (status.is_valid, status.undecided) == (source == good, "")
