"""Compiles generated Python with the file names, lines and variable names of its Soma source.

    shop.py:64   async def pay(self, id_):   →   /app/shop.cell:11   pay(self, id)

Debuggers, coverage.py and profilers read these from code objects, so they need no source map.
Only methods move. The code that defines a class keeps its own file name, or importing the program
would seem to run the first line of each handler. See design/tooling.md.
"""

import ast
import keyword
import os
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from types import CodeType
from typing import NamedTuple

from somart.core.model.program_spec import KEY_METHOD, REHEARSAL_METHOD, SourceMap, StageRow

_Method = ast.FunctionDef | ast.AsyncFunctionDef
_Positioned = ast.stmt | ast.expr | ast.arg | ast.keyword | ast.excepthandler


class _Position(NamedTuple):
    file: str
    line: int
    column: int


class _ModuleMap:
    """The source map of one module, for the nodes of its syntax tree."""

    def __init__(self, source_map: SourceMap, filename: str) -> None:
        self._rows = source_map.lines.get(filename, ())
        self._starts = [row[0] for row in self._rows]
        self._stages: dict[int, list[StageRow]] = defaultdict(list)
        for stage in source_map.stages.get(filename, ()):
            self._stages[stage[0]].append(stage)

    def position(self, node: _Positioned) -> _Position | None:
        for _, start, _, end, file, line, column in self._stages.get(node.lineno, ()):
            if start <= node.col_offset and (node.end_col_offset or 0) <= end:
                return _Position(file, line, column)
        index = bisect_right(self._starts, node.lineno) - 1
        return _Position(*self._rows[index][1:]) if index >= 0 else None


def compile_relocated(text: str, filename: str, source_map: SourceMap) -> CodeType:
    """Compile a generated module so that its methods appear to be in their `.cell` files."""
    tree = ast.parse(text)
    module_map = _ModuleMap(source_map, filename)
    paths = {name: path for path, name in source_map.relocated.items()}
    method_paths = {}
    for qualified_name, method in _methods(tree):
        start = module_map.position(method)
        if start is not None and start.file in paths:
            _move(method, start, module_map)
            _start_at_first_line(method)
            method_paths[qualified_name] = paths[start.file]
    code = compile(tree, f"{source_map.root}/{filename}", "exec")
    return _with_paths(code, method_paths, None)


def absolute_paths(sources: Mapping[str, str]) -> dict[str, str]:
    """Return the value of `SourceMap.relocated` for the sources of a program."""
    return {os.path.abspath(name): name for name in sources}


def _methods(tree: ast.Module) -> Iterator[tuple[str, _Method]]:
    """Yield the methods, except those that only predict reads, and may take any branch."""
    for owner in tree.body:
        if not isinstance(owner, ast.ClassDef):
            continue
        for member in owner.body:
            if not isinstance(member, _Method):
                continue
            if not member.name.startswith((KEY_METHOD, REHEARSAL_METHOD)):
                yield f"{owner.name}.{member.name}", member


def _move(method: _Method, start: _Position, module_map: _ModuleMap) -> None:
    pending: list[tuple[ast.AST, _Position]] = [(method, start)]
    while pending:
        node, position = pending.pop()
        if isinstance(node, _Positioned):
            own = module_map.position(node)
            # A function has one file, so code that is inlined from another stays with its caller.
            if own is not None and own.file == start.file:
                position = own
            node.lineno = node.end_lineno = position.line
            node.col_offset = node.end_col_offset = position.column - 1
        pending.extend((child, position) for child in ast.iter_child_nodes(node))


def _start_at_first_line(method: _Method) -> None:
    """Start each function at its lowest line. Python 3.14 traces an earlier one 256 lines off."""
    for function in ast.walk(method):
        if not isinstance(function, _Method | ast.Lambda | ast.GeneratorExp):
            continue
        first = min(node.lineno for node in ast.walk(function) if isinstance(node, _Positioned))
        for head in (function, *getattr(function, "decorator_list", ())):
            head.lineno = head.end_lineno = first


def _with_paths(code: CodeType, method_paths: Mapping[str, str], path: str | None) -> CodeType:
    """Return code whose methods, and the functions in them, have their source's path and names."""
    path = method_paths.get(code.co_qualname, path)
    constants = tuple(
        _with_paths(constant, method_paths, path) if isinstance(constant, CodeType) else constant
        for constant in code.co_consts
    )
    if path is None:
        return code.replace(co_consts=constants)
    variables = (*code.co_varnames, *code.co_cellvars, *code.co_freevars)
    return code.replace(
        co_consts=constants,
        co_filename=path,
        co_varnames=tuple(_soma_name(name, variables) for name in code.co_varnames),
        co_cellvars=tuple(_soma_name(name, variables) for name in code.co_cellvars),
        co_freevars=tuple(_soma_name(name, variables) for name in code.co_freevars),
    )


def _soma_name(name: str, variables: Sequence[str]) -> str:
    """Turn `id_` back into `id`. Bytecode refers to a variable by number, so it hides nothing."""
    plain = name.removesuffix("_")
    is_usable = plain.isidentifier() and not keyword.iskeyword(plain) and plain not in variables
    return plain if is_usable else name
