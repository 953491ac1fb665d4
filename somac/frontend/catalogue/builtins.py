"""The catalogue of builtin functions, with the compile-time properties of each.

A call resolves to a builtin only if it has at least `min_args` arguments. Otherwise resolution
continues with the handlers. Each builtin is declared in `builtin_table.py`, and described in
`somac/reference/builtins.txt`.
"""

import re
from collections.abc import Iterable
from dataclasses import replace
from enum import Enum, Flag
from functools import cache
from typing import Any, get_args

from somart.core.base.lazy_dataclass import Frozen
from somart.core.values.scalars import FORMATS

from . import operators
from .builtin_signatures import Signature, parse_signature
from .builtin_table import (
    FURTHER_FORM_ROWS,
    RECORD_ROWS,
    ROUND_PLACES_ROW,
    ROWS,
    TEST_ROWS,
)
from .builtin_traits import Trait


class Effect(Flag):
    """What an operation does besides computing its result. See `somac.resolve.code.effects`."""

    NONE = 0
    READ_SLOT = 1 << 0
    WRITE_SLOT = 1 << 1
    READ_STATE = 1 << 2  # the first argument of a builtin with a state effect is the entity's id
    TRANSITION = 1 << 3
    FORGET = 1 << 4
    NEXT_ID = 1 << 5
    READ_JOBS = 1 << 6
    ENQUEUE = 1 << 7
    CANCEL = 1 << 8
    EMIT = 1 << 9
    PUBLISH = 1 << 10
    SIGN_IN = 1 << 11
    SIGN_OUT = 1 << 12
    READ_STREAM = 1 << 13
    WRITE_STREAM = 1 << 14
    COMMIT = 1 << 15  # `each` commits between its steps
    CLOCK = 1 << 16
    RANDOM = 1 << 17
    ENVIRONMENT = 1 << 18  # depends on the node's configuration or on the running job
    PRINT = 1 << 19
    SLEEP = 1 << 20
    WORKER = 1 << 21  # waits for a worker thread, or for other slow work on its node
    READ_FILE = 1 << 22
    WRITE_FILE = 1 << 23
    NETWORK = 1 << 24
    SEND = 1 << 25  # may change another system
    SUBSCRIBE = 1 << 26  # lets a peer call handlers
    DELEGATE = 1 << 27
    PYTHON = 1 << 28
    BACKFILL = 1 << 29  # reads or writes a slot that a migration file declares
    RESET_LIMIT = 1 << 30
    INDIRECT_CALL = 1 << 31  # may call a lambda that was created elsewhere

    ANY = 2 * INDIRECT_CALL - 1  # INDIRECT_CALL stays the highest bit
    IMPURE = ANY & ~INDIRECT_CALL  # a lambda's effects count where it is created
    WRITE_STATE = TRANSITION | FORGET
    STATE = READ_STATE | WRITE_STATE
    WRITE_JOBS = ENQUEUE | CANCEL
    SESSION = SIGN_IN | SIGN_OUT
    STREAM = READ_STREAM | WRITE_STREAM
    STATEMENT = EMIT | WRITE_JOBS | COMMIT
    WRITE_DATA = WRITE_SLOT | WRITE_STATE | WRITE_JOBS
    TRANSACTIONAL = WRITE_DATA | NEXT_ID | EMIT | PUBLISH | SESSION | BACKFILL | RESET_LIMIT
    """The changes that need a transaction."""
    IRREVOCABLE = SEND | WRITE_FILE | SUBSCRIBE
    """The changes that survive a rollback, and are repeated if the transaction is retried."""
    CHANGES = TRANSACTIONAL | IRREVOCABLE | WRITE_STREAM
    REPEATABLE = READ_SLOT | READ_STATE | CLOCK | ENVIRONMENT
    """The reads that a filter may make if the compiler is to repeat or skip it."""

    # Every pass combines effects, and the methods of `Flag` take a microsecond each.
    __hash__ = object.__hash__
    __and__ = cache(Flag.__and__)
    __or__ = cache(Flag.__or__)
    __bool__ = cache(Flag.__bool__)


class Items(Enum):
    """What a result has of the List that is the first argument. See `builtin_table.py`."""

    NONE = "-"
    SOME = "some"
    SOME_IF_ALONE = "some*"
    ONE = "one"
    EACH = "each"


