"""Names come from a file and its imports."""

from pathlib import Path

import pytest

from somac.load import load
from somac.lsp.indexer import build_symbol_index

pytestmark = pytest.mark.slow

ORDERS = """const LIMIT = 2
type Name = String [max_length(LIMIT)]
cell type Status { variants { Open = "o", Paid } }
cell type Draft { sku: Name, status: Status = Open }
cell Text { on label() { "order" } }
cell Orders {
    memory { rows: Map<Int, Draft> [persistent] }
    on save() { rows.set(1, Draft { sku: "ab" }) }
    on show() { [rows[1]?.sku, rows[1]?.status == Open, LIMIT, Text.label()] }
}
"""
POSTS = """const LIMIT = 5
type Name = Int
cell type Status { variants { Hidden, Open } }
cell type Draft { likes: Name, status: Status }
cell Text { on label() { "post" } }
cell Posts {
    memory { rows: Map<Int, Draft> [persistent] }
    on save() { rows.set(1, from_json(to_json({ likes: 7, status: Status.Open }), Draft)) }
    on show() { [rows[1]?.likes, rows[1]?.status == Open, LIMIT, label()] }
}
"""
BOTH = """use lib::orders
use lib::posts
cell App {
    on save() { Orders.save()  Posts.save() }
    on run() { %s }
}
"""
SHOWN = [["ab", True, 2, "order"], [7, True, 5, "post"]]


def both(project, body):
    return project.write({"main": BOTH % body, "lib/orders": ORDERS, "lib/posts": POSTS})


def test_stored_data_survives_a_namesake_and_a_move(project):
    project.write({"main": "cell App { on put() { Orders.save() } }\n" + ORDERS}).run("put")
    assert both(project, "Orders.show()").run() == SHOWN[0]
    both(project, "[Orders.show(), Posts.show()]").run("save")
    assert (project.run(), project.codes()) == (SHOWN, [])
    main = Path("main.cell").read_text().replace("lib::orders", "shop::sales")
    assert project.write({"main": main, "shop/sales": ORDERS}).run() == SHOWN
    assert (
        project.write({"main": "cell App { on run() { show() } }\n" + POSTS + STAYS}).run()
        == (SHOWN[1])
    )


STAYS = """cell type State [was Status] { variants { New [was Open], Paid } }
cell type Order [was Draft] { sku: String, status: State = New }
cell Orders { memory { rows: Map<Int, Order> [persistent] } }
"""


def test_a_file_qualifies_its_names(project):
    body = """let draft: orders.Draft = { sku: "a" }
        [draft.status == orders.Status.Open, posts.LIMIT, posts.Text.label(), "{orders.LIMIT}"]"""
    assert both(project, body).run() == [True, 5, "post", "2"]
    body = """let draft = orders.Draft { sku: "a" }
        let same = draft == orders.Draft(sku: "a")
        [same, match draft.status { orders.Status.Open -> 1, orders.Paid -> 2 }]"""
    both(project, body).soma("fmt")
    assert project.run() == [True, 1]


@pytest.mark.parametrize(
    ("body", "code"),
    [
        ("let d: Draft = {}  d", "E035"),
        ("LIMIT", "E035"),
        ("Text.label()", "E035"),
        ("let d: orders.Drat = {}  d", "E035"),
        ("Open", "E050"),
        ("orders.Open", "E035"),
        ("show()", "A349"),
        ("orders.Status.Open == posts.Status.Open", "A370"),
    ],
)
def test_namesakes_are_never_confused(project, body, code):
    assert both(project, body).codes() == [code]


def test_an_import_can_be_renamed_and_paths_start_at_the_root(project):
    files = {
        "main": "use a::models as a\nuse b::models as b\ncell App { on run() { [a.N, b.N] } }",
        "a/models": "const N = 1",
        "b/models": "use a::models\nuse base\nconst N = models.N + TEN",
        "base": "const TEN = 10",
    }
    assert (project.write(files).run(), project.codes()) == ([1, 11], [])


def test_two_cells_with_data_cannot_share_a_name(project):
    stored = "cell Store { memory { rows: Map<Int, Int> [persistent] } }"
    assert project.write({"main": "use other\n" + stored, "other": stored}).codes() == ["A432"]


