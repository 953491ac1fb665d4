"""Selection of the handler that `run` calls, and parsing of its command-line arguments."""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from ..context.call_context import SYSTEM, Identity
from ..model.program_spec import HandlerInfo
from ..txn.cell import Cell
from ..txn.program import ProgramSpec
from ..values import Value
from ..values.json_codec import parse_json

_INT = re.compile(r"[+-]?[0-9]+", re.ASCII)
_FLOAT = re.compile(
    r"[+-]?(?:(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?|inf|infinity|nan)",
    re.ASCII | re.IGNORECASE,
)
_I64 = range(-(2**63), 2**63)


@dataclass(frozen=True, slots=True)
class EntryCall:
    """An external call. `cell` is a path: "Shop.Till" is in the interior of "Shop"."""

    cell: str
    handler: str
    args: tuple[Value, ...]
    caller: Identity = SYSTEM


def parse_argument(word: str, declared: str = "") -> Value:
    """Parse a command-line word for a parameter of type `declared` ("" if unknown).

    By default the result is a 64-bit Int, a Float, a Bool or a String, tried in that order. A
    declared String is the word itself, a declared Int may have any size, and a declared Map or List
    may be JSON. Raises InvalidJSON if such a word starts like JSON but is invalid.
    """
    if declared == "String":
        return word
    if declared in ("Map", "List") and word.lstrip()[:1] in ("{", "["):
        return parse_json(word, exact=True)
    if declared == "Int" and _INT.fullmatch(word):
        return int(word)
    if _INT.fullmatch(word):
        digits = word.lstrip("+-").lstrip("0") or "0"
        if len(digits) <= 19 and (number := int(word)) in _I64:
            return number
    if _FLOAT.fullmatch(word):
        return float(word)
    return {"true": True, "false": False}.get(word, word)


def choose_entry(
    program: ProgramSpec, args: Sequence[Value], signal: str | None = None
) -> EntryCall | None:
    """Return the call that `run` makes with parsed arguments, or None if no cell is runnable.

    The handler named by `signal` need not exist. The call then fails with the usual error.
    """
    first = args[0] if args and isinstance(args[0], str) else None
    cell = _choose_cell(program, first)
    if cell is None:
        return None
    if signal is not None:
        return EntryCall(cell.soma_name, signal, tuple(args))
    if first is not None and first in cell.soma_handlers:
        return EntryCall(cell.soma_name, first, tuple(args[1:]))
    handlers = tuple(cell.soma_handlers.values())
    chosen = handlers[0] if first is not None else _by_count(handlers, len(args))
    return EntryCall(cell.soma_name, chosen.name, tuple(args))


def _choose_cell(program: ProgramSpec, first: str | None) -> type[Cell] | None:
    for wanted in (first, "run", "request"):
        for cell in program.live:
            if wanted is not None and wanted in cell.soma_handlers:
                return cell
    return next((cell for cell in program.live if cell.soma_handlers), None)


def _by_count(handlers: tuple[HandlerInfo, ...], count: int) -> HandlerInfo:
    run = next((h for h in handlers if h.name == "run"), None)
    if run is not None and run.given.takes(count):
        return run
    fitting = next((h for h in handlers if h.given.takes(count)), None)
    without = next((h for h in handlers if not h.given.params), None)
    return fitting or run or without or handlers[0]
