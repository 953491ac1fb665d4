"""Formatting of state lists and refinement conditions for the report."""

from ....frontend import nodes as n

OTHER = "…"


def format_states(names: list[str]) -> str:
    """Format a list of states in the given order."""
    return f"[{', '.join(names)}]"


def expression(node: n.Node) -> str:
    """Format a condition on one line, with `…` for parts that have no short form."""
    if isinstance(node, n.Name):
        return node.name
    if isinstance(node, n.Field):
        return f"{expression(node.target)}.{node.name}"
    if type(node) is n.Call and not node.piped:
        return f"{node.name}({', '.join(map(expression, node.args))})"
    if isinstance(node, n.Binary):
        left, right = expression(node.left), expression(node.right)
        return f"_coalesce({left}, {right})" if node.op == "??" else f"{left} {node.op} {right}"
    if isinstance(node, n.Unary):
        return f"{'!' if node.op == '!' else '0 - '}{expression(node.operand)}"
    return literal(node)


def literal(node: n.Node) -> str:
    if isinstance(node, n.Str):
        return f'"{node.value}"'
    if isinstance(node, n.Bool):
        return "true" if node.value else "false"
    if isinstance(node, n.Unit):
        return "()"
    if isinstance(node, n.Int | n.Float):
        return str(node.value)
    if isinstance(node, n.Duration | n.Percent):
        return node.text or OTHER
    return OTHER


def pattern(node: n.Node) -> str:
    """Format a match pattern: a literal, `_` or a name, or else `…`."""
    if isinstance(node, n.Wildcard):
        return "_"
    if isinstance(node, n.Binding):
        return node.name
    if isinstance(node, n.LiteralPattern):
        return literal(node.value)
    if isinstance(node, n.VariantPattern) and node.shape == "unit":
        return node.name
    return OTHER
