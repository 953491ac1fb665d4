"""Compiles the edited methods of a loaded module, and moves the lines of the others."""

import __future__

from collections.abc import Iterator, Sequence
from inspect import isclass, isfunction, unwrap
from types import CodeType, FunctionType, ModuleType

lazy from .method_edit import NewMethod


def new_code_of(
    module: ModuleType, methods: Sequence[NewMethod]
) -> dict[FunctionType, CodeType] | None:
    """Return the new code of each function that needs any, or None if a method is not found."""
    pending = {method.old_line: method for method in methods}
    new_code = {}
    for function in _functions_of(module):
        code = function.__code__
        shift = sum(x.added_lines for x in methods if x.old_line < code.co_firstlineno)
        if (method := pending.pop(code.co_firstlineno, None)) is not None:
            new_code[function] = _compiled(method, code, shift)
        elif shift:
            new_code[function] = _shifted(code, shift)
    return None if pending else new_code


def _functions_of(module: ModuleType) -> set[FunctionType]:
    """Return the functions and methods that a module defines, without their wrappers."""
    members = list(vars(module).values())
    members += [*vars(member).values() for member in members if isclass(member)]
    functions = (unwrap(member) for member in members if isfunction(member))
    return {one for one in functions if one.__code__.co_filename == module.__file__}


def _compiled(method: NewMethod, old: CodeType, shift: int) -> CodeType:
    """Compile a method alone, at the line and column that it has in its new module."""
    blank_lines = "\n" * (method.old_line + shift - 2)
    text = f"{blank_lines}class {old.co_qualname.partition('.')[0]}:\n{method.text}"
    flags = old.co_flags & __future__.annotations.compiler_flag  # a module may have inherited it
    (owner,) = _inner_code(compile(text, old.co_filename, "exec", flags, dont_inherit=True))
    return next(code for code in _inner_code(owner) if code.co_name == method.name)


def _inner_code(code: CodeType) -> Iterator[CodeType]:
    return (constant for constant in code.co_consts if type(constant) is CodeType)


def _shifted(code: CodeType, shift: int) -> CodeType:
    constants = (_shifted(x, shift) if type(x) is CodeType else x for x in code.co_consts)
    return code.replace(co_firstlineno=code.co_firstlineno + shift, co_consts=tuple(constants))
