"""Stored rows under enums, formats and constraints."""

import tarfile
from contextlib import nullcontext
from pathlib import Path

import pytest

from somac.data.migration_check import compare
from somart import SomaError
from somart.core.schema.check import SchemaMismatch
from somart.core.values import debug
from tests.runtime.schema.schema_programs import compiled, started

ID = "1b4e28ba-2fa1-41d2-883f-0016d3cca427"


def program(field="Int", key="String"):
    return f"""cell type Plan {{ variants {{ Free, Paid = "paid" }} }}
    cell type Row {{ x: {field} }}
    cell A {{
        memory {{ rows: Map<{key}, Row> [persistent] }}
        on put(key: Any, x: Any) {{ rows.set(key, {{ x: x }}) }}
        on seen() {{ rows.values |> map(row => type_of(row.x)) }}
    }}"""


@pytest.fixture
def released(tmp_path):
    """Unpack a program, and its data after `soma run app.cell fill Free Paid` in version 0.2.0."""
    with tarfile.open(Path(__file__).with_name("strings_of_0_2_0.tar.xz")) as archive:
        archive.extractall(tmp_path)
    return tmp_path / "data", (tmp_path / "app.cell").read_text()


def test_strings_and_ints_of_0_2_0_have_their_declared_types(released):
    with started(*released, states_edition=True) as app:
        paid, amount = app.codecs.of("Plan").read("Paid"), app.codecs.of("Decimal").read("3")
        assert app.call("A", "paying") == 200
        (row,) = app.call("A", "owing", [amount])
        assert (row["plan"], debug(row["owed"])) == (paid, "Decimal(3)")
        assert "_type" not in row
        with pytest.raises(SomaError, match="unique"):
            app.call("A", "add", [3, paid])
        app.call("A", "add", [4, paid])
        assert app.call("A", "paying") == 201


def test_removing_a_variant_that_is_stored_as_a_string_is_detected(released):
    folder, text = released
    with (
        pytest.raises(SchemaMismatch, match=r"'Free' .* \(400 rows\)"),
        started(folder, text.replace("Free, ", ""), states_edition=True),
    ):
        pass


@pytest.mark.parametrize(
    ("old", "new", "good", "bad", "seen"),
    [
        ("String", "Plan", "paid", "Nonsense", "Variant"),
        ("String", "UUID", ID, ID.upper(), "String"),
    ],
)
def test_a_narrower_type_starts_only_if_all_rows_fit(tmp_path, old, new, good, bad, seen):
    for name, last in (("good", good), ("bad", bad)):
        with started(tmp_path / name, program(old)) as app:
            app.call("A", "put", ["a", good])
            app.call("A", "put", ["b", last])
    with started(tmp_path / "good", program(new)) as app:
        assert app.call("A", "seen") == [seen, seen]
    with (
        pytest.raises(SchemaMismatch, match=r"\(1 row\)"),
        started(tmp_path / "bad", program(new)),
    ):
        pass


@pytest.mark.parametrize(
    ("old", "new", "good", "bad", "seen"),
    [
        ("String", "String [max_length(2)]", "ab", "abc", "String"),
        ("List<Int [ge(0)]>", "List<Int [gt(0)]>", [1], [0], "List"),
        ("Int", "Decimal [ge(0)]", 1, -1, "Decimal"),
    ],
)
def test_a_tighter_constraint_lists_the_rows_to_repair(tmp_path, old, new, good, bad, seen):
    with started(tmp_path, program(old)) as app:
        app.call("A", "put", ["a", good])
        app.call("A", "put", ["b", bad])
    with started(tmp_path, program(new)) as app:
        assert app.warnings == [
            "warning: type Row of 'rows' does not hold for 1 stored row: rows 'b'"
        ]
        assert app.call("A", "seen") == [seen, seen]
        app.call("A", "put", ["b", good])
    with started(tmp_path, program(new)) as app:
        assert not app.warnings


def test_stored_keys_must_have_their_new_type(tmp_path):
    for key, outcome in ((ID, nullcontext()), ("7", pytest.raises(SchemaMismatch))):
        with started(tmp_path / str(key == ID), program()) as app:
            app.call("A", "put", [key, 1])
        with outcome, started(tmp_path / str(key == ID), program(key="UUID")):
            pass


@pytest.mark.parametrize(
    ("old", "new", "weights"),
    [
        ("Int", "Decimal", ["stop"]),
        ("Int [gt(1)]", "Int [ge(1)]", ["adds"]),
        ("Int [le(9)]", "Int [le(8)]", ["adds"]),
        ("String", "Plan", ["breaks"]),
    ],
)
def test_the_comparison_of_two_sources(old, new, weights):
    assert [
        one.weight for one in compare(compiled(program(old)), compiled(program(new)))
    ] == weights


def test_cancel_finds_a_job_whose_variant_is_stored_as_a_string(tmp_path):
    text = """cell type Plan { variants { Free, Paid } }
    cell A {
        memory { rows: Map<String, Int> [persistent] }
        on enqueue(plan: Any) { later remind(plan) [in 1h] }
        on withdraw(plan: Any) { cancel remind(plan) }
        on remind(plan: TYPE) { plan }
    }"""
    with started(tmp_path, text.replace("TYPE", "String")) as app:
        for plan in ("Free", "Paid"):
            app.call("A", "enqueue", [plan])
    with started(tmp_path, text.replace("TYPE", "Plan")) as app:
        app.call("A", "withdraw", [app.codecs.of("Plan").read("Paid")])
        jobs = [entry.value for _, entry in app.hints().scan(app.outboxes[app.A])]
        assert [job["args"] for job in jobs if not job["cancelled"]] == [["Free"]]