class Builtin(Frozen):
    """The compile-time properties of a builtin function.

    * `convention` is how generated code calls it: "plain", "async", "context" for a method of the
      cell, or "run" for one of a workflow.
    * `returns` is the type of the result, such as "Date", "Int?" or "Int|Float".
    * `pipe` is False if the name cannot be the right side of a pipe. A plain call of such a name
      takes precedence over handlers.
    * `signatures` are the ways to call it. Only what no program can write has none.
    * A `lambda_only` name is a builtin only if one of its arguments is a lambda.
    * A `late` builtin was added after programs already existed. For compatibility, handlers,
      variables and literal text in braces take precedence over it.
    * A `rare` one leaves its name to a handler, as `builtin_names.py` decides.
    """

    name: str
    min_args: int = 0
    effects: Effect = Effect.NONE
    returns: str = "Any"
    family: str = "core"
    pipe: bool = True
    signatures: tuple[Signature, ...] = ()
    lambda_only: bool = False
    late: bool = False
    rare: bool = False
    convention: str = "plain"
    items: Items = Items.NONE
    runs_early: bool = False
    runs_in_index: bool = False
    runs_in_compiler: bool = False
    runs_in_lemma: bool = False
    runs_in_sql: bool = False
    traits: tuple[Trait, ...] = ()

    @property
    def never_fails(self) -> bool:
        """Whether it is total, and has no parameter that could get a value of the wrong type."""
        parameters = (*form.parameters for form in self.signatures)
        return "total" in self.traits and all(parameter.is_any for parameter in parameters)

    @property
    def required_args(self) -> int:
        """The number of arguments without which every call fails."""
        return min((signature.required_args for signature in self.signatures), default=0)

    @property
    def max_args(self) -> int | None:
        """The most arguments besides a selector, or None for any number. More are ignored."""
        if any(signature.repeated for signature in self.signatures):
            return None
        counts = (len(form.parameters) - form.has_selector for form in self.signatures)
        return max(counts, default=None)

    @property
    def pairs(self) -> int | None:
        """The position from which the arguments are alternating keys and values, if they are."""
        for signature in self.signatures:
            if len(signature.repeated) == 2:
                return len(signature.parameters) - 2
        return None

    @property
    def format(self) -> str | None:
        """The type of the result, if that is a String in a canonical form, such as a Date."""
        return self.returns if self.returns in FORMATS else None

    @property
    def result(self) -> str | None:
        """The basic type that every result has, or None if there is none."""
        if self.format:
            return "String"
        return self.returns if self.returns in _BASIC_TYPES else None

    @property
    def result_types(self) -> tuple[str, ...]:
        """The types that `type_of` may give for a result, or none if it may give any."""
        names = self.returns.replace("?", "|Unit").split("|") if self.returns != "Any" else ()
        return tuple("String" if name in FORMATS else name for name in names)


TEMPLATE_FILLERS = ("render", "render_each")
TEXT_SEARCH = "text_search"

ROW_STREAMS = ("stream_csv", "stream_xlsx", "stream_jsonl")
"""The builtins whose response runs a query while it is sent."""

_BASIC_TYPES = frozenset({"Int", "Float", "String", "Bool", "List", "Map", "Unit"})
_PLACES = re.compile("[E-][I-][C-][R-][S-]")
_LAWS = re.compile("[T-][N-][K-]")
_LAW_TRAITS: dict[str, Trait] = {"T": "total", "N": "normalizes", "K": "keeps"}
_TRAITS: dict[str, Trait] = {trait: trait for trait in get_args(Trait)}
_CONTINUED_SIGNATURE = re.compile(r",\n +")
_ENTRY = re.compile(r"(?:\w.*\n)+ .*")


def _entries(table: str) -> Iterable[tuple[str, int, str]]:
    for entry in table.split(","):
        name, *rest = entry.split()
        yield name, int(rest[0]) if rest else 0, rest[1] if len(rest) > 1 else "Any"


