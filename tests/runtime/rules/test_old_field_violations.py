"""A row that predates a field's constraint stays usable, and only new violations are rejected."""

import json
from pathlib import Path

import pytest
import trio

from somac.cli.commands import invoke
from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.prover import prove
from somart import SomaError
from somart.core.errors import error_status
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.migrations.runner import run_pending
from tests.runtime.rules.rule_backends import BACKENDS
from tests.runtime.schema.schema_programs import started

PROGRAM = """
cell type Pay { variants { Cash, Card { last4: String <<max_length(4)>> } } }
cell type Line { label: String <<pattern("^[a-z]+$")>>, done: Bool = false }
cell type Owner { mail: String <<email>>, name: String }
cell type Bill {
    title: String <<max_length(10)>>, cents: Int <<gt(0)>>, note: String? <<min_length(2)>>,
    owner: Owner, lines: List<Line>, tags: List<String> <<max_length(1)>>,
    shares: Map<String, Int <<ge(0)>> >, pay: Pay, archived: Bool = false
}
cell Shop {
    memory {
        bills: Map<Int, Bill> [persistent]
        counts: Map<String, Int <<ge(0)>> > [persistent]
        seen: Map<Int, String> [persistent]
        log: List<Bill> [persistent]
    }
    SCALE(bills)
    on fill(title: String, n: Int, text: String) {
        bills.set(1, {
            title, cents: n, note: text, owner: { mail: text, name: "a" }, tags: ["a", "b"],
            lines: [{ label: text }, { label: "ok" }], shares: { ann: n },
            pay: Card { last4: title }
        })
        counts.set("a", n)
    }
    on _bill() -> Bill { bills[1] ?? fail(404, "no bill") }
    on _save(bill: Bill) { bills.set(1, bill) }
    on _titled(title: String) -> Bill { { ..._bill(), title: title + "" } }
    on show() -> List<Bill> { bills.values |> take(5) }
    on spread() { bills.set(1, { ..._bill(), archived: true }) }
    on assign() { let b: Bill = _bill()  b = { ...b, archived: false }  _save(b) }
    on literal() {
        let b = _bill()
        let pay = match b.pay { Card { last4: last4 } -> Card { last4: last4 }  Cash -> Cash }
        _save(Bill {
            title: b.title, cents: b.cents, note: b.note, owner: { mail: b.owner.mail, name: "b" },
            lines: b.lines, tags: b.tags, shares: b.shares, pay: pay, archived: true
        })
    }
    on reorder() {
        let b = _bill()
        bills.set(1, { ...b, lines: b.lines |> reverse() |> map(x => { ...x, done: true }) })
    }
    on patch(change: Patch<Bill>) { bills.set(1, { ..._bill(), ...change }) }
    on recount(n: Int) { counts.set("a", (counts["a"] ?? 0) + n) }
    on retitle(title: String) { _save({ ..._bill(), title }) }
    on through_result(title: String) { bills.set(1, _titled(title)) }
    on copy() { bills.set(2, _bill()) }
    on insert() { bills.set(next_id() + 5, _bill()) }
    on append() { log.append(_bill()) }
    on repeat_line() { let b = _bill()  bills.set(1, { ...b, lines: b.lines + b.lines }) }
    on move_share() { let b = _bill()  bills.set(1, { ...b, shares: { bob: b.cents } }) }
    on mistype(value: Any) { bills.set(1, { ..._bill(), archived: value }) }
    on drop() { bills.delete(1) }
    on enqueue() { later _note(10, _bill()) }
    on _note(id: Int, bill: Bill) { seen.set(id, _same({ ...bill, cents: bill.cents }).title) }
    on _same(bill: Bill) -> Bill { bill }
    on notes() { seen.keys |> take(5) }
    workflow flow(id: Int) {
        step reading: let bill = _bill()
        step noting: _note(id, bill)
    }
}"""
LONG = "Dinner at the station"


def loose(source):
    return "".join(part.rpartition(">>")[2] for part in source.split("<<")).replace(" >", ">")


def tight(source):
    return source.replace("<<", "[").replace(">> >", "]>").replace(">>", "]")


async def rejection(shop, handler, *args):
    with pytest.raises(SomaError) as raised:
        await shop(handler, *args)
    return error_status(raised.value), raised.value.public_message


