"""Replaces the synonyms of `catalogue/synonyms.py` by their preferred names."""

from dataclasses import replace

from .. import nodes as n
from ..ast_walk import rewrite, variable_starts, walk
from ..catalogue.synonyms import BUILTIN_SYNONYMS, SLOT_SYNONYMS
from ..program import Program, handlers_of, slots_of
from .builtin_names import hides_handlers


def with_preferred_names[N: n.Node](program: Program, cell: n.Cell, section: N) -> N:
    """Return a section of `cell` without synonyms. A handler may have the name of a rare one."""
    nodes = list(walk(section))
    names = {node.name for node in nodes if isinstance(node, n.Call | n.Name | n.Field | n.Method)}
    if names.isdisjoint((*BUILTIN_SYNONYMS, *SLOT_SYNONYMS)):
        return section
    variables = variable_starts(nodes)

    def is_builtin(name: str) -> bool:
        if name not in BUILTIN_SYNONYMS:
            return False
        has_handler = name in handlers_of(cell) or program.handlers_for(cell, name)
        return not has_handler or hides_handlers(program, name)

    def is_slot(owner: n.Name) -> bool:
        is_variable = variables.get(owner.name, owner.span.end) <= owner.span.start
        is_declared = owner.name in slots_of(cell) or program.slots_for(cell, owner.name)
        return bool(is_declared) and not is_variable

    def replaced(node: n.Node) -> n.Node:
        match node:
            case n.Field(n.Name() as owner, name) | n.Method(n.Name() as owner, name):
                if name in SLOT_SYNONYMS and is_slot(owner):
                    return replace(node, name=SLOT_SYNONYMS[name], synonym=name)
            case n.Pipe(_, n.Name(name) as stage) if is_builtin(name):
                call = n.Call(name, (), bare=True, span=stage.span)
                return replace(node, right=as_preferred_builtin(call))
            case n.Call(name) if is_builtin(name):
                return as_preferred_builtin(node)
        return node

    return rewrite(section, replaced, nodes)


def as_preferred_builtin[N: n.Node](node: N) -> N:
    """Return a call of a builtin's synonym with the preferred name, and other nodes unchanged."""
    if isinstance(node, n.Call) and node.name in BUILTIN_SYNONYMS:
        return replace(node, name=BUILTIN_SYNONYMS[node.name], synonym=node.name)
    return node
