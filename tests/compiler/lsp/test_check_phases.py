"""What the language server does while a phase of a check is running."""

import asyncio
import threading
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
from lsprotocol import types as lsp
from pygls.workspace import Workspace

from somac.check.passes import Checker
from somac.frontend.source import Source
from somac.lsp import server

pytestmark = pytest.mark.slow
TEXT = """cell Shop {
    memory { orders: Map<String, Int> [persistent] }
    on all() { orders.values }
    on twice(count: Int) { count * 2 }
    on four() { twice(2) }
}
"""
MISSPELT = TEXT.replace("    on all()", "    on six() { twcie(3) }\n    on all()")


class Gate:
    """Holds each call of a method of the checker while it is closed."""

    def __init__(self, monkeypatch, name):
        self.opened = threading.Event()
        self.entered = threading.Semaphore(0)
        self.texts = []
        method = getattr(Checker, name)

        def held(checker):
            self.texts.append(checker._context.program.source.text)
            self.entered.release()
            assert self.opened.wait(60)
            return method(checker)

        monkeypatch.setattr(Checker, name, held)

    async def reached(self):
        assert await asyncio.to_thread(self.entered.acquire, timeout=60)


class Session:
    """A server with one document. `published` has each version with its codes and lines."""

    def __init__(self, folder, name):
        (folder / "soma.toml").write_text('[package]\nname = "shop"\n')
        self.uri = (folder / name).as_uri()
        self.document = lsp.TextDocumentIdentifier(self.uri)
        self.published = []
        self.server = server.SomaServer()
        self.server.protocol._workspace = Workspace(None)
        self.server.text_document_publish_diagnostics = self._record

    def _record(self, params):
        shown = sorted((d.code, d.range.start.line) for d in params.diagnostics)
        self.published.append((params.version, shown))

    def write(self, version, text):
        self.server.workspace.put_text_document(
            lsp.TextDocumentItem(self.uri, "soma", version, text)
        )
        self.server.changed(self.uri)

    def at(self, text, word):
        line, column = Source("", text).position(text.index(word))
        return SimpleNamespace(
            text_document=self.document,
            position=lsp.Position(line - 1, column),
            context=lsp.ReferenceContext(True),
        )


@asynccontextmanager
async def session_in(folder, *gates, name="main.cell"):
    session = Session(folder, name)
    try:
        async with asyncio.timeout(60):
            yield session
    finally:
        for gate in gates:
            gate.opened.set()
        session.server.module_thread.shutdown()
        session.server.check_thread.shutdown()
        session.server.navigation_thread.shutdown()


@pytest.fixture(autouse=True)
def without_delays(monkeypatch):
    monkeypatch.setattr(server, "PAUSE_SECONDS", 0)
    monkeypatch.setattr(server.sys, "setswitchinterval", lambda _: None)


def test_errors_come_first_and_cost_warnings_stay_on_screen(tmp_path, monkeypatch):
    costs = Gate(monkeypatch, "diagnostics")

    async def run():
        async with session_in(tmp_path, costs) as session:
            session.write(1, TEXT)
            await costs.reached()
            assert session.published == [(1, [])]
            costs.opened.set()
            await session.server.checked(session.uri)
            assert session.published[1:] == [(1, [("A470", 2)])]

            costs.opened.clear()
            session.write(2, MISSPELT)
            await costs.reached()
            [(version, [warning, (code, line)])] = session.published[2:]
            assert (version, warning, code[0], line) == (2, ("A470", 3), "E", 2)
            costs.opened.set()
            await session.server.checked(session.uri)
            assert len(session.published) == 3

            session.write(3, TEXT.replace("orders.values", "orders.values |> take(3)"))
            await session.server.checked(session.uri)
            assert session.published[-1] == (3, [])

    asyncio.run(run())


@pytest.mark.parametrize("phase", ["early_diagnostics", "diagnostics"])
def test_an_edit_stops_a_check_after_its_current_phase(tmp_path, monkeypatch, phase):
    gates = {name: Gate(monkeypatch, name) for name in ("early_diagnostics", "diagnostics")}
    for name, gate in gates.items():
        if name != phase:
            gate.opened.set()

    async def run():
        async with session_in(tmp_path, gates[phase]) as session:
            session.write(1, TEXT)
            await gates[phase].reached()
            session.published.clear()
            session.write(2, MISSPELT)
            gates[phase].opened.set()
            await session.server.checked(session.uri)
            assert [version for version, _ in session.published] == [2, 2]

    asyncio.run(run())
    assert (TEXT in gates["diagnostics"].texts) == (phase == "diagnostics")