@pytest.mark.slow
@pytest.mark.parametrize("backend", BACKENDS[:3], indirect=True)
def test_a_write_is_judged_by_what_it_changes(backend):
    async def test():
        async with backend.deploy(loose(PROGRAM)) as shop:
            await shop("fill", LONG, -5, "X")
        async with backend.deploy(tight(PROGRAM)) as shop:
            await shop.validate()
            for handler in ("spread", "assign", "literal", "reorder"):
                await shop(handler)
            await shop("patch", {"owner": {"name": "c"}})
            await shop("recount", 0)
            [bill] = await shop("show")
            assert (bill["title"], bill["archived"], bill["owner"]["name"]) == (LONG, True, "c")
            for call, field in [
                (("retitle", LONG + "!"), "title"),
                (("through_result", LONG + "!"), "title"),
                (("recount", 1), "'counts'"),
                (("copy",), "owner.mail"),
                (("insert",), "pay.last4"),
                (("append",), "note"),
                (("repeat_line",), "lines[3].label"),
                (("move_share",), "shares"),
            ]:
                status, message = await rejection(shop, *call)
                assert (status, field in message, "Dinner" in message) == (422, True, False)
            assert (await rejection(shop, "mistype", 3))[0] == 500
            await shop("retitle", "Dinner")
            assert (await rejection(shop, "retitle", LONG))[0] == 422

    trio.run(test)


@pytest.mark.slow
def test_jobs_and_workflows_keep_a_row_that_has_been_deleted_since(backend):
    async def test():
        async with backend.deploy(loose(PROGRAM)) as shop:
            await shop("fill", LONG, -5, "X")
        async with backend.deploy(tight(PROGRAM)) as shop:

            async def run_jobs_until(ids):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(JobDispatcher(shop.app, shop.log.append).run)
                    with trio.move_on_after(20):
                        while await shop("notes") != ids:  # noqa: ASYNC110
                            await trio.sleep(0.02)
                    nursery.cancel_scope.cancel()
                assert await shop("notes") == ids, shop.log

            await shop.validate()
            await shop("flow", 1)
            await run_jobs_until([1])
            await shop("enqueue")
            await shop("drop")
            await shop("recount", 5)
            for _ in range(2):
                await shop.validate()
            assert not any(constraint.is_suspect for constraint in shop.app.rules.constraints)
            await run_jobs_until([1, 10])

    trio.run(test)


PROVED = """cell type Account { n: Int <<ge(0)>>, seen: Bool }
cell Shop {
    memory {
        accounts: Map<String, Account> [persistent]
        totals: Map<String, Int> [persistent]
    }
    rule "positive" [proved, unchecked] (totals[_id] ?? 0) >= 0
    on put(id: String, n: Int) { accounts.set(id, { n, seen: false }) }
    on copy(id: String) { later _total(id, accounts[id] ?? fail(404, "none")) [in 1d] }
    on _total(id: String, account: Account) { totals.set(id, account.n) }
}"""


@pytest.mark.slow
def test_a_proof_does_not_apply_while_a_row_or_a_job_has_an_old_violation(backend):
    proof = prove(load_text(tight(PROVED)).program, Manifest())["positive"]

    async def state(shop):
        for _ in range(3):
            await shop.validate()
        return shop.states()["rule"]

    async def test():
        async with backend.deploy(loose(PROVED)) as shop:
            await shop("put", "a", -5)
        async with backend.deploy(tight(PROVED)) as shop:
            shop.app.rules.add_assumptions({proof.name: json.loads(proof.facts)})
            assert await state(shop) == "unproved"
            await shop("copy", "a")
            await shop("put", "a", 5)
            assert await state(shop) == "unproved"
            assert "jobs" in shop.log[-1]

    trio.run(test)


# --- migrations -----------------------------------------------------------------------------------

FIRST = """cell type Bill { title: String <<max_length(10)>>, note: String? }
cell Shop {
    memory { bills: Map<Int, Bill> [persistent]  log: List<Bill> [persistent] }
    on fill(title: String) { bills.set(1, { title, note: "n" })  log.append({ title }) }
}"""
MIGRATED = """cell type Old { title: String [max_length(10)], note: String? }
cell type Name { text: String [max_length(10)] }
cell type Bill { %s, paid: Bool = false }
cell Shop {
    memory {
        bills: Map<Int, Bill> [persistent]
        log: List<Bill> [persistent]
        titles: Map<Int, String [max_length(10)]> [persistent]
    }
    migrate 1 {
        convert bills(b: Old) { %s }
        convert bills(b: Old) into titles { b.title }
        convert log(b: Old) { %s }
    }
    on _name(b: Old) -> Name { { text: b.title } }
    on show() { to_json([bills[1], titles[1], log.list]) }
    on pay() { bills.set(1, { ...(bills[1] ?? fail(404, "none")), paid: true }) }
}"""


def migrated(fields, conversion):
    return MIGRATED % (fields, conversion, conversion)


