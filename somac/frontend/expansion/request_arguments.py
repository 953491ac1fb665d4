"""Decides whether a call in a test helper leaves its `Request` argument to the test.

A test block never passes one, but a helper may. For `on add(req: Request, count: Int = 1)`:

    add()    add(2)    add(count: 2)                     omit it
    add(req)    add(req, 2)    add({ user: "ann" })      pass it
"""

from collections.abc import Iterator

from .. import nodes as n
from ..ast_walk import walk
from ..program import REQUEST, Program
from .named_arguments import named_arguments


def omits_request(
    program: Program, helper: n.Handler, call: n.Call, callee: n.Handler, is_piped: bool
) -> bool:
    """Return whether `call`, which is in `helper`, lacks the `Request` that `callee` takes."""
    requests = program.requests(callee)
    named = [argument.name for argument in named_arguments(call.args)]
    if not requests or requests[0] in named:
        return False
    index = [param.name for param in callee.params].index(requests[0])
    count = len(call.args) + is_piped
    if index >= count - len(named):
        return not callee.params[index].may_be_missing
    without_request = program.given(callee)
    if (is_piped and index == 0) or not without_request.takes(count):
        return False
    if not callee.takes(count):
        return True
    rival = without_request.params[index].type
    origins = _origins(program, helper, call.args[index - is_piped], set())
    return not any(_is_request(program, origin, rival) for origin in origins)


def _origins(program: Program, owner: n.Handler, value: n.Node, seen: set[int]) -> Iterator[n.Node]:
    """Yield the expressions and declared types from which a value in `owner` comes."""
    if id(value) in seen:
        return
    seen.add(id(value))
    yield value
    match value:
        case n.Name(name):
            yield from (param.type for param in owner.params if param.name == name)
            for node in walk(owner.body):
                if isinstance(node, n.Let) and node.name == name:
                    yield from _origins(program, owner, node.value, seen)
        case n.Return(result) | n.ExprStmt(result) | n.Block((*_, result)):
            yield from _origins(program, owner, result, seen)
        case n.Update(base=base) | n.Merge((base, _)):
            yield from _origins(program, owner, base, seen)
        case n.Call(name):
            for _, handler in program.handlers.get(name.rpartition(".")[2], ()):
                yield from _origins(program, handler, handler.returns or handler.body, seen)


def _is_request(program: Program, origin: n.Node, rival: n.TypeRef) -> bool:
    """Return whether a value is meant as a `Request`, and not for a parameter of type `rival`."""
    takes_map = rival.name in ("Map", "Any", "Patch") or rival.name in program.records
    match origin:
        case n.TypeRef(name):
            return name == REQUEST or (name == "Map" and not takes_map)
        case n.MapLit(entries=entries):
            record = program.records.get(rival.name)
            if record and any(field.name == "user" for field in record.fields):
                return False
            keys = [key.value for key, _ in entries if isinstance(key, n.Str)]
            return "user" in keys or not takes_map
    return False
