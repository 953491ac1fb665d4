"""Enums, constraints, patches and results at each boundary."""

import json
from datetime import UTC, date, datetime
from decimal import Decimal
from functools import cache
from uuid import UUID

import pytest

from somart import SomaError, Variant
from somart.core.validation.mismatch import MAX_PROBLEMS
from somart.embedded import open_app
from tests.runtime.auth.served_programs import Served
from tests.support.commands import run_soma

JSON = {"Content-Type": "application/json"}
ID = "1b4e28ba-2fa1-41d2-883f-0016d3cca427"
PROGRAM = """
cell type Status { variants { Open = "open", InProgress = "in_progress" } }
cell type Shape { variants { Empty, Label(String, Int), Box { w: Int, inner: Shape } } }
cell type Draft { title: String [min_length(1)], note: String?, status: Status = Open }
cell type Profile { name: String, friends: List<Profile>? }
cell type Login { username: String, password: String }
cell type Line { unit_price: Decimal?, count: Int = 1, status: Status = Open }
cell A {
    memory { drafts: Map<String, Draft>  seen: Map<String, Int> }
    on put(draft: Draft) [POST "/put"] { drafts.set("a", draft)  draft }
    on many(items: List<Draft>) [POST "/many"] { len(items) }
    on patch(change: Patch<Draft>) [POST "/patch"] { change }
    on status(status: Status = InProgress) [GET "/status"] { [status, to_json(status)] }
    on deny() [GET "/deny"] { require false else 409 { status: InProgress } }
    on sample() [GET "/shape"] { { shape: Box { w: 1, inner: Label("a, b", 2) } } }
    on same(shape: Shape) [POST "/shape"] { shape == Box { w: 1, inner: Label("a, b", 2) } }
    on reply(status: Int, body: Any) -> Profile [POST "/reply"] {
        seen.set("k", 1)
        response(status, body)
    }
    on batches(body: Any) -> Profile [POST "/batches"] {
        each 1 n in [1] { seen.set("n", n) }
        body
    }
    on count() [GET "/count"] { len(seen.keys) }
    on login(form: Login) [POST "/login"] { form.username }
    on token(username: String, password: String) [POST "/token"] { username }
    on upload(title: String, files: List<Bytes>?) [POST "/upload"] { [title, len(files ?? [])] }
    on post(title: String, photo: Map?) [POST "/post"] { [title, photo] }
    on search(tag: List<String>) [GET "/search"] { tag }
    on lines(file: Bytes) [POST "/lines"] { from_csv(file, Line) }
    on parse(text: String) [POST "/parse"] { from_json(text, List<Draft>) }
}
"""


@cache
def served():
    return Served(PROGRAM)


def post(target, body):
    return served().ask("POST", target, json.dumps(body), JSON)


def test_wire_names_are_used_without_a_declared_type():
    ask = served().ask
    assert ask("GET", "/status").json == ["in_progress", '"in_progress"']
    assert ask("GET", "/status?status=open").json[0] == "open"
    assert (
        ask("GET", "/status?status=OPEN").json["error"]
        == 'status: expected Status ("open", "in_progress"), got "OPEN"'
    )
    assert ask("GET", "/deny").json == {"status": "in_progress"}
    app = served().app
    with app.transaction() as transaction:
        app.A.publish("put", {"status": Variant("Status", "InProgress")})
        assert str(transaction.events[0].payload["status"]) == "in_progress"


def test_a_variant_with_fields_comes_back():
    sent = served().ask("GET", "/shape").json
    structured = {"Box": {"w": 1, "inner": {"Label": ["a, b", 2]}}}
    assert sent == {"shape": structured}
    for body in (sent, structured):
        assert post("/shape", body).json == {"result": True}
    for wrong in ("Box", "Label(a, b)", {"Empty": 1}, "Box { w: 1,  inner: " * 999 + " }"):
        assert post("/shape", {"shape": wrong}).status == 422


def test_every_error_has_its_path_and_their_number_is_bounded():
    fields = post("/many", [{"title": "", "status": 1}, {"x": 1}]).json["fields"]
    assert [one["field"] for one in fields] == [
        "items.0.title",
        "items.0.status",
        "items.1.x",
        "items.1.title",
    ]
    assert len(post("/many", [{}] * 5000).json["fields"]) == MAX_PROBLEMS
    error = post("/parse", {"text": '[{"title": "a"}, {}]'}).json["error"]
    assert error == "from_json: [1].title: expected String, got nothing"
    assert "line 2" in post("/parse", {"text": "[\nx]"}).json["error"]


def test_a_patch_tells_absent_from_null():
    for change in ({}, {"note": None}, {"status": "open"}):
        assert post("/patch", change).json == change
    assert post("/patch", {"title": None}).status == 422
    assert served().ask("POST", "/patch", "note=x").json == {"note": "x"}


def test_json_is_strict():
    for body in ({"title": 7}, {"title": "t", "_type": "Profile"}):
        assert post("/put", body).status == 422


def test_a_response_has_only_declared_fields():
    user = {"name": "a", "hash": "h", "error": "h", "friends": [{"name": "b", "hash": "h"}]}
    for answer in (
        post("/reply", {"status": 201, "body": user}),
        post("/batches", {"body": user}),
    ):
        assert answer.json["friends"][0]["name"] == "b"
        assert '"h"' not in answer.body
    for other in ([user], json.dumps(user), {"friends": [], "hash": "h"}):
        assert "hash" not in post("/reply", {"status": 200, "body": other}).body
    assert post("/reply", {"status": 404, "body": {"why": 1}}).json == {"why": 1}


