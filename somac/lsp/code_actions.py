"""Quick fixes and renaming."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from ..autofix import find_fixes, token_fixes
from ..frontend.diagnostics import Diagnostic
from ..frontend.text_edits import Edit
from .documents import DocumentAnalysis
from .field_rename import rename_field
from .field_uses import FieldUses
from .hover import word_at
from .indexer import build_symbol_index, job_callback_names
from .projects import load_importers
from .symbol_index import CannotRename, Occurrence, Symbol, SymbolIndex, SymbolKind

NAME = re.compile(r"[A-Za-z_]\w*\Z", re.ASCII)


@dataclass(frozen=True)
class QuickFix:
    """A quick fix: its title and its edits."""

    title: str
    edits: tuple[Edit, ...]


def quick_fixes(found: DocumentAnalysis) -> Iterator[tuple[QuickFix, int]]:
    """Yield every quick fix for a document, with the line that it applies to."""
    for diagnostic in found.diagnostics:
        repair = _spelling_fix(diagnostic)
        if repair is not None and diagnostic.span is not None:
            yield repair, diagnostic.span.line
        if diagnostic.edits and diagnostic.span and diagnostic.span.source.text == found.text:
            yield QuickFix("rewrite with the same meaning", diagnostic.edits), diagnostic.span.line
    yield from _token_fixes(found)
    if found.program is not None:
        for fix in find_fixes(found.program):
            yield QuickFix(fix.message, fix.edits), fix.line


def _token_fixes(found: DocumentAnalysis) -> Iterator[tuple[QuickFix, int]]:
    """Yield one fix for all foreign tokens, because they are known to be safe only together."""
    sources = (d.span.source for d in found.diagnostics if d.foreign and d.span is not None)
    source = next((one for one in sources if one.text == found.text), None)
    fixes = [] if source is None else token_fixes(source.text, source.path)
    edits = tuple(*fix.edits for fix in fixes)
    for line in sorted({fix.line for fix in fixes}):
        yield QuickFix("replace tokens from other languages", edits), line


def _spelling_fix(diagnostic: Diagnostic) -> QuickFix | None:
    """Return a fix that applies the diagnostic's "did you mean" suggestion, if it has one."""
    span, name, suggestion = diagnostic.span, diagnostic.unknown_name, diagnostic.suggestion
    if span is None or not name or suggestion is None:
        return None
    # The span may cover only the keyword or the callee before the name.
    whole_name = re.compile(rf"(?<!\w){re.escape(name)}(?!\w)")
    written = whole_name.search(span.source.text, span.start, max(span.end, span.start + 200))
    if written is None:
        return None
    edit = Edit(written.start(), written.end(), suggestion)
    return QuickFix(f"replace '{name}' with '{suggestion}'", (edit,))


def occurrence_at(
    found: DocumentAnalysis, path: str, offset: int
) -> tuple[DocumentAnalysis, Occurrence] | None:
    """Return the name at a position, and an analysis whose index has its other occurrences.

    Fields are indexed only here, on demand, to keep the analysis after each edit fast.
    """
    program = found.importer or found.program
    if program is not None and found.symbol_index.at(path, offset) is None:
        uses = FieldUses(program, word_at(found.text, offset))
        found = replace(found, symbol_index=uses.index(uses.owners_at(path, offset)))
    mention = found.symbol_index.at(path, offset)
    return None if mention is None else (found, mention)


def rename(symbol_index: SymbolIndex, symbol: Symbol, new: str) -> list[tuple[Occurrence, str]]:
    """Return each occurrence to change, with its new text. Raises CannotRename."""
    if not NAME.match(new):
        raise CannotRename(f"'{new}' is not a valid name: use letters, digits and _")
    taken = [s for s in symbol_index.named(new, [symbol.kind]) if s.owner == symbol.owner]
    if taken:
        raise CannotRename(f"{symbol.owner} already has a {symbol.kind.value} '{new}'")
    mentions = symbol_index.mentions[symbol]
    changes = [(one, f"{symbol.name}: {new}" if one.is_key else new) for one in mentions]
    if symbol.kind is SymbolKind.HANDLER:  # Job callbacks are named after the handler.
        for old_end, new_end in zip(
            job_callback_names(symbol.name), job_callback_names(new), strict=True
        ):
            for other in symbol_index.named(old_end, [SymbolKind.HANDLER]):
                changes += [(mention, new_end) for mention in symbol_index.mentions[other]]
    return changes


def rename_everywhere(
    found: DocumentAnalysis, at: Occurrence, new: str, unsaved: Mapping[Path, str]
) -> list[tuple[Occurrence, str]]:
    """Return the same as `rename`, for all programs that import the symbol's declaration."""
    changes = rename(found.symbol_index, at.symbol, new)
    declared = found.symbol_index.declaration(at.symbol)
    is_local = at.symbol.kind is SymbolKind.VARIABLE and not at.symbol.is_parameter
    if declared is None or is_local:  # other files may pass a parameter by name
        return changes
    file = Path(declared.source.path).resolve()
    importers = list(load_importers(declared.source.path, at.source.path, unsaved))
    files = [{Path(name).resolve() for name in loaded.files} for loaded in importers]
    is_field = at.symbol.kind is SymbolKind.FIELD
    if is_field and (program := found.importer or found.program):
        changes = [] if importers else rename_field(program, declared, new)
    for loaded, own in zip(importers, files, strict=True):
        if any(own < others for others in files):  # a part of a program may not load by itself
            continue
        if loaded.program is None:
            raise CannotRename(f"fix the errors in {loaded.files[0]} first: it may use this name")
        source = next(one for one in loaded.program.sources if Path(one.path).resolve() == file)
        if is_field:
            changes += rename_field(loaded.program, replace(declared, source=source), new)
            continue
        index = build_symbol_index(loaded.program)
        if (same := index.at(source.path, declared.start)) is not None:
            changes += rename(index, same.symbol, new)
    return list(
        {
            (Path(one.source.path).resolve(), one.start): (one, text) for one, text in changes
        }.values()
    )
