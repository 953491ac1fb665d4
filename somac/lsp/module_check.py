"""Checks one file of a project with its imports, but without the rest of the program.

Such a check must report nothing that the rest would resolve. It therefore decides only errors about
names and types, and only about names that the other files cannot supply.
"""

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from ..check.passes import Checker
from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.program import Program
from ..load import read_source
from ..manifest import load_manifest
from ..resolve.annotations.claims import CLAIMS
from ..typecheck.findings import ABSENT, FIELD, MISMATCH

_UNKNOWN_NAMES = frozenset({"E184", "E201", "E202", "E204", "E208", "A302", "A449"})
_WRONG_USES = frozenset({"E181", "E186", "E203", "E205", "E206", "E210", FIELD, MISMATCH, ABSENT})
_WORD = re.compile(r"\w+")
_DECLARED_NAME = re.compile(r"\b(?:on|workflow|type)\s+(\w+)")


class ModuleCheck:
    """The `errors` of the file `path` in `module`, which is a part of a program with `files`."""

    def __init__(
        self, path: str, module: Program, files: Iterable[str], unsaved: Mapping[Path, str]
    ) -> None:
        self._path = path
        loaded = {Path(source.path).resolve() for source in module.sources}
        # The other files are read as text, because one of them may not parse.
        others = _joined_texts({Path(file).resolve() for file in files} - loaded, unsaved)
        self._other_words = set(_WORD.findall(others))
        manifest, _ = load_manifest(module.source.path)
        diagnostics = Checker(module, manifest, warns=False).early_diagnostics()
        lacks_names = any(map(self._may_be_declared_elsewhere, diagnostics))
        is_overridden = not _overridable_names(module).isdisjoint(_DECLARED_NAME.findall(others))
        self._knows_types = not (lacks_names or is_overridden)
        self.errors = tuple(filter(self.decides, diagnostics))

    def decides(self, diagnostic: Diagnostic) -> bool:
        """Return whether a diagnostic does not depend on the rest of the program."""
        span = diagnostic.span
        if diagnostic.severity is not Severity.ERROR or not span or span.source.path != self._path:
            return False
        if diagnostic.code in _UNKNOWN_NAMES:
            return not self._may_be_declared_elsewhere(diagnostic)
        return self._knows_types and diagnostic.code in _WRONG_USES

    def _may_be_declared_elsewhere(self, diagnostic: Diagnostic) -> bool:
        if diagnostic.code not in _UNKNOWN_NAMES or diagnostic.span is None:
            return False
        blamed = set(_WORD.findall(diagnostic.span.text))
        # An interpolation may have more unknown names than the one that is reported.
        if diagnostic.unknown_name and diagnostic.code != "E208":
            blamed &= set(_WORD.findall(diagnostic.unknown_name))
        return not blamed or not blamed.isdisjoint(self._other_words)


def _overridable_names(module: Program) -> set[str]:
    """Return the builtins and types in use whose names a declaration in another file may take."""
    nodes = (*walk(cell) for cell in module.cells)
    used = {node.name for node in nodes if isinstance(node, n.TypeRef | n.Record | n.Call)}
    return {CLAIMS, *used} - module.type_names - module.handlers.keys()


def _joined_texts(files: Iterable[Path], unsaved: Mapping[Path, str]) -> str:
    texts = []
    for file in files:
        with suppress(OSError):  # the check of the whole program reports it
            texts.append(unsaved[file] if file in unsaved else read_source(file))
    return "\n".join(texts)