def parse_row(entry: str, family: str) -> Builtin:
    """Return the builtin of an entry of the table. Raises ValueError if a part is missing."""
    *lines, properties = entry.strip().splitlines()
    signatures = tuple(map(parse_signature, lines))
    items, places, laws, *notes = properties.split()
    if not signatures:
        raise ValueError(f"the row `{properties}` has no signature")
    name = signatures[0].name
    if not _PLACES.fullmatch(places):
        raise ValueError(f"the row of `{name}` does not say where it may run")
    if not _LAWS.fullmatch(laws):
        raise ValueError(f"the row of `{name}` does not say which laws it obeys")
    traits = [_LAW_TRAITS[letter] for letter in laws if letter != "-"]
    min_args = min(signature.required_args for signature in signatures)
    returns = signatures[0].result.replace("Response", "Map")
    effects, members = Effect.NONE, dict[str, Any]()
    for note in notes:
        match note.split("="):
            case ["min_args", count]:
                min_args = int(count)
            case ["returns", result]:
                returns = result
            case ["async" | "context"]:
                members["convention"] = note
            case ["late" | "rare"]:
                members[note] = True
            case ["lambda"]:
                members["lambda_only"] = True
            case ["no-pipe"]:
                members["pipe"] = False
            case [word] if word in _TRAITS:
                traits.append(_TRAITS[word])
            case _:
                effects |= Effect[note]
    return Builtin(
        name,
        min_args,
        effects,
        returns,
        family,
        signatures=signatures,
        items=Items(items),
        runs_early="E" in places,
        runs_in_index="I" in places,
        runs_in_compiler="C" in places,
        runs_in_lemma="R" in places,
        runs_in_sql="S" in places,
        traits=tuple(traits),
        **members,
    )


def _parse_table(table: str) -> Iterable[Builtin]:
    for section in _CONTINUED_SIGNATURE.sub(", ", table).strip().split("\n\n"):
        heading, _, entries = section.partition("\n")
        for entry in _ENTRY.findall(entries):
            yield parse_row(entry, heading.strip("[]"))


BUILTINS: dict[str, Builtin] = {b.name: b for b in _parse_table(ROWS)}
"""The builtins of handlers, by name."""


ROUND_PLACES = parse_row(ROUND_PLACES_ROW, "numbers")
"""`round(x, places)`, which has other properties than `round(x)`."""

FURTHER_FORMS = {builtin.name: builtin for builtin in _parse_table(FURTHER_FORM_ROWS)}
"""`max(items)` and the like, which are other functions than the builtins of their names."""
_FURTHER_FUNCTIONS = {
    "min": "min_item",
    "max": "max_item",
    "split": "split_limited",
    "to_int": "to_int_in_base",
}
_RECORD_FUNCTIONS = {
    operators.MAP_LITERAL: "make_map",
    operators.MAP_UPDATE: "with_entries",
    operators.MAP_MERGE: "merge",
}

MAP_LITERAL, MAP_UPDATE, MAP_MERGE = (
    replace(row, name=f"map {row.name}") for row in _parse_table(RECORD_ROWS)
)
_RECORD_OPERATIONS = {row.name: row for row in (MAP_LITERAL, MAP_UPDATE, MAP_MERGE)}
"""The operations of the nodes `MapLit`, `Update` and `Merge`."""

SETTING = Builtin("a setting", 2, Effect.ENVIRONMENT)  # no program can write this name
"""Reads a setting, given its name and its type. With a third argument, a test assigns it."""

BACKFILL_SLOT = Builtin("a backfill's slot", 4, Effect.BACKFILL)
"""Takes the slot, the operation, the types of keys and rows, and then the operands.

The digests of migrations contain this name and these arguments.
"""

_RUN_OPERATIONS = """
    start 2 Unit, resume 1 Unit, check_cancel 1 Unit, enter 2 Unit, end 1 Unit, abort 1 Int,
    accept 2 Unit, assign 3 Unit, assigned 3, check 3 Bool, pass_undo 2 Unit, rejected 2 Unit,
    failed 2 Unit, add_item 3 Unit, report 5 Unit, results 2 List, with_parts 3 Map, watch 1 Unit,
    notify 2 Unit"""

RUN_OPERATIONS: dict[str, Builtin] = {
    f"run {name}": Builtin(f"run {name}", least, Effect.ENVIRONMENT, result, convention="run")
    for name, least, result in _entries(_RUN_OPERATIONS)
}
"""What a lowered workflow asks of `somart/core/workflows`. No program can write these names."""

TEST_REQUEST = "test request"  # no program can write this name
EVAL_HANDLER = "_soma_eval"
"""The handler that holds the code of `soma eval`. Like a test, it passes no `Request` arguments."""

