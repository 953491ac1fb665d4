"""Tells from the form of a policy whether it evidently switches off an absence check.

`soma check` has no solver, so this module stays silent wherever the caller may see the row.
`soma verify` decides those cases.
"""

from collections.abc import Iterator, Mapping
from typing import cast

from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.declarations.policies import READ
from ...frontend.program import Program, bare_name
from ..annotations.access_control import ROLE, names_of
from ..code.bodies import Body
from ..code.call_syntax import calls
from ..code.effects import effects_of
from .absence_checks import REQUEST_TEXT, USER_TEXT, AbsenceCheck, HiddenRead
from .policies import RowPolicy, policies_at, restricting
from .rights import is_exempt, rights_of

_KEY, _ROW, _VALUE = "key", "row", "value"
_MOST_ALTERNATIVES = 64  # the normal form can grow exponentially

Grounds = set[frozenset[str]]
"""The alternatives on which a condition holds. Each has tests, whose arguments are left out."""


def is_scoped_query(program: Program, check: AbsenceCheck) -> bool:
    """Return whether a check may be meant for the caller's own rows, as a quota per user is."""
    return not check.read.key and check.read.column is None and has_own_rows(program, check)


def has_own_rows(program: Program, check: AbsenceCheck) -> bool:
    """Return whether the policies show the caller some rows of a read, and not all or none."""
    if rights_of(program).is_anonymous(check.entry):
        return False
    resolution = effects_of(program).resolution
    return all(
        any(var.reads for var in resolution.scopes(policy.body).function.variables[1:3])
        for policy in restricting(program, check.read.slot)
    )


def is_accepted(program: Program, check: AbsenceCheck) -> bool:
    """Return whether `[per_user]` says that a check is meant only for the visible rows."""
    return bool(check.per_user) and has_own_rows(program, check)


def defeating_policy(program: Program, check: AbsenceCheck) -> RowPolicy | None:
    """Return a policy that hides the very rows that a check looks for, if one evidently does."""
    policies = restricting(program, check.read.slot)
    if rights_of(program).is_anonymous(check.entry):
        return next((policy for policy in policies if not policy.is_public), None)
    if not check.is_certain or check.read.is_stored or is_scoped_query(program, check):
        return None
    if is_accepted(program, check) or is_row_of_run(program, check.read):
        return None
    facts = [{frozenset[str]()}, *_established(program, check)]
    for policy in policies:
        grounds = _of_policy(program, policy)
        if not any(all(_admits(grounds, check.read, x) for x in fact) for fact in facts):
            return policy
    return None


def is_row_of_run(program: Program, read: HiddenRead) -> bool:
    """Return whether a workflow reads its own row, to which a run keeps the right."""
    lookups = (
        node
        for flow in program.workflows
        if flow.kept == read.slot.name
        for node in walk(flow.node)
        if isinstance(node, n.Method) and node.args == (n.Name(flow.node.params[0].name),)
    )
    return {node.span for node in read.nodes} <= {node.span for node in lookups}


def admits_any_user(program: Program, policy: RowPolicy) -> bool:
    """Return whether a policy holds for every user, at least for the rows that name them."""
    alternatives = _of_policy(program, policy)
    return any(
        all(x.startswith((_KEY, _ROW)) and x.endswith(f" is {USER_TEXT}") for x in tests)
        for tests in alternatives
    )


def _admits(grounds: Grounds, read: HiddenRead, known: frozenset[str]) -> bool:
    """Return whether a policy may show the row of a read to a caller who has passed some tests."""

    def may_hold(test: str) -> bool:
        column, _, owner = test.partition(" is ")
        if not owner:
            return test in known
        if read.key is None:
            return owner != USER_TEXT or read.column in ("", column[len(_KEY) :])
        given = {_KEY: read.key.text, **{f"{_KEY}[{at}]": x for at, x in enumerate(read.key.parts)}}
        if column in given and owner == USER_TEXT and USER_TEXT in given.values():
            return given[column] == owner
        return REQUEST_TEXT in read.key.text or any(x.endswith(f" is {owner}") for x in known)

    return any(all(map(may_hold, alternative)) for alternative in grounds)


