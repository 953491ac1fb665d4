"""Converts the arguments of jobs to their declared types, and to and from their stored names."""

from collections.abc import Callable

from ..context.call_context import CAUSE
from ..model.normalizer import Convert
from ..model.program_spec import HandlerInfo
from ..model.stored_types import TypeName, parse_type
from ..model.workflow_spec import is_generated
from ..txn.stored_callers import StoredCallers
from ..txn.translation import Translator
from ..validation.codecs import Codecs
from ..validation.removed_fields import without_removed_fields
from ..validation.violations import ConstraintViolation
from ..values import Value, debug
from .old_data import arguments_of_0_2


class JobArguments:
    """The conversion of arguments by the types of their parameters. Raises SomaError."""

    def __init__(self, codecs: Codecs, callers: StoredCallers) -> None:
        self._codecs, self._callers = codecs, callers
        self._reading = Translator(codecs.types, reads=True)
        self._storing = Translator(codecs.types, reads=False)
        self.convert_copies: Callable[[TypeName, Value], Value] | None = None
        """Converts the rows in the arguments of a workflow's step (`schema/row_copies.py`)."""

    def read(self, info: HandlerInfo, args: list[Value]) -> list[Value]:
        """Return stored arguments as the handler takes them. They may hold a row that predates a
        constraint, even after that row has been repaired.
        """
        try:
            return self.validated(info, args)
        except ConstraintViolation:
            if (cause := CAUSE.get()) is None:
                raise
        cause.has_old_arguments = True
        return self.validated(info, args)

    def validated(self, info: HandlerInfo, args: list[Value]) -> list[Value]:
        """Do what `read` does, but tolerate only what stored rows may still have."""
        args = _with_requests(self._callers.read, info, args)
        args = self.with_current_copies(info, args)
        typed = zip(map(parse_type, info.types), args, strict=False)
        pruned = [without_removed_fields(self._codecs, kind, arg) for kind, arg in typed]
        args = pruned + args[len(pruned) :]
        return self._codecs.arguments(info, _translated(self._reading, info, args))

    def with_current_copies(self, info: HandlerInfo, args: list[Value]) -> list[Value]:
        """Return stored arguments after `convert_copies`, if they are those of a step."""
        if self.convert_copies is None or not is_generated(info.name):
            return args
        converted = list(map(self.convert_copies, map(parse_type, info.types), args))
        return converted + args[len(converted) :]

    def stored(self, info: HandlerInfo, args: list[Value]) -> list[Value]:
        """Return a handler's arguments as they are stored."""
        args = _with_requests(self._callers.stored, info, self._codecs.arguments(info, args))
        return _translated(self._storing, info, args)

    def sought(self, info: HandlerInfo, args: list[Value]) -> list[list[Value]]:
        """Return the forms that `cancel` looks for, also among the jobs of earlier releases."""
        stored = self.stored(info, args)
        forms = (_translated(self._storing, info, one) for one in (args, arguments_of_0_2(args)))
        same = [form for form in forms if self.read(info, form) == self.read(info, stored)]
        return list({debug(form): form for form in (*same, stored)}.values())


def _with_requests(convert: Convert, info: HandlerInfo, args: list[Value]) -> list[Value]:
    if not info.requests:
        return args
    requests = {at for at, name in enumerate(info.params) if name in info.requests}
    return [convert(x) if at in requests and type(x) is dict else x for at, x in enumerate(args)]


def _translated(translator: Translator, info: HandlerInfo, args: list[Value]) -> list[Value]:
    typed = zip(info.types, args, strict=False)
    found = [translator.of(parse_type(declared))(arg) for declared, arg in typed]
    return found + args[len(found) :]