@pytest.mark.parametrize(
    ("fields", "conversion"),
    [
        ("heading: String [max_length(10)]", "Bill { heading: b.title }"),
        ("name: Name", "{ name: _name(b) }"),
    ],
)
def test_a_conversion_carries_a_violation_along(tmp_path, fields, conversion):
    with started(tmp_path, loose(FIRST)) as app:
        app.call("Shop", "fill", [LONG])
    with started(tmp_path, migrated(fields, conversion)) as app:
        app.call("Shop", "pay")
        assert app.call("Shop", "show").count(LONG) == 3
        assert sum("does not hold for 1 stored row" in line for line in app.warnings) == 3


def test_a_computed_violation_stops_a_migration(tmp_path):
    with started(tmp_path, loose(FIRST)) as app:
        app.call("Shop", "fill", [LONG])
    computed = migrated("title: String [max_length(10)]", '{ title: b.title + "!" }')
    with pytest.raises(SomaError, match=r"cannot convert .* title"), started(tmp_path, computed):
        pass


HELD = """cell type Old { title: String [max_length(10)], note: String? }
cell type Bill { heading: String [max_length(15)], note: String? }
cell Shop {
    memory { bills: Map<Int, Bill> [persistent]  log: List<Old> [persistent] }
    migrate 1 [hold] { convert bills(b: Old) { { heading: b.title, note: b.note } } %s }
    on annotate() { bills.set(1, { ...(bills[1] ?? fail(404, "none")), note: "seen" }) }
    on add(heading: String) { bills.set(2, { heading }) }
    on show() { bills[1] }
}"""


@pytest.mark.parametrize(
    "revert", ["", "revert bills(b: Bill) { { title: b.heading, note: b.note } }"]
)
def test_the_old_form_keeps_an_old_violation_but_takes_no_new_one(tmp_path, revert):
    with started(tmp_path, loose(FIRST)) as app:
        app.call("Shop", "fill", [LONG])
    with started(tmp_path, HELD % revert) as app:
        app.call("Shop", "annotate")
        with pytest.raises(SomaError, match="no exact old form"):
            app.call("Shop", "add", ["twelve chars"])
        trio.run(run_pending, app, [].append)
        assert app.call("Shop", "show") == {"heading": LONG, "note": "seen"}


@pytest.mark.slow
def test_a_dry_run_warns_of_rows_that_a_version_has_tolerated(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("soma.toml").write_text('[package]\nname = "shop"\n')

    def dry_run(source):
        Path("app.cell").write_text(source)
        code, output = invoke(["migrate", "--check", "data", "app.cell"]), capsys.readouterr().out
        assert "does not hold for the stored data" in output
        return code

    with started(tmp_path / "data", loose(FIRST)) as app:
        app.call("Shop", "fill", [LONG])
    assert dry_run(tight(FIRST)) == 1
    assert dry_run(migrated("name: Name", "{ name: _name(b) }")) == 0
    with started(tmp_path / "data", tight(FIRST)) as app:
        assert app.warnings
    assert dry_run(tight(FIRST)) == 0


@pytest.mark.slow
def test_a_loop_passes_on_the_old_rows_that_it_has_deleted(backend):
    program = """cell type Bill { title: String <<max_length(10)>> }
    cell Shop {
        memory { bills: Map<Int, Bill> [persistent]  sums: Map<Int, Int> [persistent] }
        on fill(title: String) { bills.set(1, { title }) }
        on begin() { later purge() [tries forever, pause 20ms..20ms] }
        on purge() {
            let old = bills.values
            each 1 id in [1] { bills.delete(id) }
            require sums.has(0) else "not yet"
            later report(old)
        }
        on report(gone: List<Bill>) { sums.set(1, len(gone)) }
        on release() { sums.set(0, 0) }
        on counts() { [bills.len, sums.len] }
    }"""

    async def wait_for(shop, counts):
        with trio.fail_after(20):
            while await shop("counts") != counts:  # noqa: ASYNC110
                await trio.sleep(0.02)

    async def test():
        async with backend.deploy(loose(program)) as shop:
            await shop("fill", LONG)
        async with backend.deploy(tight(program)) as shop, trio.open_nursery() as nursery:
            nursery.start_soon(JobDispatcher(shop.app, shop.log.append).run)
            await shop("begin")
            await wait_for(shop, [0, 0])
            for _ in range(2):
                await shop.validate()
            assert not any(constraint.is_suspect for constraint in shop.app.rules.constraints)
            await shop("release")
            await wait_for(shop, [0, 2])
            nursery.cancel_scope.cancel()

    trio.run(test)
