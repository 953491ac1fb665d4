"""Evaluates what a proof assumes about stored data: the types in rows, and inferred lemmas.

`somac/verify/prover/invariants/stored_facts.py` describes them. A lemma is a formula of the
prover, as nested lists.
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from ..base import limits
from ..storage.interface import KeyRange
from ..storage.rows import Key, TableEntry
from ..txn.host import Host
from ..txn.outbox.job_outbox import decode_job
from ..txn.program import ProgramSpec
from ..txn.transaction import CURRENT, fetched
from ..values import Value, Variant
from ..values.file_references import described_text
from ..values.slot_keys import escaped, unescaped
from .condition import UNUSED_ID, Sources
from .constraint import Check, Source, Undecidable
from .formulas import (
    FUNCTIONS,
    MISSING,
    Formula,
    FormulaEvaluator,
    components_of,
    parts_of,
    type_name,
    values_at,
)
from .proofs import certified_rules


def certified_assumptions(spec: ProgramSpec) -> dict[str, Any]:
    """Return the assumptions of the proofs in a package's certificate, by the rule's name."""
    rules = certified_rules(spec)
    return {one["demand"]: json.loads(one["facts"]) for one in rules if "facts" in one}


def checks_of(app: Host, sources: Sources, assumed: Mapping[str, Any]) -> list[Check]:
    """Return the checks of one proof's assumptions."""
    tables = {name: _Table(app, sources, *one) for name, one in assumed["tables"].items()}
    found: list[Check] = [_RowTypes(tables[name], one) for name, one in assumed["types"].items()]
    return found + [_Lemma(tables, *one) for one in assumed["lemmas"]]


class _Table:
    """A table of the prover: a slot, log or machine, or the jobs of a handler."""

    def __init__(self, app: Host, sources: Sources, kind: str, name: str, details: Any) -> None:
        self.kind, self._app, self._name, self._details = kind, app, name, details
        self.sources: list[Source] = []
        if kind in ("slot", "log", "machine"):
            self.sources = [sources[name][kind == "log"]]
        elif kind in ("jobs", "pending"):
            self.sources = [Source("jobs", table) for table in app.outboxes.values()]

    def row(self, source: Source, entry: TableEntry) -> Value:
        """Return an entry as the prover sees it, or `MISSING` if it is another handler's job."""
        if self.kind == "machine":
            return self._details.get(entry.value, entry.value)
        if source.slot is not None:
            return source.value(entry)
        job = decode_job(entry.value)
        if self._app.own_queue(job.queue) != self._name:
            return MISSING
        job = self._app.job_conversions.current("", job)
        return dict(zip(self._details, job.args, strict=False))

    def key(self, stored: Key, row: Value) -> str:
        if self.kind == "pending":  # it counts the jobs by their first argument
            return described_text(next(iter(row.values()), ""))
        return unescaped(str(stored))

    def has_valid_key(self, stored: Key) -> bool:
        types, key = self._details if self.kind == "slot" else None, str(stored)
        if types == "Int":
            return re.fullmatch(r"0|-?[1-9][0-9]*", key) is not None
        return not types or components_of(key, types) is not None

    def rows(self) -> Iterator[tuple[str, Value]]:
        """Yield all rows, if there are few enough to read them for each id."""
        for source in self.sources:
            page = CURRENT.get().scan(source.table, KeyRange(limit=limits.LEMMA_ROWS + 1))
            if len(page) > limits.LEMMA_ROWS:
                raise Undecidable(f"a total over '{source.name}' is too large to check")
            rows = ((key, self.row(source, entry)) for key, entry in page)
            yield from ((self.key(key, row), row) for key, row in rows if row is not MISSING)

    def get(self, key: str) -> Value:
        if self.kind == "ids":
            return None if self._is_issued(key) else MISSING
        if self.kind == "pending":
            return sum(stored_key == key for stored_key, _ in self.rows()) or MISSING
        if not self.sources:
            raise Undecidable("the number of transitions is not stored")
        for source in self.sources:
            is_numbered = source.table.log and not getattr(source.table, "textual", False)
            stored = FUNCTIONS["key_number"](key) if is_numbered else escaped(key)
            if entry := CURRENT.get().get(source.table, max(stored, 0) if is_numbered else stored):
                return self.row(source, entry)
        return MISSING

    def _is_issued(self, key: str) -> bool:
        """Return whether `next_id` will not return a number."""
        if not re.fullmatch(r"[1-9][0-9]{0,18}", key):
            return True
        table = self._app.counters[self._name]
        if table.remote or self._app.cells[self._name].soma_scale is not None:
            return True  # nodes hold blocks of ids, and `set` keeps a fresh one from overwriting
        entry = CURRENT.get().get(table, "next_id")
        return entry is not None and int(key) <= entry.value


class _RowTypes(Check):
    """The values at some paths in each row have only the types that the handlers write there."""

    def __init__(self, table: _Table, paths: Sequence[tuple[list[str], list[str]]]) -> None:
        self.sources, self._table, self._paths = table.sources, table, paths

    async def problem(self, source: Source, key: Key, entry: TableEntry) -> str:
        if not self._table.has_valid_key(key):
            return f"assumes that the keys of {source.name} have their declared type"
        row = await fetched(self._table.row, source, entry)
        if row is not MISSING:
            for path, types in self._paths:
                for stored_type in map(type_name, values_at(row, path)):
                    if stored_type not in types and ("Other" not in types or stored_type == "Unit"):
                        return f"assumes no {stored_type} in {source.name}[…]{''.join(path)}"
        return ""


class _Lemma(Check):
    """A formula that holds for each `_id`. Only keys and stored values can make it false."""

    def __init__(self, tables: Mapping[str, _Table], words: str, formula: Formula) -> None:
        self._tables, self._formula, self._problem = tables, formula, f"assumes `{words}`"
        undecidable = f"it {self._problem}, which cannot be checked"
        self._value = FormulaEvaluator(tables, undecidable).value
        has_id = ["variable", "_id"] in parts_of(formula)
        self._columns = [part for part in parts_of(formula) if part[0] == "column" and has_id]
        self.sources = list({x: None for part in self._columns for x in tables[part[1]].sources})

    async def problem(self, source: Source, key: Key, entry: TableEntry) -> str:
        ids = []
        for _, name, path, *_ in self._columns:
            table = self._tables[name]
            row = await fetched(table.row, source, entry) if source in table.sources else MISSING
            if row is not MISSING:
                values = (x for x in values_at(row, path) if type(x) in (str, int, Variant))
                ids += [table.key(key, row), *map(described_text, values)]
        for one in dict.fromkeys(ids):
            if not await fetched(self._value, self._formula, {"_id": one}):
                return self._problem
        return ""

    async def overall_problem(self) -> str:
        holds = await fetched(self._value, self._formula, {"_id": UNUSED_ID})
        return "" if holds else self._problem
