"""Labels, the descriptions of controls, `display`, and the constraint `places`."""

from random import Random
from urllib.parse import urlencode

import pytest

from somart.core.model.stored_types import in_words, parse_type
from somart.core.schema.model import digest_of, schema_of
from somart.core.validation.codecs import NO_TYPES
from somart.core.validation.constraints import implies
from somart.samples.entry import constrained_scalar
from tests.runtime.validation.wire_programs import diagnostics, invalid_fields, service
from tests.support.programs import compile_text

PROGRAM = """
cell type Stage { variants { InProgress = "wip", Done [label("Finished")] } }
cell type Line { qty: Int }
cell type Base { sku: String [label("SKU"), wire("code"), min_length(1), max_length(20)] }
cell type Part {
    ...Base
    list_cost: Decimal [places(2), ge(0)]
    notes: String [multiline] = "", story: String [max_length(500)] = ""
    contact: String? [email], password: String?, stage: Stage = Done, insured: Bool?, sold: Bool
    made: DateTime?, scans: List<File> = [], lines: List<Line> [label("Items"), max_length(1)] = []
}
cell A {
    memory { parts: Map<Int, Part> [persistent] }
    on blank() [GET "/"] { new_form(Part, { lines: [{}] }).fields }
    on save(form: Form<Part>) [POST "/"] { form }
    on add(part: Part) [POST "/parts"] {
        parts.set(1, part)
        let words = { "In progress": "In Arbeit", No: "Nein" }
        [
            display(part.stage, "UTC", words), display([Done, part.stage]),
            display(part.sold, "UTC", words), display(part.made, "Asia/Tokyo"),
            display(part.scans), display(part.list_cost), display(part.insured),
            display(part.notes, "Asia/Tokyo", words), to_string(display([markup("<br>"), "<"])),
        ]
    }
    on halve(id: Int [label("Number")], by: Int [query, label("Divisor")]) [POST "/{id}"] {
        let part = parts[id] ?? fail(404, "no part")
        parts.set(id, { ...part, list_cost: part.list_cost / by })
    }
}
"""
PART = {"code": "A", "list_cost": "1.5", "sold": False}


@pytest.mark.parametrize(
    ("field", "members"),
    [
        ("sku", {"name": "code", "label": "SKU", "kind": "text", "required": True, "limit": 20}),
        ("list_cost", {"label": "List cost", "kind": "number", "step": "0.01", "minimum": "0"}),
        ("notes", {"kind": "textarea", "required": False}),
        ("story", {"kind": "textarea"}),
        ("contact", {"kind": "email", "optional": True}),
        ("password", {"kind": "password"}),
        ("stage", {"kind": "select", "required": False, "optional": False}),
        ("insured", {"kind": "select"}),
        ("sold", {"kind": "checkbox", "required": False}),
        ("made", {"kind": "datetime-local"}),
        ("scans", {"kind": "file", "multiple": True}),
    ],
)
def test_a_field_describes_its_control(field, members):
    described = service(PROGRAM).get("/").json[field]
    assert {name: described[name] for name in members} == members


def test_choices_have_labels_and_a_row_may_stay_blank():
    fields = service(PROGRAM).get("/").json
    assert fields["stage"]["choices"] == [
        {"value": "InProgress", "label": "In progress"},
        {"value": "Done", "label": "Finished"},
    ]
    assert fields["lines"][0]["qty"]["required"] is False


def test_default_labels():
    names = ("address2", "_private_note", "HTTPError", "OnVAT", "A", "unitPrice")
    labels = ["Address2", "Private note", "HTTP error", "On VAT", "A", "Unit price"]
    assert list(map(in_words, names)) == labels


def test_errors_of_a_submission():
    sent = {"code": " \t", "list_cost": "1.005", "lines[0][qty]": 1, "lines[1][qty]": 2}
    headers = {"Content-Type": "application/x-www-form-urlencoded"}
    form = service(PROGRAM).ask("POST", "/", urlencode(sent), headers).json
    assert form["fields"]["sku"]["code"] == "required"
    assert form["fields"]["list_cost"]["error"] == "Enter at most 2 decimal places."
    assert form["errors"] == ["Items: Choose at most 1 item."]


def test_display_follows_the_static_type():
    instant = "2027-01-05T06:05:59.000Z"
    scan = {"name": "a.png", "content_type": "image/png", "content": "eA=="}
    part = PART | {"stage": "wip", "made": instant, "notes": instant, "scans": [scan, scan]}
    assert service(PROGRAM).post("/parts", part).json == [
        *("In Arbeit", "Finished, In progress", "Nein", "2027-01-05 15:05", "a.png, a.png"),
        *("1.50", None, instant, "<br>, &lt;"),
    ]


def test_places_apply_to_requests_and_writes():
    api = service(PROGRAM)
    for cost in ("0.001", "1.501", "1e-9"):
        assert invalid_fields(api.post("/parts", PART | {"list_cost": cost})) == ["part.list_cost"]
    for cost in ("0.000", "1e3", "1.500"):
        assert api.post("/parts", PART | {"list_cost": cost}).status == 200
    assert [api.post("/1?by=2", {}).status for _ in range(2)] == [200, 422]


def test_places_in_schemas_and_samples():
    declared = "Decimal [places(1), gt(0), lt(0.5)]"
    assert NO_TYPES.of(declared).schema()["multipleOf"] == 0.1
    rng = Random(0)
    samples = [constrained_scalar(rng, parse_type(declared)) for _ in range(20)]
    assert {sample.as_tuple().exponent for sample in samples} == {-1}
    given = [("places", "2")]
    assert [implies(given, ("places", most)) for most in "123"] == [False, True, True]


@pytest.mark.parametrize(
    ("field", "code"),
    [
        ("Float [places(2)]", "E460"),
        ("Decimal [places(-1)]", "E460"),
        ("String [label]", "E462"),
        ("Int [multiline]", "E462"),
    ],
)
def test_misuse_is_reported(field, code):
    assert [found.code for found in diagnostics(f"cell type T {{ x: {field} }}")] == [code]


def test_labels_are_no_part_of_the_stored_schema():
    def digest(field, variant):
        program = f"""cell type S {{ variants {{ Open {variant} }} }}
            cell type T {{ x: String {field}, s: S }} cell A {{ memory {{ rows: Map<Int, T> }} }}"""
        return digest_of(schema_of(compile_text(program)))

    assert digest('[label("X"), multiline]', '[label("New")]') == digest("", "")


def test_a_field_that_an_earlier_release_has_stored_is_still_valid():
    stored = {"name": "a", "text": "", "texts": [], "checked": False, "error": None}
    api = service('cell A { on echo(field: FormField) [POST "/"] { field } }')
    assert api.post("/", stored).json.items() >= stored.items()
