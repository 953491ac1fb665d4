"""`check` reports each restriction of streamed files, and accepts each fix."""

import pytest

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import Manifest

PROGRAM = """cell type Row { id: Int, file: File, cover: File? }
cell type View { id: Int, file: FileInfo, cover: FileInfo? }
cell type Brief { id: Int }
cell type Loose { items: List }
cell type Held { variants { Attached(File), Missing } }
cell A {
    memory { rows: Map<Int, Row> [persistent] }
    on put(file: File) [PUT "/f", public, max_body("SIZE")] {
        rows.set(1, { id: 1, file, cover: () })
    }
    on row() -> Row { rows[1] ?? fail(404, "none") }
    on notify() [effects] { http_request("POST", "http://127.0.0.1:1") }
    CODE
}"""
VIEW = "r => { ...r, file: file_info(r.file), cover: file_info(r.cover) }"


def codes(code, size="9MiB"):
    text = PROGRAM.replace("CODE", code).replace("SIZE", size)
    diagnostics = check(load_text(text).program, Manifest())
    on_files = {d.code for d in diagnostics if d.code.startswith(("W4", "E471"))}
    errors = [d for d in diagnostics if d.severity is Severity.ERROR]
    assert not [error.message for error in errors if error.code not in on_files]
    return " ".join(sorted(on_files))


def route(body, options=""):
    return f'on f() [POST "/g"{options}] {{ {body} }}'


@pytest.mark.parametrize(
    "result",
    [
        "row()",
        "rows[1]?.cover",
        "rows.values |> take(20)",
        'rows.values |> take(20) |> select("file")',
        "return { items: [{ ...row().file, extra: 1 }] }",
        "Attached(row().file)",
        'response(201, row(), "Location", "/")',
        "to_json(row())",
        "stream_jsonl([row()])",
        'publish("added", row())',
        'http_request("POST", "http://127.0.0.1:1", { json: row() }).status',
    ],
)
def test_sending_whole_files_is_reported_and_not_bounded(result):
    assert codes(route(result, ", bounded")) == "E471 W420"


@pytest.mark.parametrize(
    "code",
    [
        f'on f() -> List<View> [GET "/g", bounded] {{ rows.values |> take(9) |> map({VIEW}) }}',
        "on f() -> Row [bounded] { row() }",
        route("send_file(row().file)", ", bounded"),
        route('without(row().file, "content")', ", bounded"),
        route("return { content: row().file.content }"),
        route('http_request("PUT", "http://127.0.0.1:1", { body: row().file }).status'),
        route("let lines = from_csv(row().file)  notify()  lines"),
        route("notify()  from_csv(row().file.content)"),
        route('len(distinct([row()], "id"))'),
    ],
)
def test_other_uses_are_accepted(code):
    assert codes(code) == ""


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        ("on f() [user] { row() }", ""),
        ('on f() -> Any [GET "/g"] { row() }', "W420"),
        ("memory { s: List<Row> [persistent] }" + route("s.append(row())"), "W421"),
        ("memory { s: List<Any> [persistent] }" + route("s.append(row())"), "W421"),
        ("memory { s: Map<Int, Row> [persistent, versioned] }" + route("s.set(1, row())"), "W421"),
        ("memory { s: Map<Int, Row> [ephemeral] }" + route("s.set(1, row())"), "W421"),
        ("scale { replicas: 3, consistency: eventual }", "W421"),
        (route('"got {row()}"'), "W422"),
        (route("len(distinct([row()]))"), "W422"),
        (route('len(group_by([row().file], "content"))'), "W422"),
        (route('from_csv(http_request("GET", "http://a.test", { as_file: true }).body)'), "W423"),
        (route('from_csv(http_request("GET", "http://a.test").body)'), ""),
        (route("notify()  g()") + "on g() { from_csv(row().file) }", "W423"),
        (route("for n in [1, 2] { print(from_csv(row().file))  notify() }"), "W423"),
        (route('notify()  match row().file { { content } -> md5(content), _ -> "" }'), "W423"),
    ],
)
def test_a_restriction_is_reported(code, expected):
    assert codes(code) == expected


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        (route("md5(row().file.content)"), "W424"),
        (route("from_csv(row().file)"), "W424"),
        (route('require row().file.size < 99 else 413 "large"  md5(row().file.content)'), ""),
        (route("[sha256(row().file.content), slice(row().file.content, 0, 4).text]"), ""),
        ('on f(file: File) [PUT "/g", max_body("1MiB")] { md5(file.content) }', ""),
        ('on f(file: File) -> String [python("json:dumps")]', "W424"),
        ('on f(file: File) -> String [python("json:dumps"), file_streams]', ""),
        ("scale { replicas: 3, consistency: strong }", "W425"),
    ],
)
def test_a_limit_is_reported_if_a_route_exceeds_it(code, expected):
    assert codes(code, "1GiB") == expected


