"""Compares two compiled versions of a program, to find an edit that is confined to methods."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from somart.core.base.data_files import frozen
lazy from somart.core.model.program_spec import StageRow

lazy from ..pipeline.program_store import CompiledProgram

_METHOD = re.compile(
    r"^(?P<head>(?:    @.*\n)*    (?:async )?def (?P<name>\w+)\(.*:\n)(?:        .*\n|\n)*",
    re.MULTILINE,
)
"""Matches a generated method. Its `head` has the decorators and the signature."""


class NewMethod(NamedTuple):
    """The new Python `text` of the method that began at `old_line` of the module `filename`."""

    filename: str
    old_line: int
    added_lines: int
    name: str
    text: str


class MethodEdit(NamedTuple):
    """What a server needs to run the next version.

    `lines`, `sources` and `stages` are the changed entries of the source map, and `digest` is that
    of the new `CompiledProgram`.
    """

    methods: list[NewMethod]
    lines: dict[str, list[tuple[int, str, int, int]]]
    sources: dict[str, str]
    stages: dict[str, list[StageRow]]
    digest: str

    def encode(self) -> bytes:
        return json.dumps(self).encode()

    @classmethod
    def decode(cls, message: bytes) -> MethodEdit:
        methods, *others = frozen(json.loads(message))
        return cls([NewMethod(*method) for method in methods], *others)


def method_edit(old: CompiledProgram, new: CompiledProgram) -> MethodEdit | None:
    """Return the edit from `old` to `new`, or None unless only the bodies of methods differ."""
    before, after = old.modules, new.modules
    if _outline(old) != _outline(new):
        return None
    methods: list[NewMethod] = []
    for filename, text in _changed(before.texts, after.texts).items():
        if not filename.endswith(".py"):  # plans, the schema or the catalogues
            return None
        old_text = before.texts[filename]
        if _METHOD.sub(r"\g<head>", old_text) != _METHOD.sub(r"\g<head>", text):
            return None
        methods += _new_methods(filename, old_text, text)
    return MethodEdit(
        methods,
        _changed(before.lines, {name: [] for name in before.lines} | after.lines),
        _changed(before.sources, after.sources),
        _changed(before.stages, {name: [] for name in before.stages} | after.stages),
        new.digest,
    )


def _outline(program: CompiledProgram) -> object:
    modules = program.modules
    return list(modules.texts), list(modules.sources), program.promises, program.static


def _changed[T](old: Mapping[str, T], new: Mapping[str, T]) -> dict[str, T]:
    return {name: value for name, value in new.items() if old.get(name) != value}


def _new_methods(filename: str, old_text: str, text: str) -> Iterator[NewMethod]:
    for old, new in zip(_METHOD.finditer(old_text), _METHOD.finditer(text), strict=True):
        if old[0] != new[0]:
            old_line = old_text.count("\n", 0, old.start()) + 1
            added_lines = new[0].count("\n") - old[0].count("\n")
            yield NewMethod(filename, old_line, added_lines, new["name"], new[0])
