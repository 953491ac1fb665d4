"""The continuation of an `each` in a timer block or job: the remaining code, and what it reads.

It becomes a method of its own, so that the runtime can call it again with stored variables after a
crash (`somart/core/jobs/resumable_runs.py`).
"""

from collections.abc import Iterator, Sequence
from hashlib import sha256
from itertools import islice, product
from typing import NamedTuple

from somart.core.values.each_steps import Loop

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.linking.slot_names import with_shortest_names
from ...frontend.program import Program
from ...frontend.syntax.digest_printer import DigestPrinter
from ...resolve.code.jobs import batched_jobs
from ...resolve.code.name_resolution import BuiltinCall
from ...resolve.code.scopes import Var
from ...resolve.data_flow.each_sources import EachSources
from ...typecheck import infer
from ...typecheck.model import MAPS, join_all
from ..naming.routines import Routine
from . import kinds as k
from .checked_types import CheckedTypes

_DIGEST_CHARS = 16
_MAX_DIGESTS = 16  # of one loop; each variable with two stored kinds doubles their number
_SPECIFIC_KINDS: dict[str, str] = {
    "Int": k.NAT,
    **dict.fromkeys(MAPS, k.MAP),
    **{kind: kind for kind in (k.STRING, k.UNIT, k.VARIANT)},
}
"""The kinds that 0.9.0 may have derived for a value, by the checker's type."""


class Continuation(NamedTuple):
    """The parameters of a continuation, and the lambdas that it defines again.

    Its digest depends on the remaining code and the types of its variables, not on its position.
    """

    loop: Loop
    variables: list[Var]
    lambdas: list[n.Let]
    former_loops: list[Loop]  # the same loop, under the digests that 0.9.0 may have stored


def continuation_of(
    routine: Routine, sources: EachSources, each: n.Each, kinds: CheckedTypes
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
    printer = DigestPrinter()
    content = [
        printer.block(n.Block((*lambdas.values(), each))),
        "" if source is None else f"{source.slot[1].name} {source.keys}",
        *map(printer.expr, filters),
    ]
    code = with_shortest_names("\n".join(content), *lambdas.values(), each, *filters)
    typed = [[f"{x.name}: {kind}" for kind in _stored_kinds(routine, x, kinds)] for x in variables]
    texts = ("\n".join([code, *lines]) for lines in islice(product(*typed), _MAX_DIGESTS))
    digests = (sha256(text.encode("utf-8", "surrogatepass")).hexdigest() for text in texts)
    uses = (node for node in routine.nodes if isinstance(node, n.Name))
    stored: list[n.Node] = [node for node in uses if routine.scopes.var(node) in variables]
    holds = _declared_types(sources.program, stored if source else [*stored, each.iterable])
    loop, *former = (Loop(x[:_DIGEST_CHARS], routine.source.name, holds) for x in digests)
    return Continuation(loop, list(variables), list(lambdas.values()), former)


def _stored_kinds(routine: Routine, var: Var, kinds: CheckedTypes) -> list[str]:
    """Return the kind of a variable, and then the others that 0.9.0 may have stored for it.

    0.9.0 also followed values through handlers, fields, lambdas and `match`. Its kind can only be
    the more specific one, so the stored value suits this code.
    """
    kind = kinds.variable(routine, var)
    writes = (x for x in routine.nodes if isinstance(x, n.Let | n.Assign))
    values = [x.value for x in writes if x.name == var.name]  # also those of a lambda's copy
    if all(_is_direct(routine, kinds, node) for value in values for node in walk(value)):
        return [kind]
    checked = join_all(map(kinds.types.of, values))
    former = kind if checked.absence else _SPECIFIC_KINDS.get(checked.options[0].kind, kind)
    return [kind] if former == kind else [kind, former]


def _is_direct(routine: Routine, kinds: CheckedTypes, node: n.Node) -> bool:
    """Return whether 0.9.0 derived no more from a node than the checker does."""
    match node:
        case n.Name() if (var := routine.scopes.var(node)) is not None:
            return var.origin == "param"
        case n.Name():
            return node.name not in kinds.routines.program.variants
        case n.Call():
            return isinstance(kinds.routines.call(routine, node), BuiltinCall)
    return not isinstance(node, n.Field | n.Lambda | n.Match | n.Unit)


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
