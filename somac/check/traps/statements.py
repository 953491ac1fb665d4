"""Statements without the effect that they appear to have: assignments, results, loops and arms."""

from collections.abc import Iterator, Sequence

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.base.spelling import misspelt
from ...frontend.catalogue.builtins import RESPONSE_BUILDERS, Effect, has_trait
from ...frontend.diagnostics import Diagnostic
from ...frontend.text_edits import Edit
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls
from ...resolve.code.effects import combined
from ...resolve.code.name_resolution import BuiltinCall, VariantCall
from ...resolve.code.scopes import Scopes, Var
from ...typecheck.model import MAPS
from ..context import CheckContext
from .findings import insert, trap


def check_statements(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Check the statements of one body."""
    nodes = context.resolution.nodes(body)
    kinds = set(map(type, nodes))
    if n.Assign in kinds:
        yield from _assignments(context.resolution.scopes(body), nodes)
    for value in discarded(body, nodes):
        if _has_no_effect(context, body, value):
            fix = "assign or return it: values are immutable; `let _ = …` discards it"
            if isinstance(value, n.Call) and value.name in RESPONSE_BUILDERS:
                fix = "write `return` before it, or reject the request with `fail(…)`"
            yield trap("A428", "the result of this expression is not used", value, fix)
    yield from _reordered_arguments(context, body, nodes)
    if not kinds & {n.Match, n.For}:
        return
    for node in nodes:
        if isinstance(node, n.Match) and not node.sugar:
            yield from _unreachable_arms(node)
        elif isinstance(node, n.For):
            yield from _iteration(context, body, node)


def _reordered_arguments(
    context: CheckContext, body: Body, nodes: Sequence[n.Node]
) -> Iterator[Diagnostic]:
    """Report named arguments whose effects happen in another order than they are written in."""
    for call in (node for node in nodes if type(node) is n.Call or type(node) is n.Later):
        starts = [argument.span.start for argument in call.args]
        if starts == sorted(starts) or not context.resolution.handler(body.cell, call.name):
            continue
        effects = [combined(context.effects.within(body, walk(one))) for one in call.args]
        order = [start for start, effect in zip(starts, effects, strict=True) if effect]
        if order != sorted(order) and any(effect & Effect.CHANGES for effect in effects):
            message = "these arguments have effects, and run in the order of the parameters"
            yield trap("A482", message, call, "write them in that order, or bind them with `let`")


# --- Assignments ----------------------------------------------------------------------------------


def _assignments(scopes: Scopes, nodes: Sequence[n.Node]) -> Iterator[Diagnostic]:
    parts = (part for one in nodes if isinstance(one, n.Each) for part in (one.step, one.rest))
    batches = {scopes.functions[id(part)] for part in parts if part is not None}
    reported: set[Var] = set()
    for node in nodes:
        if not isinstance(node, n.Assign) or (var := scopes.var(node)) is None or var in reported:
            continue
        reported.add(var)
        if var.origin == "assigned":
            near = misspelt(var.name, {one.name for one in scopes.all_variables} - {var.name})
            fix = f"write `{near}`" if near else f"declare it first: `let {var.name} = …`"
            message = f"assignment to the undeclared variable '{var.name}'"
            yield trap("A422", message, node, fix, *_declaration(scopes, nodes, node, var))
        elif var.origin == "copy" and var.function not in batches:
            message = f"this assigns to the lambda's copy of '{var.name}', not to the variable"
            yield trap("A423", message, node, "use `for` or `reduce`, or declare a new variable")


def _declaration(
    scopes: Scopes, nodes: Sequence[n.Node], first: n.Assign, var: Var
) -> Iterator[Edit]:
    """Yield the edit that adds `let`, if all other uses follow in the same block."""
    blocks = (one for one in nodes if isinstance(one, n.Block))
    block = next(one for one in blocks if any(inner is first for inner in one.statements))
    uses = (one.span for one in nodes if scopes.var(one) is var and one is not first)
    is_local = all(first.span.end <= use.start < block.span.end for use in uses)
    if is_local and var.reads and first.op == "=":
        yield insert(first.span.start, "let ")


# --- Results --------------------------------------------------------------------------------------


def tails(root: n.Node) -> Iterator[n.Node]:
    """Yield `root` and the nodes in it whose value becomes its value."""
    pending = [root]
    while pending:
        yield (node := pending.pop())
        match node:
            case n.Block((*_, last)) | n.ExprStmt(last):
                pending.append(last)
            case n.If(_, then, otherwise):
                pending += filter(None, (then, otherwise))
            case n.Match(_, arms, sugar=False):
                pending += (arm.body for arm in arms)


def discarded(body: Body, nodes: Sequence[n.Node]) -> Iterator[n.Node]:
    """Yield the expressions whose value is not used."""
    drops_result = body.kind in ("every", "after", "effect", "test") and body.handler is None
    roots = [body.root] if drops_result else []
    for node in nodes:
        if type(node) is n.Block:
            roots += node.statements[:-1]
        elif isinstance(node, (n.For, n.While)):
            roots.append(node.body)
    for tail in (*tails(root) for root in roots):
        if isinstance(tail, n.Expr) and not isinstance(tail, n.If | n.Match | n.Unit):
            yield tail


def _has_no_effect(context: CheckContext, body: Body, value: n.Node) -> bool:
    """Return whether the outermost operation of `value` only computes a result."""
    is_conditional = isinstance(value, n.Binary) and value.op in ("&&", "||", "??")
    lambdas = [arg for call in calls([value]) for arg in call.args if isinstance(arg, n.Lambda)]
    nodes = list(walk(value)) if lambdas or is_conditional else [value]
    if any(isinstance(one, n.Try | n.Propagate | n.Require | n.Ensure | n.Return) for one in nodes):
        return False
    for call in calls(nodes):
        target = context.resolution.call(body, call)
        is_builtin = isinstance(target, BuiltinCall)
        if has_trait(call.name, "validates") or not (is_builtin or isinstance(target, VariantCall)):
            return False
    if isinstance(value, n.Call) and value.name == "shuffle":  # it works in place in Python
        return True
    operations = filter(None, (context.effects.at(body, node) for node in nodes))
    # A read counts as an effect, since it refreshes an entry under `evict(lru)`.
    return all(one.effects in Effect.CLOCK | Effect.READ_STATE for one in operations)


# --- Loops and arms -------------------------------------------------------------------------------


def _iteration(context: CheckContext, body: Body, loop: n.For) -> Iterator[Diagnostic]:
    kind, scopes = context.types.of(loop.iterable).kind, context.resolution.scopes(body)
    whole = loop.iterable.span.text
    if kind == "String" and loop.name != "line":
        message = "`for` iterates over the non-empty lines of a String, not its characters"
        fix = f'write `split({whole}, "\\n")`, or `regex_find_all({whole}, "(?s).")` for characters'
        yield trap("A433", message, loop.iterable, fix)
    elif kind in ("Int", "Float", "Bool", "Bytes"):
        message = f"`for` runs once, with the whole {kind}"
        yield trap("A433", message, loop.iterable, "to count, write `range(0, n)`")
    elif kind in MAPS and (var := scopes.var(loop)) and var.reads:
        members = (one for one in walk(loop.body) if isinstance(one, n.Field | n.Method))
        if all(scopes.var(member.target) is not var for member in members):
            message = f"`{loop.name}` is a Map with `key` and `value`, not a key"
            fix = f"write `for (key, value) in {whole}` or `{whole}.keys()`"
            yield trap("A433", message, loop.iterable, fix)


def _unreachable_arms(match: n.Match) -> Iterator[Diagnostic]:
    literals: dict[n.Pattern, n.Pattern] = {}  # looked up, as a table may have thousands of arms
    others: list[n.Pattern] = []
    for arm in match.arms:
        for pattern in arm.patterns:
            first = literals.get(pattern) or next((p for p in others if _covers(p, pattern)), None)
            if first is not None:
                message = f"unreachable pattern: `{first.span.text}` matches first"
                fix = "remove it, or move it before that arm"
                if isinstance(first, n.Binding):
                    fix = f'a name matches anything; write `"{first.name}"`, or compare in a guard'
                yield trap("A427", message, pattern, fix)
                return
            if arm.guard is None and isinstance(pattern, n.LiteralPattern):
                literals[pattern] = pattern
            elif arm.guard is None:
                others.append(pattern)


def _covers(first: n.Pattern, later: n.Pattern) -> bool:
    """Return whether `first` matches every value that `later` does."""
    match first, later:
        case n.Wildcard() | n.Binding(), _:
            return True
        case n.RangePattern(low, high), n.RangePattern(start, end):
            return low <= start and end <= high
        case n.RangePattern(low, high), n.LiteralPattern(n.Int(value)):
            return low <= value <= high
        case n.PrefixPattern(prefix), n.PrefixPattern(text) | n.LiteralPattern(n.Str(text)):
            return text.startswith(prefix)
        case n.MapPattern(fields), n.MapPattern(given):  # a missing field matches a name
            return all(_covers(one, dict(given).get(key, n.Wildcard())) for key, one in fields)
        case n.ListPattern(items, rest), n.ListPattern(others, more):
            fits = len(items) <= len(others) if rest else len(items) == len(others) and not more
            return fits and all(map(_covers, items, others))
        case n.VariantPattern() as a, n.VariantPattern() as b:
            return (
                (a.name, a.shape) == (b.name, b.shape)
                and a.type_name in (None, b.type_name)
                and (a.rest or (not b.rest and len(a.fields) == len(b.fields)))
                and _covers(n.ListPattern(a.items), n.ListPattern(b.items))
                and _covers(n.MapPattern(a.fields), n.MapPattern(b.fields))
            )
    return first == later
