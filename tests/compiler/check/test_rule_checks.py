"""Which rules a commit can check cheaply, and what `soma check` says about the others."""

import pytest

from somac.analyses.rule_checks import CommitCheck, commit_check
from somac.check import check
from somac.frontend import nodes as n
from somac.frontend.program import sections
from somac.frontend.text_edits import apply_edits
from somac.load import load_text
from somac.manifest import Manifest

SHOP = """cell type Hold { quota: Int, seats: Int, weight: Float, code: String, other: Int? }
cell type Quota { id: Int, taken: Int, open: Bool, load: Float, tag: Int? }
cell Shop {
    memory {
        quotas: Map<Int, Quota>
        holds: Map<Int, Hold> [unique(code)]
        seats: Map<(Int, Int), Bool>
        tokens: Map<String, Int> [ttl(1h)]
        users: Map<UUID, Int>
        names: Map<UUID, String>
    }
    rule "r" RULE
    on hold(id: Int, hold: Hold) [PUT "/holds/{id}"] { holds.set(id, hold) }
}"""
HELD = "holds.values |> filter(h => h.quota == q.id)"
SUM = f'({HELD} |> sum_by("seats"))'
COSTLY = f"for q in quotas {{ {SUM} <= 9 }}"
IMPOSSIBLE = "for q in quotas { q.taken < now_ms() }"


def outcome(rule, source=SHOP):
    program = load_text(source.replace("RULE", rule)).program
    cell = next(cell for cell in program.all_cells if cell.name == "Shop")
    (written,) = (rule for rule in sections(cell, n.DataRule) if rule.name == "r")
    return commit_check(program, written), list(check(program, Manifest()))


@pytest.mark.parametrize(
    "rule",
    [
        f"for q in quotas {{ q.taken == {SUM} }}",
        "for (id, q) in quotas { q.taken == (seats.keys |> count(k => k[0] == id)) }",
        'sum_by(holds.values, "seats") == sum_by(quotas.values, "taken")',
        "for h in holds { quotas[h.quota]?.open == true }",
        "for h in holds, (id, q) in quotas where h.other == id { q.open }",
        "for a in holds, b in holds where a.code == b.code { a.seats == b.seats }",
        "for (id, name) in names { users.has(id) }",
        "for n in tokens { n > 0 }",
        "holds.len <= 100",
    ],
)
def test_a_cheap_rule_needs_no_annotation(rule):
    assert outcome(rule) == (CommitCheck.CHEAP, [])


@pytest.mark.parametrize(
    ("rule", "reason"),
    [
        (COSTLY, "all rows of 'holds' with the same `quota`"),
        (f"for q in quotas where q.open {{ q.taken == {SUM} }}", "begins to apply"),
        (f'for q in quotas {{ q.load == ({HELD} |> sum_by("weight")) }}', "Floats"),
        (f"for q in quotas {{ 1 == ({HELD} |> sum_by(h => q.taken)) }}", "from outside"),
        (f"for q in quotas {{ let s = {SUM}  s == q.taken && s < 9 }}", "all rows of 'holds'"),
        ("for a in holds { a.seats == (holds.values |> count(b => b.quota == a.quota)) }", "group"),
        ("for q in quotas { q.taken == (holds.values |> count(h => h.other == q.tag)) }", "!= ()"),
        ("for a in holds, b in holds where a.seats < b.seats { a.quota > 0 }", "all rows"),
        ("for h in holds { h.seats <= (quotas[0]?.taken ?? 9) }", "every row of 'holds'"),
        ("for old -> new in quotas { len(holds.values) > 0 }", "all rows of 'holds'"),
    ],
)
def test_a_costly_rule_is_an_error_that_names_the_choices(rule, reason):
    _, (found,) = outcome(rule)
    assert (found.code, found.edits) == ("E571", ())
    assert reason in found.message
    assert all(f"`[{word}]`" in found.fix for word in ("scan", "proved", "unchecked"))


@pytest.mark.parametrize(
    ("rule", "expected", "codes"),
    [
        (f"[scan] {COSTLY}", CommitCheck.SCAN, []),
        (f"[proved] {COSTLY}", CommitCheck.BY_PROOF, []),
        (f"[proved, scan] {COSTLY}", CommitCheck.SCAN, []),
        (f"[unchecked] {COSTLY}", CommitCheck.NONE, []),
        (f"[enforced, proved] {COSTLY}", CommitCheck.SCAN, ["E571"]),
        (f"[enforced, unchecked] {COSTLY}", CommitCheck.NONE, ["E572"]),
        ("[proved] for q in quotas { q.taken >= 0 }", CommitCheck.CHEAP, []),
        ("(qoutas.get(_id) ?? 0) >= 0", CommitCheck.NONE, ["E201"]),
        ("nothing(_id)", CommitCheck.NONE, ["E202"]),
        (IMPOSSIBLE, CommitCheck.NONE, ["E114"]),
        (f"[scan] {IMPOSSIBLE}", CommitCheck.NONE, ["E114"]),
        (f"[proved] {IMPOSSIBLE}", CommitCheck.BY_PROOF, []),
        ("for h in holds { tokens.has(h.code) }", CommitCheck.NONE, ["E116"]),
    ],
)
def test_annotations_choose_what_happens_without_a_cheap_check(rule, expected, codes):
    kind, found = outcome(rule)
    assert (kind, [one.code for one in found]) == (expected, codes)


