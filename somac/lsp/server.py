"""`soma lsp`: a Language Server Protocol server on stdin and stdout, built on pygls.

One worker thread checks a document with its imports shortly after the last keystroke, and a second
then checks the whole program. A third parses and indexes it for navigation, which therefore never
waits for a check. Each loads its own program, because the analyses that a program caches are not
thread-safe.
"""

import asyncio
import os
import re
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from lsprotocol import types as lsp
from pygls.exceptions import JsonRpcInvalidParams
from pygls.lsp.server import LanguageServer
from pygls.uris import from_fs_path, to_fs_path

from somart.core.base.thread_stacks import stack_bytes

from .. import __version__
from ..formatter import format_text
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.source import Source, Span
from ..frontend.text_edits import Edit
from . import code_actions
from .completion import complete_at, filter_candidates, typed_word
from .documents import Document, DocumentAnalysis, DocumentCheck, check_module, index_document
from .hover import hover
from .idle_gc import IdleGcScheduler
from .outline import OutlineEntry, code_lenses, outline
from .slow_diagnostics import SlowDiagnostics
from .symbol_index import CannotRename, Occurrence
from .verify_results import VerificationCache

PAUSE_SECONDS = 0.15
"""The time without typing after which a document is analyzed."""
SWITCH_SECONDS = 0.0002
"""The longest time that a worker thread may hold the GIL while a request waits."""
MOST_PROPOSALS = 100
_LINE = re.compile(r"[^\r\n]*(?:\r\n|\r|\n|\Z)")
"""A line as the protocol defines it."""
SEVERITIES = {
    Severity.ERROR: lsp.DiagnosticSeverity.Error,
    Severity.WARNING: lsp.DiagnosticSeverity.Warning,
    Severity.NOTE: lsp.DiagnosticSeverity.Information,
}
COMPLETIONS = {
    "handler": lsp.CompletionItemKind.Method,
    "builtin": lsp.CompletionItemKind.Function,
    "operation": lsp.CompletionItemKind.Method,
    "setting": lsp.CompletionItemKind.Constant,
    "slot": lsp.CompletionItemKind.Property,
    "state": lsp.CompletionItemKind.EnumMember,
    "type": lsp.CompletionItemKind.Class,
    "cell": lsp.CompletionItemKind.Module,
    "constant": lsp.CompletionItemKind.Constant,
    "variant": lsp.CompletionItemKind.EnumMember,
    "field": lsp.CompletionItemKind.Field,
    "variable": lsp.CompletionItemKind.Variable,
    "property": lsp.CompletionItemKind.Keyword,
    "keyword": lsp.CompletionItemKind.Keyword,
}
OUTLINE = {
    "cell": lsp.SymbolKind.Class,
    "type": lsp.SymbolKind.Struct,
    "setting": lsp.SymbolKind.Constant,
    "slot": lsp.SymbolKind.Property,
    "machine": lsp.SymbolKind.Enum,
    "handler": lsp.SymbolKind.Method,
}