HELPERS = """
    on page(items: List) -> Map { return { items, count: len(items) } }
    on ids(items: List) -> Map { return { ids: items |> map(r => r.id), count: len(items) } }
    on infos(items: List) { items |> map(r => { ...r, file: file_info(r.file), cover: () }) }
    on part(items: List) -> Map { return { items: slice(drop(items, 1), 0, 2) } }
    on loose(items: List) -> Loose { return { items } }
    on wrap(data: Any) { return { data } }
    on convert() -> File { row().file }
    on enqueue() { later convert() [unique "k"] }
"""


@pytest.mark.parametrize(
    ("result", "expected"),
    [
        ("page(rows.values |> take(3))", "E471 W420"),
        ("part(rows.values |> take(3))", "E471 W420"),
        ("loose(rows.values |> take(3))", "W420"),
        ("let wrapped = wrap(rows[1])  response(200, wrapped)", "E471 W420"),
        ('job_status("k")', "E471 W420"),
        ('job_status("k")?.result', "W420"),
        ('later notify() [unique "n"]  job_status("n")', "W420"),
        ("rows.values |> take(3) |> map(r => { id: r.id, content: r.file.content })", "E471"),
        ("wrap(row().file.content)", "E471"),
        ("ids(rows.values |> take(3))", ""),
        ("infos(rows.values |> take(3))", ""),
        ("wrap(slice(row().file.content, 0, 4))", ""),
        ('job_status("k")?.state', ""),
        ('without(job_status("k") ?? {}, "result")', ""),
        ('send_file(job_status("k")?.result)', ""),
    ],
)
def test_a_file_is_followed_where_types_do_not_show_it(result, expected):
    assert codes(HELPERS + route(result, ", bounded")) == expected


@pytest.mark.parametrize(
    ("declared", "status", "expected"),
    [("Brief", 201, ""), ("Row", 201, "E471 W420"), ("Brief", 409, "E471 W420")],
)
def test_a_successful_response_sends_only_its_declared_fields(declared, status, expected):
    code = f'on f() -> Response<{declared}> [GET "/g", bounded] {{ response({status}, row()) }}'
    assert codes(code) == expected


def test_a_file_is_followed_through_the_untyped_result_of_a_job():
    helpers = HELPERS.replace("-> File { row().file }", "-> Map { return { file: row().file } }")
    assert codes(helpers + route('job_status("k")', ", bounded")) == "E471 W420"


@pytest.mark.parametrize(
    "way",
    [
        "let x: Any = VALUE  let z: Any = NEIGHBOUR  print(z == ())  x",
        "wrap({ a: VALUE, b: NEIGHBOUR }).data.a",
        "let g = v => wrap(v)  let _ = g(NEIGHBOUR)  g(VALUE)",
        "let _ = wrap(NEIGHBOUR)  wrap(VALUE)",
        "kept.set(1, { a: VALUE, b: NEIGHBOUR })  kept[1]?.a",
    ],
)
def test_a_file_is_followed_in_every_way_and_its_neighbour_is_not(way):
    def is_reported(value, neighbour):
        result = way.replace("VALUE", value).replace("NEIGHBOUR", neighbour)
        return "W420" in codes("memory { kept: Map<Int, Any> }" + HELPERS + route(result))

    assert is_reported("row().file", "1")
    assert not is_reported("1", "row().file")
