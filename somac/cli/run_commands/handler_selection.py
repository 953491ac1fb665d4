"""Selection of the handler that `soma run` calls.

Only an explicitly named handler or `run` may have side effects. Otherwise, a handler is called only
if it provably has none.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from somart.core.errors import SomaError, no_handler, wrong_arity
from somart.core.executor.command_line_arguments import EntryCall, choose_entry, parse_argument
from somart.core.validation.declared_types import BytesType, DecimalType, FormattedType, Type
from somart.core.validation.handler_signature import ContractRegistry, ValidationError
from somart.core.validation.request_type import COMMAND_LINE, request_value, with_request
from somart.core.validation.sum_types import SumType
from somart.core.values.json_codec import InvalidJSON, keeping_digits
lazy from somart.core.txn.program import ProgramSpec
lazy from somart.core.values import Value

from ...frontend import nodes as n
from ...frontend.base.spelling import nearest
from ...frontend.declarations.cell_guards import MAIN
from ...frontend.program import Program, bare_name, handlers_of, sections
from ...resolve.annotations.routes import serving_candidates
lazy from ...codegen import may_change

FAILED = 1
MISUSE = 2


@dataclass(frozen=True, slots=True)
class CallRejection:
    """The reason why no handler is called, with hints and the exit code."""

    message: str
    hints: tuple[str, ...] = ()
    code: int = MISUSE


Call = EntryCall | CallRejection


def choose_call(
    program: Program, spec: ProgramSpec, words: Sequence[str], signal: str | None
) -> Call:
    """Choose the call for a command line. `words` follow the file; `signal` is from --signal."""
    path, _, name = _wanted(words, signal).rpartition(".")
    cell = dict(_live(program)).get(path)
    if cell is not None and (name in handlers_of(cell) or signal is not None):
        args = words if signal is not None else words[1:]
        return _checked(program, spec, EntryCall(path, name, tuple(args)), words)
    choose = _choose_inside if spec.has_interior else _choose
    return choose(program, spec, words, signal)


def ambiguity(program: Program, entry: EntryCall, words: Sequence[str], signal: str | None) -> str:
    """Return a warning if the command line could mean the handler of another cell, or ""."""
    chosen = f"{entry.cell}.{entry.handler}"
    names = [name for name in _qualified_names(program) if bare_name(name) == entry.handler]
    if len(names) < 2 or _wanted(words, signal) == chosen:
        return ""
    return f"several cells handle '{entry.handler}'; calling {chosen}. Write {' or '.join(names)}"


# --- handler selection ----------------------------------------------------------------------------


def _choose(program: Program, spec: ProgramSpec, words: Sequence[str], signal: str | None) -> Call:
    entry = choose_entry(spec, [parse_argument(word) for word in words], signal)
    if entry is None:
        return CallRejection("no runnable cell found", code=FAILED)
    entry = _in_main_cell(program, entry)
    guessed = signal is None and len(entry.args) == len(words)
    if guessed and entry.handler != "run" and _may_change(program, entry):
        run = replace(entry, handler="run")
        if not _accepts_arguments(program, run):
            return _rejection(
                program, words, MISUSE if _accepts_arguments(program, entry) else FAILED
            )
        entry = run
    return _checked(program, spec, entry, words)


def _in_main_cell(program: Program, entry: EntryCall) -> EntryCall:
    """Let the `[main]` cell win over those that only the order of cells puts before it."""
    main, *rivals = serving_candidates(program)
    is_rival = any(rival.name == entry.cell for rival in rivals)
    if is_rival and MAIN in main.annotations and entry.handler in handlers_of(main):
        return replace(entry, cell=main.name)
    return entry


def _choose_inside(
    program: Program, spec: ProgramSpec, words: Sequence[str], signal: str | None
) -> Call:
    """Choose the call in a program with an interior, where any cell's handler can be named."""
    wanted = _wanted(words, signal)
    for path, cell in _live(program):
        if wanted in handlers_of(cell):
            args = words if signal is not None else words[1:]
            return _checked(program, spec, EntryCall(path, wanted, tuple(args)), words)
    if signal is not None:
        entry = EntryCall(spec.live[0].soma_name, signal, tuple(words))
        return _checked(program, spec, entry, words)
    return _rejection(program, words, MISUSE)


def _may_change(program: Program, entry: EntryCall) -> bool:
    found = _find(program, entry)
    return found is None or may_change(program, found[1])


def _rejection(program: Program, words: Sequence[str], nameless: int) -> CallRejection:
    """Return the rejection for a command line that must name a handler and does not.

    `nameless` is the exit code if no word could be a name. For compatibility, it is FAILED if no
    handler takes that many arguments.
    """
    known = _known_handlers(program)
    if not _starts_with_name(words):
        message = "specify a handler: only `run` or a read-only handler is called by default"
        return CallRejection(message, known, nameless)
    near = _misspelt(program, words[0])
    meant = f" (did you mean '{near}'?)" if near else ""
    return CallRejection(f"no handler '{words[0]}'{meant}", known)


