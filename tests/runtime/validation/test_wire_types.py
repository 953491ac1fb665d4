"""Wire names, omitted nulls, ignored fields, tagged unions and integer enums."""

import json

import pytest
from jsonschema import Draft202012Validator

from tests.runtime.validation.wire_programs import Service, diagnostics, invalid_fields, service

PROGRAM = """
const REF = "$ref"
cell type Level { variants { Low = 1, High = 2 } }
cell type Plan [other(Unlisted)] { variants { Free = "free", Unlisted(String) } }
cell type Link [omit_null] { target: String? [wire(REF), max_length(9)], rank: Int? = 5 }
cell type Draft [camel_case, ignore_unknown] {
    first_name: String, links: List<Link> = [], level: Level = Low, nick_name: String? [omit_null]
}
cell type User { user_id: Int, ...Draft }
cell type Plain { first_name: String }
cell type Page<T> [camel_case] { page_items: List<T>, best_item: T? [wire("top")] }
cell type Event [tag("type"), other(Unknown), camel_case] {
    variants {
        Paid { amount_due: Int, link: Link? } = "invoice.paid"
        Joined(Draft) = "joined"
        Ping = "ping"
        Unknown { type: String }
    }
}
cell type Frame [tag("op")] { variants { Hello { d: Int } = 10, Ack = 11 } }
cell A {
    memory { users: Map<Int, User> [persistent] }
    on put(draft: Draft) -> User [POST "/put"] {
        users.set(1, { user_id: 1, ...draft })
        users[1]
    }
    on page() -> Page<User> [GET "/page"] { { page_items: take(users.values, 1) } }
    on patch(change: Patch<Draft>) [POST "/patch"] { change }
    on nested(d: Draft) [POST "/nested"] { { all: [d], first_name: d.first_name } }
    on spread(d: Draft) [POST "/spread"] { { n: 1, ...without(d, "links"), first_name: "B" } }
    on vague(d: Draft) -> Map [POST "/vague"] { { one: d } }
    on either(d: Draft, plain: Bool) [POST "/either"] {
        if plain { return { first_name: "p" } }
        d
    }
    on reply(d: Draft, status: Int) [POST "/reply"] { response(status, d) }
    on narrow(d: Draft) -> Plain [POST "/narrow"] { response(201, d) }
    on _send<T>(status: Int, body: T) -> Response<T> { response(status, body) }
    on _page<T>(row: T) -> Page<T> { { page_items: [row], best_item: row } }
    on _plain(d: Draft) -> Response<Plain> { response(200, { first_name: d.first_name }) }
    on generic(d: Draft, status: Int) [POST "/generic"] { _send(status, _page(d)) }
    on helped(d: Draft) [POST "/helped"] { _plain(d) }
    on reject(d: Draft) [POST "/reject"] { fail(409, d) }
    on texts(d: Draft) [POST "/texts"] {
        [to_json(d), url_encode(d), from_json(to_json(d), Draft) == d,
         from_csv(to_csv([d]), Draft) == [d], to_json(Link { target: "x" })]
    }
    on announce(d: Draft) [POST "/announce"] { emit joined(d)  publish("seen", [d]) }
    on hook(event: Event) -> Event [POST "/hook"] { event }
    on frame(frame: Frame) [POST "/frame"] { frame }
    on level(level: Level, plan: Plan = Free) [POST "/level"] { [level, plan, to_string(level)] }
}
cell B { on joined(d: Draft) { require d.first_name == "A" else 400 "renamed" } }
"""
SENT = {"firstName": "A", "links": [{"$ref": "x", "rank": None}, {"rank": 5}], "level": 2}


def post(target, body=SENT):
    return service(PROGRAM).post(target, body)


@pytest.mark.parametrize(
    ("target", "expected"),
    [
        ("/put", {"user_id": 1, **SENT}),
        ("/nested", {"all": [SENT], "first_name": "A"}),
        ("/spread", {"n": 1, "firstName": "B", "level": 2}),
        ("/vague", {"one": SENT}),
        ("/either?plain=0", SENT),
        ("/either?plain=1", {"first_name": "p"}),
        ("/reply?status=201", SENT),
        ("/reply?status=404", SENT),
        ("/narrow", {"first_name": "A"}),
        ("/reject", SENT),
        ("/generic?status=200", {"pageItems": [SENT], "top": SENT}),
        ("/generic?status=400", {"pageItems": [SENT], "top": SENT}),
        ("/helped", {"first_name": "A"}),
    ],
)
def test_a_record_leaves_with_its_wire_names(target, expected):
    assert post(target, {**SENT, "d": {}, "draft": 1, "nick_name": "ignored"}).json == expected


def test_builtins_use_wire_names():
    text, query, *round_trips, literal = post("/texts").json
    assert (json.loads(text), round_trips) == (SENT, [True, True])
    assert literal == '{"$ref": "x", "rank": 5}'
    assert service(PROGRAM).ask("POST", "/put", query).json["links"][0]["$ref"] == "x"


