"""E650: a record that may replace a stored row has all of its fields."""

import pytest

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.manifest import Manifest
from tests.support.programs import load_program

PROGRAM = """cell type Row { name: String, note: String?, level: Int = 0 }
cell type Draft { name: String }
cell type Home { owner: Row }
cell A {
    memory {
        counters: Map<String, Int>  homes: Map<String, Home>
        rows: Map<String, Row>  owners: Map<String, String>  numbered: Map<Int, Row>
        pairs: Map<(Int, String), Row>  log: Map<String, Row> [immutable]
    }
    on h(k: String, name: String, draft: Draft, whole: Row, patch: Patch<Row>) [POST "/", embed] {
        %s
    }
    on _save(k: String, row: Row) { rows.set(k, row) }
    on _name(k: String) -> String [outside] { k }
    on _name_done(k: String, name: String) { rows.set(k, { name }) }
    on _made(name: String) -> Row { { name } }
    on _unused(k: String) { require !rows.has(k) else 409 "taken" }
    on _free(k: String) -> String {
        for n in range(1, 9) { if !rows.has("{k}{n}") { return "{k}{n}" } }
        fail(409, "taken")
    }
    on _exists(k: String) -> Bool { rows.has(k) }
    on _stored(k: String) -> Row { rows[k] ?? fail(404, "none") }
}"""


def errors_of(statements):
    program = load_program(PROGRAM % statements.replace("; ", "\n"))
    return [d for d in check(program, Manifest(), warns=False) if d.severity is Severity.ERROR]


@pytest.mark.parametrize(
    "statements",
    [
        "rows.set(k, { name })",
        "rows.set(k, Row { name })",
        "let row = { name }; rows.set(k, row)",
        "let row: Row = { name }; rows.set(k, row)",
        "let box = { row: { name } }; rows.set(k, box.row)",
        "let make = x => { name: x }; rows.set(k, make(name))",
        "rows.set(k, _made(name))",
        "_save(k, { name })",
        "later _save(k, { name })",
        "later _name(k)",
        "rows.delete(name); rows.set(k, { name })",
        "rows.set(k, draft)",
        "rows.set(k, { ...draft, level: 1 })",
        "rows.set(k, { level: 1, ...draft })",
        "rows.set(k, { name, note: _stored(k).note })",
        "for row in [{ name }] { rows.set(k, row) }",
        "for row in [draft] |> map(d => { name: d.name }) { rows.set(row.name, row) }",
        'rows.set(k, if name == "" { whole } else { { name } })',
        'require rows.has(k) else 404 "none"; rows.set(k, { name })',
        "if rows.has(k) { rows.set(k, { name }) }",
        "let old = _stored(k); rows.set(k, { name: old.name + name })",
        'require !rows.has(name) && rows.has(k) else 409 "no"; rows.set(k, { name })',
        'require !owners.has(k) else 409 "locked"; rows.set(k, { name })',
        'if name == "" { _unused(k) }; rows.set(k, { name })',
        'rows.set(if name == "" { k } else { "{next_id()}" }, { name })',
        'rows.set("{today()}", { name })',
        'rows.set(format_time(now_ms(), "UTC", "%Y-%m"), { name })',
        "for x in rows.values |> filter(r => r.level < now_ms()) { rows.set(x.name, { name }) }",
        'require !any(rows.values, r => r.name == name) else 409 "no"; rows.set(k, { name })',
        "for x in [k] |> filter(x => rows.has(x)) { rows.set(x, { name }) }",
        'homes.set(k, { ...(homes[k] ?? fail(404, "none")), owner: { name } })',
    ],
)
def test_a_record_that_may_replace_a_row_is_rejected(statements):
    assert [d.code for d in errors_of(statements)] == ["E650"]


@pytest.mark.parametrize(
    "statements",
    [
        "rows.set(k, { name, note: (), level: 0 })",
        "rows.set(k, whole)",
        "rows.set(k, { ..._stored(k), name })",
        "rows.set(k, { ..._stored(k), ...draft })",
        "rows.set(k, { ..._stored(k), ...patch })",
        "let row = _stored(k); row = { ...row, name }; rows.set(k, row)",
        "let row = rows[k] ?? { name }; rows.set(k, { ...row, level: 1 })",
        "rows.set(k, { ...(rows[k] ?? _made(name)), name })",
        "for row in rows.values { rows.set(row.name, { ...row, level: 1 }) }",
        "log.set(k, { name })",
        "rows.delete(k); rows.set(k, { name })",
        "for n in [1, 2] { pairs.delete((n, k)) }; pairs.set((1, k), { name })",
        "numbered.set(next_id(), { name })",
        "numbered.set(len(numbered.keys) + 1, { name })",
        "numbered.set(now_ms(), { name })",
        "let n = counters[k] ?? 1; counters.set(k, n + 1); numbered.set(n, { name })",
        "counters.set(k, (counters[k] ?? 0) + 1); numbered.set(counters[k] ?? 0, { name })",
        "let n = numbered.len; for x in [k] { n += 1; numbered.set(n, { name: x }) }",
        "for x in [k] |> filter(x => !rows.has(x)) { rows.set(x, { name }) }",
        'let slug = k; while rows.has(slug) { slug += "-" }; rows.set(slug, { name })',
        "rows.set(_free(k), { name })",
        'homes.set("{uuid()}", { owner: { name } })',
        "pairs.set((next_id(), k), { name })",
        '_save(sha256("{uuid()}"), { name }); _save(k, whole)',
        'later _name("r{next_id()}")',
        'later _save("r{next_id()}", { name })',
        'require !rows.has(k) else 409 "taken"; rows.set(k, { name })',
        'require rows[k] == () && name != "" else 409 "taken"; _save(k, draft)',
        "_unused(k); rows.set(k, { name })",
        "if !_exists(k) { rows.set(k, { name }) }",
        'if rows.has(k) || name == "" { return () }; rows.set(k, { name })',
        'if rows.has(k) { fail(409, "taken") }; rows.set(k, { name })',
        "match rows[k] { () -> rows.set(k, { name }), old -> rows.set(k, { ...old, name }) }",
        "for x in [k, name] { if rows.has(x) { continue }; rows.set(x, { name }) }",
        'require !any(rows.values, r => r.name == name) else 409 "no"; rows.set(name, { name })',
        'if rows.len == 0 { rows.set("first", { name }) }',
        'require !owners.has(k) else 409 "taken"; owners.set(k, name); rows.set(k, { name })',
    ],
)
def test_a_whole_record_or_a_new_key_is_accepted(statements):
    assert errors_of(statements) == []


def test_the_error_is_at_the_record_and_names_the_fields_and_both_ways_out():
    (error,) = errors_of("_save(k, { name })")
    assert error.span.text == "{ name }"
    assert error.message.endswith("a row of 'rows', and then erases its `note`, `level`")
    assert error.fix.index("...old") < error.fix.index("`note: (), level: 0`")


@pytest.mark.parametrize(("key", "codes"), [('"ann"', []), ("k", ["E650"])])
def test_a_script_may_seed_a_constant_row(key, codes):
    text = """cell type Row { name: String, note: String? }
    cell A {
        memory { rows: Map<String, Row> }
        on run(k: String) { rows.set(KEY, { name: "Ann" }) }
    }"""
    diagnostics = check(load_program(text.replace("KEY", key)), Manifest(), warns=False)
    assert [d.code for d in diagnostics] == codes