# --- arguments -----------------------------------------------------------------------------------


@keeping_digits()
def _checked(
    program: Program, spec: ProgramSpec, entry: EntryCall, words: Sequence[str]
) -> EntryCall | CallRejection:
    """Parse and validate the arguments (the trailing `words`) against the declared types."""
    own = words[len(words) - len(entry.args) :]
    found = _find(program, entry)
    if found is None:
        return _wrong_call(program, no_handler(entry.handler, entry.cell), entry.handler)
    handler = program.given(found[1])
    if not handler.takes(len(own)):
        error = wrong_arity(handler.name, len(handler.params), len(own), handler.least)
        return _wrong_call(program, error, words[0] if _starts_with_name(words) else "")
    info = spec.cell_at(entry.cell).soma_handlers[handler.name]
    contract = ContractRegistry(spec).of(info)
    args = []
    for word, param, kind in zip(own, handler.params, contract.types, strict=False):
        declared = "Map" if param.type.name in program.records else param.type.name
        try:
            args.append(_argument(word, declared, kind.base))
        except InvalidJSON as error:
            wanted = f"{handler.name}() takes a {param.type.name} as '{param.name}'"
            return CallRejection(
                f"{wanted}, but the argument is not valid JSON: {word}", (str(error),)
            )
    try:
        args = contract.values(args)
    except ValidationError as invalid:
        return CallRejection(f"{handler.name}(): {invalid}")
    if info.requests:
        args = with_request(info, args, request_value(COMMAND_LINE))
    return replace(entry, args=tuple(args))


def _argument(word: str, declared: str, kind: Type) -> Value:
    """Return a word as the JSON value that its codec validates. Raises InvalidJSON."""
    if isinstance(kind, SumType):  # results print the names of variants, so these work too
        wire = next((wire for wire, one in kind.variants.items() if one.name == word), word)
        return parse_argument(word, "Map") if word[:1] == "{" else wire
    if isinstance(kind, DecimalType | FormattedType | BytesType):
        return word
    return parse_argument(word, "Int" if declared == "BigInt" else declared)


def _wrong_call(program: Program, error: SomaError, word: str) -> CallRejection:
    """Return the error that the program would raise at run time, with the available handlers."""
    near = _misspelt(program, word)
    meant = (f"did you mean '{near}'?",) if near else ()
    return CallRejection(str(error), (*meant, *_known_handlers(program)), FAILED)


# --- lookup helpers -------------------------------------------------------------------------------


def _wanted(words: Sequence[str], signal: str | None) -> str:
    """Return the word of a command line that may name a handler."""
    return signal if signal is not None else next(iter(words), "")


def _qualified_names(program: Program) -> list[str]:
    names = (f"{path}.{name}" for path, cell in _live(program) for name in handlers_of(cell))
    return list(dict.fromkeys(names))


def _starts_with_name(words: Sequence[str]) -> bool:
    """Return whether there is a first word and it is neither a number nor a Bool."""
    return bool(words) and isinstance(parse_argument(words[0]), str)


def _misspelt(program: Program, word: str) -> str | None:
    """Return the handler name closest to `word`, or None if there is none or `word` is one."""
    names = {*handlers_of(cell) for _, cell in _live(program)}
    if "." in word:
        names = set(_qualified_names(program))
    return None if word in names else nearest(word, names)


def _known_handlers(program: Program) -> tuple[str, ...]:
    """Return one line for each cell that has handlers, listing their signatures."""
    return tuple(
        f"cell '{path}' handles "
        f"{', '.join(_format_signature(program, one) for one in handlers_of(cell).values())}"
        for path, cell in _live(program)
        if handlers_of(cell)
    )


def _format_signature(program: Program, handler: n.Handler) -> str:
    return f"{handler.name}({', '.join(param.name for param in program.given(handler).params)})"


def _children(cell: n.Cell) -> tuple[n.Cell, ...]:
    return tuple(*interior.cells for interior in sections(cell, n.Interior))


def _live(program: Program) -> Iterator[tuple[str, n.Cell]]:
    """Yield the path and declaration of each cell that owns memory, parents first."""

    def inside(path: str, cell: n.Cell) -> Iterator[tuple[str, n.Cell]]:
        yield path, cell
        for child in _children(cell):
            yield from inside(f"{path}.{child.name}", child)

    for cell in program.live:
        yield from inside(cell.name, cell)


def _accepts_arguments(program: Program, entry: EntryCall) -> bool:
    """Return whether the entry's handler exists and accepts its number of arguments."""
    found = _find(program, entry)
    return found is not None and program.given(found[1]).takes(len(entry.args))


def _find(program: Program, entry: EntryCall) -> tuple[n.Cell, n.Handler] | None:
    """Return the entry's cell and handler. As at run time, the first matching cell wins."""
    return next(
        (
            (cell, handlers_of(cell)[entry.handler])
            for path, cell in _live(program)
            if path == entry.cell and entry.handler in handlers_of(cell)
        ),
        None,
    )
