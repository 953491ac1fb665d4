"""The findings that are errors, although their codes begin with `A` or `W`."""

from __future__ import annotations

from dataclasses import replace

from ..frontend.diagnostics import Diagnostic, Severity

ERROR_CODES = frozenset(
    {
        "A349",  # an ambiguous name
        *("A341", "A370", "A371", "A372"),  # type mismatches
        *("W108", "W109", "W167"),  # `unique` or `reference` without effect
        "A394",  # `[hold]` without a way back
        *("A440", "A442", "A443", "A444", "A445", "A447", "A449"),  # types
        *("A450", "W294"),  # units of time
        "A455",  # unset variables
        *("W168", "W190", "W232", "W254"),  # effects
        *("A107", "A410", "W101"),  # unknown and contradictory annotations
        *("A302", "A307", "A308", "A309", "A310", "A313", "A340"),
        *("A344", "A346", "A420", "A422", "A423", "A425"),
        *(f"A{number}" for number in range(427, 438) if number != 435),
    }
)


def graded(finding: Diagnostic) -> Diagnostic:
    """Return a finding as an error if its code is one of the `ERROR_CODES`."""
    if finding.code not in ERROR_CODES:
        return finding
    return replace(finding, severity=Severity.ERROR, counted=True)