def test_navigation_does_not_wait_for_a_check(tmp_path, monkeypatch):
    errors = Gate(monkeypatch, "early_diagnostics")

    async def run():
        async with session_in(tmp_path, errors) as session:
            ls = session.server
            session.write(1, TEXT)
            await errors.reached()
            completions = await server.completion(ls, session.at(TEXT, "twice(2)"))
            assert "twice" in [item.label for item in completions.items]

            text = "\n\n" + TEXT
            session.write(2, text)
            call = session.at(text, "twice(2)")
            assert (await server.definition(ls, call)).range.start.line == 5
            assert len(await server.references(ls, call)) == 2
            assert "cost: " in (await server.on_hover(ls, call)).contents.value
            [cell] = await server.on_document_symbol(ls, call)
            assert cell.range.start.line == 2
            assert session.published == []

    asyncio.run(run())


ORDERS = """use lib::tax
cell Orders {
    on total() -> Int { Tax.gross(1) }
    on page() [GET "/page"] { 1 }
}
"""
OTHER = """const LIMIT = 3
cell type Parcel { weight: Int }
cell type Colour { variants { Red, Green } }
cell Other {
    memory { stock: Map<String, Int> }
    on home() [GET "/page"] { 1 }
    on helper() -> Int { 1 }
    on last(a: Int, b: Int, c: Int) -> Int { a }
}
"""
SAME_ROUTE = ("E401", 3)


def publications(folder, *versions, other=OTHER, main="use lib"):
    """Return what is published for the last of some versions of lib/orders.cell."""
    (folder / "lib").mkdir()
    (folder / "main.cell").write_text(main)
    (folder / "lib/a.cell").write_text(other)
    (folder / "lib/tax.cell").write_text("cell Tax { on gross(n: Int) -> Int { n } }")
    (folder / "lib/orders.cell").write_text(ORDERS)

    async def run():
        async with session_in(folder, name="lib/orders.cell") as session:
            for version, text in enumerate(versions):
                session.published.clear()
                session.write(version, text)
                await session.server.checked(session.uri)
            return [shown for _, shown in session.published]

    return asyncio.run(run())


@pytest.mark.parametrize(("call", "code"), [('gross("a")', "A370"), ("gross(nmber)", "E201")])
def test_a_module_is_checked_before_the_program(tmp_path, call, code):
    edited = ORDERS.replace("gross(1)", call).replace("/page", "/mine")
    first, last = publications(tmp_path, ORDERS, edited)
    assert [shown for shown, _ in first] == [code, "E401"]  # only the whole program clears that
    assert last == [(code, 2)]


def test_a_repaired_error_goes_at_once_and_those_of_the_program_stay(tmp_path):
    assert publications(tmp_path, ORDERS.replace("(1)", "(nmber)"), ORDERS) == [[SAME_ROUTE]]


@pytest.mark.parametrize(
    "code",
    [
        "helper()",
        "Other.helper()",
        "stock.len",
        'stock.get("k") ?? 0',
        "LIMIT",
        'len("{LIMIT + 1} items")',
        "last(1, 2, 3)",
        "let p: Parcel = Parcel { weight: 1 }  p.weight",
        "match Red { Red -> 1, Green -> 2 }",
    ],
)
def test_a_name_from_a_file_that_is_not_imported_is_never_an_error(tmp_path, code):
    for shown in publications(tmp_path, ORDERS, ORDERS.replace("Tax.gross(1)", code)):
        assert set(shown) - {("W035", 2)} == {SAME_ROUTE}


@pytest.mark.parametrize("broken", [{"other": OTHER + "cell {"}, {"main": "use lib cell {"}])
def test_a_syntax_error_elsewhere_leaves_only_a_files_own_errors(tmp_path, broken):
    text = ORDERS.replace("(1)", "(helper())").replace("{ 1 }", "{ nmber }")
    assert publications(tmp_path, text, **broken) == [[("E201", 3)]]


def test_a_file_that_nothing_imports_yet_finds_its_imports(tmp_path):
    assert publications(tmp_path, ORDERS, main="use lib::tax") == [[]]
