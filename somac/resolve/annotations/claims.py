"""The record that gives `req.claims` its type."""

from __future__ import annotations

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.program import REQUEST, Program

CLAIMS = "Claims"


def claims_record(program: Program) -> str:
    """Return the name of the record, or "" if claims are a Map.

    Before edition 2028, a program that never reads claims may use the name for something else.
    """
    if CLAIMS not in program.records:
        return ""
    nodes = [node for cell in program.all_cells for node in walk(cell)]
    callers = {one.name for one in nodes if isinstance(one, n.Param) and one.type.name == REQUEST}
    owners = (one.target for one in nodes if isinstance(one, n.Field) and one.name == "claims")
    is_read = any(isinstance(one, n.Name) and one.name in (*callers, "caller") for one in owners)
    return CLAIMS if is_read or program.has.typed_claims else ""
