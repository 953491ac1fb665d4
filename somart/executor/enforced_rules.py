"""The check of `[enforced]` rules at the end of a transaction (decision 070).

A rule reads through the transaction, so its reads are validated at commit like the handler's own.
Only generated code imports this module, so other packages do not contain it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property
from inspect import isawaitable
from operator import attrgetter
from typing import Any, NamedTuple, TypeVar, cast

from .. import ops
from ..errors import FAILURES, REQUIRE_FAILED, TYPE, as_soma_error, invalid_value, require_failed
from ..storage.interface import TableHandle
from ..storage.rows import Key, is_reserved_key
from ..txn.cell import Cell
from ..txn.loop_extension import LoopExtension, Stage
from ..txn.transaction import CURRENT, Transaction, drive, fetched
from ..values import Value, text
from ..values.slot_keys import unescaped
from .app import App

F = TypeVar("F", bound=Callable[..., Any])

_DECLARATION = "_soma_enforced_rule"
_UNUSED_ID = "\0"
"""Stands for all ids that occur nowhere in the data, for which a rule has the same value."""


class RuleInfo(NamedTuple):
    """An enforced rule and what it reads. A slot or state machine is named `Class.attribute`.

    The rule reads the row `_id` of each source in `by_key`, the rows whose field equals `_id` in
    `by_field` (`Class.attribute.field`, or the whole value without a field), and any row in
    `anywhere`.
    """

    name: str
    by_key: Sequence[str] = ()
    by_field: Sequence[str] = ()
    anywhere: Sequence[str] = ()


def enforced_rule(name: str, **facts: Any) -> Callable[[F], F]:
    """Declare `rule "name" [enforced]`. The method takes `_id`; `facts` are those of `RuleInfo`."""
    facts.pop("proved", None)  # from a package that 0.2.0 built for the shared runtime

    def mark(method: F) -> F:
        setattr(method, _DECLARATION, RuleInfo(name, **facts))
        return method

    return mark


class EnforcingCell(Cell):
    """A cell with enforced rules, which it registers with the app's transaction loop."""

    def soma_bind(self) -> None:
        super().soma_bind()
        app = cast("App", self.app)
        checker = app.loop.attached(RuleChecker) or app.loop.attach(RuleChecker())
        for name, member in vars(type(self)).items():
            if (info := getattr(member, _DECLARATION, None)) is not None:
                checker.rules.append(BoundRule(app, info, getattr(self, name)))


def checked(value: Value) -> Value:
    """Check the rules now and return `value`, so that a `try` in a test can catch a rejection."""
    transaction = CURRENT.get()
    checker = cast("App", transaction.app).loop.attached(RuleChecker)
    if checker is not None:
        drive(checker.before_commit(transaction), "a rule")
    return value


class RuleChecker(LoopExtension):
    """All enforced rules of an app."""

    stage = Stage.CHECK

    def __init__(self) -> None:
        self.rules: list[BoundRule] = []

    async def before_commit(self, transaction: Transaction) -> None:
        """Raise SomaError with status 409 if the writes of a transaction violate a rule."""
        if transaction.unchecked or not transaction.writes:
            return
        for rule in self.rules:
            for one in await fetched(rule.affected_ids, transaction):
                if not await rule.holds(one):
                    error = require_failed(f'rule "{rule.info.name}" violated')
                    error.status = 409
                    raise error


class BoundRule:
    """A rule of a running app. Its sources are looked up on first use, once all cells exist."""

    def __init__(self, app: App, info: RuleInfo, method: Callable[[str], Any]) -> None:
        self._app = app
        self.info = info
        self._method = method

    def _source(self, name: str) -> Any:
        source = attrgetter(name)(self._app)
        return getattr(source, "local", source)

    @cached_property
    def _by_key(self) -> list[TableHandle]:
        return [self._source(name).table for name in self.info.by_key]

    @cached_property
    def _by_field(self) -> list[tuple[Any, str]]:
        names = (name.split(".") for name in self.info.by_field)
        return [(self._source(f"{cell}.{slot}"), "".join(field)) for cell, slot, *field in names]

    @cached_property
    def _anywhere(self) -> list[TableHandle]:
        sources = [self._source(name) for name in self.info.anywhere]
        return [one.table for one in sources] + [one.log for one in sources if hasattr(one, "log")]

    @cached_property
    def _listed_machines(self) -> list[TableHandle]:
        sources = map(self._source, self.info.by_key if self.info.anywhere else ())
        return [one.table for one in sources if not hasattr(one, "log")]

    def affected_ids(self, transaction: Transaction) -> Iterable[str]:
        """Return the ids for which the writes may have changed the value of the rule."""
        for table in self._listed_machines:
            for key in filter(is_reserved_key, _written(transaction, table)):
                if transaction.base.get(table, key) is None:  # `_all_ids` would never list it
                    raise invalid_value(f'rule "{self.info.name}" allows no id that begins with __')
        if any(_written(transaction, table) for table in self._anywhere):
            return dict.fromkeys(self._all_ids(transaction))
        found = [unescaped(key) for table in self._by_key for key in _written(transaction, table)]
        for slot, field in self._by_field:
            for key in _written(transaction, slot.table):
                if (old := transaction.base.get(slot.table, key)) is not None:
                    found.append(_id_in(slot.read(old.value), field))
                if (new := slot.view().get(slot.table, key)) is not None:
                    found.append(_id_in(new.value, field))
        return dict.fromkeys(found)

    def _all_ids(self, transaction: Transaction) -> Iterator[str]:
        yield _UNUSED_ID
        for table in self._by_key:
            yield from map(unescaped, transaction.keys(table))
            yield from map(unescaped, _written(transaction, table))  # `keys` omits hidden keys
        for slot, field in self._by_field:
            yield from (_id_in(row, field) for row in slot.values())

    async def holds(self, one: str) -> bool:
        """Return whether the rule is true for an id. An error of the program makes it false."""
        try:
            result = await fetched(self._method, one)
            return (await result if isawaitable(result) else result) is True
        except FAILURES as error:
            if as_soma_error(error).kind not in (TYPE, REQUIRE_FAILED):
                raise
            return False


def _written(transaction: Transaction, table: TableHandle) -> Sequence[Key]:
    pending = transaction.writes.get(table)
    return () if pending is None else list(pending.data)


def _id_in(row: Value, field: str) -> str:
    """Return the id that a row belongs to. A row without the field makes the rule fail for all."""
    try:
        return text(ops.field(row, field) if field else row)
    except FAILURES:
        return _UNUSED_ID
