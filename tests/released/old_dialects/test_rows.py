"""Rows that programs of the older dialects have stored, once soma.toml confirms the upgrade."""

import re
from decimal import Decimal

import pytest
import trio

from somart import SomaError
from somart.core.migrations.runner import run_pending
from somart.core.operations.status.entity_view import describe_entity
from somart.core.schema.check import SchemaMismatch
from somart.core.values import Variant, debug
from tests.released.old_dialects.opening import CONFIRMATION, started
from tests.released.old_dialects.writers import ADDRESSES, MACHINE, PLAN, POINT, program, unpack
from tests.support.commands import call_soma

ALL_ROWS = "[s.len, s.keys, s.values]"
TEA = '{"title": "tea", "paid": true}'
DATED = "cell type Row { x: Date }"
NUMBERED = "cell type Row { x: Map<Int, Int> }"
PAID = Variant("Plan", "Paid")


def run(app, handler="run", *args):
    return trio.run(app.invoke, "A", handler, list(args))


def case(name, slot, body, result, types=""):
    return pytest.param(name, program(slot, body, types), result, id=name)


FITTING = [
    case("json-in-untyped-slot", "Map", '[s["a"], from_json(s["a"]).title]', [TEA, "tea"]),
    case("json-in-string-slot", "Map<String, String>", ALL_ROWS, [1, ["a"], [TEA]]),
    case("json-in-record-slot", "Map<String, P>", 's["a"]', {"x": 1}, POINT),
    case(
        "json-in-record-slot",
        "Map<String, P>",
        's["a"]',
        {"y": 1},
        "cell type P { y: Int [was x] }",
    ),
    case("int-in-float-slot", "Map<String, Float>", "s.values", [2.0]),
    case(
        "string-for-variant",
        "Map<String, Plan>",
        '[s.values, s["a"] == Paid]',
        [[PAID], True],
        PLAN,
    ),
    case("marked-record-in-untyped-slot", "Map", "s.values", [{"_type": "P", "x": 1}], POINT),
    case("marked-record", "Map<String, P>", ALL_ROWS, [1, ["a"], [{"x": 1}]], POINT),
    case(
        "marked-record-2027",
        "Map<String, Q>",
        "s.values",
        [{"x": 1}],
        "cell type Q [was P] { x: Int }",
    ),
    case("int-keys", "Map<Int, String>", ALL_ROWS, [2, [2, 10], ["b", "a"]]),
    case("hidden-key", "Map<String, Int>", '[s.len, s.keys, s["__n"]]', [1, ["a"], 5]),
    case("hidden-key-of-a-client", "Map<String, Int>", '[s.len, s.keys, s["__n"]]', [1, ["a"], 5]),
    case("log-of-a-map", "Map<String, String>", "[s.list, s.keys]", [["x"], ["a"]]),
    case("keys-of-a-list", "List<String>", '[s.list, s.get("a")]', [["x"], "y"]),
    case("abandoned-slot", "Map<String, Int>", "s.values", [1]),
    case(
        "valid-dates",
        "Map<String, Row>",
        "s.values",
        [{"x": "2024-02-29"}, {"x": "2024-03-01"}],
        DATED,
    ),
    case("valid-inner-keys", "Map<String, Row>", "s.values", [{"x": {"1": 1}}], NUMBERED),
    case("valid-int-key", "Map<Int, Int>", "s.keys", [7]),
    case("valid-variant-key", "Map<Plan, Int>", "s.keys", [PAID], PLAN),
]


@pytest.mark.parametrize(("name", "source", "result"), FITTING)
def test_rows_that_fit_are_read_in_their_declared_types(tmp_path, name, source, result):
    if name == "abandoned-slot":
        source = source.replace("[persistent]", "[persistent, was former]")
    unpack(name, tmp_path)
    for is_confirmed in (True, False):  # the line can go after one start
        with started(tmp_path, source, is_confirmed) as app:
            assert (debug(run(app)), app.warnings) == (debug(result), [])


class Unfit:
    """Rows that do not fit `slot`. With `repair` as its body, the advised step gives `rows`."""

    def __init__(self, slot, problem, repair, rows, types=""):
        self.slot, self.problem, self.repair, self.rows, self.types = (
            slot,
            problem,
            repair,
            rows,
            types,
        )


