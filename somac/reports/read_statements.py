"""Says for `soma explain` which handlers read in one statement on PostgreSQL."""

from collections.abc import Iterator
from typing import NamedTuple

from ..frontend.program import Program
from ..frontend.source import Span
from ..resolve.access.tenants import tenant_code
from ..resolve.annotations.scale_settings import has_shards
lazy from ..codegen import straight_line_code


class StatementVerdict(NamedTuple):
    """A handler that reads in one statement, unless there is a `reason`.

    It then runs as straight-line code, unless there is an `obstacle`.
    """

    span: Span
    name: str
    reason: str
    obstacle: str
    is_sharded: bool = False

    def __str__(self) -> str:
        if self.reason:
            return f"{self.name} reads step by step, because {self.reason}"
        but = self.obstacle and f", but is not straight-line code, because {self.obstacle}"
        condition = " if its arguments select one shard for all rows" if self.is_sharded else ""
        return f"{self.name} reads in one statement{condition}{but}"

    def as_json(self) -> dict[str, object]:
        return {
            "handler": self.name,
            "single": not self.reason,
            "reason": self.reason or None,
            "straight_line": not (self.reason or self.obstacle),
            "obstacle": self.obstacle or None,
        }


def statement_verdicts(program: Program) -> Iterator[StatementVerdict]:
    """Yield a verdict for each handler that clients can call and that reads the database."""
    code = straight_line_code(program)
    for routine in code.routines:
        if not (plan := code.plan(routine)) or id(routine.source.root) in tenant_code(program):
            continue
        assert routine.handler is not None
        reason, obstacle = (plan, "") if isinstance(plan, str) else ("", code.obstacle(routine))
        name = f"{routine.cell.name}.{routine.name}"
        yield StatementVerdict(routine.handler.span, name, reason, obstacle, has_shards(program))