class SomaServer(LanguageServer):
    """The language server for one editor session."""

    def __init__(self) -> None:
        # pygls applies incremental changes to lines that also end at U+2028 and form feeds.
        super().__init__("soma", __version__, lsp.TextDocumentSyncKind.Full)
        self.documents: dict[str, Document] = {}
        self.checks: dict[str, asyncio.Task[None]] = {}
        self.indexing: dict[str, asyncio.Task[None]] = {}
        self.proofs = VerificationCache()
        self.tidying = IdleGcScheduler()
        self.module_thread = _worker("soma-module")
        self.check_thread = _worker("soma-check")
        self.navigation_thread = _worker("soma-navigation")

    # --- Documents --------------------------------------------------------------------------------

    def changed(self, uri: str) -> None:
        """Store a document's latest text and schedule its analysis."""
        opened = self.workspace.get_text_document(uri)
        if uri not in self.documents:
            self.documents[uri] = Document(to_fs_path(uri) or "untitled.cell", opened.source)
        self.documents[uri].text = opened.source
        self.tidying.typed()
        self._outdate(uri)
        self.checks[uri] = asyncio.create_task(self._check(uri, opened.version))

    def _outdate(self, uri: str) -> None:
        """Stop a document's check after its current phase, and require a new index."""
        if (task := self.checks.pop(uri, None)) is not None:
            task.cancel()
        self.indexing.pop(uri, None)  # It may finish, since completion can use an older index.

    async def _check(self, uri: str, version: int | None) -> None:
        """Publish the diagnostics of the first phase, and then of each that makes a difference."""
        await asyncio.sleep(PAUSE_SECONDS)
        document = self.documents[uri]
        source = Source(document.path, document.text)
        published: list[str] | None = None

        def publish(diagnostics: tuple[Diagnostic, ...]) -> None:
            nonlocal published
            shown = list(self._diagnostics(source, diagnostics))
            if (texts := sorted(map(repr, shown))) != published:
                published = texts
                self.text_document_publish_diagnostics(
                    lsp.PublishDiagnosticsParams(uri, shown, version)
                )

        try:
            if (of_module := await self._check_module(document, source)) is not None:
                publish(of_module)
            load = partial(DocumentCheck, source.path, source.text, self.unsaved(), document.kept)
            check = await _run(self.check_thread, load)
            early = await _run(self.check_thread, check.early)
            document.note_program(early)
            is_whole = early.program is not None and not early.is_partial
            carried = document.slow_diagnostics.moved_to(source) if is_whole else ()
            publish((*early.diagnostics, *carried))
            if early.program is not None:
                document.shown = SlowDiagnostics(source.text, (*early.diagnostics, *carried))
            self._start_indexing(uri)
            complete = await _run(self.check_thread, check.complete)
        finally:  # A cancelled analysis leaves garbage too.
            self.tidying.analyzed()
        document.checked = complete
        if is_whole:
            slow = tuple(d for d in complete.diagnostics if d not in early.diagnostics)
            document.slow_diagnostics = SlowDiagnostics(source.text, slow)
            document.shown = SlowDiagnostics(source.text, complete.diagnostics)
            publish(complete.diagnostics)

    async def _check_module(
        self, document: Document, source: Source
    ) -> tuple[Diagnostic, ...] | None:
        """Return the errors that a file and its imports decide, with the other shown ones."""
        if not document.program_files:
            return None
        check = partial(check_module, source.path, document.program_files, self.unsaved())
        if (module := await _run(self.module_thread, check)) is None:
            return None
        undecided = tuple(d for d in document.shown.diagnostics if not module.decides(d))
        return *module.errors, *replace(document.shown, diagnostics=undecided).moved_to(source)

    def _start_indexing(self, uri: str) -> asyncio.Task[None]:
        if uri not in self.indexing:
            document = self.documents[uri]
            self.indexing[uri] = asyncio.create_task(self._index(document, document.text))
        return self.indexing[uri]

    async def _index(self, document: Document, text: str) -> None:
        unsaved = self.unsaved()

        def index() -> DocumentAnalysis | None:
            if text != document.text and document.understood is not None:
                return None  # A newer edit has arrived while this waited for the thread.
            return index_document(document.path, text, unsaved)

        if (analysis := await _run(self.navigation_thread, index)) is not None:
            document.take(analysis)
            self.tidying.analyzed()

    def unsaved(self) -> dict[Path, str]:
        """Return the editor's contents of all open files, by path."""
        return {Path(other.path).resolve(): other.text for other in self.documents.values()}

    async def indexed(self, uri: str) -> Document:
        """Return the document after its latest text is indexed, so that offsets are exact."""
        document = self.documents[uri]
        await asyncio.wait([self._start_indexing(uri)])
        return document

    async def checked(self, uri: str) -> DocumentAnalysis | None:
        """Return the complete check of a document, or None if an edit has outdated it."""
        document = self.documents[uri]
        await asyncio.wait([self.checks[uri]])
        analysis = document.checked
        return analysis if analysis is not None and analysis.text == document.text else None

    def closed(self, uri: str) -> None:
        """Discard a closed document and clear its diagnostics."""
        self._outdate(uri)
        self.documents.pop(uri, None)
        self.text_document_publish_diagnostics(lsp.PublishDiagnosticsParams(uri, []))

    # --- Positions --------------------------------------------------------------------------------

    def offset(self, uri: str, position: lsp.Position) -> int:
        """Convert an LSP position to a character offset."""
        lines = _LINE.findall(self.documents[uri].text)
        converted = self.workspace.position_codec.position_from_client_units(lines, position)
        return sum(map(len, lines[: converted.line])) + converted.character

    def range(self, source: Source, start: int, end: int) -> lsp.Range:
        """Convert offsets to an LSP range, in UTF-16 units unless the client chose otherwise."""
        return lsp.Range(self._position(source, start), self._position(source, end))

    def _position(self, source: Source, offset: int) -> lsp.Position:
        line, column = source.position(min(offset, len(source.text)))
        start = source.line_starts[line - 1]
        before = source.text[start : start + column - 1]
        return lsp.Position(line - 1, self.workspace.position_codec.client_num_units(before))

    def location(self, mention: Occurrence) -> lsp.Location:
        """Return the LSP location of an occurrence, which may be in an imported file."""
        path = Path(mention.source.path)
        same = (
            u for u, one in self.documents.items() if Path(one.path).resolve() == path.resolve()
        )
        uri = next(same, None) or from_fs_path(os.path.abspath(path)) or ""
        return lsp.Location(uri, self.range(mention.source, mention.start, mention.end))

    def edits(self, source: Source, edits: tuple[Edit, ...]) -> list[lsp.TextEdit]:
        """Convert source edits to LSP text edits."""
        return [lsp.TextEdit(self.range(source, e.start, e.end), e.text) for e in edits]

    def _diagnostics(
        self, here: Source, diagnostics: tuple[Diagnostic, ...]
    ) -> Iterator[lsp.Diagnostic]:
        for diagnostic in diagnostics:
            span = diagnostic.span
            if span is None or span.source.path != here.path:
                span = Span(here, 0, 0)
            end = max(span.end, span.start + 1) if span.start < len(here.text) else span.end
            yield lsp.Diagnostic(
                self.range(span.source, span.start, end),
                _diagnostic_message(diagnostic),
                severity=SEVERITIES[diagnostic.severity],
                code=diagnostic.code,
                source="soma",
            )