def _established(program: Program, check: AbsenceCheck) -> Iterator[Grounds]:
    """Yield what the guards, conditions and other policies of a call may require of its caller."""
    effects, handler = effects_of(program), check.entry.handler
    if roles := names_of(handler, ROLE) if handler else ():
        yield {frozenset({f"contains {role}"}) for role in roles}
    graph, own = effects.graph, {id(node) for node in check.read.nodes}
    for body in graph.reachable([check.entry], lambda x: () if is_exempt(x) else graph.callees(x)):
        requests = program.requests(body.handler) if body.handler else ()
        for node in effects.resolution.nodes(body):
            if isinstance(node, n.Require | n.If):
                test = node.constraint if isinstance(node, n.Require) else node.condition
                yield _grounds(program, body, test, dict.fromkeys(requests, REQUEST_TEXT))
        if is_exempt(body):
            continue
        for operation in effects.own(body):
            if id(operation.node) not in own:
                for policy in policies_at(program, operation):
                    is_insertion = operation.name in ("set", "append")
                    if not is_insertion or set(policy.operations) - {READ, "delete"}:
                        yield _of_policy(program, policy)
            if operation.slot and operation.name == "get" and id(operation.node) not in own:
                yield {frozenset({operation.slot[1].name})}


def _of_policy(program: Program, policy: RowPolicy) -> Grounds:
    names = dict(zip(policy.body.params, (REQUEST_TEXT, _KEY, _ROW, _ROW), strict=False))
    return _grounds(program, policy.body, policy.body.root, names)


def _grounds(
    program: Program, body: Body, node: n.Node, names: Mapping[str, str], *callers: Body
) -> Grounds:
    match node:
        case n.Block((*_, n.ExprStmt(last) | n.Return(last))):
            return _grounds(program, body, last, names, *callers)
        case n.Block((*_, n.If(test, then, n.Block((n.ExprStmt(n.Bool(False)),))))):
            return _grounds(
                program, body, n.Binary("&&", test, cast("n.Expr", then)), names, *callers
            )
        case n.Binary("&&" | "||" as op, left, right):
            first, second = (_grounds(program, body, x, names, *callers) for x in (left, right))
            joined = first | second if op == "||" else {x | y for x in first for y in second}
            return joined if len(joined) <= _MOST_ALTERNATIVES else {frozenset()}
        case n.Bool(True) | n.Binary("!=", n.Field() | n.Name(), n.Unit()):
            return {frozenset()}
        case n.Binary("==", left, right):
            owner, column = sorted(_path(side, names) or _VALUE for side in (left, right))
            if owner.startswith(REQUEST_TEXT) and not isinstance(right, n.Literal):
                looked_up = " ".join(_words(program, node)) if column == _VALUE else ""
                return {
                    frozenset({f"{looked_up} {owner}" if looked_up else f"{column} is {owner}"})
                }
    for edge in effects_of(program).graph.edges_at(body, node):
        if edge.kind == "call" and all(one.root is not edge.callee.root for one in callers):
            given = zip(edge.callee.params, (_path(arg, names) for arg in edge.args), strict=False)
            return _grounds(program, edge.callee, edge.callee.root, dict(given), body, *callers)
    return {frozenset({" ".join(_words(program, node))})}


def _path(node: n.Node, names: Mapping[str, str]) -> str:
    """Return a part of the caller, the key or the row as text, and "" for anything else."""
    match node:
        case n.Name(name):
            return names.get(name, "")
        case n.Field(target, name) if owner := _path(target, names):
            return f"{owner}.{name}"
        case n.Method(target, n.INDEX, (n.Int(at),)) if owner := _path(target, names):
            return f"{owner}[{at}]"
    return ""


def _words(program: Program, node: n.Node) -> Iterator[str]:
    """Yield the slots, functions and constants of a test, which identify its kind."""
    match node:
        case n.Name(name) if name in program.variants:
            yield name
        case n.Str(text):
            yield text
        case n.Match(subject, sugar=True):  # `?.`, or the test for a role in a tenant
            yield from _words(program, subject)
        case n.Bool(False):
            yield "false"
        case n.Name(name) | n.Method(n.Name(name)) if name in program.slot_spellings:
            yield bare_name(name)
        case _:
            yield from (call.name for call in calls([node]))
            yield from (*_words(program, child) for child in children(node))
