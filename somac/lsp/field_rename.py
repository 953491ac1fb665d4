"""Renames a record field so that the program still checks and its stored data stays readable."""

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from ..autofix.migration_digests import digest_fixes
from ..check import check
from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.declarations.migrations import conversions_of
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.program import Program, slots_of
from ..frontend.source import Source, Span
from ..frontend.text_edits import Edit, apply_edits
from ..load import load_text
from ..manifest import load_manifest
from ..resolve.code.jobs import job_calls
from .field_uses import FieldUses
from .parse_cache import cached_parse
from .symbol_index import CannotRename, Occurrence

Changes = list[tuple[Occurrence, str]]


def rename_field(program: Program, at: Occurrence, new: str) -> Changes:
    """Return the changes that rename the field `at` a position. Raises CannotRename."""
    old, uses = at.symbol.name, FieldUses(program, at.symbol.name)
    owners = uses.owners_at(at.source.path, at.start)
    if obstacle := uses.obstacle(owners):
        raise CannotRename(f"cannot rename '{old}': {_position(obstacle[0])}{obstacle[1]}")
    fields = {record: field for record, field in uses.declared.items() if field.span in owners}
    for record in fields:
        if any(field.name == new for field in program.records[record].fields):
            raise CannotRename(f"{record} already has a field '{new}'")
    mentions = (*found for found in uses.index(owners).mentions.values())
    changes = [(one, f"{new}: {old}" if one.is_key else new) for one in mentions]
    stored = _stored_types(program)
    for field in {f.span: f for name, f in fields.items() if name in stored and not f.was}.values():
        end, text = _was_note(field)
        changes.append((Occurrence(field.span.source, end, end, at.symbol), text))
    return [*changes, *_kept_digests(program, _checked(program, changes), changes)]


def _stored_types(program: Program) -> set[str]:
    """Return the names of the types that slots, migrations or pending jobs may hold."""
    pending: list[n.Node] = []
    for cell in program.all_cells:
        pending += [*slots_of(cell).values(), *(one for _, _, one in conversions_of(cell))]
    for job in job_calls(program):
        pending += (body.handler for body in (job.callee, job.done) if body and body.handler)
    found: set[str] = set()
    for root in pending:
        names = {node.name for node in walk(root) if isinstance(node, n.TypeRef)} - found
        found |= names
        pending += (cell for cell in program.all_cells if cell.name in names)
    return found


def _was_note(field: n.Param) -> tuple[int, str]:
    """Return the offset and the text of a field's `was`, which joins its trailing constraints."""
    span, constraints = field.span, field.type.constraints
    last = constraints[-1].span.end if constraints else span.end
    if re.fullmatch(r"[\s,]*\]", span.source.text[last : span.end]):
        return last, f", was {field.name}"
    return span.end, f" [was {field.name}]"


def _edits(source: Source, changes: Changes) -> list[Edit]:
    found = (Edit(one.start, one.end, text) for one, text in changes if one.source == source)
    return sorted(found, key=lambda edit: edit.start)


def _checked(program: Program, changes: Changes) -> Program:
    """Return the changed program. Raises CannotRename if it has a new error or warning."""
    path = program.source.path
    texts = {
        Path(s.path).resolve(): apply_edits(s.text, _edits(s, changes)) for s in program.sources
    }
    loaded = load_text(texts[Path(path).resolve()], path, texts, parser=cached_parse)
    manifest, changed = load_manifest(path)[0], loaded.program
    after = loaded.diagnostics if changed is None else check(changed, manifest)
    added = Counter(map(_identity, after)) - Counter(map(_identity, check(program, manifest)))
    for one in after:
        if changed is None or (one.severity is not Severity.NOTE and _identity(one) in added):
            raise CannotRename(f"the rename would break {_position(one.span)}{one.message}")
    assert changed is not None
    return changed


def _kept_digests(
    before: Program, after: Program, changes: Changes
) -> Iterator[tuple[Occurrence, str]]:
    """Yield the `same` annotations without which applied migrations would count as edited."""
    for path, fix in digest_fixes(before, after):
        source = next(one for one in before.sources if one.path == path)
        offset = fix.edits[0].start
        for edit in _edits(source, changes):  # back to an offset in the unchanged text
            if edit.start < offset:
                offset -= len(edit.text) - (edit.end - edit.start)
        yield replace(changes[0][0], source=source, start=offset, end=offset), fix.edits[0].text


def _identity(diagnostic: Diagnostic) -> tuple[str, str]:
    return diagnostic.code, _position(diagnostic.span)


def _position(span: Span | None) -> str:
    return "" if span is None else f"{Path(span.source.path).name}:{span.line}: "
