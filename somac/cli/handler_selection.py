"""What `soma run` calls. Only what was asked for may change anything: a handler that is named, or
`run`. Where neither is there, a handler is called that provably changes nothing, or none at all.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from somart.errors import no_handler, wrong_arity
from somart.executor.interior_runner import first_child_handler
from somart.executor.run_entry_point import EntryCall, choose_entry, parse_argument
from somart.validation.handler_signature import ContractRegistry, ValidationError
from somart.validation.request_type import COMMAND_LINE, request_value, with_request
from somart.values.json_codec import InvalidJSON

from ..frontend import nodes as n
from ..frontend.program import Program, handlers_of, sections
from ..frontend.spelling import nearest

if TYPE_CHECKING:
    from somart.errors import SomaError
    from somart.model.program_spec import ProgramSpec
    from somart.values import Value

FAILED = 1
MISUSE = 2


@dataclass(frozen=True, slots=True)
class CallRejection:
    """Why nothing is called, the ways out, and the exit code."""

    message: str
    hints: tuple[str, ...] = ()
    code: int = MISUSE


@dataclass(frozen=True, slots=True)
class InteriorRun:
    """`run` of a program with an interior (core §5.2): its slots, its `runtime`, and then, if there
    are arguments, the first handler inside."""

    args: tuple[Value, ...]


Call = EntryCall | InteriorRun | CallRejection


def choose_call(
    program: Program, spec: ProgramSpec, words: Sequence[str], signal: str | None
) -> Call:
    """What a command line asks for: `words` stand behind the file, `signal` is that of --signal."""
    choose = _choose_inside if spec.has_interior else _choose
    return choose(program, spec, words, signal)


def is_recorded(program: Program, entry: EntryCall) -> bool:
    """Whether the handler asks for each of its calls to be logged."""
    found = _find(program, entry)
    return found is not None and "record" in found[1].annotations


# --- choosing ------------------------------------------------------------------------------------


def _choose(program: Program, spec: ProgramSpec, words: Sequence[str], signal: str | None) -> Call:
    entry = choose_entry(spec, [parse_argument(word) for word in words], signal)
    if entry is None:
        return CallRejection("no runnable cell found", code=FAILED)
    guessed = signal is None and len(entry.args) == len(words)
    if guessed and entry.handler != "run" and _may_change(program, entry):
        run = replace(entry, handler="run")
        if not _accepts_arguments(program, run):
            return _rejection(
                program, words, MISUSE if _accepts_arguments(program, entry) else FAILED
            )
        entry = run
    return _checked(program, spec, entry, words)


def _choose_inside(
    program: Program, spec: ProgramSpec, words: Sequence[str], signal: str | None
) -> Call:
    """With an interior in the program a handler is called when it is named, wherever it is."""
    wanted = signal if signal is not None else words[0] if words else None
    for path, cell in _live(program):
        if wanted in handlers_of(cell):
            args = words if signal is not None else words[1:]
            return _checked(program, spec, EntryCall(path, str(wanted), tuple(args)), words)
    if signal is not None:
        entry = EntryCall(spec.live[0].soma_name, signal, tuple(words))
        return _checked(program, spec, entry, words)
    first = first_child_handler(spec)
    if first is None or not words:
        return InteriorRun(())
    entry = EntryCall(*first, tuple(words))
    if _starts_with_name(words) and _may_change(program, entry):
        return _rejection(program, words, MISUSE)
    checked = _checked(program, spec, entry, words)
    return InteriorRun(checked.args) if isinstance(checked, EntryCall) else checked


def _may_change(program: Program, entry: EntryCall) -> bool:
    from ..codegen import may_change

    found = _find(program, entry)
    return found is None or is_recorded(program, entry) or may_change(program, found[1])


def _rejection(program: Program, words: Sequence[str], nameless: int) -> CallRejection:
    """The answer to a command line that names no handler where only a named one may be called.

    `nameless` is the exit code without a word that could be a name: FAILED where no handler takes
    so many arguments, for a program that cannot be called like that has always ended so.
    """
    known = _known_handlers(program)
    if not _starts_with_name(words):
        message = "which handler? Without a name only `run` is called, or one that changes nothing"
        return CallRejection(message, known, nameless)
    near = _misspelt(program, words[0])
    meant = f" (did you mean '{near}'?)" if near else ""
    return CallRejection(f"no handler '{words[0]}'{meant}", known)


# --- arguments -----------------------------------------------------------------------------------


def _checked(
    program: Program, spec: ProgramSpec, entry: EntryCall, words: Sequence[str]
) -> EntryCall | CallRejection:
    """The call with its arguments, the last of the words, as the parameters declare them."""
    own = words[len(words) - len(entry.args) :]
    found = _find(program, entry)
    if found is None:
        return _wrong_call(program, no_handler(entry.handler, entry.cell), entry.handler)
    handler = program.given(found[1])
    if not handler.takes(len(own)):
        error = wrong_arity(handler.name, len(handler.params), len(own), handler.least)
        return _wrong_call(program, error, words[0] if _starts_with_name(words) else "")
    args = []
    for word, param in zip(own, handler.params, strict=False):
        declared = "Map" if param.type.name in program.records else param.type.name
        try:
            args.append(parse_argument(word, declared))
        except InvalidJSON as error:
            wanted = f"{handler.name}() takes a {param.type.name} as '{param.name}'"
            return CallRejection(f"{wanted}, and this is no JSON: {word}", (str(error),))
    cell = next(cell for cell in spec.all_cells if cell.soma_path == entry.cell)
    info = cell.soma_handlers[handler.name]
    if not _has_untyped_arguments(program, entry, handler):
        try:
            args = ContractRegistry(spec).of(info).values(args)
        except ValidationError as invalid:
            return CallRejection(f"{handler.name}(): {invalid}")
    if info.requests:
        args = with_request(info, args, request_value(COMMAND_LINE))
    return replace(entry, args=tuple(args))


def _has_untyped_arguments(program: Program, entry: EntryCall, handler: n.Handler) -> bool:
    """Whether the types of a handler stay documentation on the command line, as core §4.1 has it:
    scripts live from that. Where something may be stored or sent, what comes has to fit."""
    declares = (p.may_be_missing or p.type.name in program.records for p in handler.params)
    return not any(declares) and not _may_change(program, entry)


def _wrong_call(program: Program, error: SomaError, word: str) -> CallRejection:
    """What the program itself would say, had it been started; and what can be called."""
    near = _misspelt(program, word)
    meant = (f"did you mean '{near}'?",) if near else ()
    return CallRejection(str(error), (*meant, *_known_handlers(program)), FAILED)


# --- looking around ------------------------------------------------------------------------------


def _starts_with_name(words: Sequence[str]) -> bool:
    """Whether the first word can be a name: it is there, and neither a number nor a Bool."""
    return bool(words) and isinstance(parse_argument(words[0]), str)


def _misspelt(program: Program, word: str) -> str | None:
    """The handler whose name is nearly this word."""
    names = {name for _, cell in _live(program) for name in handlers_of(cell)}
    return None if word in names else nearest(word, names)


def _known_handlers(program: Program) -> tuple[str, ...]:
    """A line for each cell that has handlers, with their parameters."""
    return tuple(
        f"cell '{path}' handles "
        f"{', '.join(_format_signature(program, one) for one in handlers_of(cell).values())}"
        for path, cell in _live(program)
        if handlers_of(cell)
    )


def _format_signature(program: Program, handler: n.Handler) -> str:
    return f"{handler.name}({', '.join(param.name for param in program.given(handler).params)})"


def _children(cell: n.Cell) -> tuple[n.Cell, ...]:
    return tuple(child for interior in sections(cell, n.Interior) for child in interior.cells)


def _live(program: Program) -> Iterator[tuple[str, n.Cell]]:
    """The cells that own memory, each before its interior, with their paths."""

    def inside(path: str, cell: n.Cell) -> Iterator[tuple[str, n.Cell]]:
        yield path, cell
        for child in _children(cell):
            yield from inside(f"{path}.{child.name}", child)

    for cell in program.live:
        yield from inside(cell.name, cell)


def _accepts_arguments(program: Program, entry: EntryCall) -> bool:
    """Whether there is such a handler, for so many arguments."""
    found = _find(program, entry)
    return found is not None and program.given(found[1]).takes(len(entry.args))


def _find(program: Program, entry: EntryCall) -> tuple[n.Cell, n.Handler] | None:
    """The handler of an entry; of cells with the same name the first that has it, as in an app."""
    return next(
        (
            (cell, handlers_of(cell)[entry.handler])
            for path, cell in _live(program)
            if path == entry.cell and entry.handler in handlers_of(cell)
        ),
        None,
    )