IN_TESTS: dict[str, Builtin] = {
    **{builtin.name: builtin for builtin in _parse_table(TEST_ROWS)},
    TEST_REQUEST: Builtin(TEST_REQUEST, 0, Effect.ENVIRONMENT, family="tests"),
}
"""The builtins that exist only in `test` blocks. A handler of the same name takes precedence."""

HIGHER_ORDER = frozenset(name for name, builtin in BUILTINS.items() if builtin.lambda_only)


def builtin_named(name: str) -> Builtin | None:
    """Return the builtin that a call with this name may resolve to, or that of a literal."""
    return BUILTINS.get(name) or _RECORD_OPERATIONS.get(name)


def further_form(name: str, count: int) -> Builtin | None:
    """Return the form of a builtin that a call with `count` arguments selects, if it has one."""
    if name == "round" and count > 1:
        return ROUND_PLACES
    form = FURTHER_FORMS.get(name)
    return form if form and count == form.min_args else None


def items_of(name: str, count: int) -> Items:
    """Return what a call of the builtin `name` with `count` arguments keeps of its items."""
    items = BUILTINS[name].items if name in BUILTINS else Items.NONE
    if items is Items.SOME_IF_ALONE:
        return Items.SOME if count == 1 else Items.EACH
    return items


def builtins_with(effects: Effect) -> frozenset[str]:
    """Return the names of the builtins that have any of `effects`, for unresolved code."""
    return frozenset(name for name, builtin in BUILTINS.items() if builtin.effects & effects)


def has_trait(name: str, trait: Trait) -> bool:
    """Return whether `name` is that of a builtin with a trait."""
    builtin = builtin_named(name) or IN_TESTS.get(name)
    return builtin is not None and trait in builtin.traits


def builtins_marked(trait: Trait) -> frozenset[str]:
    """Return the names of the builtins that have a trait, including those of tests."""
    rows = BUILTINS | _RECORD_OPERATIONS | IN_TESTS
    return frozenset(name for name, row in rows.items() if trait in row.traits)


PROGRESS = builtins_with(Effect.STREAM)
RESPONSE_BUILDERS = frozenset(
    name for name, builtin in BUILTINS.items() if builtin.signatures[0].result == "Response"
)


_SUGGESTIONS = """
    print len push map filter sort_by to_string to_int to_float from_json to_json reverse range
    random abs round floor ceil min max clamp pow sqrt contains starts_with ends_with replace split
    trim join uppercase lowercase index_of concat type_of now_ms html response redirect next_id
    transition get_status valid_transitions take agg group_by distinct describe flatten zip sum_by
    avg_by min_by max_by escape_html find any all count sse link ws_connect ws_send subscribe keys
    values sort sleep read_file write_file read_csv"""

SUGGESTIONS: tuple[str, ...] = tuple(_SUGGESTIONS.split())
"""The candidates for "did you mean", in order of preference. Handler names precede them."""


def suggest(name: str, handlers: Iterable[str] = ()) -> str | None:
    """Return the closest candidate within 3 edits of `name`, else a prefix match, else None."""
    candidates = [*handlers, *SUGGESTIONS]
    distances = [(_distance(name.encode(), c.encode()), i) for i, c in enumerate(candidates)]
    near = min((d for d in distances if d[0] <= 3), default=None)
    if near is not None:
        return candidates[near[1]]
    return next((c for c in candidates if name.startswith(c) or c.startswith(name)), None)


def _distance(a: bytes, b: bytes) -> int:
    """Return the Levenshtein distance, or 4 if the lengths alone put it above 3."""
    if abs(len(a) - len(b)) > 3:
        return 4  # the exact distance is irrelevant
    previous = list(range(len(b) + 1))
    for i, x in enumerate(a, 1):
        current = [i]
        for j, y in enumerate(b, 1):
            change = previous[j - 1] + (x != y)
            current.append(min(previous[j] + 1, current[-1] + 1, change))
        previous = current
    return previous[-1]


def std_name(builtin: Builtin) -> str:
    """Return the name of a builtin's function in `somart.std`."""
    if builtin is ROUND_PLACES:
        return "round_places"
    if builtin is FURTHER_FORMS.get(builtin.name):
        return _FURTHER_FUNCTIONS[builtin.name]
    return _RECORD_FUNCTIONS.get(builtin.name, builtin.name)
