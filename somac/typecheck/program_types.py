"""The types of a whole program. Bodies are checked one by one, against declarations only."""

from __future__ import annotations

from collections.abc import Iterator

from ..frontend import nodes as n
from ..frontend.program import Program
from ..resolve.bodies import Body
from ..resolve.jobs import job_calls
from ..resolve.name_resolution import resolve
from . import model as t
from .body_checker import BodyChecker
from .context import MISMATCH, BodyContext, Mismatch
from .declarations import Declarations
from .model import Type


def infer(program: Program) -> ProgramTypes:
    """Return the program's types, inferring and caching them on first use."""
    found = program.analyses.get(ProgramTypes)
    if not isinstance(found, ProgramTypes):
        found = program.analyses[ProgramTypes] = ProgramTypes(program)
    return found


def _first_of_each_cause(mismatches: list[Mismatch]) -> Iterator[Mismatch]:
    seen = set()
    for mismatch in mismatches:
        cause = mismatch.cause or mismatch.span
        if cause not in seen:
            seen.add(cause)
            yield mismatch


class ProgramTypes:
    """The type of each expression, and the `mismatches` in the order in which they were found.

    `[native]` handlers have a type system of their own, so only their signatures are used.
    """

    def __init__(self, program: Program) -> None:
        resolution = resolve(program)
        self.declarations = Declarations(program)
        self._types: dict[int, Type] = {}
        self.mismatches: list[Mismatch] = []
        self._untested: set[int] = set()
        for body in resolution.bodies():
            if not body.native:
                context = BodyContext(resolution, self.declarations, body, self._types)
                BodyChecker(context).run()
                self.mismatches += _first_of_each_cause(context.mismatches)
                self._untested.update(context.untested, (one.cause for one in context.mismatches))
        for job in job_calls(program):
            if job.callee is not None:
                result = self.declarations.result(job.callee)
                self.mismatches += self._callback(job.callee, job.done, result)
                self.mismatches += self._callback(job.callee, job.failed, t.MAP)

    def of(self, node: n.Node) -> Type:
        """Return the type of an expression."""
        return self._types.get(id(node), t.ANY)

    def is_used_untested(self, lookup: n.Node) -> bool:
        """Return whether the `()` of a failed lookup may reach a use that needs a value."""
        return id(lookup) in self._untested

    def _callback(self, job: Body, callback: Body | None, outcome: Type) -> Iterator[Mismatch]:
        """Check that a callback accepts the job's arguments, followed by its `outcome`."""
        if job.handler is None or callback is None or callback.handler is None:
            return
        given, params = [*self.declarations.accepted(job.handler), outcome], callback.handler.params
        for param, found in zip(params, given, strict=True) if len(params) == len(given) else ():
            misfit = self.declarations.misfit(found, self.declarations.type(param.type))
            if misfit is not None:
                message = f"parameter '{param.name}' of '{callback.name}': {misfit.problem}"
                fix = f"declare it as {found}, which is what the job '{job.name}' passes"
                yield Mismatch(MISMATCH, param.span, message, fix)
                return
