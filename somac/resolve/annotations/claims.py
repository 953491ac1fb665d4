"""The record that gives `req.claims` its type."""

from __future__ import annotations

from ...frontend.program import Program

CLAIMS = "Claims"


def claims_record(program: Program) -> str:
    """Return the name of the record, or "" if claims are a Map.

    Before edition 2028, a program that never reads claims may use the name for something else.
    """
    if CLAIMS not in program.records:
        return ""
    return CLAIMS
