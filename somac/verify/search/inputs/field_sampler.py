"""Random arguments whose fields are chosen independently, from candidates and from stored data.

A valid argument usually refers to stored rows: an account, a slug, the caller. Each field learns
which *traits* its value always or never had in calls that committed: being in a column of the data,
equal to another field, or not positive.

If every call of `pay` that committed had an `account` among the keys of `accounts`, later calls
mostly draw it from those keys. A *column* is one field of one table.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from random import Random
from typing import Any

from somart.core.validation import declared_types as t
from somart.core.validation.constraints import ConstrainedType
from somart.core.validation.form_submission import submitted_form
from somart.core.validation.form_values import filled_form, form_record
from somart.core.validation.forms import Form
from somart.core.validation.mismatch import TypeMismatch
from somart.core.validation.sum_types import SumType
from somart.core.values import Variant

from ..model.actions import ActionGenerator, EntryPoint, request_from
from ..model.input_values import MANY_IDS, NESTING_MAX, ValueGenerator
from ..model.program_state import State, is_bookkeeping, key_parts
from .related_times import TIME_TYPES, RelatedTimes, is_time

RELATED = 0.7
"""The probability that a time is derived from another one."""
ABSENT = 0.35
"""The probability of omitting what is optional."""
FROM_EXAMPLE = 0.6
"""The probability of using an example's field."""
SAME_NAME = 2.0
"""The weight of a column that is named like the field."""
KEY = 1.0
"""The weight of a column of keys."""
OTHER = 0.05
"""The weight of any other column."""
REPEATED = 0.3
"""The probability of varying the last call that committed, as in a second withdrawal."""
CONFORMING = 0.85
"""The probability that a field follows the traits that it has learned."""
DRAWS = 4
"""The number of values that are tried to find one with those traits."""
PRIVILEGED = 0.3
"""The probability that the caller has one of the `roles`."""
OF_TEST = 0.8
"""The probability that the caller is a user of the tests, if the data names one."""
ACCOUNTS_MAX = 4
"""The number of stored keys that are tried in place of a user who cannot sign in."""
STORED_LIST = 0.3
"""The probability that a List has the values of a stored column."""
GROUPED = 0.6
"""The probability that those values come only from related rows."""
ITEMS_MAX = 8
"""Maximum length of such a List."""
FIELD_COST = 8
"""The nominal microseconds that it takes to choose a field."""
_SIZES = (1, 1, 1, 2, 2, 3, 0)
_UNUSED = ("", "")
"""The column of an id that is not yet a key."""
_CALLER = t.StringType("String")

Column = tuple[str, str]
"""A table and a field. The field of its keys is empty."""
FieldPath = tuple[Any, ...]
"""An entry point, one of its parameters and the fields that lead to a value."""


