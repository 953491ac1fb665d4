"""A value has one form: complete records, converted defaults, nested patches and enum texts."""

import pytest

from somac.frontend.text_edits import apply_edits
from tests.runtime.validation.wire_programs import Service, diagnostics, service

RECORDS = """
cell type Geo { lat: Float, note: String? }
cell type Address { city: String, zip: String?, geo: Geo? }
cell type Seat { at: Address }
cell type Mark { variants { Pin { at: Address, label: String? } } }
cell A {
    memory { seats: Map<Int, Seat> [persistent, unique(at)] }
    on create() [POST "/create"] { seats.set(1, { at: { geo: { lat: 1 }, city: "B" } }) }
    on book(at: Address) [POST "/book"] { seats.set(2, { at }) }
    on same(sent: Address) [POST "/same", scan] {
        let row = (seats[1] ?? fail(404, "none")).at
        let made: Address = { geo: { lat: 1 }, city: "B" }
        let literal = { geo: { lat: 1.0 }, city: "B" }
        let stored = seats.values |> map(s => s.at)
        return [
            row == sent, made == sent, row == literal, { row } == { row: literal },
            row != { city: "B" }, row != { ...literal, zip: "1" },
            contains([row], sent), contains(stored, literal), index_of([literal], sent) == 0,
            len(distinct([row, sent, made, literal])) == 1,
            (seats.values |> count(s => s.at == literal)) == 1,
            (seats.values |> count(s => s.at == sent)) == 1,
            Pin { at: literal } == from_json(to_json(Pin { at: row, label: () }), Mark),
        ]
    }
}
"""
ADDRESS = {"city": "B", "zip": None, "geo": {"lat": 1.0, "note": None}}
WRITERS = {
    "the same program": RECORDS,
    "a program with fewer fields": RECORDS.replace(", note: String?", ""),
    "a program with more fields": RECORDS.replace("lat: Float", "lat: Float, x: Int?"),
}


@pytest.mark.parametrize("writer", WRITERS)
def test_equal_records_are_equal(writer, tmp_path):
    before = Service(WRITERS[writer], data=tmp_path)
    assert before.post("/create", {}).status == 200
    before.app.close()
    after = Service(RECORDS, data=tmp_path)
    comparisons, duplicate = after.post("/same", ADDRESS), after.post("/book", ADDRESS)
    after.app.close()
    assert comparisons.json == [True] * 13
    assert duplicate.status == 409


def test_defaults_have_their_types():
    api = service("""
    cell type Price { amount: Decimal, at: DateTime?, copies: Int = 2, note: String? }
    cell type Options { price: Price = { amount: 10, at: "2028-01-01T01:00:00+01:00" } }
    cell type Job { options: Options = {}, rates: List<Decimal> = [1], all: List<Options> = [{}] }
    cell A {
        on f(job: Job) [POST "/"] {
            let price = job.options.price
            return [price, price.amount / 4, job.rates, from_json(to_json(job), Job) == job]
        }
    }""")
    price = {"amount": "10", "at": "2028-01-01T00:00:00.000Z", "copies": 2, "note": None}
    assert api.post("/", {}).json == [price, "2.5", ["1"], True]


PATCHES = """
cell type Mail { weekly: Bool = true, daily: Bool = true }
cell type Privacy [camel_case] { is_listed: Bool = true, mail: Mail = {} }
cell type Home { city: String, zip: String?, next: Home? }
cell type Profile { privacy: Privacy, home: Home? }
cell A {
    on _old() -> Profile { { privacy: { is_listed: false, mail: { weekly: false } } } }
    on patch(change: Patch<Profile>) -> Profile [PATCH "/"] {
        let old = _old()
        return BODY
    }
}
"""
CHANGE = {"privacy": {"mail": {"daily": False}}}
MERGED = {"privacy": {"isListed": False, "mail": {"weekly": False, "daily": False}}, "home": None}


@pytest.mark.parametrize(
    "body",
    [
        "{ ...old, ...change }",
        '{ ...old, ...without(change, "home"), home: () }',
        "{ ...old, ...{ home: (), ...change } }",
        "{ ...old, ...{ ...change, ...change } }",
        "[change] |> reduce(old, (row, next) => { ...row, ...next })",
        "{ privacy: { ...old.privacy, ...(change.privacy ?? {}) } }",
        "if change.privacy?.is_listed == () { { ...old, ...change } } else { old }",
    ],
)
def test_a_nested_patch_keeps_what_it_omits(body):
    assert service(PATCHES.replace("BODY", body)).send("PATCH", "/", CHANGE).json == MERGED


def test_a_patch_of_an_absent_record_must_be_whole():
    api = service(PATCHES.replace("BODY", "{ ...old, ...change }"))
    home = api.send("PATCH", "/", {"home": {"city": "B"}}).json["home"]
    assert home == {"city": "B", "zip": None, "next": None}
    for wrong in ({"home": {"zip": "1"}}, {"home": {"city": "B", "next": {}}}, {"privacy": None}):
        assert api.send("PATCH", "/", wrong).status == 422
    assert api.ask("PATCH", "/", "privacy[mail][daily]=off").json == MERGED


def fixed(text):
    (warning,) = diagnostics(text)
    return apply_edits(text, warning.edits)


def test_a_nested_patch_that_is_read_is_whole_and_gets_a_fix():
    text = PATCHES.replace("BODY", "{ privacy: change.privacy ?? old.privacy }")
    assert service(text, "A465").send("PATCH", "/", CHANGE).json["privacy"]["isListed"]
    assert service(fixed(text)).send("PATCH", "/", CHANGE).json == MERGED


def test_the_text_of_an_enum_can_be_sent_back():
    text = """
    cell type Status { variants { InProgress = "in_progress" } }
    cell A { on f(status: Status) [POST "/"] { ["/?status={status}", join([status], "")] } }"""
    api = service(text, "A466")
    link, joined = api.post("/?status=in_progress", {}).json
    assert api.post(link, {}).json == api.post("/", {"status": joined}).json == [link, joined]
    assert service(fixed(text)).post(link, {}).json[0] == "/?status=in_progress"


@pytest.mark.parametrize("query", ["s=dot", "s[rect][w]=1", "s[Circle]=2", 's={"Circle":2}'])
def test_so_can_that_of_a_variant_with_fields(query):
    api = service("""
    cell type Shape { variants { Dot = "dot", Circle(Int), Rect { w: Int } = "rect" } }
    cell A { on f(s: Shape) [GET "/"] { [url_encode({ s }), url_encode({ s: "{s}" })] } }""")
    wire, printed = api.get(f"/?{query}").json
    assert api.get(f"/?{wire}").json == api.get(f"/?{printed}").json == [wire, printed]
