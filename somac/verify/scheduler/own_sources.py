"""Attaches a finding from another process to the sources of this one."""

from dataclasses import replace

from ...frontend.program import Program
from ...frontend.source import Span
from ...manifest import Manifest
from ..model_checker.results.findings import Finding


def with_own_sources[F: Finding](finding: F, program: Program, manifest: Manifest) -> F:
    """Return a finding whose spans equal those of the program, which copies of sources do not."""
    sources = {x.path: x for x in (*program.sources, manifest.source) if x is not None}

    def own(span: Span | None) -> Span | None:
        return span and Span(sources.get(span.source.path, span.source), span.start, span.end)

    return replace(finding, location=own(finding.location), declared=own(finding.declared))
