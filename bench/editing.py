"""Completion latency of the language server on a program of 5,000 lines.

    python bench/editing.py [LINES]

Types one key every 60 ms in a real session and requests completions after each, first at the end of
the program and then in the middle. Reports wall-clock time and, on Linux, the server's CPU time,
which other load on the machine does not affect.
"""

import asyncio
import sys
import tempfile
import time
from math import nan
from pathlib import Path
from statistics import median, quantiles

from lsprotocol import types as lsp
from pygls.lsp.client import LanguageClient

EXAMPLE = Path(__file__).parents[1] / "tests" / "programs" / "jobqueue" / "app.cell"
KEYS = "transition(id, "


def program(lines: int) -> str:
    """Return a program of about `lines` lines, made of renamed copies of the job queue example."""
    text = EXAMPLE.read_text("utf-8").partition("cell test")[0]
    copies = lines // text.count("\n") + 1
    return "\n".join(text.replace("JobQueue", f"JobQueue{n}") for n in range(copies))


def busy(server: int) -> float:
    """Return the CPU time of the server's main thread in milliseconds."""
    found = Path(f"/proc/{server}/task/{server}/schedstat")
    return int(found.read_text("ascii").split()[0]) / 1e6 if found.exists() else nan


async def measure(text: str, uri: str) -> list[tuple[float, float]]:
    """Return the wall-clock and CPU milliseconds from each keystroke to its completions."""
    client = LanguageClient("bench", "1")
    await client.start_io(sys.executable, "-m", "somac", "lsp")
    await client.initialize_async(lsp.InitializeParams(capabilities=lsp.ClientCapabilities()))
    client.initialized(lsp.InitializedParams())
    server = client._server
    assert server is not None
    try:
        return await type_into(client, text, uri, server.pid)
    finally:
        await client.shutdown_async(None)
        client.exit(None)
        await client.stop()


async def type_into(
    client: LanguageClient, text: str, uri: str, server: int
) -> list[tuple[float, float]]:
    document = lsp.VersionedTextDocumentIdentifier(1, uri)
    item = lsp.TextDocumentItem(document.uri, "soma", 1, text)
    client.text_document_did_open(lsp.DidOpenTextDocumentParams(item))
    await client.text_document_document_symbol_async(lsp.DocumentSymbolParams(document))
    end, middle = text.rindex("on sweep()"), text.index("on sweep()", len(text) // 2)
    times = []
    for place in [end] * 5 + [middle] * 5:
        line = text[:place].count("\n") + 1
        for column, key in enumerate(KEYS, 8):
            here = lsp.Position(line, column)
            document.version += 1
            change = lsp.TextDocumentContentChangePartial(lsp.Range(here, here), key)
            started, before = time.perf_counter(), busy(server)
            client.text_document_did_change(lsp.DidChangeTextDocumentParams(document, [change]))
            after = lsp.Position(line, column + 1)
            await client.text_document_completion_async(lsp.CompletionParams(document, after))
            times.append(((time.perf_counter() - started) * 1000, busy(server) - before))
            await asyncio.sleep(0.06)
        await asyncio.sleep(0.3)  # let the server analyze the text
    return times


def main() -> None:
    lines = int(sys.argv[1]) if len(sys.argv) > 1 else 5_000
    with tempfile.TemporaryDirectory() as folder:
        times = asyncio.run(measure(program(lines), Path(folder, "app.cell").as_uri()))
    print(f"{lines:,} lines, {len(times)} keys")
    for name, column in zip(("clock", "processor"), zip(*times, strict=True), strict=True):
        print(f"{name}: p50 {median(column):.1f} ms, p95 {quantiles(column, n=20)[-1]:.1f} ms")


if __name__ == "__main__":
    main()
