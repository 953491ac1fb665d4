"""Converts the arguments of jobs to their declared types, and to and from their stored names."""

from __future__ import annotations

from ..model.program_spec import HandlerInfo
from ..model.stored_types import parse_type
from ..txn.translation import Translator
from ..validation.codecs import Codecs
from ..values import Value


class JobArguments:
    """The conversion of arguments by the types of their parameters. Raises SomaError."""

    def __init__(self, codecs: Codecs) -> None:
        self._codecs = codecs
        self._reading = Translator(codecs.types, reads=True)
        self._storing = Translator(codecs.types, reads=False)

    def read(self, info: HandlerInfo, args: list[Value]) -> list[Value]:
        """Return stored arguments as the handler takes them."""
        return self._codecs.arguments(info, _translated(self._reading, info, args))

    def stored(self, info: HandlerInfo, args: list[Value]) -> list[Value]:
        """Return a handler's arguments as they are stored."""
        return _translated(self._storing, info, self._codecs.arguments(info, args))


def _translated(translator: Translator, info: HandlerInfo, args: list[Value]) -> list[Value]:
    typed = zip(info.types, args, strict=False)
    found = [translator.of(parse_type(declared))(arg) for declared, arg in typed]
    return found + args[len(found) :]
