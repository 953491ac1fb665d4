"""Finds the expressions that are typed `Any` although their operands have types.

python -m tests.compiler.typecheck.untyped_results FILE...
"""

import sys
from collections import defaultdict

from somac.frontend import nodes as n
from somac.frontend.ast_walk import children, walk
from somac.load import load
from somac.resolve.code.callgraph import call_graph
from somac.typecheck import infer
from somac.typecheck.context import quoted
from somac.typecheck.model import has_untyped_part

_COMPUTED = n.Call | n.Field | n.Method | n.Binary | n.If | n.Match | n.ListLit | n.Propagate


def untyped_results(program):
    """Return those expressions, by the name of the builtin or the construct."""
    types, graph, places = infer(program), call_graph(program), defaultdict(list)
    for body in graph.bodies:
        for node in walk(body.root):
            is_lost = isinstance(node, _COMPUTED) and _is_lost(types, node)
            if is_lost and (place := _place(types, graph.resolution, body, node)):
                places[place].append(node)
    return places


def _is_lost(types, node):
    operands = [_value(child) for child in children(node)]
    known = [types.of(child) for child in operands if id(child) in types.facts.types]
    is_untyped = id(node) in types.facts.types and has_untyped_part(types.of(node))
    return is_untyped and not any(map(has_untyped_part, known))


def _value(node):
    return node.body if isinstance(node, n.Lambda | n.Arm) else node


def _place(types, resolution, body, node):
    """Return the name of the place, or None if the program itself declares `Any` there."""
    if callee := resolution.callee(body, node):
        return "a test's call" if body.is_test and not _is_untyped(types, callee) else None
    if isinstance(node, n.Call):
        return node.name if resolution.builtin(body, node) else "a stored lambda"
    if isinstance(node, n.Field | n.Method):
        owner = types.of(node.target)
        fields = types.declarations.fields(owner.options[0]) or {}
        if node.name in fields and has_untyped_part(fields[node.name]):
            return None
        if resolution.slot(body, node.target):
            return None
        member = "an index into" if node.name == n.INDEX else "a member of"
        return f"{member} a {'Response' if owner.is_response else owner.kind}"
    return f"`{node.op}`" if isinstance(node, n.Binary) else type(node).__name__


def _is_untyped(types, callee):
    return has_untyped_part(types.result(callee))


if __name__ == "__main__":
    total = defaultdict(list)
    for path in sys.argv[1:]:
        program = load(path).program
        if program is not None and program.has.sound_inference:
            for name, nodes in untyped_results(program).items():
                total[name] += nodes
    for name, nodes in sorted(total.items(), key=lambda entry: -len(entry[1])):
        print(f"{len(nodes):4} {name}:", " | ".join(list(dict.fromkeys(map(quoted, nodes)))[:5]))
    print(sum(map(len, total.values())), "in all")
