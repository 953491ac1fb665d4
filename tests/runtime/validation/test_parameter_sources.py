"""Where the parameters of a route come from: paths, queries, headers, bodies, forms and files."""

from itertools import combinations

import pytest

from somac.codegen.generate import generate
from somac.load import load_text
from somac.manifest import Manifest
from somart import client
from somart.http_client.multipart import parts_of
from tests.runtime.validation.wire_programs import diagnostics, invalid_fields, service

PROGRAM = """
cell type Range { gte: Int?, lt: Int? }
cell type Search [camel_case] {
    page_size: Int [le(9)] = 5, tags: List<String> = [], created: Range?, live: Bool = true
}
cell type Trace { x_trace: String, hops: List<Int> [wire("Via")] = [] }
cell type Line { price: String, quantity: Int = 1 }
cell type Order { lines: List<Line>, metadata: Map<String, String> = {}, expand: List<String> }
cell type Post { title: String, photos: List<File> }
cell type Box { box: Map, size: Int = 1 }
cell type Open [ignore_unknown] { id: Int }
cell A {
    on search(s: Search, most: Int [wire("$top")] = 1) [GET "/search"] { [s, most] }
    on who(
        id: Int, other: Int [header("Id")], user_agent: String? [header],
        theme: String [cookie] = "light", trace: Trace? [header],
    ) [GET "/who/{id}"] { [id, other, user_agent, theme, trace] }
    on host(req: Request, name: String) [GET "/host"] {
        [req.headers["Host"], req.headers.get(name), req.headers.has("HOST")]
    }
    on document(data: Map) [POST "/document"] { data }
    on boxed(box: Box) [POST "/box"] { box }
    on labelled(label: String, data: Map) [POST "/labelled"] { [label, data] }
    on open(label: String, data: Open) [POST "/open"] { [label, data] }
    on declared(data: Any [body], n: Int = 0) [POST "/declared"] { [data, n] }
    on raw(text: String [body]) [POST "/raw"] { [text] }
    on pair(a: Int [body], b: Int [body], f: Map<String, Int> [query]) [POST "/pair"] { [a, b, f] }
    on order(order: Order) [POST "/order", form] { order }
    on ids(ids: List<Int>) [GET "/ids"] { ids }
    on upload(file: File, note: String?) [POST "/upload"] { [file, note] }
    on post(req: Request, post: Post) [POST "/post"] { [post.title, len(post.photos), req.via] }
    on untyped(file: Map) [POST "/untyped"] { file.bytes + 1 }
    on plain(name: String) [GET "/p/{name}"] { ["plain", name] }
    on typed(name: String, kind: String) [GET "/p/{name}.{kind}"] { [name, kind] }
    on json(name: String) [GET "/p/{name}.json"] { ["json", name] }
    on index() [GET "/p/index.json"] { ["index"] }
    on rest(path: String) [GET "/p/{...path}"] { ["rest", path] }
    on stop(id: Int) [POST "/p/{id}:cancel"] { [id] }
}
"""
SEARCH = {"pageSize": 5, "tags": [], "created": None, "live": True}
FILE = {"name": "a.png", "content_type": "image/png", "content": "/wA="}


@pytest.fixture
def api():
    return service(PROGRAM)


def test_a_query_record(api):
    assert api.get("/search?utm=1&pageSize=").json == [SEARCH, 1]
    sent = {"pageSize": 2, "tags": ["a", "b"], "created": {"gte": 3, "lt": None}}
    target = "/search?pageSize=2&tags[]=a&tags[]=b&created[gte]=3&$top=4"
    assert api.get(target).json == [SEARCH | sent, 4]
    wrong = api.get("/search?pageSize=10&created[gte]=x&$top=y")
    assert invalid_fields(wrong) == ["$top", "created.gte", "pageSize"]
    assert api.get("/ids?ids[]=1&ids[]=2").json == [1, 2]


