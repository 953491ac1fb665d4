"""Advice A341: misspelled record fields. `o.staus` silently evaluates to `()`."""

from __future__ import annotations

from collections.abc import Iterator

from ..frontend import nodes as n
from ..frontend.diagnostics import Diagnostic
from ..frontend.printer import expr_text
from ..frontend.spelling import misspelt
from .context import CheckContext, advice
from .type_inference import LocalTypeInference


def check_fields(context: CheckContext) -> Iterator[Diagnostic]:
    """Advise on misspelled fields of records in parameters, slots and their items."""
    records = context.program.records
    for body in context.bodies if records else ():
        kinds = LocalTypeInference(context, body)
        for node in context.resolution.nodes(body):
            if not isinstance(node, n.Field):
                continue
            declared = kinds.of(node.target).declared
            record = records.get(declared.name) if declared else None
            known = [field.name for field in record.fields] if record else []
            near = None if node.name in known else misspelt(node.name, known)
            if near is not None:
                name = expr_text(node.target)
                message = f"'{name}' has no field '{node.name}' (did you mean '{near}'?)"
                yield advice("A341", message, node, f"write `{name}.{near}`")
