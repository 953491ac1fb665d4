"""An editor session with the language server, as a subprocess over the real protocol."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from lsprotocol import types as lsp
from pygls.lsp.client import LanguageClient

from somac.frontend.source import Source
from tests.support.commands import SOMA

pytestmark = pytest.mark.slow
SHOP = """cell Shop {
    memory {
        orders: Map<String, Map> [persistent]
    }
    state order {
        initial: open
        open -> paid -> shipped
        open -> cancelled
    }

    // Takes an order from a customer.
    on buy(item: String) {
        let id = "o{next_id()}"
        orders.set(id, { item })
        shown(id)
    }
    on pay(id: String) {
        later charge(id)
        transition(id, "paid")
    }
    on charge(id: String) [outside] { 1 }
    on charge_done(id: String, answer: Any) { 2 }
    on charge_failed(id: String, error: Map) { 3 }
    on shown(id: String) {
        { order: orders.get(id), status: get_status(id) }
    }
    on like(item: String) { orders.values |> filter(o => o.item == item) }
}
"""


class Editor:
    """One open file. A position is given as its surrounding text, with `|` at the cursor."""

    def __init__(self, client: LanguageClient, path: Path) -> None:
        self.client = client
        self.path = path
        self.uri = path.as_uri()
        self.text = path.read_text("utf-8")
        self.version = 1
        self.told: asyncio.Queue[Any] = asyncio.Queue()

        @client.feature(lsp.TEXT_DOCUMENT_PUBLISH_DIAGNOSTICS)
        def heard(params: lsp.PublishDiagnosticsParams) -> None:
            if params.uri == self.uri:
                self.told.put_nowait(params.diagnostics)

    @property
    def document(self) -> lsp.TextDocumentIdentifier:
        return lsp.TextDocumentIdentifier(self.uri)

    def place(self, around: str) -> lsp.Position:
        before, _, after = around.partition("|")
        assert self.text.count(before + after) == 1, around
        line, column = Source("", self.text).position(self.text.index(before + after) + len(before))
        return lsp.Position(line - 1, column - 1)

    async def open(self) -> list[lsp.Diagnostic]:
        item = lsp.TextDocumentItem(self.uri, "soma", self.version, self.text)
        self.client.text_document_did_open(lsp.DidOpenTextDocumentParams(item))
        return await self.diagnostics()

    def write(self, old: str, new: str) -> None:
        """Replace `old`, which must occur exactly once."""
        assert self.text.count(old) == 1
        self.text = self.text.replace(old, new)
        self.version += 1
        change = lsp.TextDocumentContentChangeWholeDocument(self.text)
        document = lsp.VersionedTextDocumentIdentifier(self.version, self.uri)
        self.client.text_document_did_change(lsp.DidChangeTextDocumentParams(document, [change]))

    async def diagnostics(self) -> list[lsp.Diagnostic]:
        return await asyncio.wait_for(self.told.get(), 30)

    async def proposals(self, around: str) -> list[str]:
        where = lsp.CompletionParams(self.document, self.place(around))
        found = await self.client.text_document_completion_async(where)
        return [item.label for item in found.items]

    def applied(self, edits: list[lsp.TextEdit]) -> str:
        source = Source("", self.text)
        text = self.text
        for edit in sorted(edits, key=lambda e: (e.range.start.line, e.range.start.character))[
            ::-1
        ]:
            start, end = (
                source.line_starts[place.line] + place.character
                for place in (edit.range.start, edit.range.end)
            )
            text = text[:start] + edit.new_text + text[end:]
        return text


@asynccontextmanager
async def editing(path: Path) -> AsyncIterator[Editor]:
    client = LanguageClient("test", "1")
    await client.start_io(*SOMA, "lsp")
    try:
        about = lsp.InitializeParams(capabilities=lsp.ClientCapabilities(), root_uri=None)
        await client.initialize_async(about)
        client.initialized(lsp.InitializedParams())
        yield Editor(client, path)
        await client.shutdown_async(None)
    finally:
        client.exit(None)
        await client.stop()
    assert client._server.returncode == 0


def test_editor_session(tmp_path: Path) -> None:
    """Covers all features in one session, because starting a process for each is slow."""
    path = tmp_path / "shop.cell"
    path.write_text(SHOP, "utf-8")
    asyncio.run(_session(path))


async def _session(path: Path) -> None:
    async with editing(path) as editor:
        assert not await editor.open()
        await _look_up(editor)
        await _complete(editor)
        await _change(editor)
        await _apply_fixes(editor)


async def _look_up(editor: Editor) -> None:
    client, document = editor.client, editor.document

    async def hover(around: str) -> str:
        asked = lsp.HoverParams(document, editor.place(around))
        found = await client.text_document_hover_async(asked)
        return found.contents.value

    assert "Takes an order from a customer." in await hover("on b|uy(")
    assert "writes orders" in await hover("on b|uy(")
    assert "data survives restarts" in await hover("orders|.get(id)")
    told = await hover('transition(id, "pa|id")')
    assert "- from open" in told
    assert "- to shipped" in told
    assert "next_id() -> " in await hover("next_i|d()")

    where = lsp.DefinitionParams(document, editor.place("sho|wn(id)\n"))
    found = await client.text_document_definition_async(where)
    assert found.range.start == editor.place("on |shown(")
    asked = lsp.ReferenceParams(lsp.ReferenceContext(True), document, editor.place("|orders.set"))
    assert len(await client.text_document_references_async(asked)) == 4

    (cell,) = await client.text_document_document_symbol_async(lsp.DocumentSymbolParams(document))
    names = [child.name for child in cell.children]
    assert names[:6] == ["orders", "order", "buy", "pay", "charge", "charge_done"]
    lenses = await client.text_document_code_lens_async(lsp.CodeLensParams(document))
    titles = [lens.command.title for lens in lenses]
    assert "transitions to paid · enqueues charge" in titles
    assert "reads the rows with item == item using the index of item" in titles


async def _complete(editor: Editor) -> None:
    """Check completion on incomplete source."""
    editor.write('transition(id, "paid")', 'transition(id, "')
    assert await editor.proposals('transition(id, "|\n') == ["open", "paid", "shipped", "cancelled"]
    assert (await editor.diagnostics())[0].severity == lsp.DiagnosticSeverity.Error
    editor.write('transition(id, "', "orders.")
    assert {"get", "set", "delete"} <= set(await editor.proposals("orders.|\n"))
    editor.write("orders.\n", "sho\n")
    assert (await editor.proposals("sho|\n"))[0] == "shown"
    editor.write("sho\n", "i\n")
    assert (await editor.proposals("        i|\n"))[0] == "id"
    editor.write("[persistent]", "[pers")
    assert await editor.proposals("[pers|") == ["persistent"]
    editor.write("[pers", "[persistent]")
    editor.write("        i\n", '        transition(id, "paid")\n')
    assert not [d for d in await _last(editor) if d.severity == lsp.DiagnosticSeverity.Error]


async def _last(editor: Editor) -> list[lsp.Diagnostic]:
    """Return the latest diagnostics. They arrive before the code lenses, which need the check."""
    await editor.client.text_document_code_lens_async(lsp.CodeLensParams(editor.document))
    found = await editor.diagnostics()
    while not editor.told.empty():
        found = editor.told.get_nowait()
    return found


async def _change(editor: Editor) -> None:
    """Check that renaming a job handler also renames its callbacks."""
    asked = lsp.RenameParams(editor.document, editor.place("later cha|rge"), "collect")
    found = await editor.client.text_document_rename_async(asked)
    text = editor.applied(found.changes[editor.uri])
    assert text == editor.text.replace("charge", "collect")
    assert text.count("collect") == 4
    taken = lsp.RenameParams(editor.document, editor.place("later cha|rge"), "buy")
    with pytest.raises(Exception, match="already has a handler 'buy'"):
        await editor.client.text_document_rename_async(taken)

    options = lsp.FormattingOptions(tab_size=2, insert_spaces=True)
    asked = lsp.DocumentFormattingParams(editor.document, options)
    assert not await editor.client.text_document_formatting_async(asked)
    before = editor.text
    editor.write("    on buy(item: String) {\n", "on buy( item:String ) {\n")
    found = await editor.client.text_document_formatting_async(asked)
    assert editor.applied(found) == before
    editor.write("on buy( item:String ) {\n", "    on buy(item: String) {\n")


async def _apply_fixes(editor: Editor) -> None:
    editor.write("        shown(id)\n", "        shwon(id)\n")
    found = await _last(editor)
    place = editor.place("|shwon")
    assert any("shwon" in diagnostic.message for diagnostic in found)
    asked = lsp.CodeActionParams(
        editor.document, lsp.Range(place, place), lsp.CodeActionContext([])
    )
    (action,) = await editor.client.text_document_code_action_async(asked)
    assert action.title == "replace 'shwon' with 'shown'"
    assert editor.applied(action.edit.changes[editor.uri]) == editor.text.replace("shwon", "shown")