def test_a_request_without_a_body_has_its_record_in_the_query(api):
    assert api.ask("POST", "/open?label=a&id=3&utm=1").json == ["a", {"id": 3}]
    assert api.post("/open?label=a", {"id": 4}).json == ["a", {"id": 4}]
    assert invalid_fields(api.post("/open?label=a&id=3", {"id": 4})) == ["id"]
    assert invalid_fields(api.ask("POST", "/open?label=a&id=x")) == ["data.id"]
    assert invalid_fields(api.ask("POST", "/open?label=a&utm=1")) == ["data"]


def test_headers_and_cookies(api):
    headers = {"Id": "2", "User-Agent": "x", "Cookie": "theme=dark", "X-Trace": "t", "Via": "1, 2"}
    assert api.get("/who/1", headers).json == [1, 2, "x", "dark", {"x_trace": "t", "Via": [1, 2]}]
    assert api.get("/who/1?theme=x&user_agent=x", {"Id": "2"}).json == [1, 2, None, "light", None]
    assert invalid_fields(api.get("/who/x?other=1&Id=1")) == ["Id", "id"]
    assert api.get("/host?name=hOst").json == ["shop.example", "shop.example", True]


@pytest.mark.parametrize("body", [{"data": {"id": 1}}, {"data": None}, {"data": {}, "n": 1}, {}])
def test_a_body_arrives_unchanged(api, body):
    assert api.post("/document", body).json == body
    assert api.post("/labelled?label=a", body).json == ["a", body]
    assert api.post("/declared?data=1", body).json == [body, 0]


def test_arguments_by_name_are_accepted_where_nothing_is_lost(api):
    assert api.post("/labelled", {"label": "a", "data": {"id": 1}}).json == ["a", {"id": 1}]
    assert api.post("/order", {"order": {"lines": [], "expand": []}}).status == 200
    assert api.post("/box", {"box": {"box": {}}}).json == {"box": {"box": {}}, "size": 1}


def test_a_declared_source_is_the_only_one(api):
    assert api.post("/declared?n=2", "text").json == ["text", 2]
    assert api.post("/raw", {"text": "a"}).json == ['{"text": "a"}']
    assert invalid_fields(api.post("/pair?a=1", {"b": 1, "f": {}})) == ["a", "f", "f"]


@pytest.mark.parametrize(
    "lines",
    [
        "lines[10][price]=b&lines[2][price]=a&lines[2][quantity]=3",
        "lines[][price]=a&lines[][quantity]=3&lines[][price]=b&lines[][quantity]=1",
    ],
)
def test_a_nested_form(api, lines):
    assert api.ask("POST", "/order", f"{lines}&metadata%5B0%5D=7&expand[]=x").json == {
        "lines": [{"price": "a", "quantity": 3}, {"price": "b", "quantity": 1}],
        "metadata": {"0": "7"},
        "expand": ["x"],
    }


@pytest.mark.parametrize(
    ("form", "field"),
    [
        ("lines[4][quantity]=1", "lines.4.price"),
        ("lines[x][price]=a", "lines"),
        ("lines[0][price][a]=1", "lines.0.price"),
        ("lines[][price]=a&lines[][price]=b&lines[][quantity]=1", "lines"),
        ("expand=a&expand[]=b", "expand"),
        ("other[a]=1", "other"),
        ("lines" + "[0]" * 17 + "=1", "lines" + "[0]" * 17),
    ],
)
def test_an_invalid_nested_form(api, form, field):
    assert invalid_fields(api.ask("POST", "/order", form)) == [f"order.{field}"]


def test_builtins_take_a_file():
    api = service('cell A { on rows(sheet: File) [POST "/rows"] { from_csv(sheet) } }')
    assert api.upload("/rows", ("sheet", b"a\nb")).json == [{"a": "b"}]
    assert parts_of({"f": FILE | {"content": b"x"}}) == [("f", ("a.png", b"x", "image/png"))]


