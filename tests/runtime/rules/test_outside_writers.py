"""Imports, migrations and operators are checked against rules that are not `[enforced]`."""

import json
import tempfile
import tomllib

import pytest
import trio

from somac.load import load_text
from somac.manifest import Manifest
from somart import SomaError
from somart.core.base import limits
from somart.core.executor.operator_actions import manual_transition
from somart.core.migrations.runner import run_pending
from somart.core.protocols.wire.messages import EVAL, IMPORT, Command
from somart.core.storage.value_codec import encode
from somart.data_commands.evaluation import evaluate
from somart.data_commands.row_import import import_rows
from tests.runtime.rules.rule_backends import BACKENDS
from tests.support.programs import compile_program

SHOP = """
cell type Order { paid: Int, refunded: Int, note: String = "" }
cell Shop {
    memory {
        orders: Map<String, Order> [persistent]
        fees: List<Int> [persistent]
    }
    SCALE(orders)
    state order { initial: new  new -> open -> shipped }
    rule "refunds" for o in orders { o.refunded <= o.paid }
    rule "total" [scan] sum_by(orders.values, "paid") <= 100
    rule "fees" for fee in fees { fee > 0 }
    rule "shipped" get_status(_id) != "shipped" || orders.has(_id)
    rule "keys" for (id, o) in orders { len(id) == 1 }
    on save(id: String, paid: Int, refunded: Int) { orders.set(id, { paid, refunded }) }
    on begin(id: String) { transition(id, "open")  fees.append(1) }
    on refunded(id: String) { orders[id]?.refunded }
    // migration
}"""
CENTS = "convert orders(o: Order) { { ...o, refunded: o.refunded * 100 } }"


def migrating(step, marks=""):
    source = SHOP.replace("List<Int>", "List<Float>") if "convert fees" in step else SHOP
    return source.replace("// migration", f"migrate 1 {marks} {{ {step} }}")


async def imported(app, amounts, **options):
    rows = [[["Shop.orders", key, {"paid": a, "refunded": b}]] for key, (a, b) in amounts.items()]
    request = {"step": "store", "rows": [encode(row)[1] for row in rows], **options}
    response = await import_rows(app, Command(IMPORT, "", json.dumps(request)), print)
    return {at: reason for at, reason, _ in json.loads(response.json)["rejected"]}


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_imports_and_manual_transitions_obey_every_rule(backend):
    async def main():
        async with backend.deploy(SHOP) as shop:
            assert await imported(shop.app, {"a": (10, 4), "b": (10, 40), "c": (95, 0)}) == {
                1: 'rule "refunds" violated (to override: --defer-rules)',
                2: 'rule "total" violated (to override: --defer-rules)',
            }
            assert [await shop("refunded", key) for key in "abc"] == [4, None, None]
            assert not await imported(shop.app, {"b": (10, 40)}, defer_rules=True)
            assert not await imported(shop.app, {"d": (1, 0)})
            await shop("begin", "x")
            with pytest.raises(SomaError, match='rule "shipped" violated'):
                await manual_transition(
                    shop.app, shop.app.top_level[0], "order", "x", "shipped", ""
                )

    trio.run(main)


@pytest.mark.slow
def test_eval_obeys_every_rule_unless_told_to_skip_them(backend):
    async def main():
        async with backend.deploy(SHOP) as shop:
            code = 'orders.set("a", { paid: 1, refunded: 2 })'
            for skip_rules, stored in ((False, None), (True, 2)):
                request = {"code": code, "write": True, "skip_rules": skip_rules}
                result = await evaluate(shop.app, Command(EVAL, "", json.dumps(request)), print)
                assert skip_rules or "violated (to override: --skip-rules)" in result.text
                assert await shop("refunded", "a") == stored

    trio.run(main)


@pytest.mark.slow
def test_eval_suggests_only_declared_slots(backend):
    source = SHOP + "cell W { workflow w(id: Int) { step s: sleep 1s } }"

    async def main():
        async with backend.deploy(source) as shop:
            result = await evaluate(shop.app, Command(EVAL, "", '{"code": "orders"}'), print)
            assert "slots: orders, fees)" in result.text

    trio.run(main)


def unchecked(source):
    return source.replace('rule "refunds"', 'rule "refunds" [unchecked]')


async def fill(backend, refunded=4):
    async with backend.deploy(unchecked(SHOP)) as shop:
        await shop("save", "a", 10, refunded)
        await shop("begin", "x")


