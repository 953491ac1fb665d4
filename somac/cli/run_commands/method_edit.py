"""Compares two compiled versions of a program, to find an edit that is confined to methods."""

import re
from collections.abc import Iterator, Mapping
from inspect import CO_OPTIMIZED
from types import CodeType
from typing import NamedTuple

lazy from somart.core.model.program_spec import StageRow

lazy from ..pipeline.program_store import CompiledProgram

_METHOD = re.compile(r"^(    (?:async )?def (\w+)\(.*:\n)((?:        .*\n|\n)*)", re.MULTILINE)
"""Matches a generated method. The groups are its signature, its name and its body."""


class MethodEdit(NamedTuple):
    """What a server needs to run the next version, as data that `marshal` can send.

    `functions` has the code of all functions in each changed module, since their lines may have
    moved. Only those in `edited_names` behave differently. `lines`, `sources` and `stages` are the
    changed entries of the source map, and `digest` is that of the new `CompiledProgram`.
    """

    functions: dict[str, list[CodeType]]
    edited_names: set[str]
    lines: dict[str, list[tuple[int, str, int, int]]]
    sources: dict[str, str]
    stages: dict[str, list[StageRow]]
    digest: str


def method_edit(old: CompiledProgram, new: CompiledProgram) -> MethodEdit | None:
    """Return the edit from `old` to `new`, or None unless only the bodies of methods differ.

    Saving unchanged sources is no edit either, so that users can force a restart.
    """
    if _outline(old) != _outline(new) or old.modules.sources == new.modules.sources:
        return None
    before, after = old.modules, new.modules
    functions: dict[str, list[CodeType]] = {}
    edited_names: set[str] = set()
    for filename, text in _changed(before.texts, after.texts).items():
        if filename not in after.bytecode:  # plans, the schema or the catalogues
            return None
        old_text = before.texts[filename]
        if _METHOD.sub(r"\1", old_text) != _METHOD.sub(r"\1", text):
            return None
        functions[filename] = list(_functions_in(after.bytecode[filename]))
        methods = zip(_METHOD.finditer(old_text), _METHOD.finditer(text), strict=True)
        edited_names.update(
            method[2] for old_method, method in methods if old_method[3] != method[3]
        )
    return MethodEdit(
        functions,
        edited_names,
        _changed(before.lines, {name: [] for name in before.lines} | after.lines),
        _changed(before.sources, after.sources),
        _changed(before.stages, {name: [] for name in before.stages} | after.stages),
        new.digest,
    )


def _outline(program: CompiledProgram) -> object:
    return (
        list(program.modules.texts),
        list(program.modules.sources),
        program.promises,
        program.static,
    )


def _changed[T](old: Mapping[str, T], new: Mapping[str, T]) -> dict[str, T]:
    return {name: value for name, value in new.items() if old.get(name) != value}


def _functions_in(scope: CodeType) -> Iterator[CodeType]:
    """Yield the outermost functions of a module or class. Each holds the code of its inner ones."""
    for code in scope.co_consts:
        if type(code) is not CodeType or code.co_name == "__annotate__":
            continue
        if code.co_flags & CO_OPTIMIZED:
            yield code
        else:
            yield from _functions_in(code)