UNFIT = {
    "map-in-string-slot": Unfit(
        "Map<String, String>", "rows that are not String", "to_json(old)", [["a"], [TEA]]
    ),
    "float-in-int-slot": Unfit(
        "Map<String, Int>", "rows that are not Int", "floor(old)", [["a", "b"], [2, 1]]
    ),
    "float-in-decimal-slot": Unfit(
        "Map<String, Decimal>", "admits fewer", 'decimal("{old}")', [["a"], [Decimal("0.1")]]
    ),
    "loose-date": Unfit(
        "Map<String, Date>", "admits fewer", 'date("2024-01-05")', [["a"], ["2024-01-05"]]
    ),
    "extra-field": Unfit(
        "Map<String, P>", "rows that are not P", "{ x: old.x + old.y }", [["a"], [{"x": 3}]], POINT
    ),
    "mistyped-field": Unfit(
        "Map<String, Row>",
        "rows that are not Row",
        "{ x: to_int(old.x) ?? 0 }",
        [["k0", "k1"], [{"x": 1}, {"x": 0}]],
        "cell type Row { x: Int }",
    ),
    "invalid-date": Unfit(
        "Map<String, Row>",
        "'x' of 'Row': Date admits fewer",
        '{ x: if old.x == "tomorrow" { "2024-03-01" } else { old.x } }',
        [["k0", "k1"], [{"x": "2024-02-29"}, {"x": "2024-03-01"}]],
        f"{DATED} cell type OldRow {{ x: Any }}",
    ),
    "invalid-inner-key": Unfit(
        "Map<String, Row>",
        "keys that are not Int",
        '{ x: { "0": old.x["x"] ?? 0 } }',
        [["a"], [{"x": {"0": 1}}]],
        f"{NUMBERED} cell type OldRow {{ x: Map<String, Int> }}",
    ),
    "padded-int-key": Unfit(
        "Map<Int, String>", "keys that are not Int", "to_int(key) ?? 0", [[2, 7], ["b", "a"]]
    ),
    "invalid-int-key": Unfit(
        "Map<Int, Int>", "keys that are not Int", "to_int(key) ?? 0", [[7], [1]]
    ),
    "invalid-variant-key": Unfit(
        "Map<Plan, Int>",
        "keys that are not Plan",
        'if lowercase(key) == "paid" { Paid } else { Free }',
        [[PAID], [1]],
        PLAN,
    ),
}


@pytest.mark.parametrize("name", UNFIT)
def test_rows_that_do_not_fit_are_refused_with_advice_that_works(tmp_path, monkeypatch, name):
    unfit, data = UNFIT[name], unpack(name, tmp_path / ".soma_data")
    with (
        pytest.raises(SchemaMismatch, match=rf"{unfit.problem}.* \(1 row\)") as refused,
        started(data, program(unfit.slot, "s.len", unfit.types)),
    ):
        pass
    draft = re.search(r"`(migrate N \{.*?)`", str(refused.value))[1]
    migration = draft.replace(" N ", " 1 ").replace("…", unfit.repair)
    source = program(unfit.slot, "[s.keys, s.values]", unfit.types, migration)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "app.cell").write_text(source)
    (tmp_path / "soma.toml").write_text(CONFIRMATION)
    assert call_soma("run", "app.cell").check().out
    with started(data, source, is_confirmed=False) as app:
        trio.run(run_pending, app, lambda _line: None)
        assert debug(run(app)) == debug(unfit.rows)


def test_the_advice_names_the_generator_only_if_that_writes_the_migration(tmp_path, monkeypatch):
    for name, is_generated in (("loose-date", True), ("padded-int-key", False)):
        unpack(name, tmp_path / name / ".soma_data")
        monkeypatch.chdir(tmp_path / name)
        (tmp_path / name / "app.cell").write_text(program(UNFIT[name].slot, "s.len"))
        (tmp_path / name / "soma.toml").write_text(CONFIRMATION)
        assert ("soma migrate --write" in call_soma("run", "app.cell").err) == is_generated
        written = call_soma("migrate", "--write", ".soma_data", "app.cell").check()
        assert ("wrote migrations" in written.output) == is_generated


def test_a_dry_run_finds_the_rows_that_were_stored_without_a_check(tmp_path):
    unfit, data = UNFIT["mistyped-field"], unpack("mistyped-field", tmp_path / "data")
    (tmp_path / "app.cell").write_text(program(unfit.slot, "s.len", unfit.types))
    (tmp_path / "soma.toml").write_text(CONFIRMATION)
    done = call_soma("migrate", data, tmp_path / "app.cell")
    assert done.code == 1
    assert "rows that are not Row are invalid now (1 row)" in done.output


