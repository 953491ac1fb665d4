"""Decodes the JSON strings in packages that Soma 0.6 or older built with `--runtime shared`."""

from __future__ import annotations

import json
from functools import cache
from typing import Any

from ..base.data_files import frozen
from .query import Criterion, Shape, Step
from .read_plan import COMPARE, QUERY, QueryRead, Term, Terms


@cache
def released_shape(text: str) -> Shape:
    """Return the shape of a text such as `[[["filter"]],[[[".org:Int","=="]]]]`."""
    steps, clauses = frozen(json.loads(text))
    criteria = (tuple(Criterion(*fields) for fields in clause) for clause in clauses)
    return Shape(_steps(steps), tuple(criteria))


def released_terms(text: str) -> Terms:
    """Return the read plan of a text such as `[["arg",0],["field","user",0]]`."""
    rows = frozen(json.loads(text))
    return Terms(Term(op, _detail(op, detail), tuple(inputs)) for op, detail, *inputs in rows)


def _detail(op: str, detail: Any) -> object:
    if op == QUERY:
        cell, slot, part, steps, *marks = detail
        return QueryRead(cell, slot, part, steps and _steps(steps), "narrowed" in marks)
    return Criterion(*detail) if op == COMPARE else detail


def _steps(rows: Any) -> tuple[Step, ...]:
    return tuple(Step(*fields) for fields in rows)
