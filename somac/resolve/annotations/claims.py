"""The record that gives `req.claims` its type."""

from ...frontend.program import Program

CLAIMS = "Claims"


def claims_record(program: Program) -> str:
    """Return the name of the record, or "" if claims are a Map."""
    return CLAIMS if CLAIMS in program.records else ""
