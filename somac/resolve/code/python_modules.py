"""Lookup of the modules that Python handlers name (design/jobs.md). They are read, never run."""

import ast
from collections.abc import Iterator
from pathlib import Path

from somart.core.base.source_digests import digest_of

from ...frontend import nodes as n
from ...frontend.program import Program, handlers_of, python_of
from ...input_files import Digests, FoundModule, find_installed, installed_inputs, package_inputs

FILE_STREAMS = "file_streams"
"""The annotation that passes the `content` of every `File` as a stream."""
ATTEMPT_PARAMETER = "soma_attempt"
_CACHE = "__pycache__"


def python_calls(program: Program) -> Iterator[tuple[n.Handler, n.PythonCall]]:
    """Yield the handlers that are implemented by Python functions, with their calls."""
    for cell in program.all_cells:
        for handler in handlers_of(cell).values():
            call = python_of(handler)
            if call is not None:
                yield handler, call


def folder_of(program: Program) -> Path:
    """Return the directory of the main file, which holds the program's own modules."""
    return Path(program.source.path).resolve().parent


def _candidates(folder: Path, name: str) -> tuple[Path, Path]:
    base = folder.joinpath(*name.split("."))
    return base / "__init__.py", base.with_name(f"{base.name}.py")


def own_file(folder: Path, name: str) -> Path | None:
    """Return the file of the module `name` in `folder`, or None if it is not there."""
    return next((file for file in _candidates(folder, name) if file.is_file()), None)


def find_module(folder: Path, name: str) -> FoundModule | None:
    """Find a module of the program, or else an installed one, without importing its parents."""
    own = own_file(folder, name)
    return find_installed(name) if own is None else FoundModule(own)


def _module_names(program: Program) -> set[str]:
    names = {call.module for _, call in python_calls(program)}
    return {name for name in names if all(map(str.isidentifier, name.split(".")))}


def has_missing_module(program: Program) -> bool:
    """Return whether a handler names a module that is neither the program's own nor installed."""
    return any(find_module(folder_of(program), name) is None for name in _module_names(program))


def module_paths(program: Program) -> list[Path]:
    """Return the paths at which the modules of the handlers may be, whether or not they exist."""
    names = sorted(_module_names(program))
    return [*_candidates(folder_of(program), name) for name in names]


def python_inputs(program: Program) -> Digests:
    """Return the digests of all that the check of the Python handlers reads."""
    own = {str(file): digest_of(file) for file in module_paths(program)}
    return own | installed_inputs(_module_names(program))


def executed_inputs(program: Program) -> Digests:
    """Return the digests of all that a search reads when it runs the Python handlers."""
    if not _module_names(program):
        return {}
    own = {str(file): digest_of(file) for file in own_files(program)}
    return python_inputs(program) | own | package_inputs()


def takes_attempt(program: Program, call: n.Node) -> bool:
    """Return whether a node calls a Python function that receives its job's idempotency key."""
    if not isinstance(call, n.PythonCall) or not all(call.module.split(".")):
        return False
    module = find_module(folder_of(program), call.module)
    if not module or not module.file:
        return False
    return any(
        isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
        and node.name == call.function.rpartition(".")[2]
        and any(parameter.arg == ATTEMPT_PARAMETER for parameter in node.args.kwonlyargs)
        for node in nodes_of(module.file)
    )


def nodes_of(file: Path) -> list[ast.AST]:
    """Return the nodes of a Python file, or none if it is invalid, which `check` reports."""
    try:
        return list(ast.walk(ast.parse(file.read_bytes())))
    except SyntaxError, ValueError, OSError:
        return []


def own_files(program: Program) -> tuple[Path, ...]:
    """Return the program's own Python files.

    These are the modules that handlers name and, transitively, their imports from the same
    directory. A Python package counts in full, with its data.
    """
    return tuple(_own_and_possible_files(program)[0])


def watched_files(program: Program) -> list[Path]:
    """Return `own_files`, and the paths at which a new file would become one of them."""
    return [*files for files in _own_and_possible_files(program)]


def _own_and_possible_files(program: Program) -> tuple[list[Path], list[Path]]:
    folder = folder_of(program)
    queue = [call.module for _, call in python_calls(program)]
    seen: set[str] = set()
    found: list[Path] = []
    possible = module_paths(program)
    for name in queue:
        top = name.partition(".")[0]
        if top not in seen and own_file(folder, name) is not None:
            seen.add(top)
            files = list(_files(folder, top))
            found += files
            imported = [*_imported(file) for file in files if file.suffix == ".py"]
            queue += imported
            possible += (*_candidates(folder, other) for other in imported)
    return found, possible


def _files(folder: Path, top: str) -> Iterator[Path]:
    """Yield the files of a module or package. Package files linked from outside are skipped."""
    single = folder / f"{top}.py"
    if single.is_file() and not (folder / top / "__init__.py").is_file():  # as Python prefers
        yield single
        return
    for path in sorted((folder / top).rglob("*")):
        if path.is_file() and _CACHE not in path.parts and path.resolve().is_relative_to(folder):
            yield path


def _imported(file: Path) -> Iterator[str]:
    """Yield the modules that a file imports by absolute name."""
    for node in nodes_of(file):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            yield node.module
            # The folder of a namespace package is found only through one of its modules.
            yield from (f"{node.module}.{alias.name}" for alias in node.names)
        match node:
            case ast.Call(
                func=ast.Name(id="import_module") | ast.Attribute(attr="import_module"),
                args=[ast.Constant(value=str(name)), *_],
            ) if all(map(str.isidentifier, name.split("."))):
                yield name
