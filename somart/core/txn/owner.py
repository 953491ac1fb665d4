"""What slots, state machines and job tables know of the cell and the app that own them."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, ClassVar, Literal, Protocol

from ..model.program_spec import InvariantInfo, ManifestSpec, Prop, ScaleSpec, TimerInfo
from ..model.query import Columns
from ..model.query_plan import PackagedPaths
from ..model.stored_types import StoredTypes, parse_type, without_constraints
from ..model.wire_form import WireForm
from ..storage.interface import Store, TableHandle
from ..storage.rows import Item, Key, TableEntry
from ..values import Value
from .stored_callers import StoredCallers
lazy from ..model.query import Clauses

Removal = Literal["deleted", "evicted"]


class SlotSpec:
    """A slot as the program declares it."""

    def __init__(
        self,
        name: str,
        type_text: str,
        props: Sequence[Prop] = (),
        shared: bool = False,
        indexes: Sequence[str] = (),
        unique: Sequence[Columns] = (),
        tuple_key: Sequence[str] = (),
        table: str = "",
        int_keys: bool = False,
        access_paths: Callable[[], PackagedPaths] = dict,
    ) -> None:
        self.name = name
        self.type_text = without_constraints(type_text)
        self.constrained = "" if type_text == self.type_text else type_text
        """The type with its constraints, if it has any."""
        self.declared = parse_type(type_text)
        self.props = tuple(props)
        self.shared = shared
        self.indexes = tuple(indexes)
        self.access_paths = access_paths
        self.unique = tuple(unique)
        self.tuple_key = tuple(tuple_key)
        self.table = table
        """The stored name, which the cell's class supplies unless the slot has a former name."""
        self.int_keys = int_keys
        self.attribute = name


class StorageSpec(Protocol):
    """The part of a `ProgramSpec` that determines how data is stored."""

    @property
    def manifest(self) -> ManifestSpec: ...

    @property
    def types(self) -> StoredTypes: ...

    @property
    def to_wire(self) -> WireForm: ...

    @property
    def callers(self) -> StoredCallers: ...

    @property
    def batched_handlers(self) -> frozenset[str]: ...


class KeyCheck(Protocol):
    """The part of `Codecs` that slots need."""

    def key(self, value: Value, slot: str, declared: str) -> Value: ...

    def of_type(self, value: Value, slot: str, declared: str) -> Value: ...

    def row_check(self, slot: Any, declared: str) -> Callable[[Value, Value], Value]: ...


class RowGuard(Protocol):
    """The policies of the slot with `table`, for the running code. Checks raise SomaError."""

    table: TableHandle
    slot: Any
    lifetime: Any

    def hides_rows(self) -> bool:
        """Return whether any row may be hidden."""

    def may_leave_page(self, equalities: Mapping[str, Value]) -> bool:
        """Return whether rows with these values may be of a tenant that the running page hides."""

    def needs_rows(self) -> bool:
        """Return whether reads of keys and counts must pass their rows to `visible` too."""

    def needs_values(self, deletes: bool = False) -> bool:
        """Return whether those rows, or with `deletes` a deleted one, must have their values."""

    def needs_every_row(self) -> bool:
        """Return whether a query must also pass the rows that the policies rule out by an index."""

    def rows_of_job(self) -> Clauses | None:
        """Return what replaces the policies' ranges in a job within a tenant, or else None."""

    def tracks_rows(self) -> bool:
        """Return whether the rows that the running code reads are recorded for its events."""

    def logs_hidden_rows(self) -> bool:
        """Return whether the log explains a row that is hidden without a fault."""

    def visible(self, rows: list[Item]) -> list[Item]:
        """Return those of some translated rows that the program may get."""

    def visible_versions(self, versions: list[Item]) -> int:
        """Return how many translated versions of a row precede the first that is hidden."""

    def selected(self, table: TableHandle, has_values: bool, rows: list[Item]) -> Sequence[Item]:
        """Return the visible ones among some stored rows, translated."""

    def stored(self, table: TableHandle, key: Key) -> TableEntry | None:
        """Return a translated row, even if it is hidden."""

    def key_of(self, value: Value) -> str | None:
        """Return the stored form of a key, or None if no row can have it."""

    def cursor(self, cursor: Any, table: TableHandle, has_values: bool) -> Any:
        """Return a `Cursor` over the visible rows of another, which it also translates."""

    def check_write(self, table: TableHandle, key: Key, stored: Value) -> None: ...

    def may_delete(self, key: Key) -> bool:
        """Check a deletion. A hidden row gives False."""

    def hides_entity(self, entity: str) -> bool: ...

    def check_transition(self, entity: str) -> None: ...

    def may_forget(self, entity: str) -> bool: ...


class TiedStates(Protocol):
    """What a slot and its machines need of `machines/row_states.py`, which explains the members."""

    table: TableHandle
    expires: bool
    machines: Sequence[Any]

    def stored_key(self, entity: str) -> str: ...

    def row(self, entity: str) -> TableEntry | None: ...

    def has_expired(self, machine: Any, entity: str) -> bool: ...

    def removal(self, entity: str) -> Removal | None: ...

    def begin(self, key: str) -> None: ...

    def end(self, keys: Iterable[Key], removal: Removal) -> None: ...

    def stored_states(self, key: str) -> dict[str, str]: ...


class ReferenceGuard(Protocol):
    """Finds the new references of a foreign key to rows that their writer may not read."""

    def on_write(self, key: str, old: TableEntry | None, stored: Value) -> None: ...

    def is_violated(self, keys: Iterable[Key]) -> bool: ...


class StorageHost(Protocol):
    """An app's store and tables. See `App` for the meaning of the members."""

    engine: Store
    node: str
    persistent: bool
    attempt_tables: dict[TableHandle, TableHandle]
    status_tables: dict[TableHandle, TableHandle]

    @property
    def spec(self) -> StorageSpec: ...

    @property
    def codecs(self) -> KeyCheck: ...


class Owner(Protocol):
    """A `Cell`, as its slots and state machines see it."""

    soma_path: ClassVar[str]
    soma_timers: ClassVar[tuple[TimerInfo, ...]]
    soma_invariants: ClassVar[dict[str, InvariantInfo]]

    @property
    def soma_scale(self) -> ScaleSpec | None: ...

    @property
    def soma_slots(self) -> Mapping[str, SlotSpec]: ...

    @property
    def app(self) -> StorageHost: ...
