"""The properties that a slot may have, and which others each contradicts, implies and requires."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import field

from somart.core.base.lazy_dataclass import Frozen

from ...frontend.declarations.foreign_keys import REFERENCES
from ...frontend.program import Program, per_program

PUBLIC, UNIQUE, INDEXED = "public", "unique", "indexed"
REFERENCE = "reference"
"""The property of a slot that every database of a sharded deployment holds whole."""


class PropertyInfo(Frozen):
    """A slot property and those it contradicts, implies and requires. `group` is a mutex group."""

    name: str
    group: str | None = None
    contradicts: tuple[str, ...] = ()
    implies: tuple[str, ...] = ()
    requires: tuple[str, ...] = ()
    parameterised: bool = False


DURABILITY, CONSISTENCY, MUTABILITY = "durability", "consistency", "mutability"

BUILT_IN: tuple[PropertyInfo, ...] = (
    PropertyInfo("persistent", DURABILITY, ("ephemeral",)),
    PropertyInfo("ephemeral", DURABILITY, ("persistent", "retain")),
    PropertyInfo("consistent", CONSISTENCY, ("eventual", "local")),
    PropertyInfo("eventual", CONSISTENCY, ("consistent", "local")),
    PropertyInfo("local", CONSISTENCY, ("consistent", "eventual")),
    PropertyInfo("immutable", MUTABILITY, ("evict", "versioned"), ("consistent",)),
    PropertyInfo("versioned", MUTABILITY, ("immutable",)),
    PropertyInfo("ttl", parameterised=True),
    PropertyInfo("retain", None, ("ephemeral",), ("persistent",), parameterised=True),
    PropertyInfo("capacity", parameterised=True),
    PropertyInfo("evict", None, ("immutable",), (), ("capacity",), parameterised=True),
    PropertyInfo("replicated", None, (), ("persistent",), parameterised=True),
    PropertyInfo("encrypted"),
    PropertyInfo("sampled"),
    PropertyInfo("max_key_bytes"),
    PropertyInfo("max_value_bytes"),
    PropertyInfo("max_element_bytes"),
    PropertyInfo("max_instances"),
)
"""An implied `persistent` has no effect, but is part of the digests that nodes compare."""


ADDED: tuple[PropertyInfo, ...] = (
    PropertyInfo(PUBLIC),
    PropertyInfo("private"),
    PropertyInfo(INDEXED, parameterised=True),
    PropertyInfo(UNIQUE, parameterised=True),
    PropertyInfo(REFERENCES, parameterised=True),
    PropertyInfo("expire_existing", parameterised=True),
    PropertyInfo(REFERENCE),
)
"""Properties added after the first release, whose names existing programs may already use.

A word that resembles one is not the error E105, and they are not listed as registered properties.
"""


class PropertyTable(Frozen):
    """All properties that a program may use, by name."""

    by_name: dict[str, PropertyInfo] = field(default_factory=dict)

    def excludes(self, a: str, b: str) -> bool:
        """Return whether two properties conflict, explicitly or through a mutex group."""
        if a == b:
            return False
        first, second = self.by_name.get(a), self.by_name.get(b)
        if (first and b in first.contradicts) or (second and a in second.contradicts):
            return True
        return bool(first and second and first.group and first.group == second.group)


@per_program
def property_table(program: Program) -> PropertyTable:
    """Return the built-in properties, extended or overridden by each `cell property`."""
    table = {info.name: info for info in (*BUILT_IN, *ADDED)}
    return PropertyTable(table)


def implied_properties(written: Sequence[str], table: PropertyTable) -> tuple[str, ...]:
    """Return the properties that the declared ones imply, transitively, and are not declared.

    An implied property that contradicts a declared one is omitted; `check` reports it as an error.
    """
    added: list[str] = []
    queue = list(written)
    while queue:
        info = table.by_name.get(queue.pop(0))
        if not info:
            continue
        for name in info.implies:
            known = name in written or name in added
            if not known and not any(table.excludes(name, other) for other in written):
                added.append(name)
                queue.append(name)
    return tuple(added)