def test_a_slot_that_was_abandoned_with_only_a_warning_is_refused(tmp_path):
    with (
        pytest.raises(SchemaMismatch, match=r"'former' of 'A' was removed \(1 row\)"),
        started(unpack("abandoned-slot", tmp_path), program("Map<String, Int>", "s.len")),
    ):
        pass


def test_a_renamed_record_type_needs_its_former_name_if_rows_have_that(tmp_path):
    source = program("Map<String, Q>", "s.len", "cell type Q { x: Int }")
    with (
        pytest.raises(SchemaMismatch, match=r"'P' is 'Q' now \(1 row\).*`cell type Q \[was P\]`"),
        started(unpack("marked-record-2027", tmp_path), source),
    ):
        pass


def test_a_conversion_from_any_parses_a_row_of_json_for_a_typed_slot(tmp_path):
    repair = "migrate 1 { convert s(old: Any) { { ...old, b: 2 } } }"
    source = program("Map<String, Map>", "s.values", more=repair)
    with started(unpack("json-in-any-slot", tmp_path), source) as app:
        trio.run(run_pending, app, lambda _line: None)
        assert run(app) == [{"title": "tea", "paid": True, "b": 2}]


def test_a_row_of_json_counts_for_unique(tmp_path):
    write = 's.set("b", { title: "tea" })'
    source = program("Map<String, Map>", write, properties="persistent, unique(title)")
    with (
        started(unpack("json-in-unique-slot", tmp_path), source) as app,
        pytest.raises(SomaError, match=r"unique\(title\) of slot 's' violated"),
    ):
        run(app)


@pytest.mark.parametrize("name", ["hidden-key", "hidden-key-2027"])
def test_a_hidden_row_is_converted_once_and_is_listed_after_a_write(tmp_path, name):
    more = """migrate 1 { convert s(old: Int) { old * 100 } }
        on put() { s.set("__n", (s["__n"] ?? 0) + 1) }"""
    source = program("Map<String, Int>", '[s["__n"], s["a"], s.keys]', more=more)
    with started(unpack(name, tmp_path), source) as app:
        assert run(app)[:2] == [500, 100]
        trio.run(run_pending, app, lambda _line: None)
        assert run(app)[:2] == [500, 100]
        run(app, "put")
        assert run(app) == [501, 100, ["__n", "a"]]


@pytest.mark.parametrize("name", ["states", "states-2027"])
@pytest.mark.parametrize("entity", ["1", "__a"])
def test_an_entity_keeps_its_state_and_history(tmp_path, name, entity):
    more = f'{MACHINE} on pay(id: String) {{ transition(id, "paid").from }}'
    with started(unpack(name, tmp_path), program("Map", "s.len", more=more)) as app:
        assert run(app, "pay", entity) == "paid"
        (found,) = trio.run(describe_entity, app, entity)
        assert (found["id"], found["state"], len(found["history"])) == (entity, "paid", 2)


COMPARISONS = """
    on book(at: Address) { s.set(2, { at }) }
    on same(sent: Address) [scan] {
        let row = (s[1] ?? fail(404, "none")).at
        let made: Address = { geo: { lat: 1 }, city: "B" }
        let literal = { geo: { lat: 1.0 }, city: "B" }
        let stored = s.values |> map(seat => seat.at)
        return [
            row == sent, made == sent, row == literal, { row } == { row: literal },
            row != { city: "B" }, row != { ...literal, zip: "1" },
            contains([row], sent), contains(stored, literal), index_of([literal], sent) == 0,
            len(distinct([row, sent, made, literal])) == 1,
            (s.values |> count(seat => seat.at == literal)) == 1,
            (s.values |> count(seat => seat.at == sent)) == 1,
            Pin { at: literal } == from_json(to_json(Pin { at: row, label: () }), Mark),
        ]
    }
"""


def test_a_row_without_its_optional_fields_equals_a_complete_record(tmp_path):
    source = program("Map<Int, Seat>", "s.len", ADDRESSES, COMPARISONS, "persistent, unique(at)")
    address = {"city": "B", "zip": None, "geo": {"lat": 1.0, "note": None}}
    with started(unpack("omitted-optional-fields", tmp_path), source) as app:
        assert run(app, "same", address) == [True] * 13
        with pytest.raises(SomaError, match=r"unique\(at\)") as refused:
            run(app, "book", address)
        assert refused.value.status == 409