def test_files(api):
    assert api.upload("/upload", ("file", b"\xff\0"), ("note", "n")).json == [FILE, "n"]
    assert invalid_fields(api.upload("/upload", ("file", "text"))) == ["file"]
    for target in ("/upload", "/untyped"):
        assert invalid_fields(api.upload(target, ("wrong", b"a"))) == ["file", "wrong"]
    parts = ("title", "t"), ("photos[]", b"a"), ("photos[]", b"")
    assert api.upload("/post", *parts).json == ["t", 2, "http"]


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("a", ["plain", "a"]),
        ("a.b.json", ["json", "a.b"]),
        ("a.tar.gz", ["a.tar", "gz"]),
        (".json", ["plain", ".json"]),
        ("index.json", ["index"]),
        ("a/b%20c..json", ["rest", "a/b c..json"]),
        ("", ["rest", ""]),
    ],
)
def test_the_most_specific_path_wins(api, path, expected):
    assert api.get(f"/p/{path}").json == expected


def test_a_remainder_stays_in_its_folder(api):
    for path in ("a/../b", "a/%2E%2E", "a/..%2Fb", "/etc"):
        assert api.get(f"/p/{path}").status == 404


def test_openapi_has_the_sources(api):
    paths = api.get("/openapi.json").json["paths"]

    def parameters(path):
        return [f"{each['in']} {each['name']}" for each in paths[path]["get"]["parameters"]]

    assert parameters("/search")[:2] == ["query $top", "query pageSize"]
    assert parameters("/who/{id}") == [
        *("path id", "header Id", "header user-agent"),
        *("cookie theme", "header x-trace", "header Via"),
    ]
    form = paths["/upload"]["post"]["requestBody"]["content"]["multipart/form-data"]["schema"]
    assert form["properties"]["file"]["format"] == "binary"
    assert {"/p/{name}", "/p/{path}", "/p/{name}.json"} <= paths.keys()


def client_class(text):
    module, program = {}, load_text(text).program
    exec(generate(program, Manifest(), runtime="somart").write_client(), module)
    return module["Client"]


def test_the_generated_client_follows(api):
    class Direct(client_class(PROGRAM)):
        def _request(self, name, given, returns, sources=client._NO_SOURCES):
            method, target, body, headers = client._request(name, given, sources)
            return api.ask(method, target, body or b"", self._headers | headers).json

    remote, search = Direct(), SEARCH | {"tags": ["a"], "created": {"gte": 1, "lt": None}}
    arguments = {
        "search": [search, 3],
        "who": [1, 2, "x", "dark", {"x_trace": "t", "Via": [1, 2]}],
        "labelled": ["a", {"data": {}}],
        "open": ["a", {"id": 1}],
        "declared": [5, 2],
        "raw": ['{"a": "é"}'],
        "pair": [1, 2, {"k": 3}],
        "upload": [FILE, None],
        "typed": ["a/b", "c"],
        "stop": [7],
    }
    for name, args in arguments.items():
        assert getattr(remote, name)(*args) == args
    assert remote.document({"data": {}}) == {"data": {}}
    assert remote.rest("a/b c") == ["rest", "a/b c"]


