"""Checks that the functions behind Python handlers exist and accept their arguments."""

import ast
from collections.abc import Iterator
from pathlib import Path

from ...frontend import nodes as n
from ...frontend.base.spelling import nearest
from ...frontend.diagnostics import Diagnostic
from ...frontend.syntax.printer import params_text
from ...resolve.code.python_modules import ATTEMPT_PARAMETER, find_module, folder_of, python_calls
from ..context import CheckContext, diagnose, error

Function = ast.FunctionDef | ast.AsyncFunctionDef


def check_python(context: CheckContext) -> Iterator[Diagnostic]:
    """Check the target of each Python handler, without importing its module."""
    folder = None
    for handler, call in python_calls(context.program):
        folder = folder or folder_of(context.program)
        if not all(part.isidentifier() for part in f"{call.module}.{call.function}".split(".")):
            yield error(
                "E300",
                "other",
                f"'{call.target}' is not a valid Python function reference",
                call,
                f'write `python("module:{handler.name}")`',
            )
            continue
        found = find_module(folder, call.module)
        if found is None:
            yield _missing(call, folder, context)
        elif found.file is not None:
            yield from _in_file(handler, call, found.file)


def _missing(call: n.PythonCall, folder: Path, context: CheckContext) -> Diagnostic:
    if context.manifest.python.requires:
        return diagnose(
            "A350",
            f"module '{call.module}' is not installed, so '{call.function}' cannot be checked",
            call,
            "install the packages from `[python] requires` in the same environment as soma",
        )
    near = nearest(call.module, [path.stem for path in folder.glob("*.py")])
    return error(
        "E301",
        "other",
        f"cannot find module '{call.module}' in the source directory or the installed packages",
        call,
        f'write `python("{near}:{call.function}")`' if near else f"add `{call.module}.py`",
    )


def _in_file(handler: n.Handler, call: n.PythonCall, file: Path) -> Iterator[Diagnostic]:
    try:
        tree = ast.parse(file.read_bytes(), str(file))
    except (SyntaxError, ValueError, OSError) as wrong:
        line = f", line {wrong.lineno}" if isinstance(wrong, SyntaxError) else ""
        fix = f"fix the syntax error in {file.name}"
        yield error(
            "E301", "other", f"{file.name}{line} is not valid Python: {_reason(wrong)}", call, fix
        )
        return
    names = _names(tree)
    if names is None or "." in call.function:
        return  # cannot be determined without running the module
    if call.function not in names:
        near = nearest(call.function, names)
        yield error(
            "E302",
            "other",
            f"the module '{call.module}' has no function '{call.function}'",
            call,
            f'write `python("{call.module}:{near}")`' if near else _definition(handler, call),
        )
        return
    function = names[call.function]
    if function is not None and not _takes(function.args, len(handler.params)):
        yield error(
            "E303",
            "other",
            f"the signature of '{call.function}' ({file.name}, line {function.lineno}) does not"
            f" match `on {handler.name}({params_text(handler.params)})`",
            call,
            _definition(handler, call),
        )


def _reason(wrong: Exception) -> str:
    return wrong.msg if isinstance(wrong, SyntaxError) else str(wrong)


def _definition(handler: n.Handler, call: n.PythonCall) -> str:
    params = ", ".join(param.name for param in handler.params)
    return f"write `def {call.function}({params}):`"


def _names(tree: ast.Module) -> dict[str, Function | None] | None:
    """Return the names that a module defines, or None if they are only known at run time.

    A name maps to its function definition if the parameters are known statically, else to None.
    """
    found: dict[str, Function | None] = {}
    used: set[str] = set()
    for node in ast.walk(tree):
        if isinstance(node, ast.Name):
            used.add(node.id)
            if isinstance(node.ctx, ast.Store):
                found.setdefault(node.id, None)
        elif isinstance(node, ast.Import | ast.ImportFrom):
            for alias in node.names:
                if alias.name == "*":
                    return None
                found.setdefault((alias.asname or alias.name).partition(".")[0], None)
        elif isinstance(node, ast.ClassDef):
            found.setdefault(node.name, None)
    for part in tree.body:
        if isinstance(part, Function):
            found[part.name] = None if part.decorator_list else part
        elif not isinstance(part, ast.ClassDef):  # a block may have several definitions
            inside = (node for node in ast.walk(part) if isinstance(node, Function))
            found |= {node.name: None for node in inside}
    return None if "__getattr__" in found or "globals" in used else found


def _takes(args: ast.arguments, count: int) -> bool:
    """Return whether a function accepts `count` arguments. The runtime adds `soma_attempt`."""
    keywords = zip(args.kwonlyargs, args.kw_defaults, strict=True)
    if any(default is None and one.arg != ATTEMPT_PARAMETER for one, default in keywords):
        return False
    most = len(args.posonlyargs) + len(args.args)
    return most - len(args.defaults) <= count and (count <= most or args.vararg is not None)
