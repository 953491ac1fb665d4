"""The public names of `somart`, for generated packages and Python programs."""

# Every imported name is offered.
# mypy: implicit-reexport=True
# ruff: noqa: F401

from .core import ops, std
from .core.backends.sqlite.engine import StandaloneEngine
from .core.base.data_files import read_constants
from .core.errors import (
    FAILURES,
    SomaError,
    as_soma_error,
    no_handler,
    require_failed,
    stack_overflow,
    type_error,
    undefined_function,
    undefined_variable,
    wrong_arity,
)
from .core.executor.app import App, current_app
from .core.model.calendar_schedule import Calendar
from .core.model.migration_spec import BackfillSlotSpec, ConversionSpec, DropSpec, MigrationSpec
from .core.model.policy_spec import AudienceSpec, PolicySpec
from .core.model.program_spec import (
    Exposure,
    HandlerInfo,
    InvariantInfo,
    ManifestSpec,
    Prop,
    ScaleSpec,
    ServeSpec,
    SettingSpec,
    SourceMap,
    StorageFacts,
    TestProperty,
    TimerInfo,
    TransitionSpec,
)
from .core.model.rule_spec import PeriodSpec, RulePart, RuleRead, RuleSpec
from .core.model.workflow_spec import StepSpec, WorkflowSpec
from .core.ops import fail, failed, succeeded
from .core.txn import preempt
from .core.txn.cell import (
    Cell,
    after,
    every,
    handler,
    invariant,
    test_block,
    test_property,
)
from .core.txn.machines.entity_state_machine import Machine, MachineDecl
from .core.txn.prefetch import read_ahead
from .core.txn.program import DeferredCells, ProgramSpec
from .core.txn.slots.async_slot import SharedSlot
from .core.txn.slots.slot import Slot
from .core.txn.slots.slot_decl import SlotDecl
from .core.txn.slots.slot_rows import SlotRows
from .core.txn.transaction import Mark
from .core.values import Lambda, Value, Variant
lazy from .core.executor.python.handler_call import call_python
