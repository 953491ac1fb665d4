"""The continuation of an `each` in a timer block or job: the remaining code, and what it reads.

It becomes a method of its own, so that the runtime can call it again with stored variables after a
crash (`somart/core/jobs/resumable_runs.py`).
"""

from collections.abc import Callable, Iterator, Sequence
from hashlib import sha256
from typing import NamedTuple

from somart.core.values.each_steps import Loop

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.linking.slot_names import with_shortest_names
from ...frontend.program import Program
from ...frontend.syntax.printer import ExpressionPrinter
from ...resolve.code.jobs import batched_jobs
from ...resolve.code.scopes import Var
from ...resolve.data_flow.each_sources import EachSources
from ...typecheck import infer
from ..naming.routines import Routine
from .collection_types import BOOL, FLOAT, INT, STRING
from .type_inference import TypeInference

_DIGEST_CHARS = 16


class Continuation(NamedTuple):
    """The parameters of a continuation, and the lambdas that it defines again.

    Its digest depends on the remaining code and the types of its variables, not on its position.
    """

    loop: Loop
    variables: list[Var]
    lambdas: list[n.Let]


def continuation_of(
    routine: Routine, sources: EachSources, each: n.Each, type_of: Callable[[Var], str]
) -> Continuation | None:
    """Return the continuation of `each`, or None if the routine is no timer block or job.

    There is none either if it reads a variable that may be unassigned, which cannot be passed.
    """
    is_job = any(job.root is routine.source.root for _, job in batched_jobs(sources.program))
    if routine.source.kind not in ("every", "after") and not is_job:
        return None
    source = sources.source(each)
    filters = [] if source is None else [*stage.args[1:] for stage in source.filters]
    roots = [*filters, each.step, *([each.rest] if each.rest is not None else [])]
    variables: dict[Var, None] = {}
    lambdas: dict[Var, n.Let] = {}

    def collect(parts: Sequence[n.Node]) -> None:
        for var in free_variables(routine, parts):
            binding = _constant_lambda(routine, sources, var, each)
            if binding is None:
                variables[var] = None
            elif var not in lambdas:
                collect([binding.value])
                lambdas[var] = binding

    collect(roots)
    if not all(_is_assigned(routine, var, each) for var in variables):
        return None
    printer = ExpressionPrinter(None)
    content = [
        printer.block(n.Block((*lambdas.values(), each))),
        "" if source is None else f"{source.slot[1].name} {source.keys}",
        *map(printer.expr, filters),
        *(f"{var.name}: {type_of(var)}" for var in variables),
    ]
    text = with_shortest_names("\n".join(content), *lambdas.values(), each, *filters)
    digest = sha256(text.encode("utf-8", "surrogatepass")).hexdigest()
    uses = (node for node in routine.nodes if isinstance(node, n.Name))
    stored: list[n.Node] = [node for node in uses if routine.scopes.var(node) in variables]
    holds = _declared_types(sources.program, stored if source else [*stored, each.iterable])
    loop = Loop(digest[:_DIGEST_CHARS], routine.source.name, holds)
    return Continuation(loop, list(variables), list(lambdas.values()))


def former_loop(
    routine: Routine, sources: EachSources, each: n.Each, kinds: TypeInference
) -> Loop | None:
    """Return the `Loop` under which versions before 0.6.0 stored a job's `each`, or None.

    Where types are not enforced, they compiled a handler with only scalar parameters a second time,
    assuming the declared types. The digest of that body includes those types.
    """
    handler = routine.handler
    if handler is None or kinds.checked.trusts(routine):
        return None
    declared = [param.type for param in handler.params]
    if any(ref.optional or ref.name not in (INT, FLOAT, STRING, BOOL) for ref in declared):
        return None
    parameters = (var for var in routine.scopes.function.variables if var.origin == "param")
    assumed = {var: ref.name for var, ref in zip(parameters, declared, strict=True)}
    former = continuation_of(routine, sources, each, kinds.assuming(routine, assumed).variable)
    return None if former is None else former.loop


def _declared_types(program: Program, values: Sequence[n.Node]) -> tuple[str, ...]:
    """Return the record and sum types of some expressions, and of their items and fields."""
    pending, names = [infer(program).of(value) for value in values], set()
    while pending:
        kind = pending.pop()
        if kind.name in program.records or kind.name in program.sums:
            names.add(kind.name)
        if kind.kind != "Record":  # which may be recursive, and whose fields the runtime knows
            pending += filter(None, (kind.item, *kind.members, *(kind.fields or {}).values()))
    return tuple(sorted(names))


def free_variables(routine: Routine, roots: Sequence[n.Node]) -> Iterator[Var]:
    """Yield the variables that `roots` use but do not declare, in source order."""
    scopes = routine.scopes
    nodes = [*walk(root, scopes.runs) for root in roots]
    inner = [scopes.functions[id(node)] for node in nodes if id(node) in scopes.functions]
    used = [scopes.var(node) for node in nodes]
    for var in (*used, *(*function.copies for function in inner)):
        if var is not None and var.function not in inner:
            yield var


def _constant_lambda(
    routine: Routine, sources: EachSources, var: Var, each: n.Each
) -> n.Let | None:
    """Return the `let` of a lambda that means the same when it is evaluated again at `each`."""
    binding = sources.definition(var)
    if binding is None or not isinstance(binding.value, n.Lambda):
        return None
    captured = list(free_variables(routine, [binding.value]))
    here = routine.scopes.functions[id(each.step)].parent
    if captured and var.function is not here:
        return None  # other variables may have their names by now
    return binding if all(outer.writes <= 1 and outer is not var for outer in captured) else None


def _is_assigned(routine: Routine, var: Var, each: n.Each) -> bool:
    """Return whether `var` can be read when `each` is reached.

    Steps already copy the variables that are assigned several times.
    """
    if var.origin != "assigned" or var.writes > 1:
        return True
    blocks = (node for node in routine.nodes if isinstance(node, n.Block))
    return any(
        any(node is each for node in walk(block))
        for block in blocks
        if any(routine.scopes.var(statement) is var for statement in block.statements)
    )