def _worker(name: str) -> ThreadPoolExecutor:
    before = threading.stack_size(stack_bytes())  # deep nesting needs deep recursion
    executor = ThreadPoolExecutor(1, name, partial(sys.setswitchinterval, SWITCH_SECONDS))
    executor.submit(int).result()  # Start the thread while the stack size applies.
    threading.stack_size(before)
    return executor


async def _run[T](thread: ThreadPoolExecutor, work: Callable[[], T]) -> T:
    return await asyncio.get_running_loop().run_in_executor(thread, work)


def _diagnostic_message(found: Diagnostic) -> str:
    more = [found.hint, found.fix, *found.notes]
    return "\n".join([found.message, *(text for text in more if text)])


server = SomaServer()


@server.feature(lsp.TEXT_DOCUMENT_DID_OPEN)
def did_open(ls: SomaServer, params: lsp.DidOpenTextDocumentParams) -> None:
    ls.changed(params.text_document.uri)


@server.feature(lsp.TEXT_DOCUMENT_DID_CHANGE)
def typed(ls: SomaServer, params: lsp.DidChangeTextDocumentParams) -> None:
    ls.changed(params.text_document.uri)


@server.feature(lsp.TEXT_DOCUMENT_DID_SAVE)
async def did_save(ls: SomaServer, params: lsp.DidSaveTextDocumentParams) -> None:
    """Reanalyze the other documents, which may import this one, and verify the saved program."""
    for uri in list(ls.documents):
        if uri != params.text_document.uri:
            ls.changed(uri)
    path = ls.documents[params.text_document.uri].path
    if (analysis := await ls.checked(params.text_document.uri)) is not None:
        await _run(ls.check_thread, partial(ls.proofs.renew, path, analysis))