class FieldSampler:
    """A source of valid arguments. Some callers get one of the `roles`."""

    def __init__(self, actions: ActionGenerator, rng: Random, roles: Sequence[str] = ()) -> None:
        self._roles = roles
        self._actions = actions
        self._world = actions.world
        self._rng = rng
        hints = actions.values.hints
        narrow = ValueGenerator(hints, edges=False)
        self._generators = narrow, narrow, ValueGenerator(hints), actions.values
        self._times = RelatedTimes(hints, rng)
        self._candidates: dict[FieldPath, list[list[object]]] = {}
        self._common_traits: dict[FieldPath, set[Any]] = {}
        """The traits that a field's value has had in every call that committed."""
        self._seen_traits: dict[FieldPath, set[Any]] = {}
        """The traits that it has had in any such call."""
        self._last: dict[EntryPoint, dict[str, object]] = {}
        self._chosen: list[tuple[FieldPath, object, set[Any]]] = []
        """The path, value and traits of each scalar in the latest arguments."""
        self._cells: dict[int, list[tuple[Column, object]]] = {}
        """The values in each fact, with their columns."""
        self._state: State | None = None
        self._columns: dict[type, dict[Column, list[object]]] = {}
        """The values in the loaded state, by type and column."""
        self._focus: dict[tuple[type, Column], list[object]] = {}
        self._ids: Sequence[str] = ()

    def arguments(
        self,
        entry: EntryPoint,
        state: State,
        ids: Sequence[str],
        focus: State | None = None,
        example: Mapping[str, object] = {},
    ) -> tuple[object, ...]:
        """Return valid arguments for a call in `state`, preferably from the rows in `focus`.

        Most of them are like those in `example`, which has them by the names of their parameters.
        """
        self._load(state)
        cells = (*self._cells[number] for number in sorted(focus or ()))
        self._focus = {(type(value), column): [value] for column, value in cells}
        self._ids = ids
        self._chosen = []
        args = []
        if not focus and self._rng.random() < REPEATED:
            example = self._last.get(entry, example)
        for name, value_type in zip(entry.info.params, entry.param_types, strict=True):
            if name in entry.info.requests:
                args.append(request_from(self._world, entry.info, self._user(entry, name)))
            else:
                args.append(self._value((entry, name), value_type, example.get(name)))
        return tuple(args)

    def _user(self, entry: EntryPoint, parameter: str) -> str:
        """Return the name of a caller. A user who is named after a role has that role."""
        if self._roles and self._rng.random() < PRIVILEGED:
            return self._rng.choice(self._roles)
        known = [user for user in self._world.test_users if self._may_have_rights(user)]
        if known and self._rng.random() < OF_TEST:
            return self._rng.choice(known)
        user = str(self._value((entry, parameter, "user_id"), _CALLER) or self._ids[0])
        if not (entry.needs_user and self._world.logins.has_session_roles):
            return user
        # The `[session_roles]` handler may admit only those who have an account.
        keys = self._world.keys(self._state or frozenset())
        self._world.load_state(self._state or frozenset())
        candidates = (user, *self._rng.sample(keys, min(len(keys), ACCOUNTS_MAX)))
        return next(filter(self._world.sessions.admits, candidates), user)

    def _may_have_rights(self, test_user: str) -> bool:
        """Return whether a user of the tests may be more than any other in the current state."""
        if self._world.logins.goes_by_name:
            return True
        return any(test_user in names for names in self._columns[str].values())

    def forget(self) -> None:
        """Discard the latest arguments, so that `learn` does not credit them with a success."""
        self._chosen.clear()

    def learn(self, entry: EntryPoint, args: Sequence[object], succeeded: bool) -> None:
        """Record whether the call with the last arguments has changed the state."""
        if succeeded:
            self._last[entry] = dict(zip(entry.info.params, args, strict=True))
            for path, _, traits in self._chosen:
                self._common_traits[path] = self._common_traits.get(path, traits) & traits
                self._seen_traits.setdefault(path, set()).update(traits)

    def _value(self, path: FieldPath, value_type: t.Type, example: object = None) -> object:
        """Return a random value for a field, or a fixed candidate if that value is invalid."""
        name = path[-1]
        usual = self._candidate(path, value_type)
        self._world.meter.work += FIELD_COST
        if len(path) <= NESTING_MAX and name not in self._actions.values.hints.parsed:
            with suppress(TypeMismatch):
                return value_type.accept(self._varied(path, value_type, usual, example))
        return usual

    def _candidate(self, path: FieldPath, value_type: t.Type) -> object:
        """Return one of the fixed candidates of `ValueGenerator` for a field, or an id."""
        if (groups := self._candidates.get((path, value_type))) is None:
            is_id = self._actions.values.is_id(path[-1], value_type)
            groups = (
                []
                if is_id
                else [generator.of(path[-1], value_type) for generator in self._generators]
            )
            self._candidates[path, value_type] = groups
        rng = self._rng
        if not groups:
            return rng.choice(self._ids)
        return rng.choice(rng.choice(groups) or groups[-1] or [None])

    def _varied(self, path: FieldPath, value_type: t.Type, usual: Any, example: Any) -> object:
        """Return a random value of a type, with its parts chosen one by one. It may be invalid.

        `usual` is a fixed candidate, and `example` a value to prefer, or None.
        """
        rng = self._rng
        match value_type:
            case ConstrainedType() if isinstance(usual, list | dict):
                return self._varied(path, value_type.inner, usual, example)
            case t.OptionalType():
                is_absent = rng.random() < (ABSENT if example is None else ABSENT**2)
                return None if is_absent else self._value(path, value_type.inner, example)
            case t.RecordType() if record := form_record(value_type):
                inner = example.get("value") if isinstance(example, dict) else None
                value: Any = self._value((*path, "value"), value_type.fields["value"], inner)
                return (
                    submitted_form(record, Form()) if value is None else filled_form(record, value)
                )
            case t.RecordType():
                given = example if isinstance(example, dict) else {}
                return {
                    name: self._value((*path, name), inner, given.get(name))
                    for name, inner in value_type.fields.items()
                    if not (value_type.partial and rng.random() < ABSENT)
                }
            case SumType() if isinstance(usual, Variant) and value_type.payloads[usual.name].fields:
                payload: Any = self._varied(path, value_type.payloads[usual.name], None, None)
                return usual.with_payload(payload)
            case t.ListType():
                if example and type(example) is list:
                    return [self._value(path, value_type.item, item) for item in example]
                stored = (
                    self._stored_list(path, value_type.item) if rng.random() < STORED_LIST else []
                )
                return stored or [
                    self._value(path, value_type.item) for _ in range(rng.choice(_SIZES))
                ]
            case t.MapType() if not usual and value_type.item.name not in ("", "Any"):
                keys = (self._value((*path, "id"), value_type.key or _CALLER) for _ in self._ids)
                return {str(key): self._value(path, value_type.item) for key in keys}
            case t.FormattedType() if value_type.name in TIME_TYPES:
                if not is_time(example) or rng.random() > FROM_EXAMPLE:
                    example = (
                        self._related_time(value_type.name) if rng.random() < RELATED else None
                    )
                if example is not None:
                    self._chosen.append((path, example, set()))
                    return example
        return self._scalar(path, value_type, usual, example)

    def _stored_list(self, path: FieldPath, item: t.Type) -> list[object]:
        """Return an item for each value of a stored column, such as all the members of a group.

        An item that is a record gets the value in one of its fields.
        """
        first = self._value(path, item)
        fields = first if isinstance(first, dict) else {path[-1]: first}
        sources = [
            (name, column)
            for name, field_value in fields.items()
            for column in self._columns.get(type(field_value), ())
        ]
        if not (sources := [(name, column) for name, column in sources if column != _UNUSED]):
            return []
        [(name, column)] = self._rng.choices(
            sources, [_weight(column, name) for name, column in sources]
        )
        values = [
            value for value in self._related_values(column) if type(value) is type(fields[name])
        ]
        if not isinstance(first, dict):
            return values
        records = (self._value(path, item) for _ in values)
        return [
            {**record, name: value}
            for record, value in zip(records, values, strict=True)
            if isinstance(record, dict)
        ]

    def _related_values(self, column: Column) -> list[object]:
        """Return the distinct values of a column, in all rows or those that agree in some field."""
        rng = self._rng
        rows = [self._cells[number] for number in sorted(self._state or ())]
        rows = [row for row in rows if any(cell_column == column for cell_column, _ in row)]
        if rng.random() < GROUPED:
            shared = rng.choice(rng.choice(rows))
            rows = [row for row in rows if shared in row]
        values = list(
            dict.fromkeys(
                value for row in rows for cell_column, value in row if cell_column == column
            )
        )
        return rng.sample(values, min(len(values), ITEMS_MAX))

    def _related_time(self, type_name: str) -> str | None:
        """Return a time near the clock, a stored time or another argument. None is out of range."""
        stored = list(filter(is_time, map(self._rng.choice, self._columns[str].values())))
        arguments = [value for _, value, _ in self._chosen]
        return self._times.draw(type_name, self._world.now, arguments, stored)

    def _scalar(
        self, path: FieldPath, value_type: t.Type, usual: object, example: object
    ) -> object:
        """Return a value that, most of the time, has the traits with which calls have committed."""
        columns = self._columns.get(type(usual), {})
        conforms = path in self._common_traits and self._rng.random() < CONFORMING
        needed = [column for column in columns if conforms and column in self._common_traits[path]]
        for _ in range(DRAWS):
            value = self._drawn(path, usual, example, needed)
            traits: set[Any] = {column for column, values in columns.items() if value in values}
            traits |= {
                (other_path[-1], "")
                for other_path, other, _ in self._chosen
                if other == value and other_path != path
            }
            if type(value) is int and value <= 0:
                traits.add(("<= 0", ""))
            if not conforms:
                break
            # A trait without a field is being a key, equal to another field, or not positive.
            has_no_new_trait = all(
                field or (name, field) in self._seen_traits[path] for name, field in traits
            )
            if traits.issuperset(needed) and has_no_new_trait:
                break
            usual = self._candidate(path, value_type)
            example = None
        self._chosen.append((path, value, traits))
        return value

    def _drawn(
        self, path: FieldPath, usual: object, example: object, needed: list[Column]
    ) -> object:
        """Draw one scalar from the example, a `needed` column or any other column."""
        rng = self._rng
        columns = self._columns.get(type(usual), {})
        if self._focus:
            columns = {
                column: self._focus.get((type(usual), column), stored)
                for column, stored in columns.items()
            }
        # A repeated call more often keeps its numbers than its ids.
        if example is not None and rng.random() < (
            FROM_EXAMPLE if type(example) is str else FROM_EXAMPLE**0.25
        ):
            return example
        if needed:
            return rng.choice(columns[rng.choice(needed) if self._focus else needed[0]])
        weights = [_weight(column, path[-1]) for column in columns]
        [values] = rng.choices([[usual], *columns.values()], [1 + sum(weights) / 2, *weights])
        return rng.choice(values)

    def _load(self, state: State) -> None:
        """Index the values in `state` by type and column."""
        if state is self._state:
            return
        keys = self._world.keys(state)
        unused = next((name for name in MANY_IDS if name not in keys), MANY_IDS[0])
        self._state = state
        self._columns = {str: {_UNUSED: [unused]}}
        for number in sorted(state):
            if number not in self._cells:
                self._cells[number] = list(self._cells_of(number))
            for column, value in self._cells[number]:
                self._columns.setdefault(type(value), {}).setdefault(column, []).append(value)

    def _cells_of(self, number: int) -> Iterator[tuple[Column, object]]:
        """Yield the values in a stored row that a client could send."""
        table, key, entry = self._world.facts[number]
        if is_bookkeeping(table):
            return
        cells: list[tuple[str, Any]] = [("value", entry.value)]
        for own_key in self._world.keys(frozenset({number})):
            if not self._actions.is_composite_key(own_key):
                cells.append(("", own_key))
            if own_key.isdecimal():
                cells.append(("", int(own_key)))
        if len(parts := key_parts(key)) > 1:
            cells += [(f"_key[{index}]", part) for index, part in enumerate(parts)]
        for name, value in cells:  # grows during iteration
            if isinstance(value, dict | list):
                cells += (
                    value.items() if isinstance(value, dict) else [(name, item) for item in value]
                )
            elif not isinstance(value, bool | Variant) and str(value).isprintable():
                yield (table.name, name), value


def _weight(column: Column, name: str) -> float:
    """Return how likely a column is to hold the values of the field `name`."""
    _, field = column
    if field == name:
        return SAME_NAME
    return KEY if not field or field.startswith("_key[") else OTHER
