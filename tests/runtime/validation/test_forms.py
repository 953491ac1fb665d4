"""`Form<T>`, and what other parameters make of the forms that browsers send."""

from random import Random
from urllib.parse import urlencode

import pytest

from somac.codegen.generate import generate
from somac.load import load_text
from somac.manifest import Manifest
from somart.samples.random_arguments import ArgumentGenerator, IdentifierPool
from tests.runtime.validation.wire_programs import diagnostics, invalid_fields, service

PROGRAM = """
cell type Level { variants { Low = "low", High = "high" } }
cell type Place { city: String [min_length(1)], lift: Bool = true }
cell type Line [camel_case] { unit_price: Decimal [gt(0)], count: Int = 1 }
cell type Order {
    title: String [min_length(2), max_length(5), wire("t")], due: DateTime?, note: String?,
    levels: List<Level> [max_length(1)], gift: Bool = true, place: Place?,
    lines: List<Line> [min_length(1)],
}
cell type Account { mail: String [email], password: String [min_length(8)], photo: File }
cell type Boxes { mail: Bool = true }
cell type Alerts { boxes: Boxes = { mail: true } }
cell type Search { q: String = "", page: Int [ge(1)] = 1 }
cell type Plain {
    n: Int, at: DateTime?, text: String [max_length(3)] = "", title: String?, place: Place?
}
cell A {
    on order(form: Form<Order>, id: Int, dry: Bool = false) [POST "/order/{id}"] {
        { ...form, id, dry }
    }
    on account(form: Form<Account>) [POST "/account"] { [form.fields, form.value?.photo?.content] }
    on large(form: Form<Account>) [POST "/large", max_body("1MiB")] {
        [form.fields, form.value?.photo?.content]
    }
    on search(form: Form<Search>) [GET "/search"] { form }
    on change(form: Form<Patch<Order>>) [PATCH "/change"] { [form.value] }
    on blank() [GET "/blank"] { new_form(Order) }
    on edit(order: Order) [POST "/edit"] { new_form(Order, order, "Europe/Zurich") }
    on taken(form: Form<Order>) [POST "/taken"] {
        with_error(with_error(form, "Sold out.", form.fields.lines.get(0)?.count), "Closed.")
    }
    on alerts(form: Form<Alerts>) [POST "/alerts"] { form.value }
    on plain(value: Plain) [POST "/plain"] { value }
    on scalars(n: Int, text: String) [POST "/scalars"] { [n, text] }
    on untyped(data: Map) [POST "/untyped"] { data }
}
"""
VALID = {"t": "Tea", "lines[0][unitPrice]": "1.50"}
LINES = [{"unitPrice": "1.50", "count": 1}]
URLENCODED = {"Content-Type": "application/x-www-form-urlencoded"}
BROWSER = {"Origin": "http://localhost", "Host": "localhost"}


@pytest.fixture
def api():
    return service(PROGRAM)


def submit(api, path, fields, method="POST", **headers):
    return api.ask(method, path, urlencode(fields, doseq=True), URLENCODED | headers)


def test_a_valid_form_has_its_value(api):
    sent = VALID | {"note": "", "due": "", "levels": "high", "place[city]": "", "save": "Save"}
    form = submit(api, "/order/7?dry=true", sent).json
    blank = {"due": None, "note": None, "gift": False, "place": None}
    assert form["value"] == {"t": "Tea", "levels": ["high"], "lines": LINES, **blank}
    assert (form["id"], form["dry"], form["errors"]) == (7, True, [])
    assert form["fields"]["levels"]["texts"] == ["High"]
    assert form["fields"]["lines"][0]["unit_price"]["name"] == "lines[0][unitPrice]"


@pytest.mark.parametrize(
    ("name", "text", "path", "error"),
    [
        ("t", "", "title", "This field is required."),
        ("t", "x", "title", "Enter at least 2 characters."),
        ("t", "<b>ab</b>", "title", "Enter at most 5 characters."),
        ("due", "2028-02-30T10:00", "due", "Enter a valid date and time."),
        ("levels", "top", "levels", "Choose one of the options."),
        ("levels", ["Low", "High"], "levels", "Choose at most 1 item."),
        ("place[lift]", "on", "place.city", "This field is required."),
        ("lines[0][unitPrice]", " 0", "lines.0.unit_price", "Enter more than 0."),
        ("lines[0][count]", "1.5", "lines.0.count", "Enter a whole number."),
        ("note[x]", "1", "note", "Enter a valid value."),
    ],
)
def test_an_invalid_field_has_its_text_and_a_readable_error(api, name, text, path, error):
    form = submit(api, "/order/1", VALID | {name: text}).json
    field = form["fields"]
    for key in path.split("."):
        field = field[int(key) if key.isdigit() else key]
    assert (form["value"], field["error"]) == (None, error)
    if field["name"] == name:
        assert field["texts"] == (text if isinstance(text, list) else [text])