@pytest.mark.parametrize(
    ("handler", "code", "message"),
    [
        ('(a: Int [body]) [GET "/"]', "E402", "no body"),
        ('(a: Int [query]) [GET "/{a}"]', "E402", "from the path"),
        ('(a: Map [header]) [GET "/"]', "E402", "does not fit in a header"),
        ('(a: Int [header("a b")]) [GET "/"]', "E402", "can be named"),
        ('(a: File) [GET "/"]', "E402", "only a body"),
        ('(a: Int, b: Int [wire("a")]) [GET "/"]', "E402", "same wire name"),
        ('(a: Int [query, header]) [GET "/"]', "E462", "contradicts"),
        ("(a: Int [header])", "E460", "no effect"),
        ('(a: String) [GET "/{...a}/b"]', "E400", "invalid path"),
        ('(a: Int, b: Int) [GET "/{a}{b}"]', "E400", "invalid path"),
        ('(a: Int) [GET "/v{a}"] { a } on g(a: Int) [GET "/{a}.js"]', "E401", "both match"),
        ('(a: Int) [GET "/x/{...a}"] { a } on g(a: Int) [GET "/{a}/b/c"]', "E401", "both match"),
        ('(a: Any) [POST "/"]', "A464", "depending on its keys"),
        ('(a: Map, b: Int?) [POST "/"]', "A464", "depending on its keys"),
    ],
)
def test_mistakes_are_reported(handler, code, message):
    (reported,) = diagnostics(f"cell A {{ on f{handler} {{ a }} }}")
    assert (reported.code, message in reported.message) == (code, True), reported.message


FORMS = """
cell type Draft {
    live: Bool = true, tags: List<String> = ["new"], notes: Map<String, String> = {}
    size: Int = 3, mail: String? [email]
}
cell type Range { gte: Int? }
cell type Period { created: Range? }
cell A {
    on create(draft: Draft) [POST "/create"] { draft }
    on edit(change: Patch<Draft>) [POST "/edit"] { change }
    on index(status: String?) [GET "/index"] { [status] }
    on period(created: Int?, period: Period) [GET "/period"] { [created, period] }
    on raw(req: Request, page: Int?) [GET "/raw"] { [page, req.query] }
    on failed(error: Map) [error_handler] { { kind: error.kind, fields: error.fields } }
}
"""
FORM = {"Content-Type": "application/x-www-form-urlencoded"}


@pytest.mark.parametrize("target", ["/create", "/edit"])
def test_a_form_means_the_same_as_json_whichever_fields_it_omits(target):
    api = service(FORMS)
    fields = {
        "live=false": ("live", False),
        "tags[0]=a": ("tags", ["a"]),
        "notes[0]=b": ("notes", {"0": "b"}),
        "size=1": ("size", 1),
        "mail=": ("mail", None),
    }
    for size in range(len(fields) + 1):
        for sent in combinations(fields, size):
            response = api.ask("POST", target, "&".join(sent), FORM)
            expected = api.post(target, dict(map(fields.get, sent))).json
            assert (response.status, response.json) == (200, expected), sent


@pytest.mark.parametrize("body", ["", "size=1"])
def test_a_browser_can_untick_a_box_whose_default_is_true(body):
    api, headers = service(FORMS), FORM | {"Origin": "http://localhost", "Host": "localhost"}
    draft = api.ask("POST", "/create", body, headers).json
    assert (draft["live"], draft["tags"]) == (False, [])
    assert "live" not in api.ask("POST", "/edit", body, headers).json


def test_an_empty_field_clears_a_collection_in_a_patch():
    response = service(FORMS).ask("POST", "/edit", "tags=&notes=&size=", FORM)
    assert response.json == {"tags": [], "notes": {}}


def test_a_scalar_with_brackets_is_rejected_unless_something_else_reads_it():
    api = service(FORMS)
    assert invalid_fields(api.get("/index?status[0]=paid")) == ["status"]
    assert api.get("/index?other[0]=paid").json == [None]
    assert api.get("/period?created[gte]=1").json == [None, {"created": {"gte": 1}}]
    assert api.get("/raw?page[size]=1").json == [None, {"page[size]": "1"}]


def test_the_error_handler_shapes_a_reused_idempotency_key():
    api, key = service(FORMS), {"Idempotency-Key": "k"}
    assert api.send("POST", "/create", {}, **key).status == 200
    reused = api.send("POST", "/create", {"size": 1}, **key)
    assert (reused.status, reused.json) == (422, {"kind": "bad_request", "fields": []})