USERS = """const PAGE = 3
const _SALT = 3
setting SIZE: Int = 3
cell type Level { variants { Low } }
cell type User { age: Int = 3 }
cell Users {
    memory { ages: Map<Int, Int> }
    on three() { _count() }
    on _count() { 3 }
}
"""


@pytest.mark.parametrize(
    ("use", "codes"),
    [
        *((use, ["W035"]) for use in ("PAGE", "SIZE", "three()", "Users.three()", "ages[1] ?? 3")),
        *((use, ["W035"]) for use in ("let u: User = {}  u.age", "len([Low]) + 2", "TOP")),
        *((use, ["W036"]) for use in ("_count()", "_SALT")),
        ("Users._count()", ["W036", "W035"]),
    ],
)
def test_a_name_out_of_scope_still_works_and_is_fixed(project, use, codes):
    main = "use lib::bills\nuse lib::users\nconst TOP = 3\ncell App { on run() { Bills.f() } }"
    bills = f"// Bills.\n\ncell Bills {{ on f() {{ {use} }} }}"
    project.write({"main": main, "lib/users": USERS, "lib/bills": bills})
    assert (project.codes(), project.run()) == (codes, 3)
    project.soma("fix", "main.cell")
    assert (project.codes(), project.run()) == ([], 3)
    assert Path("lib/bills.cell").read_text().startswith("// Bills.\n\nuse ")


def test_tests_see_everything(project):
    checks = 'test "x" { assert _count() == PAGE }'
    assert project.write({"main": "use a\nuse b", "a": USERS, "b": checks}).codes() == []


@pytest.mark.parametrize(
    ("section", "codes"),
    [
        ("on f() { ages[1] }", ["E209"]),
        ("on f() { ages.set(1, 2) }", ["E209"]),
        ("every 1h { ages.delete(1) }", ["E209"]),
        ('rule "adults" for age in ages { age > 17 }', []),
    ],
)
def test_a_private_slot_belongs_to_its_cell(project, section, codes):
    owner = "cell Users { memory { ages: Map<Int, Int> [private] } on g() { ages[1] } }"
    assert project.write({"main": f"{owner} cell B {{ {section} }}"}).codes() == codes


def test_a_slot_can_become_private(project):
    text = "cell A { memory { s: Map<Int, Int> [persistent%s] } on run() { %s  s[1] } }"
    assert project.write({"main": text % ("", "s.set(1, 2)")}).run() == 2
    assert project.write({"main": text % (", private", "")}).run() == 2


@pytest.mark.parametrize("is_installed", [False, True])
def test_a_library_and_its_user_keep_their_own_names(project, monkeypatch, is_installed):
    main = """use acme_paging::pages
    cell type Page { title: String }
    cell App {
        on take(xs: List, n: Int) { "mine" }
        on run() { let size = 9  [Pages.of([1, 2, size]).items, Page { title: "t" }] }
    }"""
    pages = """use inner::sizes
    cell type Page<T> { items: List<T> }
    cell Pages { on of<T>(xs: List<T>) -> Page<T> { { items: xs |> take(size) } } }"""
    home = "../site/acme_paging"
    files = {"main": main, f"{home}/pages": pages, f"{home}/inner/sizes": "const size = 2"}
    project.write(
        files, "" if is_installed else f'[dependencies]\nacme_paging = {{ path = "{home}" }}'
    )
    if is_installed:
        Path(home, "__init__.py").write_text("raise SystemExit('must not run')")
        monkeypatch.syspath_prepend(Path("../site").resolve())
    assert (project.run(), project.codes()) == ([[1, 2], {"title": "t"}], [])


def test_a_dependency_is_not_ignored_silently(project):
    assert project.write({"main": ""}, '[dependencies]\npaging = "1.0"').codes() == ["W038"]
    (missing,) = project.write({"main": "use paging"}).diagnostics()
    assert "pip" in missing.fix


def test_the_editor_tells_namesakes_apart_and_knows_named_arguments(project):
    body = "f(name: 1) } on f(name: posts.Name, draft: orders.Draft?) { name"
    both(project, body)
    index = build_symbol_index(load("main.cell").program)

    def files_of(word):
        symbol = index.at("main.cell", Path("main.cell").read_text().index(word)).symbol
        return sorted(Path(mention.source.path).stem for mention in index.mentions[symbol])

    assert files_of("Draft") == ["main", "orders", "orders", "orders"]
    assert files_of("Name") == ["main", "posts", "posts"]
    assert files_of("name") == ["main"] * 3