@server.feature(lsp.TEXT_DOCUMENT_DID_CLOSE)
def did_close(ls: SomaServer, params: lsp.DidCloseTextDocumentParams) -> None:
    ls.closed(params.text_document.uri)


@server.feature(
    lsp.TEXT_DOCUMENT_COMPLETION,
    lsp.CompletionOptions(trigger_characters=[".", '"', "[", ">", " "]),
)
async def completion(ls: SomaServer, params: lsp.CompletionParams) -> lsp.CompletionList:
    document = ls.documents[params.text_document.uri]
    if document.understood is None:
        await ls.indexed(params.text_document.uri)
    offset = ls.offset(params.text_document.uri, params.position)
    found = filter_candidates(complete_at(document, offset), typed_word(document.text, offset))
    items = [
        lsp.CompletionItem(
            proposal.word,
            kind=COMPLETIONS[proposal.kind],
            detail=proposal.detail or None,
            documentation=proposal.text or None,
            sort_text=f"{number:04}",
        )
        for number, proposal in enumerate(found[:MOST_PROPOSALS])
    ]
    return lsp.CompletionList(is_incomplete=len(found) > MOST_PROPOSALS, items=items)


@server.feature(lsp.TEXT_DOCUMENT_HOVER)
async def on_hover(ls: SomaServer, params: lsp.HoverParams) -> lsp.Hover | None:
    document = replace(await ls.indexed(params.text_document.uri))  # edits must not change it
    offset = ls.offset(params.text_document.uri, params.position)
    work = partial(hover, document, offset, ls.proofs.of(document.path))
    text = await _run(ls.navigation_thread, work)
    return lsp.Hover(lsp.MarkupContent(lsp.MarkupKind.Markdown, text)) if text else None


async def _occurrence_at(ls: SomaServer, params: Any) -> tuple[DocumentAnalysis, Occurrence] | None:
    uri = params.text_document.uri
    document = await ls.indexed(uri)
    if document.exact is None:
        return None
    offset = ls.offset(uri, params.position)
    work = partial(code_actions.occurrence_at, document.exact, document.path, offset)
    return await _run(ls.navigation_thread, work)


@server.feature(lsp.TEXT_DOCUMENT_DEFINITION)
async def definition(ls: SomaServer, params: lsp.DefinitionParams) -> lsp.Location | None:
    found = await _occurrence_at(ls, params)
    declared = None if found is None else found[0].symbol_index.declaration(found[1].symbol)
    return None if declared is None else ls.location(declared)


@server.feature(lsp.TEXT_DOCUMENT_REFERENCES)
async def references(ls: SomaServer, params: lsp.ReferenceParams) -> list[lsp.Location]:
    found = await _occurrence_at(ls, params)
    if found is None:
        return []
    mentions = found[0].symbol_index.mentions[found[1].symbol]
    wanted = params.context.include_declaration
    return [ls.location(mention) for mention in mentions if wanted or not mention.declares]


@server.feature(lsp.TEXT_DOCUMENT_PREPARE_RENAME)
async def prepare_rename(ls: SomaServer, params: lsp.PrepareRenameParams) -> lsp.Range | None:
    found = await _occurrence_at(ls, params)
    return None if found is None else ls.location(found[1]).range


