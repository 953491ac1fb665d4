"""Translates the arguments of jobs whose types have former names or defaults (decision 066)."""

from __future__ import annotations

from ..model.program_spec import HandlerInfo
from ..model.stored_types import StoredTypes, parse_type
from ..txn.translation import Translator
from ..values import Value


class JobArguments:
    """The translation of arguments by the declared types of their parameters."""

    def __init__(self, types: StoredTypes) -> None:
        self._reading = Translator(types, reads=True)
        self._storing = Translator(types, reads=False)

    def read(self, info: HandlerInfo, args: list[Value]) -> list[Value]:
        """Return stored arguments as the handler takes them."""
        return _translated(self._reading, info, args)

    def stored(self, info: HandlerInfo, args: list[Value]) -> list[Value]:
        """Return a handler's arguments as they are stored."""
        return _translated(self._storing, info, args)


def _translated(translator: Translator, info: HandlerInfo, args: list[Value]) -> list[Value]:
    typed = zip(info.types, args, strict=False)
    found = [translator.of(parse_type(declared))(arg) for declared, arg in typed]
    return found + args[len(found) :]
