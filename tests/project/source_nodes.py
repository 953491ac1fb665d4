"""The syntax nodes that the project's rules examine. Each file is parsed and walked once."""

import ast
from functools import cache

_STATEMENTS = ast.FunctionDef, ast.AsyncFunctionDef, ast.Import, ast.ImportFrom, ast.ExceptHandler


@cache
def nodes_of(path):
    """Return the functions, imports, exception handlers and calls of plain names in a file."""
    found = [
        node
        for node in ast.walk(ast.parse(path.read_text("utf-8"), str(path)))
        if isinstance(node, _STATEMENTS) or (type(node) is ast.Call and type(node.func) is ast.Name)
    ]
    for node in found:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            node.body = []  # whole trees would slow every later garbage collection
    return found
