"""The properties that a slot may have, and which others each contradicts, implies and requires."""

from collections.abc import Sequence

from somart.core.base.lazy_dataclass import Frozen

from ...frontend.declarations.foreign_keys import REFERENCES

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
    PropertyInfo("max_key_bytes"),
    PropertyInfo("max_value_bytes"),
    PropertyInfo("max_element_bytes"),
    PropertyInfo("max_instances"),
    PropertyInfo(PUBLIC),
    PropertyInfo("private"),
    PropertyInfo(INDEXED, parameterised=True),
    PropertyInfo(UNIQUE, parameterised=True),
    PropertyInfo(REFERENCES, parameterised=True),
    PropertyInfo("expire_existing", parameterised=True),
    PropertyInfo(REFERENCE),
)
PROPERTIES = {info.name: info for info in BUILT_IN}
"""An implied `persistent` has no effect, but is part of the digests that nodes compare."""


def excludes(a: str, b: str) -> bool:
    """Return whether two properties conflict, explicitly or through a mutex group."""
    first, second = PROPERTIES.get(a), PROPERTIES.get(b)
    if a == b or first is None or second is None:
        return False
    is_one_group = first.group is not None and first.group == second.group
    return is_one_group or b in first.contradicts or a in second.contradicts


def implied_properties(written: Sequence[str]) -> tuple[str, ...]:
    """Return the properties that the declared ones imply, transitively, and are not declared.

    An implied property that contradicts a declared one is omitted; `check` reports it as an error.
    """
    added: list[str] = []
    queue = list(written)
    while queue:
        info = PROPERTIES.get(queue.pop(0))
        if not info:
            continue
        for name in info.implies:
            known = name in written or name in added
            if not known and not any(excludes(name, other) for other in written):
                added.append(name)
                queue.append(name)
    return tuple(added)
