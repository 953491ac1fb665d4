"""Removes one protective word from a project, and tells what stops the result."""

import re
from enum import Enum
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from somac.check import check
from somac.check.context import CheckContext
from somac.check.passes import PROGRAM_PASSES, check_policies, check_route_access, check_tenant
from somac.frontend import nodes as n
from somac.frontend.ast_walk import walk
from somac.frontend.diagnostics import Severity
from somac.frontend.program import handlers_of, slots_of
from somac.frontend.source import Source
from somac.load import load
from somac.lsp.parse_cache import cached_parse
from somac.manifest import load_manifest
from somac.resolve.annotations.access_control import AccessPolicy, access_of
from somac.resolve.annotations.slot_annotations import slot_annotations
from somac.verify.access_table.comparison import changes_since
from somac.verify.access_table.recording import table_of
from somac.verify.access_table.table_file import read_access_file

KINDS = ("guard", "policy", "tenant", "persistent")
_ACCESS_PASSES = (check_route_access, check_tenant, check_policies)
"""The passes that report most omissions. They take a small part of the time of all."""

_GUARD = re.compile(r"(?<=[\[,\s])(user|(role|signed)\([^)]*\))(?=\s*[,\]])")


class Outcome(Enum):
    ERROR = "is an error"
    ACCESS = "fails `access --check`"
    SAME = "is no less safe"
    ACCEPTED = "is accepted"


class Omission(NamedTuple):
    """The `text` of a file without one word, which was at `line`."""

    kind: str
    path: Path
    line: int
    text: str


def omissions(folder, kind):
    for path in sorted(folder.rglob("*.cell")):
        text = path.read_text()
        for start, end in _places(cached_parse(Source(str(path), text)).module, kind):
            yield Omission(kind, path, text.count("\n", 0, start) + 1, _without(text, start, end))


def _places(module, kind):
    """Yield the start and the end of each word of a kind."""
    for node in (node for cell in module.cells for node in walk(cell)):
        spans = []
        match kind, node:
            case "guard", n.Handler():
                head = node.span.source.text, node.span.start, node.body.span.start
                yield from (guard.span() for guard in _GUARD.finditer(*head))
            case "guard", n.Cell():
                spans = [x.span for x in node.annotations if x.word in ("user", "role", "signed")]
            case ("policy", n.Policy()) | ("tenant", n.Tenant()):
                spans = [node.span]
            case "tenant" | "persistent", n.Slot():
                spans = [prop.span for prop in node.properties if prop.name == kind]
        yield from ((span.start, span.end) for span in spans)


def _without(text, start, end):
    """Return a text without a part, and without the comma or the brackets that it needed."""
    before, after = text[:start], text[end:].lstrip(" ")
    if after.startswith(","):
        return before + after[1:]
    if after.lstrip().startswith("]"):
        before = before.rstrip()
        return before[:-1] + (after.lstrip()[1:] if before.endswith("[") else after)
    return before + after


class Project:
    """A project as it is on disk when this is created, which `outcome` compares it with."""

    def __init__(self, folder):
        self.main = next(x for x in (folder / "main.cell", folder / "app.cell") if x.exists())
        self._manifest, _ = load_manifest(str(self.main))
        self._original = self._load().program
        self._recorded = read_access_file(self.main)
        self.has_edits = False

    def outcome(self, kind):
        """Return what stops the project as it is on disk now, without a word of some kind."""
        self.has_edits = False
        loaded = self._load()
        if (program := loaded.program) is None:
            assert not any(x.code < "E100" for x in loaded.diagnostics), loaded.diagnostics
            return Outcome.ERROR
        if kind == "persistent":
            is_same = _durability(program) == _durability(self._original)
            return Outcome.SAME if is_same else Outcome.ACCEPTED
        if kind == "guard" and _keeps_rules(program, self._original):
            return Outcome.SAME
        if self._has_lasting_error(program):
            return Outcome.ERROR
        # Otherwise the access file decides, and the costly rest of the check could add nothing.
        needs_check = kind == "guard" or self._recorded is None
        if needs_check and (errors := self._new_errors(program)):
            self.has_edits = any(error.edits for error in errors)
            return Outcome.ERROR
        if self._recorded is None:
            return Outcome.ACCEPTED
        table = table_of(program, self._manifest)
        changes = changes_since(self._recorded, table, program, self._manifest)
        if any(change.fails for change in changes):
            return Outcome.ACCESS
        # The policies have the recorded fingerprints, or the solver has proved them no wider.
        return Outcome.ACCEPTED if kind == "guard" else Outcome.SAME

    def _load(self):
        return load(self.main, parser=cached_parse)

    def _has_lasting_error(self, program):
        """Return whether a pass about access has a new error that `soma fix` does not edit."""
        errors = self._access_errors(program)
        lasting = (error for error in errors if not error.edits)
        return any(error.message not in self._known_access_errors for error in lasting)

    def _new_errors(self, program):
        errors = self._errors(program)
        return errors and [error for error in errors if error.message not in self._known_errors]

    @cached_property
    def _known_access_errors(self):
        return {error.message for error in self._access_errors(self._original)}

    @cached_property
    def _known_errors(self):
        return {error.message for error in self._errors(self._original)}

    def _access_errors(self, program):
        context = CheckContext(program, self._manifest, warns=False)
        for find in filter(PROGRAM_PASSES.__contains__, _ACCESS_PASSES):
            yield from (item for item in find(context) if item.severity is Severity.ERROR)

    def _errors(self, program):
        reported = check(program, self._manifest, warns=False)
        return [item for item in reported if item.severity is Severity.ERROR]


def _durability(program):
    slots = (slot for cell in program.all_cells for slot in slots_of(cell).values())
    return [slot_annotations(program, slot).persistent for slot in slots]


def _keeps_rules(program, original):
    """Return whether each handler still has its access rule, as from its cell."""
    pairs = zip(_rules(program), _rules(original), strict=True)
    return not any(rule.lacks(former) for rule, former in pairs)


def _rules(program):
    handlers = (handler for cell in program.all_cells for handler in handlers_of(cell).values())
    return [access_of(handler) or AccessPolicy() for handler in handlers]
