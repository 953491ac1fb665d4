"""Name mangling: maps Soma identifiers to Python identifiers.

A name that Python or the runtime reserves gets a trailing `_`, which `core.errors` strips again
when it reports an undefined variable. Other names are unchanged.
"""

import builtins
import keyword
import re
from collections.abc import Iterable

# Module-level names in generated code, apart from cell classes.
RUNTIME_NAMES = frozenset(
    [
        "App",
        "Arrow",  # no longer imported, but a cell or type of this name is offered as `Arrow_`
        "AudienceSpec",
        "BaseApp",
        "Cell",
        "FAILURES",
        "Lambda",
        "MachineDecl",
        "ManifestSpec",
        "Path",
        "ProgramSpec",
        "Prop",
        "ScaleSpec",
        "MigrationSpec",
        "ConversionSpec",
        "PolicySpec",
        "PeriodSpec",
        "RulePart",
        "RuleRead",
        "RuleSpec",
        "DeferredCells",
        "DropSpec",
        "BackfillSlotSpec",
        "StepSpec",
        "WorkflowSpec",
        "ServeSpec",
        "SlotDecl",
        "SlotRows",
        "SomaError",
        "SourceMap",
        "StorageFacts",
        "TransitionSpec",
        "Value",
        "Variant",
        "after",
        "annotations",
        "app",
        "enforced_rules",
        "every",
        "fail",
        "failed",
        "handler",
        "invariant",
        "lru_cache",
        "no_handler",
        "ops",
        "preempt",
        "program",
        "read_ahead",
        "require_failed",
        "self",
        "soma_items",
        "soma_keys",
        "soma_rows",
        "std",
        "succeeded",
        "test_block",
        "test_property",
        "type_error",
        "undefined_function",
        "undefined_variable",
        "wrong_arity",
        "PROGRAM",
        "_PLANS",
        "json",
        "os",
        "types",
    ]
)

# Attributes of `somart.Cell` that handlers, slots and state machines must not shadow, plus a few
# generic names reserved for it.
CELL_ATTRIBUTES = frozenset(
    [
        "app",
        "call",
        "delegate",
        "delegate_async",
        "emit",
        "emit_async",
        "get_status",
        "get_status_async",
        "name",
        "next_id",
        "next_id_async",
        "publish",
        "rollback",
        "savepoint",
        "slots",
        "machines",
        "handlers",
        "timers",
        "invariants",
        "soma_children",
        "soma_handlers",
        "soma_kind",
        "soma_machines",
        "soma_name",
        "soma_path",
        "soma_scale",
        "soma_shareable",
        "soma_local",
        "soma_slots",
        "soma_timers",
        "soma_invariants",
        "soma_rules",
        "soma_tests",
        "transition",
        "transition_async",
        "valid_transitions",
        "valid_transitions_async",
    ]
)

# Names that a generated package exports (`from app import …`), and its fixed modules.
PACKAGE_NAMES = frozenset({"asgi", "client", "open_app", "program", "somart", "testing", "types"})

_PYTHON = frozenset(dir(builtins)) | frozenset(keyword.kwlist) | frozenset(keyword.softkwlist)
_LOCALS = frozenset({"_", "soma_items", "soma_keys", "soma_rows"})
_LOOK_ALIKES = frozenset({"l", "I", "O"})  # pycodestyle E741
# Annotations in a class body use these, so attributes must not shadow them.
_ANNOTATIONS = frozenset({"bool", "dict", "float", "int", "list", "str", "tuple"})
_OUR_METHODS = re.compile(
    r"_\w+_(checked|\d+)|_each_\w{16}"
)  # generated methods; see cell_classes.py


def is_global(name: str) -> bool:
    """Return whether a Python name means the same in all methods of a generated class."""
    return (name in _PYTHON or name in RUNTIME_NAMES) and name not in _LOCALS


def python_name(name: str) -> str:
    """Return the Python name of a Soma variable."""
    if name == "_":
        return "_"
    name = name.replace(", ", "_").replace(
        " ", "_"
    )  # only compiler-generated names contain a space
    if name.startswith("__"):  # Python would mangle it inside a class
        return f"d{name}_"
    taken = name in _PYTHON or name in RUNTIME_NAMES or name in _LOOK_ALIKES
    return f"{name}_" if taken or name.endswith("_") else name


def attribute_name(name: str) -> str:
    """Return the attribute name of a handler, slot or state machine on its cell's class."""
    if name.startswith("__"):
        return f"d{name}_"
    taken = name in keyword.kwlist or name in CELL_ATTRIBUTES or name.endswith("_")
    taken = taken or name.startswith(("soma_", "_soma_"))  # prefixes reserved for the runtime
    taken = taken or name in RUNTIME_NAMES or name in _ANNOTATIONS or name in _LOOK_ALIKES
    taken = taken or _OUR_METHODS.fullmatch(name) is not None
    return f"{name}_" if taken else name


def class_name(path: Iterable[str]) -> str:
    """Return the class name of a cell. An interior cell's is prefixed with its parent's name."""
    name = "_".join(path).lstrip("_") or "Cell"
    name = name if name[0].isupper() else name[0].upper() + name[1:]
    taken = name in _PYTHON or name in RUNTIME_NAMES or name in _LOOK_ALIKES
    return f"{name}_" if taken or name.endswith("_") else name


def snake_case(name: str) -> str:
    """Return `http_server` for `HTTPServer`."""
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", name).lower()


def module_name(name: str) -> str:
    """Return the module name for a class, in snake case and without `.py`."""
    snake = snake_case(name).strip("_") or "cell"
    taken = snake in PACKAGE_NAMES or keyword.iskeyword(snake)
    return f"{snake}_cell" if taken else snake


class NameAllocator:
    """Allocates names that are unique within one Python scope."""

    def __init__(self, taken: Iterable[str] = ()) -> None:
        self.taken = set(taken)

    def fresh(self, wanted: str) -> str:
        """Allocate `wanted`, or the first free name among `wanted_2`, `wanted_3` and so on."""
        name, number = wanted, 1
        while name in self.taken:
            number += 1
            name = f"{wanted.rstrip('_')}_{number}"
        self.taken.add(name)
        return name
