"""Finds the stored data on which access depends, with its defaults and its lifetime.

    policy … for n in notes { !n.draft && !bans.has(caller.user) }

depends on the field `notes:draft`, and on which rows `bans` has.
"""

from collections.abc import Iterable, Iterator

from ...flow import values as v
from ...flow.typed_values import any_request, default_text, property_text
from ...flow.values import Row, Value
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect, builtin_named
from ...frontend.declarations.foreign_keys import KEY, VALUE
from ...frontend.declarations.tenant_slots import tenant_path
from ...frontend.program import Program
from ...resolve.access.entry_names import slot_names
from .operations import STATE, is_read
from .slots import USER, slot_policies
from .table import DURABLE, PART, Input
from .writes import Write, stored_fields

_LIFETIME = ("capacity", "ephemeral", "evict", "local", "ttl")
_PATH = v.field(any_request(), "path")


class Inputs:
    """The inputs of one program by name, as its policies and guards are added."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self.by_name: dict[str, Input] = {}
        self.about_callers: set[str] = set()
        """The slots in which the caller's name is looked up, such as members and bans."""
        self.checked: set[str] = set()
        """The fields that a policy tests in a new row."""

    def add_policies(self, name: str, slot: n.Slot) -> None:
        policies = slot_policies(self._program)[id(slot)]
        for policy, conditions in policies.evaluated:
            self.add(conditions, f"the policies of `{name}`")
            if "insert" in policy.operations:
                own = (path for x, path in fields_read(conditions) if x is policies.row)
                self.checked.update(f"{name}{PART}{path}" for path in own)

    def add(self, tests: list[Value], reader: str) -> None:
        """Add all that some tests read."""
        names = slot_names(self._program)
        for row, path in fields_read(tests):
            if (name := names.get(id(row.slot))) is None:
                continue
            if _is_looked_up(row):
                self.by_name.setdefault(name, Input(_lifetime(row.slot), reader, row.slot.span))
                if any(part.digest == USER.digest for part in _parts([row.key])):
                    self.about_callers.add(name)
            # A row cannot change its tenant, and the policies decide who may add one to which.
            if path != tenant_path(row.slot):
                self._add_field(name, row.slot, path, reader)

    def add_sources(self, writes: list[Write]) -> None:
        """Add the fields that are copied to inputs, such as the role in an invitation."""
        copies = [
            (f"{write.row.name}{PART}{path}", origin.row, origin.field)
            for write in writes
            for path, value in write.fields.items()
            for origin in value.shows
            if origin.row and origin.field not in ("id", tenant_path(origin.row.slot))
            if value.operator == f".{origin.field.rpartition('.')[2]}"
        ]
        count = 0
        while count < len(self.by_name):
            count = len(self.by_name)
            for target, row, path in copies:
                if target in self.by_name:
                    self._add_field(row.name, row.slot, path, self.by_name[target].reader)

    def _add_field(self, name: str, slot: n.Slot, read: str, reader: str) -> None:
        for path, params in (*stored_fields(self._program, slot), (STATE, ())):
            if f"{read}.".startswith(f"{path}.") and f"{name}{PART}{path}" not in self.by_name:
                defaults = ", ".join(default_text(self._program, x) for x in params if x.default)
                declared = params[-1] if params else slot
                self.by_name[f"{name}{PART}{path}"] = Input(defaults, reader, declared.span)


def _is_looked_up(row: Row) -> bool:
    """Return whether a row is read from its slot, unlike the one that a policy is asked about."""
    return bool(row.value.operands)


def _lifetime(slot: n.Slot) -> str:
    limits = sorted(property_text(part) for part in slot.properties if part.name in _LIFETIME)
    return ", ".join(limits) or DURABLE


def _parts(values: Iterable[Value]) -> Iterator[Value]:
    """Yield some values and all that they are computed from, each once."""
    pending, seen = list(values), set()
    while pending:
        value = pending.pop()
        if value.digest not in seen:
            seen.add(value.digest)
            yield value
            # The requirements in a `try` count by themselves, and a response is no stored data.
            builtin = builtin_named(value.operator)
            if not (value.operator == "failure" or (builtin and builtin.effects & Effect.NETWORK)):
                pending += value.operands


def fields_read(tests: Iterable[Value]) -> Iterator[tuple[Row, str]]:
    """Yield the fields that some tests compute with. To find a row is to read its key."""
    for part in _parts(tests):
        is_field, is_found = part.operator.startswith("."), is_read(part) or part.operator == "key"
        if not (is_field or is_found or part.operator == "the row"):
            continue
        for row, path, _ in sorted(part.shows, key=lambda origin: origin.field):
            is_plain = not is_field and part.fields is None and part.item is None
            if row and (is_plain or path == VALUE or f".{path}".endswith(part.operator)):
                yield row, path
            elif row and is_found:
                yield row, KEY


def path_tests(values: Iterable[Value]) -> set[tuple[str, str]]:
    """Return how some values use `req.path`: each operator, with its literal if it has one."""
    return {
        (part.operator, next((x.literal for x in part.operands if x.literal), ""))
        for part in _parts(values)
        if any(operand.digest == _PATH.digest for operand in part.operands)
    }


def path_remark(path: str, operator: str, literal: str) -> str:
    """Return what a test of `req.path` makes of a route's path, or "" if it can never hold."""
    if not literal or operator not in ("starts_with", "=="):
        return f"is {path}"
    fixed, parameter, _ = path.partition("{")
    if fixed.startswith(literal):
        return f"starts with {literal}"
    return f"may start with {literal}" if parameter and literal.startswith(fixed) else ""
