"""Decides whether a node checks a rule at commit, and at what cost (design/schemas.md)."""

from __future__ import annotations

from enum import Enum, auto

from ...frontend import nodes as n
from ...frontend.program import Program, sections
from .rule_reads import rule_reads


class CommitCheck(Enum):
    """How a node checks a rule at commit."""

    CHEAP = auto()
    """The check reads only the written rows, and rows that it finds by key or by index."""
    SCAN = auto()
    """The check may read a whole slot, or all children of a parent."""
    BY_PROOF = auto()
    """The check would be costly or impossible, and `[proved]` skips it."""
    NONE = auto()
    """The rule is `[unchecked]`."""


def commit_check(program: Program, rule: n.DataRule) -> CommitCheck:
    """Return how a node checks a rule of a program at commit."""
    if "unchecked" in rule.annotations:
        return CommitCheck.NONE
    cell = next(x for x in program.all_cells if any(r is rule for r in sections(x, n.DataRule)))
    found = rule_reads(program, cell, rule)
    is_costly = any(read.rows != "key" and not read.link for read in found.reads)
    if not (is_costly or found.effects or found.other_uses):
        return CommitCheck.CHEAP
    is_skipped = "proved" in rule.annotations and {"scan", "enforced"}.isdisjoint(rule.annotations)
    return CommitCheck.BY_PROOF if is_skipped else CommitCheck.SCAN
