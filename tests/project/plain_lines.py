"""Rejects two forms that hide an `if`. `make lint` runs it, because ruff has no such rules.

    roles = (OPERATOR,) * bearer.is_operator        a multiplication by a condition
    for arg in event.args if step.error else ():    a loop over a conditional expression

In typed code, `boolean_products.py` also finds the conditions that only their type reveals.

Usage: plain_lines.py PATH...
"""

import ast
import re
import sys
from pathlib import Path

PRODUCT = "multiplication by a condition: write an `if`"
LOOP = "loop over a conditional expression: write an `if` and then the loop, or name the items"

_BOOLEAN_FUNCTIONS = {"all", "any", "bool", "callable", "hasattr", "isinstance", "issubclass"}
_BOOLEAN_NAME = re.compile(r"_?(is|has|may|can|needs)_|(starts|ends)with$")


def _is_condition(node):
    match node:
        case ast.Compare() | ast.UnaryOp(ast.Not()) | ast.Constant(bool()):
            return True
        case ast.BoolOp(values=operands):  # `count or 1` is a number
            return _is_condition(operands[-1])
        case ast.Call(ast.Name(name)) if name in _BOOLEAN_FUNCTIONS:
            return True
        case ast.Call(function):
            return _is_condition(function)
        case ast.Name(name) | ast.Attribute(attr=name):
            return bool(_BOOLEAN_NAME.match(name))
    return False


def _is_product(node):
    return isinstance(node, ast.BinOp | ast.AugAssign) and isinstance(node.op, ast.Mult)


def violations(source):
    """Yield the line and the message for each rejected form in Python code."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.For | ast.AsyncFor | ast.comprehension):
            if isinstance(node.iter, ast.IfExp):
                yield node.iter.lineno, LOOP
        elif _is_product(node) and any(map(_is_condition, ast.iter_child_nodes(node))):
            yield node.lineno, PRODUCT


def main(roots):
    paths = []
    for root in map(Path, roots):
        if root.is_dir():
            paths += sorted(root.rglob("*.py"))
        else:
            paths.append(root)
    messages = [
        f"{path}:{line}: {message}"
        for path in paths
        for line, message in sorted(set(violations(path.read_text("utf-8"))))
    ]
    for message in messages:
        print(message)
    return 1 if messages else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
