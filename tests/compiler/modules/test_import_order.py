"""Public names survive a new module and another order of imports, or `check` says so."""

import json
from pathlib import Path

import pytest
import trio

from somac.codegen import generate
from somac.load import load
from somac.manifest import Manifest
from somart.client import BaseAsyncClient, BaseClient
from tests.support.faces import with_faces

pytestmark = pytest.mark.slow


def module(name, options=""):
    route = f'PUT "/{name.lower()}/{{id}}", public'
    return f'cell {name} {options} {{ on save(id: Int) -> String [{route}] {{ "{name}" }} }}'


MODULES = {"lib/orders": module("Orders"), "lib/tickets": module("Tickets")}
FALLBACK = "cell Pages { on request(method: String, path: String, body: String) [public] { path } }"


def operations(project):
    paths = json.loads(project.soma("openapi"))["paths"]
    return {methods["put"]["operationId"]: path for path, methods in paths.items()}


@pytest.fixture
def client(monkeypatch):
    """Return a function that loads the client, whose calls return their port and route."""
    for base in (BaseClient, BaseAsyncClient):
        monkeypatch.setattr(base, "_request", lambda self, route, *_: (self._port, route))

    def load_client():
        names = {}
        exec(generate(load("main.cell").program, Manifest(), runtime="somart").client.text, names)
        return names

    return load_client


def test_the_warning_says_who_has_taken_the_names(project):
    assert project.write({"main": "use lib", "lib/tickets": module("Tickets")}).codes() == []
    (warning,) = project.write(MODULES).diagnostics()
    assert warning.code == "W432"
    assert warning.message.startswith("'Orders' has the operation ids")
    assert "`save`, only because it is imported before 'Tickets'" in warning.message


@pytest.mark.parametrize("options", ["", '[tag: "Help"]', "[was Old]", "[was Old] [public]"])
def test_the_fix_keeps_the_names_in_any_order(project, client, options):
    main = "use lib::tickets\nuse lib::orders"
    project.write({**MODULES, "main": main, "lib/tickets": module("Tickets", options)})
    before = operations(project)
    project.soma("fix")
    project.write({"main": "use lib\n" + module("Home"), "lib/alerts": module("Alerts")})
    assert project.codes() == []
    assert before.items() < operations(project).items()
    assert client()["Client"]().save(1) == (8080, "PUT /tickets/{id}")
    assert "Tickets" in project.soma("run", "save", "1")


def test_the_fix_pins_the_client_beside_a_catch_all(project, client):
    project.write({**MODULES, "main": "use lib::tickets\nuse lib::orders\n" + FALLBACK})
    before = operations(project)
    project.soma("fix")
    assert "W432" not in project.write({"main": "use lib\n" + FALLBACK}).codes()
    assert operations(project) == before
    assert client()["Client"]().save(1) == (8080, "PUT /tickets/{id}")


def test_the_fix_pins_automatic_routes(project):
    cells = {
        f"lib/{name}": with_faces(f"cell {name.title()} {{ on {name}() [public] {{ 1 }} }}")
        for name in "ab"
    }
    project.write({**cells, "main": "use lib::b\nuse lib::a"}).soma("fix")
    project.write({"main": "use lib"})
    assert set(json.loads(project.soma("openapi"))["paths"]) == {"/b", "/A/a"}


def test_the_fix_leaves_a_module_that_another_program_serves_differently(project):
    project.write({**MODULES, "main": "use lib", "admin": "use lib\n" + module("Admin")})
    project.soma("fix")
    assert Path("lib/orders.cell").read_text() == module("Orders")


@pytest.mark.parametrize(
    ("files", "codes"),
    [
        ({**MODULES, "main": "use lib\n" + module("Home")}, []),
        ({"lib/both": module("Orders") + module("Tickets")}, []),
        ({"lib/a": "cell A { on f() { 1 } }", "lib/b": "cell B { on g() { 1 } }"}, []),
        ({**MODULES, "main": "use lib\ncell App { on run() { 1 } }"}, ["W432"]),
        ({"lib/a": module("A", "[main]"), "lib/b": FALLBACK}, ["W432"]),
        ({"lib/a": module("A", "[main]"), "lib/b": module("B", "[main]")}, ["E433"]),
        ({"lib/a": module("A"), "lib/b": "cell B [main] { on f() { 1 } }"}, ["E433"]),
        ({"main": 'cell type A [exported_as("B")] { a: Int } cell type B { b: Int }'}, ["E435"]),
        ({"main": 'cell type A [exported_as("Int")] { a: Int }'}, ["E435"]),
        ({"main": 'cell type A [exported_as("a b")] { a: Int }'}, ["E435"]),
        ({"main": 'cell A [exported_as("B")] { memory { a: Map<Int, Int> } }'}, ["E435"]),
    ],
)
def test_only_names_at_risk_are_reported(project, files, codes):
    reported = project.write({"main": "use lib", **files}).codes()
    assert [code for code in reported if code[1:3] == "43"] == codes


def test_a_module_by_itself_gets_no_warning(project):
    project.write({**MODULES, "main": "use part\n" + module("Home"), "part": "use lib"})
    project.soma("check", "--strict", "part.cell")


def with_draft(name, options=""):
    return f"""cell type Draft {options} {{ {name}: Int }}
    cell Api {{ on put(draft: Draft) -> Draft [PUT "/{name}", public] {{ draft }} }}"""


def test_the_fix_pins_namesakes_in_files_of_one_name(project):
    uses = ["use shop::models as shop", "use blog::models as blog"]
    files = {f"{name}/models": with_draft(name) for name in ("shop", "blog")}
    assert project.write({**files, "main": "\n".join(uses)}).codes() == ["W432", *["W434"] * 4]
    before = json.loads(project.soma("openapi"))
    project.soma("fix")
    assert project.write({"main": "\n".join(reversed(uses))}).codes() == []
    after = json.loads(project.soma("openapi"))
    assert (after["paths"], after["components"]) == (before["paths"], before["components"])


def test_a_type_can_keep_its_name_beside_a_namesake(project):
    shop = with_draft("shop", '[exported_as("Draft")]')
    project.write({"main": "use lib", "lib/shop": shop, "lib/blog": with_draft("blog")})
    schemas = json.loads(project.soma("openapi"))["components"]["schemas"]
    assert (schemas["Draft"]["required"], schemas["BlogDraft"]["required"]) == (["shop"], ["blog"])


@pytest.mark.parametrize("cell", ["Orders", "Tickets"])
def test_the_client_reaches_each_cell_by_its_name(project, client, cell):
    project.write({**MODULES, "main": "use lib"})
    names, url, expected = client(), "http://host:81", (81, f"PUT /{cell.lower()}/{{id}}")
    assert getattr(names["Client"](url), cell).save(1) == expected
    assert trio.run(getattr(names["AsyncClient"](url), cell).save, 1) == expected
    assert names[f"{cell}Client"](url).save(1) == expected


def test_run_takes_a_qualified_name_and_warns_of_an_ambiguous_one(project):
    project.write({**MODULES, "main": "use lib"})
    for words in (["Tickets.save", "1"], ["--signal", "Tickets.save", "1"]):
        assert project.attempt("run", *words) == (0, "Tickets\n", "")
    for words in (["save", "1"], ["--signal", "save", "1"]):
        code, out, err = project.attempt("run", *words)
        assert (code, out) == (0, "Orders\n")
        assert "calling Orders.save. Write Orders.save or Tickets.save" in err
    assert "did you mean 'Tickets.save'?" in project.attempt("run", "Tickets.sav", "1")[2]
