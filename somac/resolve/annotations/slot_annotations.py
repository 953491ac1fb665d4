"""What the annotations of a slot mean, resolved once for all passes of the compiler.

`[immutable, capacity(100)]` resolves to a record with `immutable`, `capacity=100` and, because
`immutable` implies it, `consistent`.
"""

from somart.core.base.lazy_dataclass import Frozen

from ...frontend import nodes as n
from ...frontend.program import Program, tracked
from .slot_properties import PUBLIC, REFERENCE, UNIQUE, implied_properties

_NEVER_REJECT = frozenset(
    {"persistent", "ephemeral", "consistent", "local", PUBLIC, "private", "encrypted", "ttl"}
    | {"versioned", "index", "references", UNIQUE}
)
"""The annotations that reject no write, or whose check the prover models."""
_READ_OLD_ROW = frozenset({"ttl", "retain", "immutable", "versioned", "capacity", UNIQUE})


class SlotAnnotations(Frozen):
    """The annotations of a slot. A number is None unless it is written as an Int."""

    names: tuple[str, ...]
    """The written annotations in their order, and then the `implied` ones."""
    implied: tuple[str, ...]
    ephemeral: bool
    local: bool
    consistent: bool
    immutable: bool
    versioned: bool
    encrypted: bool
    public: bool
    reference: bool
    expires: bool
    retains: bool
    evicts: bool
    has_capacity: bool
    capacity: int | None

    @property
    def persistent(self) -> bool:
        """Whether its rows survive a restart. The word `persistent` only states the default."""
        return not self.ephemeral

    @property
    def is_per_process(self) -> bool:
        """Whether each node has its own rows, even in a cluster or on PostgreSQL."""
        return self.ephemeral or self.local

    @property
    def is_encrypted_on_disk(self) -> bool:
        """Whether its rows are stored encrypted, so that it cannot have an index on disk."""
        return self.encrypted and not self.ephemeral

    @property
    def is_timed(self) -> bool:
        """Whether the time of a row's last write matters."""
        return self.expires or self.retains

    @property
    def removing_rows(self) -> tuple[str, ...]:
        """The annotations that remove rows although no handler deletes them."""
        return tuple(name for name in ("evict", "ttl") if name in self.names)

    @property
    def may_reject_write(self) -> bool:
        """Whether a write may fail in a way that the prover does not model."""
        return not _NEVER_REJECT.issuperset(self.names)

    @property
    def write_reads_old_row(self) -> bool:
        """Whether a write must first read the row that it replaces."""
        return any(name in _READ_OLD_ROW or name.startswith("max_") for name in self.names)


@tracked
def slot_annotations(program: Program, slot: n.Slot) -> SlotAnnotations:
    """Return the annotations that hold at run time: the written ones and all that they imply."""
    return _record(slot.properties, implied_properties([prop.name for prop in slot.properties]))


def written_annotations(slot: n.Slot | n.Drop | n.Workflow) -> SlotAnnotations:
    """Return only the annotations that the source states, without their implications.

    This is for promises about the source, and for decisions of released versions that stored data
    depends on.
    """
    return _record(slot.properties, ())


def _record(properties: tuple[n.Property, ...], implied: tuple[str, ...]) -> SlotAnnotations:
    names = (*(prop.name for prop in properties), *implied)
    return SlotAnnotations(
        names,
        implied,
        ephemeral="ephemeral" in names,
        local="local" in names,
        consistent="consistent" in names,
        immutable="immutable" in names,
        versioned="versioned" in names,
        encrypted="encrypted" in names,
        public=PUBLIC in names,
        reference=REFERENCE in names,
        expires="ttl" in names,
        retains="retain" in names,
        evicts="evict" in names,
        has_capacity="capacity" in names,
        capacity=int_argument(properties, "capacity"),
    )


def int_argument(properties: tuple[n.Property, ...], name: str) -> int | None:
    """Return the Int of an annotation. If it is repeated, the last one counts, as at run time."""
    match {prop.name: prop.args for prop in properties}.get(name):
        case (n.Int(value), *_):
            return value
    return None


NO_ANNOTATIONS = _record((), ())