@server.feature(lsp.TEXT_DOCUMENT_RENAME, lsp.RenameOptions(prepare_provider=True))
async def on_rename(ls: SomaServer, params: lsp.RenameParams) -> lsp.WorkspaceEdit:
    found = await _occurrence_at(ls, params)
    if found is None:
        raise JsonRpcInvalidParams(
            "fix the program's errors first: its names cannot be resolved until then"
        )
    try:
        work = partial(code_actions.rename_everywhere, *found, params.new_name, ls.unsaved())
        occurrences = await _run(ls.navigation_thread, work)
    except CannotRename as error:
        raise JsonRpcInvalidParams(str(error)) from error
    changes: dict[str, list[lsp.TextEdit]] = {}
    for mention, text in occurrences:
        converted = ls.location(mention)
        changes.setdefault(converted.uri, []).append(lsp.TextEdit(converted.range, text))
    return lsp.WorkspaceEdit(changes=changes)


@server.feature(
    lsp.TEXT_DOCUMENT_CODE_ACTION,
    lsp.CodeActionOptions(code_action_kinds=[lsp.CodeActionKind.QuickFix]),
)
async def on_code_action(ls: SomaServer, params: lsp.CodeActionParams) -> list[lsp.CodeAction]:
    uri = params.text_document.uri
    path = ls.documents[uri].path
    analysis = await ls.checked(uri)
    if analysis is None:
        return []
    # A kept program serves one thread.
    fixes = await _run(ls.check_thread, lambda: list(code_actions.quick_fixes(analysis)))
    source = Source(path, analysis.text)
    first, last = params.range.start.line + 1, params.range.end.line + 1
    return [
        lsp.CodeAction(
            repair.title,
            kind=lsp.CodeActionKind.QuickFix,
            edit=lsp.WorkspaceEdit(changes={uri: ls.edits(source, repair.edits)}),
        )
        for repair, line in fixes
        if first <= line <= last
    ]


@server.feature(lsp.TEXT_DOCUMENT_DOCUMENT_SYMBOL)
async def on_document_symbol(
    ls: SomaServer, params: lsp.DocumentSymbolParams
) -> list[lsp.DocumentSymbol]:
    document = await ls.indexed(params.text_document.uri)
    found = document.understood

    def shown(entry: OutlineEntry) -> lsp.DocumentSymbol:
        converted = ls.range(entry.span.source, entry.span.start, entry.span.end)
        kind = OUTLINE[entry.kind]
        below = [shown(child) for child in entry.below]
        return lsp.DocumentSymbol(
            entry.name, kind, converted, converted, entry.detail, children=below
        )

    return [] if found is None or found.program is None else [*map(shown, outline(found.program))]


@server.feature(lsp.TEXT_DOCUMENT_CODE_LENS)
async def on_code_lens(ls: SomaServer, params: lsp.CodeLensParams) -> list[lsp.CodeLens]:
    path = ls.documents[params.text_document.uri].path
    analysis = await ls.checked(params.text_document.uri)
    if analysis is None or analysis.program is None:
        return []
    outcome = await _run(ls.check_thread, partial(code_lenses, analysis.program))
    return [
        lsp.CodeLens(ls.range(span.source, span.start, span.start), lsp.Command(text, ""))
        for span, text in outcome
        if text and span.source.path == path
    ]


@server.feature(lsp.TEXT_DOCUMENT_FORMATTING)
def on_formatting(ls: SomaServer, params: lsp.DocumentFormattingParams) -> list[lsp.TextEdit]:
    """Format the document as `soma fmt` does. A document with syntax errors is left unchanged."""
    document = ls.documents[params.text_document.uri]
    text = format_text(document.text, document.path).text
    if text is None or text == document.text:
        return []
    source = Source(document.path, document.text)
    return ls.edits(source, (Edit(0, len(source.text), text),))


def serve() -> int:
    """Serve the editor until it ends the session, and return the exit status."""
    server.tidying.begin()
    # Duplicate stdout, because pygls closes its output and the CLI flushes stdout on exit.
    server.start_io(sys.stdin.buffer, open(os.dup(sys.stdout.fileno()), "wb"))  # noqa: SIM115
    return 0
