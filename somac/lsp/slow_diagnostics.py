"""The diagnostics that stay on screen after an edit until the slow phase of a check replaces them.

Each publication replaces all diagnostics of a file. Without these, a warning about a cost would
disappear and return at every keystroke.
"""

from dataclasses import dataclass, replace

from ..frontend.diagnostics import Diagnostic
from ..frontend.source import Source, Span


@dataclass(frozen=True)
class SlowDiagnostics:
    """The diagnostics that a later phase of a check has reported for `text`."""

    text: str = ""
    diagnostics: tuple[Diagnostic, ...] = ()

    def moved_to(self, source: Source) -> tuple[Diagnostic, ...]:
        """Return the diagnostics at their positions in a later version of the document."""
        if not self.diagnostics:
            return ()
        old, new = self.text, source.text
        prefix = _common_length(old, new)
        suffix = _common_length(old[prefix:][::-1], new[prefix:][::-1])

        def moved(offset: int) -> int:
            if offset >= len(old) - suffix:
                return offset + len(new) - len(old)
            return min(offset, len(new) - suffix)

        result = []
        for diagnostic in self.diagnostics:
            span = diagnostic.span
            if span is None or span.source.path != source.path:
                result.append(diagnostic)
            elif moved(span.start) < moved(span.end):  # otherwise its code has been deleted
                span = Span(source, moved(span.start), moved(span.end))
                result.append(replace(diagnostic, span=span))
        return tuple(result)


def _common_length(left: str, right: str) -> int:
    """Return the length of the longest prefix of both strings."""
    for at, (a, b) in enumerate(zip(left, right, strict=False)):
        if a != b:
            return at
    return min(len(left), len(right))
