"""The `Diagnostic` type, which separates detecting a problem from reporting it.

Compiler passes create diagnostics, `somac.frontend.diagnostic_renderer` renders them, and
`somac.cli` prints them. `somac.check.codes` explains the codes.
"""

from dataclasses import replace
from enum import Enum

from somart.core.base.lazy_dataclass import Frozen

from .source import Span
from .text_edits import Edit


class Severity(Enum):
    ERROR = "error"
    WARNING = "warning"
    NOTE = "note"


ADVICE = frozenset(
    {
        # Cost
        *("A166", "A470", "W299", "W420", "W421", "W423", "W424", "W425"),
        # Style
        *("A304", "A343", "A466", "A485", "A518"),
        *("W035", "W036", "W038", "W122", "W125", "W141", "W432", "W434", "W445", "W447"),
        # Failures that are visible when they happen
        *("A330", "A350", "A352", "W655"),
        # The reports of `soma verify`
        *("W282", "W283"),
    }
)
"""The codes of the warnings. Whatever can give a wrong result, lose data or leak is an error.

Each entry in `check/diagnostics.md` says why its code cannot.
"""


def severity_of(code: str) -> Severity:
    """Return the severity of a code that is not a note's."""
    return Severity.WARNING if code in ADVICE else Severity.ERROR


class Diagnostic(Frozen):
    """An error, warning or note about a program.

    `kind` is the category in JSON output (`missing_handler`, `other`, …). `counted` is False for
    what `soma verify --strict` accepts. `hint` is the short "did you mean" line under the caret,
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
