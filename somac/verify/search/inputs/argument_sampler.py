"""Random arguments for a guided search, from the program's literals and from stored data."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal
from random import Random
from typing import Any

from somart.core.validation.form_values import form_record
from somart.core.validation.mismatch import TypeMismatch
from somart.core.values import Variant

from ..model.actions import ActionGenerator, EntryPoint
from ..model.input_values import MANY_IDS, TEXTS, ValueGenerator
from ..model.program_state import Action, State, is_bookkeeping
from .field_sampler import FieldSampler
from .related_times import is_time

ACTIONS_MAX = 50_000
"""Maximum number of calls that are kept for the sake of their memoized results."""
ACCEPTED_MAX = 64
"""Maximum number of successful argument lists that are kept per handler."""
REUSED = 0.25
"""The probability of reusing successful arguments."""
ORDINARY = 0.45
"""A random number up to this one selects an ordinary value."""
EDGE = 0.65
"""One between `ORDINARY` and this may also select an edge case."""
LITERAL = 0.8
"""One between `EDGE` and this selects any candidate, and a larger one a value from stored data."""
SMALL = 8
"""The largest number that a few calls with small arguments can add up to."""
STORED_ID = 0.15
"""The odds of a stored id against a usual one, if both succeed equally often."""
RESPELLED = 0.1
"""The probability of another spelling, in a program that normalizes strings."""
BY_FIELD = 0.8
"""The largest share of the calls whose arguments are built field by field."""
_NUMBERS = (int, float, Decimal)


@dataclass(eq=False, repr=False, slots=True)
class SuccessRate:
    """How often something was tried, and how often it changed the state.

    Both counts start at 1, so `share` starts at 1 and is never 0.
    """

    attempts: int = 1
    successes: int = 1

    @property
    def share(self) -> float:
        return self.successes / self.attempts

    def add(self, succeeded: bool) -> None:
        self.attempts += 1
        if succeeded:
            self.successes += 1


def has_large_number(value: object) -> bool:
    """Return whether `value` is or contains a number whose magnitude exceeds `SMALL`."""
    if isinstance(value, tuple | list | dict):
        return any(map(has_large_number, value.values() if isinstance(value, dict) else value))
    return isinstance(value, _NUMBERS) and not -SMALL <= value <= SMALL


class ArgumentSampler:
    """A source of calls. `ids` are the ids to use, each as often as it is listed."""

    def __init__(self, actions: ActionGenerator, rng: Random) -> None:
        self._actions = actions
        self._world = actions.world
        self._rng = rng
        self._hints = hints = actions.values.hints
        self.ids: Sequence[str] = actions.default_ids
        narrow = ValueGenerator(hints, edges=False), ValueGenerator(hints)
        self._narrow = {
            (entry, index): [values.of(name, entry.param_types[index]) for values in narrow]
            for entry in actions.entry_points
            for index, name in enumerate(entry.info.params)
        }
        """For each parameter, its candidate values without and with edge cases."""
        self.fields = FieldSampler(actions, rng, actions.world.tested_roles)
        self._commits = {entry: SuccessRate() for entry in actions.entry_points}
        self._structured = {
            entry
            for entry in actions.entry_points
            if any(
                isinstance(value, dict | list | Variant) or is_time(value)
                for domain in entry.domains
                for value in domain or ()
            )
        }
        """The handlers that take a record, List, variant or time."""
        self._accepted: dict[EntryPoint, list[tuple[object, ...]]] = {}
        self._rates: dict[tuple[EntryPoint, int, bool], SuccessRate] = defaultdict(SuccessRate)
        """The success rates by handler, id parameter, and whether the id was a default one."""
        self._calls: dict[tuple[EntryPoint, str], Action] = {}

    def arguments(self, entry: EntryPoint, state: State) -> tuple[object, ...]:
        """Return arguments for a call in `state`."""
        rng = self._rng
        accepted = self._accepted.get(entry)
        # Other handlers get arguments field by field only as far as their calls fail.
        need = 1 if entry in self._structured else (1 - self._commits[entry].share) ** 4
        if rng.random() < BY_FIELD * need:
            return self.fields.arguments(entry, state, self.ids)
        self.fields.forget()
        args: list[object] = []
        if accepted and entry.domains and rng.random() < REUSED:
            args = list(rng.choice(accepted))
            index = rng.randrange(len(entry.domains))
            args[index] = self._value(entry, index, state, args)
        for index in range(len(args), len(entry.domains)):
            args.append(self._value(entry, index, state, args))
        return tuple(args)

    def call(self, entry: EntryPoint, args: tuple[object, ...]) -> Action:
        """Return the action for a call. Equal calls share one action and its memoized results."""
        key = entry, repr(args)
        action = self._calls.get(key)
        if action is None:
            if len(self._calls) > ACTIONS_MAX:
                self._calls.clear()
            action = self._calls[key] = entry.make_action(self._world, args)
        return action

    def learn(
        self, entry: EntryPoint, args: tuple[object, ...], succeeded: bool, is_new: bool
    ) -> None:
        """Record whether a call has changed the state, and whether it has shown a new feature."""
        self.fields.learn(entry, args, succeeded)
        self._commits[entry].add(succeeded)
        for index, values in enumerate(entry.domains):
            if values is None:
                self._rates[entry, index, args[index] in MANY_IDS].add(succeeded)
        if is_new:
            known = self._accepted.setdefault(entry, [])
            known.append(args)
            del known[:-ACCEPTED_MAX]

    def _value(self, entry: EntryPoint, index: int, state: State, others: list[object]) -> object:
        """Return a random value for the parameter at `index`. `others` are the other arguments."""
        rng = self._rng
        values = entry.domains[index]
        name = entry.info.params[index]
        chance = rng.random()
        if values is None:
            sized = self._actions.values.sized_strings(name) if chance > LITERAL else ()
            return self._respelled(rng.choice(sized) if sized else self._id(entry, index, state))
        if name in entry.info.requests or chance > EDGE:
            value = rng.choice(values)
        else:
            ordinary, with_edges = self._narrow[entry, index]
            narrow = (with_edges if chance > ORDINARY else ordinary) or values
            value = rng.choice(narrow[:2] if chance < ORDINARY / 2 else narrow)
        # The parts of a form must agree, so only `FieldSampler` varies one.
        if (
            name in entry.info.requests
            or name in self._hints.parsed
            or form_record(entry.param_types[index])
        ):
            return value
        if chance > LITERAL or (isinstance(value, dict | list) and rng.random() < REUSED):
            try:
                return entry.param_types[index].accept(self._mutated(value, state, others))
            except TypeMismatch:
                return value
        return self._respelled(value) if isinstance(value, str) else value

    def _id(self, entry: EntryPoint, index: int, state: State) -> str:
        """Return a usual id or a stored one, whichever has succeeded more often here."""
        rng = self._rng
        usual, stored = (self._rates[entry, index, is_usual] for is_usual in (True, False))
        weight = STORED_ID * stored.share
        if rng.random() * (weight + usual.share) > weight:
            return rng.choice(self.ids)
        keys = [key for key in self._world.keys(state) if key not in MANY_IDS]
        simple_keys = [key for key in keys if not self._actions.is_composite_key(key)]
        stored_id = (
            rng.choice(simple_keys)
            if simple_keys and rng.random() < LITERAL
            else self._stored_string(state)
        )
        return stored_id or rng.choice(self.ids)

    def _mutated(self, value: Any, state: State, others: list[object]) -> object:
        """Return `value` with one string or number replaced, usually by one that is stored."""
        rng = self._rng
        if isinstance(value, dict) and value:
            name = rng.choice(list(value))
            return {**value, name: self._mutated(value[name], state, others)}
        if isinstance(value, list) and value:
            return [*value[:-1], self._mutated(value[-1], state, others)]
        if isinstance(value, str):
            return self._stored_string(state) or rng.choice((*self.ids, *TEXTS))
        if type(value) not in _NUMBERS or not state:
            return value
        facts = sorted(state)
        # Prefer the rows whose key is another argument, such as the balance of this account.
        near = [number for number in facts if self._world.facts[number].key in others]
        fact = rng.choice(near if near and rng.random() < EDGE else facts)
        numbers: list[Any] = [
            scalar for scalar in self._world.scalars(fact) if type(scalar) is type(value)
        ]
        key = self._world.facts[fact].key
        if type(value) is int and str(key).isdecimal():
            numbers.append(int(key))
        first, second = rng.choices(numbers or [value], k=2)
        return rng.choice(
            (first, first, first, first + 1, first - 1, first - second, first + second)
        )

    def _stored_string(self, state: State) -> str | None:
        """Return a random stored key or string, or None if no client could send the one drawn."""
        if not state:
            return None
        fact = self._rng.choice(sorted(state))
        table, key, _ = self._world.facts[fact]
        keys = [] if is_bookkeeping(table) or table.log else [key]
        values = [scalar for scalar in self._world.scalars(fact) if isinstance(scalar, str)]
        # The key is as likely as all values together.
        chosen = self._rng.choice([*keys * max(len(values), 1), *values] or [""])
        usable = isinstance(chosen, str) and chosen.isprintable()
        return chosen if usable and not self._actions.is_composite_key(str(chosen)) else None

    def _respelled(self, value: str) -> str:
        """Return `value`, or sometimes a spelling that the program may normalize to it."""
        if self._hints.normalizes and self._rng.random() < RESPELLED:
            return self._rng.choice((value.swapcase(), f"{value} "))
        return value
