"""The `tenant` declaration: what it enforces, what that costs, and its diagnostics."""

import re

import pytest
import trio

from somac.formatter import format_text
from somac.frontend.text_edits import apply_edits
from somac.load import load_text
from somac.plan.program_plans import plans_of
from somac.reports.query_plans import plans_text
from somart import SomaError
from somart.core.context.call_context import PYTHON, SYSTEM, Identity, call_scope
from somart.core.rules.references import Referrers
from somart.postgres.store.statements.reader import StatementReader
from tests.runtime.policies.policy_diagnostics import reported
from tests.runtime.rules.rule_backends import BACKENDS

BY_MEMBERSHIP = "members[(org, caller.user)]?.role"
BY_CLAIM = "if caller.claims.org == org { caller.claims.role }"
PROGRAM = """
cell type Claims { org: Int?, role: String? }
cell type Member { role: String, active: Bool }
cell type Note { id: Int, org: Int, code: String, parent: Int? }
cell type Link { note: Int }
cell type Pin { org: Int, link: Link?, code: String?, payer: Int? }
cell A [public] {
    SCALE()
    memory {
        orgs: Map<Int, String> [persistent]
        members: Map<(Int, String), Member> [persistent, tenant(_key[0])]
        notes: Map<Int, Note> [persistent, tenant(org), unique(code, global),
            references(parent -> notes)]
        pins: Map<Int, Pin> [
            persistent, tenant(org), references(link.note -> notes, cascade),
            references(code -> notes.code), references(payer -> orgs),
        ]
        stars: Map<(Int, Int), Bool> [persistent, tenant(_key[0]), references(_key[1] -> notes)]
        covers: Map<Int, Int> [persistent, tenant(_value), references(_key -> notes)]
        log: List<Pin> [persistent, tenant(org)]
    }
    tenant org in orgs { ROLE }
    policy "fixed" [write] for name in orgs { false }
    policy "assigned" [write] for member in members { false }

    on fill() {
        for org in [1, 2] { orgs.set(org, "a") }
        members.set((1, "ann"), { role: "admin", active: true })
        members.set((3, "eve"), { role: "admin", active: true })
        for id in range(1, 41) { note(id, if id == 1 { 1 } else { 2 }, ()) }
    }
    on note(id: Int, org: Int, parent: Int?) { notes.set(id, { id, org, code: "c{id}", parent }) }
    on pin(id: Int, row: Pin) { pins.set(id, row) }
    on star(org: Int, id: Int) { stars.set((org, id), true) }
    on cover(org: Int, id: Int) { covers.set(id, org) }
    on record(org: Int) { log.append({ org }) }
    on recreate(id: Int, new_id: Int, org: Int) {
        notes.delete(id)
        notes.set(new_id, { id: new_id, org, code: "c{id}", parent: () })
    }
    on page(org: Int) { notes.values |> filter(n => n.org == org) |> take(5) |> map(n => n.id) }
    on everything() [scan] { notes.values |> take(5) |> map(n => n.id) }
}
"""
ANN = Identity("ann", claims={"org": 1, "role": "admin"})
OUTSIDERS = Identity("eve", claims={"org": 3, "role": "admin"}), Identity("bob"), Identity()
on_a_node = pytest.mark.parametrize("backend", ["node"], indirect=True)


def source(role=BY_MEMBERSHIP):
    return PROGRAM.replace("ROLE", role)


def checkable(role=BY_MEMBERSHIP):
    return source(role).replace("SCALE()", "")


def without_tenant(text):
    return re.sub(r", tenant\(.*?\)|, global|\n +(tenant|policy) .*", "", text)


async def call(version, caller, name, *args):
    """Return the result of a handler, and the number of rows that it has read."""
    app = version.app
    with call_scope("A", name, PYTHON, caller) as context:
        return await app.run(app.A, True, getattr(app.A, name), [*args]), context.rows_read


async def rejection(version, name, *args, caller=SYSTEM):
    try:
        await version.app.invoke("A", name, [*args], caller=caller)
    except SomaError as error:
        return error.status, error.client_message
    return None


