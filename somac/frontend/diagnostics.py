"""The `Diagnostic` type, which separates detecting a problem from reporting it.

Compiler passes create diagnostics, `somac.frontend.diagnostic_renderer` renders them, and
`somac.cli` prints them. `somac.check.codes` explains the codes.
"""

from __future__ import annotations

from dataclasses import replace
from enum import Enum

from somart.core.base.lazy_dataclass import Frozen

from .source import Span
from .text_edits import Edit


class Severity(Enum):
    ERROR = "error"
    WARNING = "warning"
    NOTE = "note"


class Diagnostic(Frozen):
    """An error, warning or note about a program.

    `kind` is the category in JSON output (`missing_handler`, `other`, …). `counted` is False for
    notes that the summary count omits. `hint` is the short "did you mean" line under the caret,
    `fix` is a suggestion that describes the edit, and `notes` are additional lines.
    """

    code: str  # "E012", "W003"; see somac.check.codes
    severity: Severity
    message: str
    span: Span | None = None
    kind: str = "other"
    hint: str | None = None
    fix: str | None = None
    notes: tuple[str, ...] = ()
    counted: bool = True
    foreign: bool = False  # it explains an idiom of another language
    edits: tuple[Edit, ...] = ()  # what `soma fix` changes in the file
    has_own_label: bool = False  # its message begins with a mark that replaces the severity
    unknown_name: str = ""
    suggestion: str | None = None  # the known name that an editor offers in its place

    def about(self, unknown_name: str, suggestion: str | None = None) -> Diagnostic:
        """Return the diagnostic with the name that it rejects, and the one that may be meant."""
        return replace(self, unknown_name=unknown_name, suggestion=suggestion)


class CompileError(Exception):
    """An error in a program that only code generation can find."""

    def __init__(self, diagnostic: Diagnostic) -> None:
        super().__init__(diagnostic.message)
        self.diagnostic = diagnostic
