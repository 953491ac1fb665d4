"""The descriptor with which a cell class declares a slot. It chooses the kind of slot to bind."""

from collections.abc import Callable, Sequence
from typing import Any, Literal, cast, overload

from ...model.program_spec import Prop
from ...model.query import Columns
from ...model.query_plan import PackagedPaths
from ..owner import Owner, SlotSpec
from .slot import Slot
lazy from .async_slot import SharedSlot
lazy from .int_slot import IntSlot
lazy from .tuple_slot import TupleSlot
lazy from .typed_key_slot import TypedKeySlot


class SlotDecl[S: ("Slot", "SharedSlot")](SlotSpec):
    """A descriptor that declares a slot. On a cell instance, it yields the bound slot."""

    @overload
    def __init__(
        self: SlotDecl[Slot],
        name: str,
        type_text: str,
        props: Sequence[Prop] = (),
        shared: Literal[False] = False,
        indexes: Sequence[str] = (),
        unique: Sequence[Columns] = (),
        tuple_key: Sequence[str] = (),
        table: str = "",
        int_keys: bool = False,
        access_paths: Callable[[], PackagedPaths] = dict,
        plans: dict[str, str] | None = None,
    ) -> None: ...

    @overload
    def __init__(
        self: SlotDecl[SharedSlot],
        name: str,
        type_text: str,
        props: Sequence[Prop] = (),
        *,
        shared: Literal[True],
        indexes: Sequence[str] = (),
        unique: Sequence[Columns] = (),
        tuple_key: Sequence[str] = (),
        table: str = "",
        int_keys: bool = False,
        access_paths: Callable[[], PackagedPaths] = dict,
        plans: dict[str, str] | None = None,
    ) -> None: ...

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)

    def bind(self, cell: Owner) -> Slot:
        """Return the slot of a cell instance, with synchronous operations."""
        if self.int_keys:
            return IntSlot(self, cell)
        if cell.app.spec.types.checks_keys(self.declared.key):
            return TypedKeySlot(self, cell)
        if not self.tuple_key:
            return Slot(self, cell)
        return TupleSlot(self, cell)

    def __set_name__(self, owner: type[Owner], attribute: str) -> None:
        self.attribute = attribute

    @overload
    def __get__(self, cell: None, owner: type[Owner]) -> SlotDecl[S]: ...

    @overload
    def __get__(self, cell: Owner, owner: type[Owner]) -> S: ...

    def __get__(self, cell: Owner | None, owner: type[Owner]) -> SlotDecl[S] | S:
        if cell is None:
            return self
        bound: Any = self.bind(cell)
        if self.shared:
            bound = SharedSlot(bound)
        cell.__dict__[self.attribute] = bound  # shadows the descriptor from now on
        return cast("S", bound)