@on_a_node
@pytest.mark.parametrize(
    "role",
    [
        BY_MEMBERSHIP,
        BY_CLAIM,
        "caller.claims.org == org",
        "members[(org, caller.user)]?.active",
        "let is_member = members.has((org, caller.user))\n is_member",
        '(members[(org, caller.user)] ?? fail(404, "no member")).role',
        'if !members.has((org, caller.user)) { return () }\n return "member"',
    ],
)
def test_only_members_use_the_rows_of_a_tenant(backend, role):
    async def scenario():
        async with backend.deploy(source(role)) as version:
            assert not await rejection(version, "fill")
            visible, rows_read = await call(version, ANN, "everything")
            assert visible == [1]
            assert "claims" not in role or rows_read < 5
            for caller in OUTSIDERS:
                assert (await call(version, caller, "everything"))[0] == []
                assert (await rejection(version, "record", 1, caller=caller))[0] == 403
            assert not await rejection(version, "star", 1, 1, caller=ANN)
            assert (await rejection(version, "note", 50, 2, None, caller=ANN))[0] == 403

    assert reported(checkable(role)) == []
    trio.run(scenario)


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["postgres"], indirect=True)
@pytest.mark.parametrize("role", [BY_MEMBERSHIP, BY_CLAIM])
def test_a_page_is_one_statement(backend, role, monkeypatch):
    runs, confirm = [], StatementReader.confirm
    monkeypatch.setattr(StatementReader, "confirm", lambda *args: runs.append(confirm(*args)))

    async def scenario():
        async with backend.deploy(source(role)) as version:
            assert not await rejection(version, "fill")
            runs.clear()
            assert (await call(version, ANN, "page", 1))[0] == [1]
            assert runs

    trio.run(scenario)


@pytest.mark.parametrize("backend", BACKENDS[:3], indirect=True)
def test_even_the_system_keeps_rows_and_references_in_their_tenant(backend):
    def references(note):
        yield "note", 50, 1, note
        yield "pin", 1, {"org": 1, "link": {"note": note}}
        yield "pin", 2, {"org": 1, "code": f"c{note}"}
        yield "pin", 3, {"org": 1, "payer": note}
        yield "star", 1, note
        yield "cover", 1, note

    async def scenario():
        async with backend.deploy(source()) as version:
            assert not await rejection(version, "fill")
            missing = await rejection(version, "star", 1, 999)
            assert missing[0] == 409
            for foreign, own in zip(references(2), references(1), strict=True):
                assert await rejection(version, *foreign) == missing, foreign
                assert not await rejection(version, *own), own
            moved = 409, "the request moves an item to another tenant"
            assert await rejection(version, "note", 3, 1, None) == moved
            assert await rejection(version, "recreate", 3, 3, 1) == moved
            assert not await rejection(version, "pin", 4, {"org": 2, "code": "c3"})
            assert await rejection(version, "recreate", 3, 60, 1) == missing

    trio.run(scenario)


@on_a_node
def test_writing_a_parent_looks_for_no_children(backend, monkeypatch):
    text = source().replace("references(code -> notes.code),", "")
    assert reported(text.replace("SCALE()", "").replace("Int?) {", "Int?) [bounded] {")) == []

    async def scenario():
        async with backend.deploy(text) as it:
            monkeypatch.delattr(Referrers, "page")
            assert not await rejection(it, "fill")
            assert not await rejection(it, "note", 3, 2, 2)

    trio.run(scenario)


@on_a_node
def test_an_earlier_reference_across_tenants_is_reported_and_can_be_repaired(backend):
    crossing = {"org": 1, "link": {"note": 2}}

    async def scenario():
        async with backend.deploy(without_tenant(source())) as version:
            assert not await rejection(version, "fill")
            assert not await rejection(version, "pin", 1, crossing)
        async with backend.deploy(source()) as version:
            await version.validate()
            states = {rule["title"]: rule["state"] for rule in version.app.rules.summaries()}
            violated = [title for title, state in states.items() if state != "holds"]
            assert violated == ["reference pins.link.note -> notes within one tenant"]
            assert await rejection(version, "pin", 2, crossing)
            assert not await rejection(version, "note", 2, 2, 3)
            assert not await rejection(version, "pin", 1, crossing | {"payer": 1})
            assert not await rejection(version, "pin", 1, {"org": 1})

    trio.run(scenario)


def test_the_declaration_needs_no_further_index():
    def indexes(text):
        plans = plans_of(load_text(text, "a.cell").program)
        return {(read.member.name, str(index)) for read, index in plans.referring.items()}

    assert indexes(checkable()) == indexes(without_tenant(checkable()))