def test_an_event_has_wire_names_and_its_receivers_do_not():
    app = service(PROGRAM).app
    with app.transaction() as transaction:
        app.A.announce(app.codecs.of("Draft").decode(SENT))
        assert [event.payload for event in transaction.events] == [SENT, [SENT]]


def test_errors_have_wire_names():
    body = {"first_name": "A", "links": [{"$ref": "x" * 10, "target": "x"}], "level": "1"}
    expected = ["firstName", "level", "links.0.$ref", "links.0.target"]
    assert invalid_fields(post("/put", body)) == [f"draft.{name}" for name in expected]


def test_a_patch_keeps_its_null():
    assert post("/patch", {"nickName": None, "id": 1}).json == {"nickName": None}


def test_a_wire_name_changes_without_a_migration(tmp_path):
    before = Service(PROGRAM, data=tmp_path)
    before.post("/put", SENT)
    before.app.close()
    after = Service(PROGRAM.replace("$ref", "href").replace("High = 2", "High = 7"), data=tmp_path)
    page = after.get("/page").json
    after.app.close()
    assert list(page) == ["pageItems", "top"]
    assert (page["pageItems"][0]["links"][0]["href"], page["pageItems"][0]["level"]) == ("x", 7)


def described(name, value):
    document = service(PROGRAM).get("/openapi.json").json
    schema = {"$ref": f"#/components/schemas/{name}", "components": document["components"]}
    return Draft202012Validator(schema).is_valid(value)


@pytest.mark.parametrize(
    ("name", "body", "invalid"),
    [
        ("Event", {"type": "invoice.paid", "amountDue": 1, "link": {"$ref": "x", "rank": 1}}, ""),
        ("Event", {"type": "joined", **SENT}, ""),
        ("Event", {"type": "ping"}, ""),
        ("Event", {"type": "new.kind"}, ""),
        ("Event", {"type": "invoice.paid"}, "amountDue"),
        ("Event", {"type": "ping", "x": 1}, "x"),
        ("Event", {"type": []}, "type"),
        ("Event", {}, "type"),
        ("Frame", {"op": 10, "d": 1}, ""),
        ("Frame", {"op": 11}, ""),
        ("Frame", {"op": 12}, "op"),
        ("Frame", {"op": "11"}, "op"),
    ],
)
def test_tagged_unions_are_as_openapi_describes_them(name, body, invalid):
    response = post("/hook" if name == "Event" else "/frame", body)
    assert described(name, body) == (not invalid)
    if invalid:
        assert invalid_fields(response) == [f"{name.lower()}.{invalid}"]
    else:
        assert response.json == body


def test_an_unknown_tag_may_have_any_fields():
    assert post("/hook", {"type": "new", "event": {"id": 1}}).json == {"type": "new"}


def test_a_form_can_be_a_tagged_union():
    assert service(PROGRAM).ask("POST", "/frame", "op=10&d=4").json == {"op": 10, "d": 4}


def test_integer_and_open_enums():
    assert post("/level", {"level": 2, "plan": "gold"}).json == [2, "gold", "High"]
    for text in ("2", "High"):
        assert post(f"/level?level={text}", {}).json == [2, "free", "High"]
    for wrong in (3, True, "2"):
        assert invalid_fields(post("/level", {"level": wrong})) == ["level"]
        assert not described("Level", wrong)


@pytest.mark.parametrize(
    ("declaration", "code", "message"),
    [
        ("T [camelcase] { a: Int }", "E462", "unknown option"),
        ('T<X> [tag("t")] { a: X }', "E462", "unknown option"),
        ("T [tag] { variants { P } }", "E462", "invalid use"),
        ("T [other(Q)] { variants { P } }", "E462", "no variant 'Q'"),
        ("T [other(P)] { variants { P(Bool) } }", "E462", "cannot hold"),
        ('T [tag("t")] { variants { P(Int) } }', "E462", "beside the tag"),
        ('T [tag("t")] { variants { P { t: Int } } }', "E462", "as a field"),
        ("T { variants { P = 1, Q } }", "E462", "no number"),
        ("T { variants { P(Int) = 1 } }", "E462", "both fields and a number"),
        ("T { variants { P = 1, Q = 1 } }", "E461", "names both"),
        ("T [camel_case] { a_b: Int, aB: Int }", "E461", "names both"),
        ("T { a: Int [wire(MISSING)] }", "E462", "takes a name"),
        (
            "T [omit_null] { a: Int? } cell A { on f(t: T) { g(t) } on g<X>(x: X) { to_json(x) } }",
            "A463",
            "loses its wire names",
        ),
        (
            "T [omit_null] { a: Int? } cell A { on f(t: T, m: Map) { { ...t, ...m } } }",
            "A463",
            "loses",
        ),
        (
            "T [omit_null] { a: Int? } cell A { on f(t: T) { response(200, t).body } }",
            "A463",
            "loses",
        ),
        ("T { a: Int [header] }", "E460", "no effect"),
        ('T { a: List<Int [wire("b")]> }', "E460", "no effect"),
        (
            "T [camel_case] { a_b: Int } cell A { on f(t: T) { _g([t]) } on _g(x: Any) { x } }",
            "A463",
            "loses its wire names",
        ),
    ],
)
def test_mistakes_are_reported(declaration, code, message):
    (reported,) = diagnostics(f"cell type {declaration}")
    assert (reported.code, message in reported.message) == (code, True), reported.message


