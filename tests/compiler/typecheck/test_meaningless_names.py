"""`file.size`, the size of a record, and field names that are computed at run time."""

import pytest

from somac.check import check
from somac.load import load_text
from somac.manifest import Manifest
from somac.plan.pipelines import pipelines_of
from somart.core.errors import SomaError
from somart.core.values.field_access import own_field
from somart.core.values.file_references import FileReference
from tests.compiler.typecheck.typed_programs import running
from tests.support.programs import load_program

TYPES = """cell type Card [camel_case] { id: Int, title: String [wire("label")], due_day: Int }
cell type Sort { variants { ByTitle = "title"  ByDay = "dueDay" } }
cell type Post { photo: File?, files: List<File> }
"""
CARDS = [
    {"id": 1, "title": "b", "due_day": 30},
    {"id": 2, "title": "c", "due_day": 10},
    {"id": 3, "title": "a", "due_day": 20},
]
FILE = {"name": "a", "content_type": "text/plain", "content": b"seven b"}


def source(params, body, more=""):
    return f"""{TYPES}cell A {{ memory {{ cards: Map<Int, Card> }} {more}
        on f({params}) {{ {body} }} }}"""


def warnings(params, body, more=""):
    diagnostics = check(load_program(source(params, body, more)), Manifest())
    return [d for d in diagnostics if d.code in ("A341", "A370", "A438", "A499", "A500")]


# --- sizes ----------------------------------------------------------------------------------------

SIZES = """[
    file.size, post.photo?.size, post.files[0].size, (post.files |> map(f => f.size))[0],
    { ...file, name: "b" }.size, { ...file, owner: 1 }.size, size_of(file), _untyped(file),
    post.files |> sum_by(f => f.size), (post.files |> find(f => f.size == 7))?.size
]"""


def test_the_size_of_a_file_is_in_bytes():
    params, body = "file: File, post: Post", f"let size_of = f => f.size\nreturn {SIZES}"
    helper = "on _untyped(value: Any) { value.size }"
    assert warnings(params, body, helper) == []
    app = running(source(params, body, helper))
    assert app.call("A", "f", [FILE, {"photo": FILE, "files": [FILE]}]) == [7] * 10


def test_the_size_of_a_streamed_file_needs_no_chunk():
    content = FileReference("no such file", 5_000_000, "00").as_value()
    assert own_field({**FILE, "content": content}, "size") == 5_000_000


def test_only_a_file_or_an_entry_has_a_size():
    with pytest.raises(SomaError, match="no field 'size'"):
        own_field({"name": "a", "content_type": "b", "content": "text"}, "size")
    assert own_field({**FILE, "size": 1}, "size") == 1
    assert own_field({"name": "a", "type": "b", "bytes": 9, "text": "123456789"}, "size") == 9


def test_a_rule_and_a_query_read_the_size_of_a_file():
    app = running("""cell A {
        memory { files: Map<Int, File> }
        rule "files are small" [enforced] for file in files { file.size <= 7 }
        on put(id: Int, file: File) { files.set(id, file) }
        on large() { files.values |> filter(f => f.size > 3) |> sort_by(f => f.size) |> len() }
    }""")
    app.call("A", "put", [1, FILE])
    app.call("A", "put", [2, {**FILE, "content": b"a"}])
    with pytest.raises(SomaError, match="files are small"):
        app.call("A", "put", [3, {**FILE, "content": b"too large"}])
    assert app.call("A", "large") == 1


@pytest.mark.parametrize(
    ("size", "instead"),
    [
        ("len(file)", "file.size"),
        *((size, "card.keys()") for size in ("len(card)", "card |> len")),
        ("len({ ...card, more: 1 })", ".keys()"),
        ('len(http_request("GET", "http://host.invalid"))', ".keys()"),
    ],
)
def test_counting_fields_gets_a_warning_without_an_edit(size, instead):
    (warning,) = warnings("file: File, card: Card, req: Request", size)
    assert (warning.code, warning.edits) == ("A499", ())
    assert "counts the fields" in warning.message
    assert instead in warning.fix


def test_the_size_of_a_collection_gets_no_warning():
    body = "[len(patch), len(entries), len({ a: 1 }), len(card.keys()), len(file.content)]"
    assert warnings("patch: Patch<Card>, entries: Map, card: Card, file: File", body) == []


# --- computed field names -------------------------------------------------------------------------

USES = {
    "sort_by(name) |> map(c => c.id)": [2, 3, 1],
    'sort_by(name, "desc") |> take(1) |> map(c => c.id)': [1],
    'sort_by(c => 0, "asc", name) |> map(c => c.id)': [2, 3, 1],
    "group_by(name) |> len()": 3,
    "min_by(name)": CARDS[1],
    "max_by(name)": CARDS[0],
    "sum_by(name)": 60,
    "avg_by(name)": 20,
    "distinct(name)": [30, 10, 20],
    "select(name) |> first()": {"due_day": 30},
    'agg(name, "count") |> first()': {"due_day": 30, "count": 1},
    'agg(c => 0, "{name}:sum")': [{"key": 0, "count": 3, "due_day_sum": 60}],
    "inner_join(listed, name) |> len()": 3,
}