def test_a_wrong_result_is_rolled_back():
    body, strict = {"status": 200, "body": {"error": "no"}}, Served(PROGRAM)
    assert strict.ask("POST", "/reply", json.dumps(body)).status == 500
    assert strict.ask("GET", "/count").json == {"result": 0}


def test_endpoints_by_name_and_replays_are_restricted_too():
    ask = Served("cell type P { a: Int } cell A { on f(x: Any) -> P { x } }").ask
    for headers in ({}, *[{"Idempotency-Key": "k"}] * 2):
        assert ask("POST", "/f", '{"a": 1, "b": 2}', headers).json == {"a": 1}


def test_forms_and_queries():
    ask = served().ask
    for target in ("/login", "/token"):
        assert ask("POST", target, "username=u&password=p&grant_type=password&aud=x").status == 200
        assert ask("POST", target, "username=u&password=p&pasword=q").status == 422
    heads = ['name="title"', *['name="files"; filename="a"'] * 2]
    form = "".join(f"--b\r\nContent-Disposition: form-data; {one}\r\n\r\nx\r\n" for one in heads)
    multipart = {"Content-Type": "multipart/form-data; boundary=b"}
    assert ask("POST", "/upload", form + "--b--\r\n", multipart).json == ["x", 2]
    assert ask("POST", "/post", "title=x").json == ["x", None]
    for tag in ("[bug]", "[true]", "["):
        assert ask("GET", f"/search?tag={tag}").json == [tag]


def test_typed_csv():
    def read(text):
        return served().ask("POST", "/lines", text, {"Content-Type": "text/csv"}).json

    assert read("Unit Price;count\n1.250;\n0.5;2\n")[0] == {
        "unit_price": "1.250",
        "count": 1,
        "status": "open",
    }
    for ambiguous in (
        "count;status\n2.000;open\n",
        "unit_price;count\n1.250;1\n",
        "count\n2.000\n",
    ):
        assert "line 2: column" in (error := read(ambiguous)["error"])
        assert "can mean" in error
    error = read("count,status\nx,open\n1,Nonsense\n")["error"]
    assert 'line 2: column "count"' in error
    assert 'line 3: column "status"' in error


KEYED = """
cell type Size { variants { Small = "s", Big = "b" [was Large] } }
cell type Visit { id: UUID, days: List<Date>, at: DateTime }
cell A {
    memory { ids: Map<UUID, Int>  sizes: Map<Size, Int>  both: Map<(UUID, Size), Int> }
    on put(id: Any, size: Any) {
        ids.set(id, 1)  sizes.set(size, 2)  both.set((id, size), 3)
        return [ids.keys, sizes.keys, both.keys, ids.get(id), sizes.get(size), both.get((id, size))]
    }
    on echo(visit: Visit) -> Visit { visit }
    on third(amount: Decimal = 10) { amount / 4 }
    on enqueue(count: Any) { later work(count) }
    on work(count: Int [ge(1)]) { count }
}
"""


def test_keys_jobs_and_python_objects():
    with open_app(Served(KEYED).spec, None) as app:
        big = Variant("Size", "Big")
        assert app.A.put(ID.upper(), big) == [[ID], [big], [[ID, big]], 1, 2, 3]
        for wrong in (("7", big), (ID, "Huge")):
            with pytest.raises(SomaError, match=r"expected (UUID|Size)"):
                app.A.put(*wrong)
        visit = {
            "id": UUID(ID),
            "days": [date(2028, 2, 29)],
            "at": datetime(2028, 1, 1, tzinfo=UTC),
        }
        assert app.A.echo(visit) == visit
        with pytest.raises(SomaError, match="without a time zone"):
            app.A.echo({**visit, "at": datetime(2028, 1, 1)})
        assert repr(app.A.third()) == repr(Decimal("2.5"))
        with pytest.raises(SomaError, match="expected Int >= 1, got 0"):
            app.A.enqueue(0)


def test_a_float_that_json_lacks_is_not_sent_as_null():
    text = "cell A { on f(x: Float) -> List<Float> { [x * x] } }"
    ask = Served(text).ask
    assert (ask("GET", "/f/2").json, ask("GET", "/f/1e200").status) == ([4.0], 500)


def test_openapi_lists_the_fields_of_an_inferred_result():
    text = 'cell A { on f(id: Int) [POST "/f"] { response(201, { id, tags: ["a"] }) } }'
    paths = Served(text).ask("GET", "/openapi.json").json["paths"]
    schema = paths["/f"]["post"]["responses"]["201"]["content"]["application/json"]["schema"]
    assert schema["required"] == ["id", "tags"]
    assert schema["properties"]["tags"] == {"type": "array", "items": {"type": "string"}}


@pytest.mark.slow
def test_the_command_line_reads_a_variant_by_its_name(tmp_path):
    (tmp_path / "app.cell").write_text(
        'cell type Size { variants { Big = "b" } }'
        " cell A { on run(size: Size) { return [size, size == Big] } }"
    )
    assert "[Big, true]" in run_soma("run", "app.cell", "Big", cwd=tmp_path).check().out
