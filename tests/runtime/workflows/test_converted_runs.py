"""A law: however a waiting run holds a record, it reads what a slot reads after a change."""

import json

import pytest

from somac.data.migration_check import compare
from somart.core.errors import SomaError
from somart.testing import TestApp
from tests.runtime.migrations.migration_programs import spec_of

pytestmark = pytest.mark.slow

RECORDS = {
    "typed": ("line", "typed"),
    "pushed": ("push([], line)", "pushed[0]"),
    "numbered": ("enumerate([line])", "numbered[0].value"),
    "grouped": ("group_by([line], l => l.sku)", "grouped.values[0][0]"),
    "nested": ("{ inner: [{ line, at: 1 }] }", "nested.inner[0].line"),
    "wrapped": ("push([], Boxed(line))", "match wrapped[0] { Boxed(l) -> l }"),
}
HOLDERS = RECORDS | {"spread": ("{ ...line, extra: 1 }", 'without(spread, "extra")')}
TYPES = """
cell type Size { variants { Small, Large } }
cell type Part { grams: Int, spares: List<Part> }
cell type Line { sku: String, qty: Int, size: Size, part: Part, fax: String? }
cell type Box { variants { Boxed(Line) } }
"""
PART = {"grams": 3, "spares": [{"grams": 4, "spares": []}]}
LINE = {"sku": "tea", "qty": 2, "size": "Large", "part": PART, "fax": "12"}
RENAME = {"qty: Int": "units: Int [was qty]", ".qty": ".units"}
COMPATIBLE = {
    "renamed field": RENAME,
    "renamed recursive field": {"grams: Int": "weight: Int [was grams]"},
    "renamed variant": {"Large": "Big [was Large]"},
    "default": {"fax: String?": 'fax: String?, unit: String = "kg"'},
    "nested default": {"grams: Int": "grams: Int, tare: Int = 1"},
}
OLD_LINE = "cell type OldLine { sku: String, qty: Int, size: Size, part: Part, fax: String? }"
TO_TEXT = 'convert lines(old: OldLine) { { ...old, qty: "{10 / old.qty} pieces" } }'
URL = "POST https://a.example/"


def shop(changes=None, steps="", holders=HOLDERS):
    lets = "\n".join(f"let {name} = {value}" for name, (value, _) in holders.items())
    uses = "\n".join(f'seen.set("{name}", to_json({use}))' for name, (_, use) in holders.items())
    source = f"""{TYPES} OLD
    cell Shop {{
        memory {{ lines: Map<Int, Line> [persistent]  seen: Map<String, String> [persistent] }}
        STEPS
        on begin(line: Line) {{ lines.set(1, line)  flow(1, line) }}
        workflow flow(id: Int, line: Line) {{
            {lets}
            seen.delete("{{line.qty}}")
            undo {{ let amount = line.qty  seen.delete("{{amount}}") }}
            step sending: let sent = send(line, "{{line.qty}}") [tries forever, pause 1h]
            seen.set("argument", sent)
            step waiting: sleep 1d
            {uses}
        }}
        on send(line: Line, amount: String) -> String [outside] {{
            require http_request("POST", "https://a.example/", {{ json: call_key() }}).status == 200
                else 503 "down"
            to_json(line)
        }}
        on report() {{ [to_json(lines[1]), seen.keys, seen.values] }}
    }}"""
    for old, new in (changes or {}).items():
        source = source.replace(old, new)
    source = source.replace("OLD", OLD_LINE if steps else "")
    return spec_of(source.replace("STEPS", steps and f"migrate 1 {{ {steps} }}"))


def begin(program, data, line=LINE):
    with TestApp(program, data) as app:
        app.stub(URL, {"status": 503})
        app.Shop.begin(line)
        app.clock.move(minutes=1)
        return app.calls(URL)


def finish(program, data, holders=HOLDERS):
    """Check that each holder has what the slot has, also after restarts, and return that."""
    calls = []
    for hours in (0, 3, 48):
        with TestApp(program, data) as app:
            app.stub(URL, {"status": 200})
            app.clock.move(hours=hours)
            row, names, values = app.Shop.report()
            calls += app.calls(URL)
    seen = dict(zip(names, map(json.loads, values), strict=True))
    assert seen == dict.fromkeys(["argument", *holders], json.loads(row))
    return json.loads(row), calls


@pytest.mark.parametrize("name", COMPATIBLE)
def test_a_compatible_change_is_rolling_and_needs_no_migration(tmp_path, name):
    old, new = shop(), shop(COMPATIBLE[name])
    assert {finding.weight for finding in compare(old, new)} == {"adds"}, compare(old, new)
    begin(old, tmp_path)
    assert finish(new, tmp_path)[0] != LINE


def test_the_old_version_continues_a_run_that_has_the_new_names(tmp_path):
    with TestApp(shop(), tmp_path):
        pass
    line = {"units" if name == "qty" else name: value for name, value in LINE.items()}
    begin(shop(RENAME), tmp_path, line)
    assert finish(shop(), tmp_path)[0] == LINE


def test_a_removed_optional_field_is_dropped(tmp_path):
    begin(shop(), tmp_path)
    new = shop({", fax: String?": ""}, 'convert lines(old: OldLine) { without(old, "fax") }')
    assert "fax" not in finish(new, tmp_path)[0]


def test_a_run_that_a_migration_moves_gets_the_new_names(tmp_path):
    begin(shop(), tmp_path)
    new = shop(RENAME, "convert workflow flow { sending -> sending }")
    assert finish(new, tmp_path)[0]["units"] == 2


def test_a_renamed_step_keeps_its_call_key_during_a_retry(tmp_path):
    (first,) = begin(shop(), tmp_path)
    _, calls = finish(shop({"step sending": "step posting [was sending]"}), tmp_path)
    assert calls == [first]


def test_copies_of_a_row_are_read_through_the_migration_of_its_slot(tmp_path):
    old, new = shop(holders=RECORDS), shop({"qty: Int": "qty: String"}, TO_TEXT, RECORDS)
    assert "breaks" not in {finding.weight for finding in compare(old, new)}
    begin(old, tmp_path)
    assert finish(new, tmp_path, RECORDS)[0]["qty"] == "5 pieces"


@pytest.mark.parametrize(
    ("holders", "steps", "qty", "reason"),
    [
        (RECORDS, TO_TEXT, 0, "read 'pushed' through migration 1.* but that conversion fails"),
        ({}, TO_TEXT, 0, "it is read through migration 1, but that conversion fails"),
        (HOLDERS, TO_TEXT, 2, "spread.qty must be String"),
        (RECORDS, TO_TEXT.replace("OldLine)", "OldLine, key: Int)"), 2, "have another 'typed'"),
    ],
    ids=["failure", "failure in a call", "no longer a row", "needs the key"],
)
def test_a_copy_that_cannot_be_converted_prevents_the_start(tmp_path, holders, steps, qty, reason):
    begin(shop(holders=holders), tmp_path, LINE | {"qty": qty})
    with pytest.raises(SomaError, match=reason):
        finish(shop({"qty: Int": "qty: String"}, steps, holders), tmp_path)
    assert finish(shop(holders=holders), tmp_path, holders)[0]["qty"] == qty