@pytest.fixture(scope="module")
def uses():
    handlers = [
        f"on {rows.partition('.')[0]}{at}(name: String, listed: List<Card>) {{ {rows} |> {use} }}"
        for at, use in enumerate(USES)
        for rows in ("cards.values", "listed")
    ]
    text = source("card: Card", "cards.set(card.id, card)", "\n".join(handlers))
    filled = running(text)
    for card in CARDS:
        filled.call("A", "f", [card])
    return filled


@pytest.mark.parametrize("rows", ["cards", "listed"])
@pytest.mark.parametrize("use", USES)
def test_a_computed_name_is_a_field_or_a_wire_name(uses, use, rows):
    handler = f"{rows}{list(USES).index(use)}"
    for name in ("due_day", "dueDay"):
        assert uses.call("A", handler, [name, CARDS]) == USES[use]
    for listed in (CARDS, []):
        with pytest.raises(SomaError, match='no field "due"; it has id, label, dueDay') as caught:
            uses.call("A", handler, ["due", listed])
        assert caught.value.status == 422


def test_an_unknown_name_fails_for_an_empty_slot():
    text = """cell type Row { id: Int }
        cell A { memory { rows: Map<Int, Row> }
            on f(name: String) { rows.values |> sort_by(name) } }"""
    app = running(text)
    assert app.call("A", "f", [""]) == []
    with pytest.raises(SomaError, match='Row has no field "di"'):
        app.call("A", "f", ["di"])


def test_plain_maps_may_lack_the_field():
    app = running(source("rows: List<Map>, name: String", "rows |> sort_by(name)"))
    assert app.call("A", "f", [[{"a": 2}, {"a": 1}], "b"]) == [{"a": 2}, {"a": 1}]


@pytest.mark.parametrize("rest", ["", " |> take(5)"])
def test_an_absent_sort_parameter_keeps_the_order(rest):
    text = f"""cell type Row {{ id: Int }}
        cell A {{ memory {{ rows: Map<Int, Row> }}
            on add(key: Int, id: Int) {{ rows.set(key, {{ id: id }}) }}
            on f(query: Map) {{ rows.values |> sort_by(query["sort"]){rest} }} }}"""
    app = running(text)
    app.call("A", "add", [1, 9])
    app.call("A", "add", [2, 8])
    assert app.call("A", "f", [{}]) == [{"id": 9}, {"id": 8}]
    assert app.call("A", "f", [{"sort": "id"}]) == [{"id": 8}, {"id": 9}]


@pytest.mark.parametrize(
    ("rows", "field"),
    [
        ("map(c => { id: c.id, day: c.due_day })", "day"),
        ('agg("id", "due_day:sum")', "due_day_sum"),
    ],
)
def test_the_name_is_checked_for_rows_that_a_pipeline_builds(rows, field):
    body = f"listed |> {rows} |> sort_by(name) |> map(row => row.id)"
    app = running(source("name: String, listed: List<Card>", body))
    assert app.call("A", "f", [field, CARDS]) == [2, 3, 1]
    with pytest.raises(SomaError, match='the row has no field "title"'):
        app.call("A", "f", ["title", CARDS])


@pytest.mark.parametrize("declared", ["Int", "Bool", "List<String>"])
def test_a_name_that_is_no_string_gets_a_warning(declared):
    diagnostics = check(
        load_program(source(f"by: {declared}, card: Card", "[card] |> distinct(by)")), Manifest()
    )
    (warning,) = (d for d in diagnostics if d.code == "A501")
    assert "needs the name of a field" in warning.message


def test_a_lookup_reads_the_field_by_which_the_same_name_sorts():
    body = "[card[name], card.get(name), card.has(name)]"
    app = running(source("name: String, card: Card", body))
    for name in ("due_day", "dueDay"):
        assert app.call("A", "f", [name, CARDS[0]]) == [30, 30, True]
    assert app.call("A", "f", ["due", CARDS[0]]) == [None, None, False]


def lost_names(body):
    text = f"""cell type Row {{ id: Int, day: Int }}
        {TYPES}cell A {{ memory {{ rows: Map<Int, Row>  cards: Map<Int, Card> }}
            on _page<T>(all: List<T>, by: String) -> List<T> {{ all |> sort_by(by) |> take(9) }}
            on f(name: String) {{ {body} }} }}"""
    return [d.message for d in check(load_program(text), Manifest()) if d.code == "A467"]