def test_a_form_of_unticked_boxes_overrides_every_default(api):
    assert submit(api, "/alerts", {}).json == {"boxes": {"mail": False}}


def test_blank_rows_are_shown_but_not_counted(api):
    form = submit(api, "/order/1", {"t": "Tea", "lines[4][unitPrice]": " "}).json
    assert (form["value"], form["errors"]) == (None, ["Lines: Choose at least 1 item."])
    assert form["fields"]["lines"][0]["unit_price"]["error"] is None


def test_controls_are_read_as_browsers_send_them(api):
    sent = VALID | {"t": "ab\r\ncd", "lines[0][count]": " 1e2 ", "due": "2028-07-01T09:30"}
    for form in (submit(api, "/order/1", sent).json, api.upload("/order/1", *sent.items()).json):
        value = form["value"]
        assert (value["t"], value["lines"][0]["count"]) == ("ab\ncd", 100)
        assert value["due"] == "2028-07-01T09:30:00.000Z"


def test_an_edit_page_submits_the_value_that_it_shows(api):
    place = {"city": "Bern", "lift": False}
    order = {"t": "Tea", "due": "2028-07-01T07:30:00.000Z", "note": None, "levels": ["low"]}
    order |= {"gift": True, "place": place, "lines": LINES}
    fields = api.post("/edit", order).json["fields"]
    assert (fields["due"]["text"], fields["gift"]["checked"]) == ("2028-07-01T09:30", True)
    controls = [*fields.pop("place").values(), *fields.pop("lines")[0].values(), *fields.values()]
    sent = {each["name"]: each["texts"] for each in controls} | {"_timezone": "Europe/Zurich"}
    assert submit(api, "/order/1", sent).json["value"] == order


def test_a_new_form_has_defaults_and_no_errors(api):
    form = api.get("/blank").json
    assert (form["value"], form["errors"], form["fields"]["lines"]) == (None, [], [])
    assert form["fields"]["place"]["lift"]["checked"]
    assert (form["fields"]["title"]["text"], form["fields"]["title"]["error"]) == ("", None)


def test_a_handler_adds_errors(api):
    form = submit(api, "/taken", VALID).json
    assert (form["value"], form["errors"]) == (None, ["Closed."])
    errors = [field["error"] for field in form["fields"]["lines"][0].values()]
    assert errors == [None, "Sold out."]


@pytest.mark.parametrize("path", ["/account", "/large"])
def test_passwords_and_files_are_never_shown(api, path):
    invalid = api.upload(path, ("mail", "ann"), ("password", "hunter2"), ("photo", "hunter2"))
    assert "hunter2" not in str(invalid.json)
    errors = [field["error"] for field in invalid.json[0].values()]
    assert errors == [
        "Enter a valid e-mail address.",
        "Enter at least 8 characters.",
        "Choose a file.",
    ]
    valid = api.upload(path, ("mail", " a@b.ch"), ("password", "hunter22"), ("photo", b"\xff\0"))
    assert (valid.json[1], valid.json[0]["password"]["text"]) == ("/wA=", "")


def test_a_name_that_only_resembles_a_secret_keeps_its_text():
    names = ["secretary", "tokenizer", "secretKey", "secretary_token"]
    api = service(f"""cell type T {{ {", ".join(f"{name}: Any" for name in names)} }}
        cell A {{ on f(form: Form<T>) [POST "/"] {{ form.fields }} }}""")
    texts = [field["text"] for field in submit(api, "/", dict.fromkeys(names, "x")).json.values()]
    assert texts == ["x", "x", "", ""]


def test_a_get_reads_the_query_and_a_patch_has_only_what_was_sent(api):
    assert api.get("/search?utm=1").json["value"] == {"q": "", "page": 1}
    assert api.get("/search?page=0").json["fields"]["page"]["error"] == "Enter 1 or more."
    assert submit(api, "/change", {"note": ""}, "PATCH").json == [{"note": None}]


def test_json_stays_strict(api):
    order = {"t": "Tea", "levels": [], "lines": LINES}
    assert api.post("/order/1", order).json["value"]["gift"] is True
    assert invalid_fields(api.post("/order/1", order | {"due": "2028-07-01T09:30"})) == ["form.due"]
    assert "form.value" in invalid_fields(api.post("/order/1", {"value": order, "fields": {}}))
    assert invalid_fields(api.post("/plain", {"n": " 1", "save": ""})) == ["value.n", "value.save"]
    assert invalid_fields(submit(api, "/order/x", VALID)) == ["id"]


def test_no_submission_fails_the_request(api):
    rng = Random(76)
    names = ["t", "due", "levels", "gift", "place", "lines", "_timezone"]
    keys = ["", "", "[]", "[0]", "[city]", "[0][count]", "[][unitPrice]", "[x][0]", "[0][]"]
    texts = ["", " ", "1", "low", "[1]", "{}", "1e999", "0001-01-01T00:00", "Asia/Tokyo", "\0"]
    for _ in range(400):
        noise = [(rng.choice(names) + rng.choice(keys), rng.choice(texts)) for _ in range(3)]
        response = submit(api, "/order/1", [*VALID.items(), *noise])
        assert response.status == 200, noise
        has_error = "'error': '" in str(response.json) or response.json["errors"] != []
        assert (response.json["value"] is None) == has_error, noise