async def migrate(backend, source):
    async with backend.deploy(source) as shop:
        await run_pending(shop.app, print)
        return await shop("refunded", "a")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("backend", "step", "rule"),
    [
        ("node", CENTS, "refunds"),
        ("postgres", CENTS, "refunds"),
        ("raft", "convert orders(o: Order) { { ...o, paid: o.paid * 100 } }", "total"),
        ("raft", "convert fees(fee: Int) { fee * -0.5 }", "fees"),
        ("node", "convert fees(fee: Int) { -fee }", "fees"),
        ("postgres", "convert state order { open -> shipped }", "shipped"),
        ("node", 'convert keys orders(id: String) { "order/{id}" }', "keys"),
    ],
    indirect=["backend"],
)
def test_a_migration_that_violates_a_rule_does_not_serve(backend, step, rule, monkeypatch):
    for name in ("DEPLOY_VANISHED", "DEPLOY_POLL", "MIGRATION_POLL", "MIGRATION_TAKEOVER"):
        monkeypatch.setattr(limits, f"{name}_SECONDS", 0.05)

    async def start():
        async with backend.deploy(migrating(step)):
            pass

    trio.run(fill, backend)
    for _ in range(2):
        with pytest.raises(ExceptionGroup) as raised:
            trio.run(start)
        assert raised.group_contains(SomaError, match=f'leaves rule "{rule}" violated')
    assert trio.run(migrate, backend, SHOP) == 4  # a rollback
    trio.run(migrate, backend, migrating(step, "[skip_rules]"))


