"""The rules that name something unknown, and so cannot mean what their author intended."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from ...check import check
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.program import Program
from ...frontend.source import Span
from ...manifest import Manifest
from ...properties.data_rules import as_verified, has_properties
from ...resolve.code.callgraph import call_graph
from ..model_checker.results.findings import INCONCLUSIVE, Finding, Status
from ..model_checker.results.report import VerifyReport

_UNKNOWN = ("E201", "E202", "E204", "A341")
"""The codes of an unknown variable or slot, function, operation and field."""


def with_unknown_names(
    report: VerifyReport, program: Program, manifest: Manifest, checked: Sequence[Diagnostic]
) -> VerifyReport:
    """Make each rule fail in which, or in whose helpers, `checked` reports an unknown name.

    Where that is only a warning, the rule is inconclusive.
    """
    if not has_properties(program, manifest):
        return report
    ruled = as_verified(program)
    errors = dict(_errors(ruled, checked if ruled is program else check(ruled, manifest)))

    def judged(found: Finding) -> Finding:
        error = errors.get(f'rule "{found.prop}"')
        if error is None or (error.severity is not Severity.ERROR and found.status == "fail"):
            return found
        status: Status = "fail" if error.severity is Severity.ERROR else "warning"
        where = (
            error.span if error.span and error.span.source in program.sources else found.declared
        )
        failed = Finding(status, f"not explored: {error.message}", found.prop, where)
        return replace(failed, kind="rule", declared=found.declared, verdict=INCONCLUSIVE)

    return replace(report, findings=tuple(map(judged, report.findings)))


def _errors(program: Program, checked: Sequence[Diagnostic]) -> Iterator[tuple[str, Diagnostic]]:
    graph = call_graph(program)
    for error in (one for one in reversed(checked) if one.code in _UNKNOWN):
        bodies = (body for body in graph.bodies if _contains(body.root.span, error.span))
        yield from ((one.name, error) for one in graph.reaching(bodies) if one.kind == "rule")


def _contains(outer: Span, inner: Span | None) -> bool:
    return (
        inner is not None
        and inner.source is outer.source
        and outer.start <= inner.start < outer.end
    )