@pytest.mark.parametrize(
    "use",
    [
        "events.set(1, { data: { object: x } })",
        "events.set(1, { data: { objects: [x] } })",
        "anything.set(1, x)",
        "_store(x)",
        "later _store(x)",
        "let y: Any = x  _store(y)",
    ],
)
@pytest.mark.parametrize("signature", ["(x: Bill)", "<X>(x: X)"])
def test_a_type_parameter_does_not_hide_the_loss_of_wire_names(use, signature):
    reported = diagnostics(f"""
        cell type Bill [camel_case] {{ amount_due: Int }}
        cell type Event {{ data: Map }}
        cell A {{
            memory {{ events: Map<Int, Event> [persistent]  anything: Map<Int, Any> [persistent] }}
            on create(bill: Bill) [POST "/bills"] {{ _record(bill) }}
            on _record{signature} {{ {use} }}
            on _store(value: Any) {{ anything.set(1, value) }}
        }}""")
    assert [each.code for each in reported].count("A463") == 1


def test_a_spread_builds_a_record_of_another_type():
    api = service("""
        cell type Draft { amount: Decimal = decimal(7), rate: Float = 1.5 }
        cell type Item { account: String, amount: Int, rate: Int }
        cell A {
            on create(draft: Draft) [POST "/items"] {
                let item = Item { ...draft, account: "a", amount: round(draft.amount), rate: 2 }
                let same = Draft { ...draft, amount: 1, rate: 2 }
                return [item, type_of(item.rate), same, type_of(same.rate)]
            }
        }""")
    item, same = {"account": "a", "amount": 7, "rate": 2}, {"amount": "1", "rate": 2}
    assert api.post("/items", {}).json == [item, "Int", same, "Float"]


def test_groups_by_an_enum_need_a_declared_result_for_its_wire_names():
    text = """cell type Plan { variants { Free = "free" } }  cell type Row { plan: Plan }
    cell A { on f(rows: List<Row>) %s [POST "/"] { let groups = group_by(rows, "plan")  %s } }"""
    for result, codes in ("groups", ["A463"]), ("return { groups }", ["A463"]), ("len(groups)", []):
        assert [problem.code for problem in diagnostics(text % ("", result))] == codes
    api, rows = service(text % ("-> Map<Plan, List<Row>>", "groups")), [{"plan": "free"}]
    assert api.post("/", rows).json == {"free": rows}


@pytest.mark.parametrize(
    ("use", "is_lost"),
    [
        ("url_encode(query)", False),
        ("url_encode({ ...query, page: 2 })", False),
        ("to_json(rows)", True),
        ("to_json({ rows })", True),
        ("to_json([1, rows])", True),
        ("to_json({ ...query, rows })", True),
        ("if true { let both = { ...query, rows }  to_json(both) } else { to_json(1) }", True),
    ],
)
def test_a_generic_handler_loses_only_the_wire_names_that_it_sends(use, is_lost):
    reported = diagnostics(f"""
        cell type Bill [camel_case] {{ amount_due: Int }}
        cell type Page<T> {{ rows: List<T>, next: String }}
        cell A {{
            on index(bills: List<Bill>) -> Page<Bill> [POST "/"] {{ _page(bills, {{}}) }}
            on _page<T>(rows: List<T>, query: Map) -> Page<T> {{ {{ rows, next: {use} }} }}
        }}""")
    assert ("A463" in [each.code for each in reported]) == is_lost


OUTCOMES = """
cell type Issue [camel_case, omit_null] { error_code: Int, hint: String?, level: Int = 1 }
cell type Outcome [camel_case] { resource_type: String = "Outcome", issues: List<Issue> }
cell A {
    on show(status: Int) -> Response<Outcome> [GET "/outcomes/{status}"] {
        response(status, { issues: [{ error_code: status }] })
    }
    on failed(error: Map) -> Response<Outcome> [error_handler] {
        let issues = [{ error_code: error.status }]
        require len(issues) == 1 else 500 "no issue"
        %s
    }
}"""


@pytest.mark.parametrize(
    "result",
    [
        "response(error.status, { issues })",
        'response(404, { issues }, "Content-Type", "application/problem+json")',
        "response(404, { issues, internal: error.message })",
        "show(error.status)",
    ],
)
def test_a_declared_body_has_the_same_form_with_every_status(result):
    api = service(OUTCOMES % result)
    for path, status in ("/outcomes/200", 200), ("/outcomes/409", 409), ("/missing", 404):
        reply, issues = api.get(path), [{"errorCode": status, "level": 1}]
        assert (reply.status, reply.json) == (status, {"resourceType": "Outcome", "issues": issues})


def test_the_body_of_an_error_handler_must_have_its_declared_type():
    reported = diagnostics(OUTCOMES % "response(404, { issues: len(issues) })")
    assert any("result of 'failed'" in each.message for each in reported)
