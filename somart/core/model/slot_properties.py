"""The properties of a slot, as the rules that the runtime enforces."""

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import Any

from .program_spec import Prop

EVICTION = ("lru", "lfu", "fifo", "random")
INDEXING = ("unique", "indexed")
"""The properties that declare an index. A rolling deploy may change them."""
JUDGED_BY_SCHEMA = ("references", "expire_existing", "public")
"""The properties whose text may differ between the nodes of a cluster."""
CHANGES, VERSION_LOG = "#changes", "#versions"
"""The suffixes of the tables with a `versioned` slot's history, in formats 2 and 1."""
LOGS = ("#log", VERSION_LOG)
"""The suffixes of the tables of a slot that are logs."""
MILLISECONDS = "ms"
"""Follows the duration of `versioned`. Any other argument is ignored, as it has always been."""


@dataclass(frozen=True, slots=True)
class SlotRules:
    """The rules enforced on one slot. Times are in milliseconds, sizes in UTF-8 bytes."""

    persistent: bool = False
    immutable: bool = False
    versioned: bool = False
    encrypted: bool = False
    ttl: int | None = None
    retain: int | None = None
    capacity: int | None = None
    evict: str | None = None
    max_key_bytes: int | None = None
    max_value_bytes: int | None = None
    max_element_bytes: int | None = None
    history_retention: int | None = None
    """For how long a `versioned` slot keeps a value after it was replaced."""
    transient: bool = False
    """Whether rows are seldom read twice, so that they get only a small part of the cache."""
    binary: bool = False
    """Whether rows are large Bytes, which are stored as they are and never all held in memory."""
    has_run_secrets: bool = False
    """Whether rows may hold the secrets of workflow runs, which operators must not see."""

    @property
    def timed(self) -> bool:
        """Whether entries need the time of their last write."""
        return self.ttl is not None or self.retain is not None

    @property
    def has_size_limits(self) -> bool:
        """Whether any size limit is set."""
        return (
            self.max_key_bytes is not None
            or self.max_value_bytes is not None
            or self.max_element_bytes is not None
        )


PLAIN = SlotRules()


def rules_of(props: Iterable[Prop]) -> SlotRules:
    """Return the rules for a slot's properties, ignoring advisory ones."""
    args = {prop.name: prop.args for prop in props}
    return SlotRules(
        persistent="ephemeral" not in args,
        immutable="immutable" in args,
        versioned="versioned" in args,
        history_retention=retention_of(args.get("versioned", ())),
        encrypted="encrypted" in args,
        ttl=_number(args.get("ttl")),
        retain=_number(args.get("retain")),
        capacity=_number(args.get("capacity")),
        evict=_policy(args.get("evict")),
        max_key_bytes=_number(args.get("max_key_bytes")),
        max_value_bytes=_number(args.get("max_value_bytes")),
        max_element_bytes=_number(args.get("max_element_bytes")),
    )


def retention_of(args: tuple[Any, ...]) -> int | None:
    """Return the duration among the arguments of `versioned`, if any."""
    return _number(args) if args[1:] == (MILLISECONDS,) else None


def history_rules(slot: SlotRules) -> SlotRules:
    """Return the rules of the table with the versions of a slot."""
    return SlotRules(slot.persistent, encrypted=slot.encrypted, transient=True)


def is_history(table: str) -> bool:
    """Return whether a table has versions, which do not count towards a transaction's limits."""
    return table.endswith(CHANGES)


def lifetime_of(props: Collection[Prop]) -> tuple[int | None, bool]:
    """Return the ms after which a slot's rows expire, and whether `expire_existing` confirms it."""
    rules = rules_of(props)
    if rules.ttl is None:
        return None, False
    lifetime = max(rules.ttl, rules.retain or 0)
    return lifetime, Prop("expire_existing", lifetime) in props


def _number(args: tuple[Any, ...] | None) -> int | None:
    if args and isinstance(args[0], int | float) and not isinstance(args[0], bool):
        return int(args[0])
    return None


def _policy(args: tuple[Any, ...] | None) -> str | None:
    if args is None:
        return None
    return args[0] if args and args[0] in EVICTION else "lru"