CONSTRAINED = """
cell type Tag { name: String }
cell Shop {
    memory {
        tags: List<Tag> [persistent, unique(name)]
        invariant tags.list |> all(t => t.name != "")
    }
    memory {
        sizes: Map<String, Int> [persistent]
        invariant !sizes.has(_key) || len(_key) == sizes[_key]
    }
    SCALE(sizes)
    on fill() { tags.append({ name: "a" })  tags.append({ name: "A" })  sizes.set("a", 1) }
    on names() { tags.list |> map(t => t.name) }
    // migration
}"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("backend", "step", "violated"),
    [
        ("node", "convert tags(t: Tag) { { name: lowercase(t.name) } }", "unique"),
        ("postgres", "convert tags(t: Tag) { { name: lowercase(t.name) } }", "unique"),
        ("node", 'convert tags(t: Tag) { { name: replace(t.name, "a", "") } }', "invariant"),
        ("node", 'convert keys sizes(key: String) { "size/{key}" }', "invariant"),
    ],
    indirect=["backend"],
)
def test_converted_lists_and_keys_satisfy_their_constraints(backend, step, violated, monkeypatch):
    for name in ("DEPLOY_VANISHED", "DEPLOY_POLL", "MIGRATION_POLL", "MIGRATION_TAKEOVER"):
        monkeypatch.setattr(limits, f"{name}_SECONDS", 0.05)

    async def call(handler, steps=""):
        migration = f"migrate 1 {{ {steps} }}" if steps else ""
        async with backend.deploy(CONSTRAINED.replace("// migration", migration)) as shop:
            return await shop(handler)

    trio.run(call, "fill")
    with pytest.raises(ExceptionGroup) as raised:
        trio.run(call, "names", step)
    assert raised.group_contains(SomaError, match=f"leaves {violated}.* violated by")
    assert trio.run(call, "names") == ["a", "A"]  # a rollback
    valid = """convert tags(t: Tag) { { name: "#{t.name}" } }
        convert keys sizes(key: String) { uppercase(key) }"""
    assert trio.run(call, "names", valid) == ["#a", "#A"]


def test_a_migration_is_not_blamed_for_fields_that_it_keeps(backend):
    trio.run(fill, backend, 40)
    noted = migrating('convert orders(o: Order) { { ...o, note: "old" } }')
    assert trio.run(migrate, backend, noted) == 40


def test_a_violation_found_after_the_start_stops_the_migration_until_repaired(backend):
    async def main():
        await fill(backend, 0)
        async with backend.deploy(unchecked(migrating(CENTS))) as shop:
            await shop("save", "b", 1, 2)
            with pytest.raises(SomaError, match="1 stored row: orders 'b'"):
                await run_pending(shop.app, print)
            await shop("save", "b", 2, 2)
            await run_pending(shop.app, print)

    trio.run(main)


@pytest.mark.slow
def test_a_large_offline_migration_is_rehearsed_on_disk(backend, monkeypatch, tmp_path):
    monkeypatch.setattr(limits, "REHEARSAL_ROWS_IN_MEMORY", 0)
    monkeypatch.setattr(tempfile, "tempdir", str(scratch := tmp_path / "scratch"))

    async def start(key):
        source = migrating(f'convert keys orders(id: String) {{ "{key}" }}') if key else SHOP
        async with backend.deploy(source.replace("[persistent", "[persistent, encrypted")) as shop:
            return await (shop("refunded", key) if key else shop("save", "a", 10, 4))

    trio.run(start, "")
    for reason in ("Set TMPDIR", 'rule "keys" violated.*the version before'):
        with pytest.raises(ExceptionGroup) as raised:
            trio.run(start, "long")
        assert raised.group_contains(SomaError, match=reason)
        scratch.mkdir(exist_ok=True)
    assert trio.run(start, "b") == 4
    assert not list(scratch.iterdir())


DEPOT = """
cell Shop {
    memory { weights: Map<String, Int> [persistent] }
    SCALE(weights)
    state parcel { initial: new  new -> packed -> loading -> sent  packed -> new }
    state bill { initial: due  due -> paid -> void }
    rule "light" (weights[_id] ?? 0) < 10
    on pack(id: String) { transition(id, "packed")  weights.set(id, 1) }
    on load(id: String) { transition(id, "loading")  later _send(id) }
    on _send(id: String) { transition(id, "sent") }
    // migration
}"""
PROPERTIES = """
together = { sent = "paid", packed = "misspelled" }
at_most_one = ["loading"]
once = ["new -> packed"]
"""


@pytest.fixture
def with_manifest(monkeypatch):
    def compiled(source):
        program = load_text(source).program
        manifest = Manifest(verify=tomllib.loads(PROPERTIES))
        return compile_program(program, manifest)

    monkeypatch.setattr("tests.runtime.rules.rule_backends.compiled", compiled)


@pytest.mark.usefixtures("with_manifest")
@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_imports_and_operators_obey_the_manifest_and_hear_of_missing_jobs(backend):
    rows = {
        ("weights", "a", 10): "light",
        ("parcel", "a", "sent"): "sent together with paid",
        ("bill", "b", "paid"): "",
        ("parcel", "b", "sent"): "",
        ("parcel", "c", "loading"): "",
        ("parcel", "d", "loading"): "at most one loading",
    }
    request = {"step": "store", "rows": [encode([[f"Shop.{x}", *row]])[1] for x, *row in rows]}

    async def main():
        async with backend.deploy(DEPOT) as depot:

            async def move(*where):
                moved = await manual_transition(depot.app, depot.app.top_level[0], *where, "")
                return moved["warnings"]

            status = await import_rows(depot.app, Command(IMPORT, "", json.dumps(request)), print)
            response = json.loads(status.json)
            rejected = {at: reason.split('"')[1] for at, reason, _ in response["rejected"]}
            assert rejected == {at: rule for at, rule in enumerate(rows.values()) if rule}
            [warning] = response["warnings"]
            assert warning.startswith("'loading' of parcel waits for the job `_send`")
            with pytest.raises(SomaError, match="sent together with paid"):
                await move("bill", "b", "void")
            await move("bill", "c", "paid")
            for entity, state in (("c", "sent"), ("e", "packed"), ("e", "new"), ("f", "packed")):
                assert not await move("parcel", entity, state)
            with pytest.raises(SomaError, match="new -> packed once"):
                await move("parcel", "e", "packed")
            assert await move("parcel", "f", "loading") == [warning]
            assert await depot.validate() == {"rule": "validated"}

    trio.run(main)


@pytest.mark.slow
@pytest.mark.usefixtures("with_manifest")
@pytest.mark.parametrize(
    ("step", "rule"),
    [
        ("convert weights(kg: Int) { kg * 1000 }", "light"),
        ("convert state parcel { packed -> sent }", "sent together with paid"),
    ],
)
def test_migrations_obey_the_manifest(backend, step, rule):
    async def pack(source, parcel):
        async with backend.deploy(source) as depot:
            await depot("pack", parcel)

    trio.run(pack, DEPOT, "a")
    with pytest.raises(ExceptionGroup) as raised:
        trio.run(pack, DEPOT.replace("// migration", f"migrate 1 {{ {step} }}"), "b")
    assert raised.group_contains(SomaError, match=f'leaves rule "{rule}" violated')
    trio.run(pack, DEPOT, "b")