def test_other_parameters_accept_what_browsers_send(api):
    sent = {"n": " 12 ", "at": "2028-01-01T09:30", "text": "a\r\nb", "place[city]": "Bern"}
    value = submit(api, "/plain", sent | {"save": "Save"}, **BROWSER).json
    assert (value["n"], value["at"], value["text"]) == (12, "2028-01-01T09:30:00.000Z", "a\nb")
    assert value["place"]["lift"] is False
    image = {"n": "1 ", "text": "a\r\nb", "go.x": "3", "go.y": "4"}
    assert submit(api, "/scalars", image, **BROWSER).json == [1, "a\r\nb"]
    assert submit(api, "/untyped", {"n": " 1"}, **BROWSER).json == {"n": " 1"}


def test_other_parameters_still_reject_unknown_fields(api):
    assert invalid_fields(submit(api, "/plain", {"n": 1, "save": ""})) == ["value.save"]
    assert invalid_fields(submit(api, "/plain", {"n": 1, "titel": ""}, **BROWSER)) == [
        "value.titel"
    ]
    assert len(invalid_fields(submit(api, "/plain", {"n": 1, "a": "", "b": ""}, **BROWSER))) == 2


def test_clients_are_told_to_send_the_record(api):
    paths = api.get("/openapi.json").json["paths"]
    content = paths["/order/{id}"]["post"]["requestBody"]["content"]
    assert content["application/json"]["schema"] == {"$ref": "#/components/schemas/OrderInput"}
    assert "t" in content[URLENCODED["Content-Type"]]["schema"]["properties"]
    assert "multipart/form-data" in paths["/large"]["post"]["requestBody"]["content"]
    assert [each["name"] for each in paths["/search"]["get"]["parameters"]] == ["q", "page"]
    code = generate(load_text(PROGRAM).program, Manifest(), runtime="somart")
    assert "form: Order," in code.write_client()


def test_samples_are_forms_that_a_request_can_produce(api):
    generator = ArgumentGenerator(api.app.spec.types, IdentifierPool())
    forms = [generator.draw(Random(seed), "FormOfOrder") for seed in range(20)]
    assert {form["value"] is None for form in forms} == {True, False}
    for form in forms:
        assert form["fields"]["title"]["text"] == (form["value"] or {"title": ""})["title"]


@pytest.mark.parametrize(
    ("handler", "message"),
    [
        ("on f(form: Form<D>) { form.fields.titel.text }", "no field 'titel'"),
        ("on f(form: Form<D>) -> D { form.value }", "got D?"),
        ('on f() { new_form(D, { titel: "x" }) }', "no field 'titel'"),
        ("on f() { new_form(D, { title: 1 }) }", "expected String"),
        ("on f() { new_form(1) }", "must be a record type"),
        ('on f(form: Form<D>) { with_error(form, "x", "title") }', "expected a FormField"),
        ('on f(d: D) { with_error(d, "x") }', "expected a Form"),
        ("on f(form: Form<Int>) { 1 }", "one record type"),
        ("on f(form: Form<Tree>) { 1 }", "contains itself"),
        ('on f(form: Form<D>?) [POST "/"] { 1 }', "never missing"),
        ('on f(form: Form<D>, d: D) [POST "/"] { 1 }', "the whole body"),
    ],
)
def test_check_rejects_a_misuse(handler, message):
    types = "cell type D { title: String } cell type Tree { next: Tree? }"
    assert any(message in each.message for each in diagnostics(f"{types} cell A {{ {handler} }}"))


@pytest.mark.parametrize(
    ("handlers", "is_reported"),
    [
        ("face { signal f(form: Form<D>) } on f(form: Form<D>) { form.value }", True),
        ("on f(form: Form<D>) { form.value }", False),
        ("on _f(form: Form<D>) { form.value }", False),
        ('on f(form: Form<D>) { form.value } on g(form: Form<D>) [POST "/"] { f(form) }', False),
    ],
)
def test_check_rejects_a_form_that_is_served_by_name(handlers, is_reported):
    reported = diagnostics(f"cell type D {{ title: String }} cell A {{ {handlers} }}")
    assert ("A469" in {each.code for each in reported}) == is_reported


def test_a_program_keeps_its_own_form_type():
    api = service("""cell type Form { n: Int } cell type FormField { x: Int }
        cell A {
            on own(form: Form) [POST "/own"] { [form, new_form(Form, form).fields.n.text] }
            on with_error(n: Int) [GET "/{n}"] { [n] }
        }""")
    assert api.post("/own", {"n": 1}).json == [{"n": 1}, "1"]
