"""Writes the plans of a module as data, which `somart/core/model/plan_file.py` decodes.

    Step("sort", (".id:Int desc",))     →     {"name": "sort", "columns": [".id:Int desc"]}

Each public method adds an entry, and returns the Python expression that reads it.
"""

import json
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

from somart.core.model import query as q
from somart.core.model.index_spec import parse_index, step_text
from somart.core.model.query_plan import AccessPaths, Index
from somart.core.model.read_plan import COMPARE, QUERY, Terms
from somart.core.model.row_expression import tree_of

from ..naming.name_mangling import NameAllocator
from ..python.literals import string

PLANS = "_PLANS"
"""The global of a generated module that holds its `PlanFile`."""


class PlanFileWriter:
    """The slot layouts, query plans and read plans of one module."""

    def __init__(self) -> None:
        self._sections: defaultdict[str, dict[str, Any]] = defaultdict(dict)
        self._namers: defaultdict[str, NameAllocator] = defaultdict(NameAllocator)
        self._shapes: dict[q.Shape, str] = {}
        self._columns: dict[str, str] = {}

    def text(self) -> str:
        """Return the file, or "" if it would have no entry."""
        return json.dumps(self._sections) if self._sections else ""

    def layout(
        self,
        slot: str,
        keywords: Mapping[str, object],
        indexes: Sequence[Index],
        plans: Mapping[q.Shape, AccessPaths],
    ) -> str:
        """Add what the compiler derived for a slot. Return "" if that is nothing."""
        fields = {
            **keywords,
            "indexes": list(map(self._record, indexes)),
            "plans": [self._record(shape) | self._record(plans[shape], indexes) for shape in plans],
        }
        given = {name: value for name, value in fields.items() if value}
        return f"{PLANS}.layout({string(self._add('slots', slot, given))})" if given else ""

    def read_plan(self, handler: str, terms: Terms) -> str:
        """Add the read plan of a handler. The `id` of a term is what `inputs` refer to."""
        records = []
        for position, term in enumerate(terms):
            record: dict[str, object] = {"id": position, "op": term.op}
            if term.op in (COMPARE, QUERY):
                record["detail"] = self._record(term.detail)
            elif term.detail is not None:
                record["detail"] = term.detail
            if term.inputs:
                record["inputs"] = term.inputs
            records.append(record)
        return f"{PLANS}.read_plan({string(self._add('read_plans', handler, records))})"

    def shape(self, shape: q.Shape) -> str:
        """Add the shape of a direct query, under a name such as `count by org`."""
        if shape not in self._shapes:
            columns = (self._named(x.column) for clause in shape.clauses for x in clause)
            fields = dict.fromkeys(column.rpartition(":")[0].lstrip(".|") for column in columns)
            name = " by ".join(filter(None, (shape.steps[-1].name, ", ".join(fields))))
            self._shapes[shape] = self._add("shapes", name, self._record(shape))
        return f"{PLANS}.shape({string(self._shapes[shape])})"

    def column(self, column: str) -> str:
        """Add the expression of a computed column. Any other string is just a literal."""
        if not q.is_computed(column):
            return string(column)
        return f"{PLANS}.column({string(self._named(column))})"

    def _add(self, section: str, wanted_name: str, entry: object) -> str:
        name = self._namers[section].fresh(wanted_name)
        self._sections[section][name] = entry
        return name

    def _named(self, column: str) -> str:
        """Return a column with a name, such as `$search_words`, in place of its expression."""
        if not q.is_computed(column):
            return column
        if column not in self._columns:
            step = parse_index(column).columns[0].steps[0]
            tree = kind, *arguments = tree_of(step)
            word = arguments[0] if kind == "call" else kind
            name = self._add("expressions", f"${word if word.isidentifier() else 'value'}", tree)
            self._columns[column] = name + column.removeprefix(step_text(step))
        return self._columns[column]

    def _record(self, record: Any, indexes: Sequence[Index] = ()) -> dict[str, object]:
        """Return the fields of a named tuple that differ from their defaults."""
        defaults = record._field_defaults
        return {
            name: self._plain(value, indexes)
            for name, value in zip(record._fields, record, strict=True)
            if name not in defaults or value != defaults[name]
        }

    def _plain(self, value: object, indexes: Sequence[Index]) -> object:
        if type(value) is str:
            return self._named(value)
        if type(value) is tuple:
            return [self._plain(item, indexes) for item in value]
        if type(value) is Index:
            return indexes.index(value)
        return self._record(value, indexes) if isinstance(value, tuple) else value
