"""Dumps the AST as indented text, for snapshots and comparisons that include positions."""

from dataclasses import fields

from somac.frontend.nodes import If, Node

_UNSHOWN = frozenset(("name_span", "error", "expects_end", "digits", "is_tuple", "is_operand"))
_SHOWN_IF_SET = frozenset(("optional", "partial", "sugar", "machine", "target", "is_global"))


def dump(node: Node) -> str:
    """Return one indented line per node, with its class, position and scalar fields."""
    lines: list[str] = []
    _node(node, "", 0, lines)
    return "\n".join(lines)


def written_class(node: Node) -> str:
    """Return the name of a node's class. An `if` that is written as an operand has its own."""
    return "IfExpr" if isinstance(node, If) and node.is_operand else type(node).__name__


def _node(node: Node, label: str, depth: int, lines: list[str]) -> None:
    plain: list[str] = []
    nested: list[tuple[str, object]] = []
    for attribute in fields(node):
        value = getattr(node, attribute.name)
        if attribute.kw_only or attribute.name in _UNSHOWN or value is None or value == ():
            continue
        if attribute.name in _SHOWN_IF_SET and not value:
            continue
        if _holds_node(value):
            nested.append((attribute.name, value))
        else:
            plain.append(f"{attribute.name}={value!r}")
    location = f" @{node.span.line}:{node.span.column}" if node.span.source.path else ""
    head = f"{label}: " if label else ""
    text = f"{head}{written_class(node)}{location} {' '.join(plain)}".rstrip()
    lines.append("  " * depth + text)
    for name, value in nested:
        _value(value, name, depth + 1, lines)


def _value(value: object, label: str, depth: int, lines: list[str]) -> None:
    if isinstance(value, Node):
        _node(value, label, depth, lines)
    elif isinstance(value, tuple) and _holds_node(value):
        lines.append("  " * depth + f"{label}:")
        for item in value:
            _value(item, "", depth + 1, lines)
    else:
        head = f"{label}: " if label else ""
        lines.append("  " * depth + f"{head}{value!r}")


def _holds_node(value: object) -> bool:
    if isinstance(value, tuple):
        return any(_holds_node(item) for item in value)
    return isinstance(value, Node)