def test_plans_show_no_generated_name():
    for role in (BY_MEMBERSHIP, BY_CLAIM):
        text = plans_text(load_text(checkable(role), "a.cell").program)
        assert not re.search(r"_tenant_|_own_|_target_|_policy_0", text), text


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("org in orgs", "org in org", "has no slot 'org'"),
        ("org in orgs", "org in stars", "not a Map with single keys"),
        ("org in orgs", "notes in orgs", "already in use"),
        ("on fill", "tenant id in notes { true }\n on fill", "already has the tenant 'orgs'"),
        ("?.role }", " }", "but this is Member?"),
        ("?.role }", "?.rol }", "rol"),
        ("(org, caller.user)", '(org, "ann")', "does not depend on `caller`"),
        ("(org, caller.user)", "(1, caller.user)", "does not depend on `org`"),
        ("(org, caller.user)", "(org + next_id(), caller.user)", "may only read"),
        ("members[(org", "member[(org", "member"),
        ("tenant(org), unique", "tenant(orgg), unique", "has no field 'orgg'"),
        ("tenant(org), unique", "tenant(parent), unique", "`parent` is Int?, but the keys"),
        ("tenant(org), unique", "tenant, unique", "names no field"),
        ("tenant(org), unique", "tenant(org, custom), unique", "unknown option"),
        ("tenant(org), unique", "tenant(org, custom_policies), unique", "has no policy"),
        ("tenant(org), unique", "tenant(org), public, unique", "also `public`"),
        ("tenant(org), unique", "tenant(org), tenant(id), unique", "twice"),
        ("tenant(_key[0])]", "tenant(_key[2])]", "its keys have no"),
        ("String> [persistent]", "String> [persistent, no_tenant]", "are the tenants"),
        ('"fixed" [write]', '"fixed" [insert, update]', "every member could write 'orgs'"),
        ('"assigned" [write]', '"assigned" [read]', "every member could write 'members'"),
    ],
)
def test_a_mistake_is_reported_once_and_without_generated_names(old, new, message):
    [error] = reported(checkable().replace(old, new))
    assert message in error.message
    assert error.span.text
    assert "_tenant_" not in f"{error.message} {error.fix}"


@pytest.mark.parametrize(
    ("slot", "code", "fixed"),
    [
        ("Map<Int, Pin> [persistent]", "W127", "tenant(org)"),
        ("Map<Int, Int> [persistent, references(_key -> orgs)]", "W127", "tenant(_key)"),
    ],
)
def test_a_slot_that_omits_its_tenant_field_gets_a_fix(slot, code, fixed):
    text = checkable().replace("log:", f"more: {slot}\n log:")
    [warning] = reported(text)
    assert (warning.code, warning.edits[0].text) == (code, f", {fixed}")
    assert reported(apply_edits(text, warning.edits)) == []


def test_a_cascade_from_outside_the_tenant_can_be_accepted():
    text = checkable().replace("tenant(org), unique", "no_tenant, public, unique")
    [error] = reported(text)
    assert (error.code, error.edits) == ("W124", ())
    end = error.span.end - 1
    assert reported(f"{text[:end]}, except_cascade{text[end:]}") == []


def test_tenant_stays_a_name_and_protects_nothing_without_a_declaration():
    [warning] = reported("""cell type Row { tenant: Int }
        cell A {
            memory { rows: Map<Int, Row> [tenant(tenant)] }
            on tenant(all: List<Int>) { for tenant in all { rows.set(tenant, { tenant }) } }
        }""")
    assert "the program declares no tenant" in warning.message


def test_the_formatter_knows_the_declaration():
    text = format_text(
        "cell A{memory{m:Map<K,V>[tenant( _key [0] )]}\ntenant  o  in  m{ f(o)}}"
    ).text
    assert "[tenant(_key[0])]" in text
    assert "    tenant o in m { f(o) }\n" in text


def test_proofs_assume_the_rules_of_a_tenant_and_reports_omit_them(soma_on, tmp_path):
    (tmp_path / "soma.toml").write_text('[package]\nname = "a"\n')
    text = """cell type Claims { org: Int }
        cell type Pin { org: Int, note: Int }
        cell A [user] {
            memory {
                orgs: Map<Int, Int> [persistent]
                notes: Map<Int, Int> [persistent, tenant(_value)]
                pins: Map<Int, Pin> [persistent, tenant(org), references(note -> notes)]
                audits: Map<Int, Bool> [persistent, public]
            }
            tenant org in orgs { caller.claims.org == org }
            policy "fixed" [write] for seats in orgs { false }
            rule "audits pass" [proved] for passed in audits { passed }
            on note(id: Int, org: Int) [PUT "/notes"] { notes.set(id, org) }
            on pin(id: Int, row: Pin) [PUT "/pins"] { pins.set(id, row) }
            on audit(id: Int) [PUT "/audits", role(admin), bypass_policies] {
                let row = pins[id] ?? fail(404, "no pin")
                audits.set(id, notes[row.note] == row.org)
            }
        }"""
    report = soma_on(text, "verify").check().out
    assert "audits pass (proved)" in report
    assert not re.search(r"within one tenant|pins\.org|notes\._value", report)
