"""Keeps the lowered pages of each cell while edits change nothing that their lowering has read.

The program before lowering is kept as `KeptCode`, in which `Expansion.lowered` is tracked. The
loaded program is kept too, and changed in place, so the two exchange only copies of nodes.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Any, cast

from ..frontend import nodes as n
from ..frontend.diagnostics import Diagnostic
from ..frontend.program import Program
from ..frontend.source import NOWHERE, Source, Span
from ..kept_code import KeptCode
lazy from .expansion import Expansion, expand, with_lowered_cells

_PLAIN = frozenset({str, int, bool, type(None)})
_Moves = dict[tuple[Source, int], Span]
"""The span that now begins where an earlier version's has begun."""


class KeptPages:
    """The pages of the latest version of a program. It serves one thread at a time."""

    def __init__(self) -> None:
        self._kept: tuple[Expansion, KeptCode] | None = None

    def expand(self, program: Program) -> tuple[Program, list[Diagnostic]]:
        """Return what `expansion.expand` would."""
        try:
            expansion, moves = self._updated(program)
            cells = _copy(expansion.lowered_cells(), lambda span: _moved(span, moves))
        except BaseException as error:
            self._kept = None  # some of its spans have missed a version
            if isinstance(error, RecursionError):
                return expand(program)
            raise
        return with_lowered_cells(program, cells)

    def _updated(self, program: Program) -> tuple[Expansion, _Moves]:
        if self._kept:
            expansion, code = self._kept
            if edit := code.compare(Expansion(program).readings):
                moves = {(old.source, old.start): new for old, new in edit.spans if old}
                code.take(edit)
                code.replace_bodies({root: _copy(edit.roots[root]) for root in edit.edited})
                return expansion, moves
        expansion = Expansion(program.with_cells(_copy(program.cells)))
        self._kept = expansion, KeptCode(expansion.readings)
        return expansion, {}


def _moved(span: Span, moves: _Moves) -> Span:
    """Move a span that lowering has made from the start of another, such as a keyword's."""
    if new := moves.get((span.source, span.start)):
        Span.__init__(span, new.source, new.start, new.start + span.end - span.start)
    return span


def _copy[T](root: T, located: Callable[[Span], Span] = lambda span: span) -> T:
    """Return a copy of all nodes and spans in a value. What is shared stays shared."""
    copies: dict[int, Any] = {id(NOWHERE): NOWHERE}

    def copy(value: Any) -> Any:
        if (known := copies.get(id(value))) is not None:
            return known
        if isinstance(value, n.Node):
            fields = {
                name: field if type(field := getattr(value, name)) in _PLAIN else copy(field)
                for name in value.kinds
            }
            known = copies[id(value)] = type(value)(**fields)
        elif type(value) is Span:
            span = located(value)
            known = copies[id(value)] = Span(span.source, span.start, span.end)
        elif isinstance(value, Diagnostic):
            return replace(value, span=copy(value.span))
        elif isinstance(value, tuple):
            items = map(copy, value)
            return value._make(items) if hasattr(value, "_make") else tuple(items)
        return known or value

    return cast("T", copy(root))