def test_the_fix_of_an_enforced_rule_accepts_its_cost():
    _, (found,) = outcome(f"[enforced] {COSTLY}")
    fixed = apply_edits(SHOP.replace("RULE", f"[enforced] {COSTLY}"), found.edits)
    assert fixed == SHOP.replace("RULE", f"[enforced, scan] {COSTLY}")


def test_a_bounded_handler_may_write_under_a_sum_but_not_under_a_scan():
    bounded = SHOP.replace('{id}"]', '{id}", bounded]')
    assert outcome(f"for q in quotas {{ q.taken == {SUM} }}", bounded)[1] == []
    assert outcome(f"[proved] {COSTLY}", bounded)[1] == []
    assert "bounded" in outcome(f"[scan] {COSTLY}", bounded)[1][0].message


ORDERS = """cell type Order { id: Int, currency: String, note: String }
cell type Line { order: Int, currency: String }
cell type Note { note: String }
cell Shop {
    memory { orders: Map<Int, Order>  lines: Map<Int, Line> [references(order -> orders)] }
    rule "r" RULE
    on edit(id: Int, given: Order, patch: Note) [PUT "/orders/{id}"] { WRITE }
    on _order(id: Int) -> Order { orders[id] ?? fail(404, "no order") }
    on _save(order: Order) { orders.set(order.id, order) }
    on touch(id: Int) { _save(_order(id)) }
}"""
SAME_CURRENCY = "for l in lines { orders[l.order]?.currency == l.currency }"


def outcome_of_write(write, rule=SAME_CURRENCY, source=ORDERS):
    kind, diagnostics = outcome(rule, source.replace("WRITE", write))
    return kind, [diagnostic for diagnostic in diagnostics if diagnostic.code.startswith("E")]


@pytest.mark.parametrize(
    "write",
    [
        "orders.set(next_id(), given)",
        "_save({ ...given, id: next_id() })  _save({ ...(_order(id)), note: given.note })",
        'require !orders.has(id) else 409 "exists"  orders.set(id, given)',
        "let old = orders[id]  if old != () { return 1 }  _save(given)  2",
        "let order = { ...given, id }  if !orders.has(id) { orders.set(order.id, order) }",
        "if orders[id] == () { orders.set(id, given) }",
        "orders.set(id, { ...(orders[id] ?? given), note: given.note })",
        "orders.set(id, { ...given, currency: orders[id]?.currency ?? given.currency })",
        "orders.set(id, { ...(_order(id)), ...patch })",
        "let order = _order(id)  order = { ...order, note: given.note }  _save(order)",
        'for o in orders.values |> filter(o => o.note == "") { _save({ ...o, note: "a" }) }',
        "orders.delete(id)",
        "let f = o => o  print(f(given))  _save(f(_order(id)))",
        "let r = { old: _order(id), given }  _save(r.old)",
        'orders.set(id, { ...(_order(id)), ...without(given, "currency") })',
        "orders.set(id, { ..._order(id), ...{ note: given.note } })",
        "let all = orders.values  orders.set(id, { ...all[0], note: given.note })",
    ],
)
def test_a_write_that_keeps_the_field_of_a_parent_is_cheap(write):
    assert outcome_of_write(write) == (CommitCheck.CHEAP, [])


@pytest.mark.parametrize(
    ("write", "site"),
    [
        ("orders.set(id, given)", "edit"),
        ("orders.set(id, { ...(_order(id)), currency: given.note })", "edit"),
        ("orders.set(id, { ...(_order(id)), currency: _order(id).note })", "edit"),
        ("orders.set(id, { ...(_order(id)), ...given })", "edit"),
        ("if orders.has(id) { orders.set(id, given) }", "edit"),
        ("if !orders.has(id + 1) { orders.set(id, given) }", "edit"),
        (
            "let order = _order(id)  order = { ...order, currency: given.note }  _save(order)",
            "_save",
        ),
        ("_save(_order(id))  _save(given)", "_save"),
        ("let f = o => o  print(f(_order(id)))  _save(f(given))", "_save"),
        ("let r = { old: _order(id), given }  _save(r.given)", "_save"),
    ],
)
def test_a_write_that_changes_the_field_of_a_parent_is_costly(write, site):
    _, (error,) = outcome_of_write(write)
    assert error.code == "E571"
    assert f"in Shop.{site} can change `currency` of a row" in error.message
    assert all(f"`[{word}]`" in error.fix for word in ("scan", "proved", "unchecked"))


def test_a_changing_parent_needs_an_annotation_only_if_it_has_many_children():
    write = "orders.set(id, given)"
    assert outcome_of_write(write, f"[scan] {SAME_CURRENCY}") == (CommitCheck.SCAN, [])
    assert outcome_of_write(write, f"[proved] {SAME_CURRENCY}") == (CommitCheck.BY_PROOF, [])
    first_line = 'lines[0] == () || orders[lines[0]?.order ?? 0]?.currency != ""'
    assert outcome_of_write(write, first_line) == (CommitCheck.CHEAP, [])
    one_line = ORDERS.replace("[references", "[unique(order), references")
    assert outcome_of_write(write, source=one_line) == (CommitCheck.CHEAP, [])