@pytest.mark.parametrize(
    ("body", "effect"),
    [
        ("_page(rows.values, name)", "even if no field has that name"),
        ("_page(cards.values, name)", "cannot be a wire name"),
        ("let all: List = rows.values\nsort_by(all, name)", "even if no field"),
    ],
)
def test_a_name_for_rows_of_a_lost_type_gets_a_warning(body, effect):
    assert any(effect in message for message in lost_names(body))


def test_a_listed_name_needs_no_check():
    allowed = 'require contains(["id", "day"], name) else 422 "no"\n'
    assert lost_names(allowed + "_page(rows.values, name)") == []


ALLOW = 'require contains(["title", "{}"], c) else 422 "no"\n'
SORT = "cards.values |> sort_by({})"
HELPERS = """on _column(s: Sort) { match s { ByTitle -> "title"  ByDay -> "day" } }
    on _sorted(by: String) { cards.values |> sort_by(by) }"""


@pytest.mark.parametrize(
    ("params", "body"),
    [
        ("c: String", ALLOW.format("day") + SORT.format("c")),
        ("c: String", ALLOW.format("day") + "cards.values |> group_by(c)"),
        ("c: String", 'if !contains(["id", "day"], c) { return [] }\n' + SORT.format("c")),
        ("c: String", 'if c == "id" || c == "day" { ' + SORT.format("c") + " }"),
        ("c: String", 'match c { "id" || "day" -> ' + SORT.format("c") + "  _ -> [] }"),
        ("c: String", SORT.format('match c { "a" -> "day"  other -> other }')),
        ("c: String", SORT.format('{ a: "id", b: "day" }[c] ?? "id"')),
        ("c: String?", SORT.format('c ?? "day"')),
        ('c: String = "day"', SORT.format("c")),
        ('c: String [pattern("^(id|day)$")]', SORT.format("c")),
        ("s: Sort", SORT.format("_column(s)")),
        ("", '_sorted("day")'),
        ("", 'for c in ["id", "day"] { print(' + SORT.format("c") + ") }"),
    ],
)
def test_an_unknown_choice_is_reported(params, body):
    (warning,) = warnings(params, body, HELPERS)
    assert warning.code == "A500"
    assert 'can be "day", but Card has no such field' in warning.message


@pytest.mark.parametrize(
    ("params", "body"),
    [
        ("c: String", SORT.format("c")),
        ("c: String", ALLOW.format("dueDay") + SORT.format("c")),
        ("c: String", ALLOW.format("best") + 'if c == "best" { return [] }\n' + SORT.format("c")),
        (
            "c: String",
            ALLOW.format("best") + 'match c { "best" -> []  _ -> ' + SORT.format("c") + " }",
        ),
        ("c: String", ALLOW.format("-id") + 'if !starts_with(c, "-") { ' + SORT.format("c") + " }"),
        ('c: String = "none"', 'if c != "none" { ' + SORT.format("c") + " }"),
        ('c: String = "none"', 'let sorts = c != "none"\nif sorts { ' + SORT.format("c") + " }"),
        ('c: String = ""', SORT.format("c")),
    ],
)
def test_a_choice_that_does_not_reach_the_call_is_not_reported(params, body):
    assert warnings(params, body) == []


@pytest.mark.parametrize("key", ["s", "to_string(s)", '"{s}"'])
def test_an_enum_as_the_key_leads_to_match(key):
    (warning,) = warnings("s: Sort", SORT.format(key))
    assert "match" in warning.fix
    assert "ByTitle ->" in warning.fix


def test_a_wire_name_among_the_choices_gets_an_index():
    body = 'require contains(["label", "dueDay"], c) else 422 "no"\n' + SORT.format("c")
    pipelines = pipelines_of(load_program(source("c: String", body + " |> take(2)")))
    (handler,) = (x for x in pipelines.code.graph.bodies if x.name == "f")
    (sort,) = (stage for _, stage in pipelines.of(handler).stages.values() if stage.choices)
    assert list(sort.choices) == ["title", "due_day"]
    assert all(sort.choices.values())


# --- hints ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("rule", ['"r" { total == sum(xs) }', '"r" [enforced] { len(xs) > 0 }'])
def test_a_rule_in_braces_is_told_to_drop_them(rule):
    (error,) = load_text(f"cell A {{ rule {rule} }}").diagnostics
    assert "takes no braces" in error.hint


@pytest.mark.parametrize(("declared", "fix"), [("String?", "remove"), ("String", "optional")])
def test_a_default_of_unit_gets_a_fix_for_its_type(declared, fix):
    diagnostics = check(load_program(f"cell type T {{ note: {declared} = () }}"), Manifest())
    (error,) = (d for d in diagnostics if d.code == "E382")
    assert fix in error.fix
    assert ("optional" in error.fix) == (declared == "String")
