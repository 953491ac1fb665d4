"""Random edits in one `soma lsp` session: every request gets a response, and nothing is logged.

    python -m tests.soak.fuzz_editor [EDITS] [SEED]

Completion and hover are requested after each edit. The other requests wait for analysis, so they
are sent after every 25th edit.
"""

import asyncio
import sys
import tempfile
from pathlib import Path
from random import Random

from lsprotocol import types as lsp
from pygls.lsp.client import LanguageClient

from tests.compiler.lsp.random_edits import EXAMPLES, edit
from tests.support.commands import SOMA

STUDIED_EACH = 25


async def ask_all(client: LanguageClient, uri: str, place: lsp.Position) -> None:
    document = lsp.TextDocumentIdentifier(uri)
    lines = lsp.Range(lsp.Position(0, 0), place)
    await client.text_document_definition_async(lsp.DefinitionParams(document, place))
    await client.text_document_references_async(
        lsp.ReferenceParams(lsp.ReferenceContext(True), document, place)
    )
    await client.text_document_code_action_async(
        lsp.CodeActionParams(document, lines, lsp.CodeActionContext([]))
    )
    await client.text_document_document_symbol_async(lsp.DocumentSymbolParams(document))
    await client.text_document_code_lens_async(lsp.CodeLensParams(document))
    await client.text_document_formatting_async(
        lsp.DocumentFormattingParams(document, lsp.FormattingOptions(4, True))
    )


async def session(edits: int, rng: Random, uri: str) -> None:
    client = LanguageClient("soak", "1")
    published: list[lsp.PublishDiagnosticsParams] = []
    client.feature(lsp.TEXT_DOCUMENT_PUBLISH_DIAGNOSTICS)(lambda said: published.append(said))
    await client.start_io(*SOMA, "lsp")
    await client.initialize_async(lsp.InitializeParams(capabilities=lsp.ClientCapabilities()))
    client.initialized(lsp.InitializedParams())
    text, document = "", lsp.TextDocumentIdentifier(uri)
    client.text_document_did_open(
        lsp.DidOpenTextDocumentParams(lsp.TextDocumentItem(uri, "soma", 0, text))
    )
    for number in range(1, edits + 1):
        if rng.random() < 0.2 or not text:
            text = rng.choice(EXAMPLES).read_text("utf-8")
        text, offset = edit(text, rng)
        place = lsp.Position(text.count("\n", 0, offset), offset - text.rfind("\n", 0, offset) - 1)
        client.text_document_did_change(
            lsp.DidChangeTextDocumentParams(
                lsp.VersionedTextDocumentIdentifier(number, uri),
                [lsp.TextDocumentContentChangeWholeDocument(text)],
            )
        )
        known = len(published)
        await client.text_document_completion_async(lsp.CompletionParams(document, place))
        await client.text_document_hover_async(lsp.HoverParams(document, place))
        if number % STUDIED_EACH == 0:
            await ask_all(client, uri, place)
            assert len(published) > known, f"no diagnostics after edit {number}:\n{text}"
    server = client._server
    await client.shutdown_async(None)
    client.exit(None)
    assert server is not None
    assert server.stderr is not None
    logged = await server.stderr.read()
    await client.stop()
    assert not logged, logged.decode()
    print(f"{edits:,} edits, {len(published):,} texts studied, every request answered")


def main(edits: int = 10_000, seed: int = 1) -> None:
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "soma.toml").write_text('[package]\nname = "app"\n')
        asyncio.run(session(edits, Random(seed), Path(folder, "app.cell").as_uri()))


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
