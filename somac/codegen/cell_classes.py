"""The class of a cell: declarations as data, a method per handler (docs/architecture.md)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import count

from somart.values.string_format import float_text

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.printer import expr_text, params_text, type_text
from ..frontend.program import handlers_of, sections
from ..resolve.access_control import access_of
from ..resolve.index_queries import analyze_queries
from ..resolve.jobs import is_outside
from ..resolve.scale_settings import scale_of
from .calls import specialized_method
from .code_writer import CodeWriter
from .literals import data, docstring, string, tuple_of
from .lowering import RETURN, ModuleContext, into
from .name_mangling import NameAllocator
from .parameters import declared_text
from .routines import Routine
from .statements import RoutineLowering
from .type_inference import PYTHON_TYPES, SpecializedTypes, TypeInference, specialized_types
from .unused_variables import mark_unused


class CellWriter:
    """Writes one class; interior cells are classes before it."""

    def __init__(self, module: ModuleContext, writer: CodeWriter, cell: n.Cell) -> None:
        self.module = module
        self.out = writer
        self.cell = cell
        self.names = module.routines.names.of(cell)

    def write(self) -> None:
        """The class statement with all that is in it."""
        self._use("Cell")
        self.out.span = self.cell.span
        with self.out.suite(f"class {self.names.class_name}(Cell):"):
            self.out.add(
                docstring(f"cell {'.'.join(self.names.path)} — {format_location(self.cell)}")
            )
            self.out.blank()
            self._metadata()
            self._slots()
            self._machines()
            self._invariants()
            for name, handler in handlers_of(self.cell).items():
                self._handler(name, handler)
            self._timers()
            self._guards()
            self._checks()

    def _use(self, name: str) -> str:
        self.module.imports.add(name)
        return name

    # --- declarations ---

    def _metadata(self) -> None:
        cell = self.cell
        self.out.add(f"soma_name = {string(cell.name)}")
        if len(self.names.path) > 1:
            self.out.add(f"soma_path = {string('.'.join(self.names.path))}")
        if cell.kind != "cell":
            self.out.add(f"soma_kind = {string(cell.kind)}")
        children = [c for i in sections(cell, n.Interior) for c in i.cells]
        if children:
            listed = [self.module.routines.names.of(c).class_name for c in children]
            self.out.add(f"soma_children = {tuple_of(listed)}")
        awaits = [
            string(d.name)
            for face in sections(cell, n.Face)
            for d in face.declarations
            if isinstance(d, n.Signature) and d.kind == "await"
        ]
        if awaits:
            self.out.add(f"soma_awaits = {tuple_of(awaits)}")
        if any(isinstance(node, n.Later) for node in walk(cell, _in_cell)):
            self.out.add("soma_stores = True")
        self._scale()
        self._runtime()
        with self.out.suite("if TYPE_CHECKING:"):
            self._use("App")
            self.out.add("app: App")
        self.out.blank()

    def _scale(self) -> None:
        scale = scale_of(self.cell)
        if scale is None:
            return
        texts = ("shard", "consistency", "memory", "disk")
        listed = [f"{k}={string(str(v)) if k in texts else v}" for k, v in scale.items()]
        self.out.add(f"soma_scale = {self._use('ScaleSpec')}({', '.join(listed)})")

    def _runtime(self) -> None:
        found = sections(self.cell, n.Runtime)
        bare = any(not section.cells for section in sections(self.cell, n.Interior))
        if not found and not bare:  # an interior without cells makes `run` show the state, too
            return
        entries = [text for s in found for e in s.entries if (text := self._runtime_entry(e))]
        self.out.add(f"soma_runtime = {tuple_of(entries) if entries else '()'}")

    def _runtime_entry(self, entry: n.Node) -> str | None:
        if isinstance(entry, n.Emit):
            args = [data(a) for a in entry.args]
            listed = f", {tuple_of(args)}" if args else ""
            return f"{self._use('RuntimeEmit')}({string(entry.name)}{listed})"
        if isinstance(entry, n.Connect):
            listed = ", ".join(string(t) for t in (entry.cell, entry.signal, entry.target))
            return f"{self._use('RuntimeConnect')}({listed})"
        if isinstance(entry, n.Start):
            return f"{self._use('RuntimeStart')}({string(entry.cell)})"
        return None

    def _slots(self) -> None:
        for memory in sections(self.cell, n.Memory):
            for slot in memory.slots:
                self.out.span = slot.span
                if self.cell_slot(slot):
                    self._slot(slot)

    def cell_slot(self, slot: n.Slot) -> bool:
        """Of slots that share a name the last declaration counts."""
        same = [s for m in sections(self.cell, n.Memory) for s in m.slots if s.name == slot.name]
        return same[-1] is slot

    def _slot(self, slot: n.Slot) -> None:
        parts = [string(slot.name), string(type_text(slot.type))]
        props = [self._prop(p) for p in slot.properties]
        props += [f"{self._use('Prop')}({string(p)})" for p in self.module.routines.implied(slot)]
        if props:
            parts.append(tuple_of(props))
        if self.module.routines.shares(self.cell, slot):
            parts.append("shared=True")
        if indexes := analyze_queries(self.module.routines.program).indexes(slot):
            listed = [tuple_of([string(column) for column in columns]) for columns in indexes]
            parts.append(f"indexes={tuple_of(listed)}")
        name = self.names.slots[slot.name]
        self.out.add(f"{name} = {self._use('SlotDecl')}({', '.join(parts)})")

    def _prop(self, prop: n.Property) -> str:
        listed = ", ".join([string(prop.name), *(data(a) for a in prop.args)])
        return f"{self._use('Prop')}({listed})"

    def _machines(self) -> None:
        number = 0
        written: set[str] = set()
        for machine in sections(self.cell, n.Machine):
            self.out.span = machine.span
            arrows = []
            for arrow in machine.transitions:
                parts = [string(arrow.source), string(arrow.target)]
                number += 1
                if arrow.guard is not None:
                    parts.append(f'guard="_guard_{number}"')
                if arrow.effect is not None:
                    parts.append(f'effect="_effect_{number}"')
                arrows.append(f"{self._use('Arrow')}({', '.join(parts)})")
            if machine.name in written:
                continue
            written.add(machine.name)
            parts = [string(machine.name), string(machine.initial), tuple_of(arrows)]
            if machine.properties:
                parts.append(f"props={tuple_of([self._prop(p) for p in machine.properties])}")
            if sections(self.cell, n.Scale):
                parts.append("shared=True")
            name = self.names.machines[machine.name]
            self.out.add(f"{name} = {self._use('MachineDecl')}({', '.join(parts)})")

    # --- methods ---

    def _method(
        self, name: str, params: Sequence[str], routine: Routine, note: str, result: str = "Value"
    ) -> None:
        """One method; `params` are annotated already."""
        self._use("Value")
        head = "async def" if routine.is_async else "def"
        listed = ", ".join(["self", *params])
        with self.out.suite(f"{head} {name}({listed}) -> {result}:"):
            if note:
                self.out.add(docstring(note))
            self._body(routine)

    def _body(self, routine: Routine, kinds: TypeInference | None = None) -> None:
        module = self.module
        if kinds is not None:
            module = replace(module, kinds=kinds)
        start = len(self.out.lines)
        lowering = RoutineLowering(module, routine, self.out)
        lowering.begin()
        if isinstance(routine.body, n.Block):
            lowering.block(routine.body.statements, RETURN)
        else:
            self.out.span = routine.body.span
            lowering.deliver_expr(routine.body, RETURN)
        mark_unused(self.out.lines, start, routine)

    def _decorate(self, text: str, span: n.Node) -> None:
        self.out.blank()
        self.out.span = span.span
        self.out.add(text)

    def _handler(self, name: str, handler: n.Handler) -> None:
        routine = self.module.routines.of(handler.body)
        record = ["record=True"] if "record" in handler.annotations else []
        memory = ["memory_only=True"] if routine.is_async and not routine.outside else []
        steps = ["steps=True"] if routine.in_steps else []
        changes = [] if record or routine.changes else ["changes=False"]
        stored = ["outside=True"] if is_outside(routine.source) else []
        stored += ["inner=True"] if id(handler.body) in self.module.routines.inner else []
        params = (string(declared_text(param)) for param in handler.params)
        told = [*self._response_options(routine), *self._access_options(handler)]
        listed = ", ".join(
            [string(name), *params, *told, *record, *memory, *steps, *changes, *stored]
        )
        self._decorate(f"@{self._use('handler')}({listed})", handler)
        note = f"on {name}({params_text(handler.params)}) — {format_location(handler)}"
        method = self.names.handlers[name]
        if routine.native:
            from .native_handlers import NativeLowering  # few programs need its passes

            NativeLowering(self.module, routine, self.out, method).write(note)
            return
        special = specialized_types(self.module.kinds, routine)
        if special is None:
            self._method(method, self.module.parameters.of(routine), routine, note)
        else:
            self._specialized_handler(method, routine, note, special)

    def _response_options(self, routine: Routine) -> list[str]:
        """What callers from outside are told of the answer."""
        answers = self.module.answers
        value, made = answers.value(routine), answers.of(routine)
        found = [] if value is None else [f"returns={string(type_text(value))}"]
        return [*found, f"answers={tuple_of(list(map(string, made)))}"] if made else found

    def _access_options(self, handler: n.Handler) -> list[str]:
        """What the outside has to know of a handler that asks who calls, or for the request."""
        requests = self.module.routines.program.requests(handler)
        access = access_of(handler)
        if access is None and not requests:
            return []
        names = {"requests": requests}
        found = []
        if access is not None:
            names |= {"roles": access.roles, "signed": access.signed}
            found += ["user=True"] if access.user else []
        found += [
            f"{key}={tuple_of([string(one) for one in listed])}"
            for key, listed in names.items()
            if listed
        ]
        return found

    def _specialized_handler(
        self, method: str, routine: Routine, note: str, special: SpecializedTypes
    ) -> None:
        """A hot handler: arguments of the declared kinds go to a version on Python's operators."""
        self._use("Value")
        word = "async def" if routine.is_async else "def"
        params = {routine.names.of(v): PYTHON_TYPES[kind] for v, kind in special.assumed.items()}
        listed = ", ".join(["self", *self.module.parameters.of(routine)])
        passed = ", ".join(params)
        checks = [f"type({name}) is {kind}" for name, kind in params.items()]
        fast = specialized_method(method)
        wait = "await " if routine.is_async else ""
        with self.out.suite(f"{word} {method}({listed}) -> Value:"):
            self.out.add(docstring(note))
            with self.out.suite(f"if {' and '.join(checks)}:"):
                self.out.add(f"return {wait}self.{fast}({passed})")
            self._body(routine)
        self.out.blank()
        typed = [f"{name}: {kind}" for name, kind in params.items()]
        with self.out.suite(f"{word} {fast}({', '.join(['self', *typed])}) -> Value:"):
            self._body(routine, special)

    def _invariants(self) -> None:
        number = 0
        for memory in sections(self.cell, n.Memory):
            listed = ", ".join(string(slot.name) for slot in memory.slots)
            for expr in memory.invariants if memory.slots else ():  # else nothing can break it
                number += 1
                source = string(expr_text(expr))
                self._decorate(f"@{self._use('invariant')}({listed}, source={source})", expr)
                params = ["_slot_len: int", "_slot_name: str", "_key: str"]
                routine = self.module.routines.of(expr)
                self._method(f"_invariant_{number}", params, routine, "")

    def _timers(self) -> None:
        """In source order: so they are announced, and run when they are due together (§3)."""
        numbers = {"every": count(1), "after": count(1)}
        for timer in self.cell.sections:
            if isinstance(timer, n.Every | n.After):
                word = "every" if isinstance(timer, n.Every) else "after"
                self._decorate(f"@{self._use(word)}({self._schedule(timer)})", timer)
                routine = self.module.routines.of(timer.body)
                name = f"_{word}_{next(numbers[word])}"
                params = ["_id: str"] if isinstance(timer, n.After) and timer.state else ()
                self._method(name, params, routine, f"{word} — {format_location(timer)}")

    def _schedule(self, timer: n.Every | n.After) -> str:
        """Milliseconds, or times of the calendar."""
        if isinstance(timer, n.After):
            state = f", state={string(timer.state)}" if timer.state else ""
            return f"{timer.milliseconds:_}{state}"
        if timer.calendar is None:
            return f"{timer.milliseconds:_}"
        calendar = timer.calendar
        args = [tuple_of([string(t) for t in calendar.times])]
        if calendar.weekdays:
            args.append(f"weekdays={tuple_of([string(day) for day in calendar.weekdays])}")
        if calendar.day:
            args.append(f"day={calendar.day}")
        return f"{self._use('Calendar')}({', '.join(args)}, zone={string(calendar.zone)})"

    def _guards(self) -> None:
        number = 0
        params = ["_from: str", "_to: str", "_id: str"]
        for machine in sections(self.cell, n.Machine):
            for arrow in machine.transitions:
                number += 1
                title = f"{arrow.source} -> {arrow.target} — {format_location(arrow)}"
                for word, body in (("guard", arrow.guard), ("effect", arrow.effect)):
                    if body is not None:
                        self.out.blank()
                        self.out.span = body.span
                        routine = self.module.routines.of(body)
                        self._method(f"_{word}_{number}", params, routine, f"{word} of {title}")

    # --- test cells ---

    def _checks(self) -> None:
        if self.cell.kind != "test":
            return
        rules = [r for s in sections(self.cell, n.Rules) for r in s.rules]
        asserts, properties = count(1), count(1)
        for rule in rules:  # in source order, in which they are reported
            if isinstance(rule, n.Assert):
                self._assert(next(asserts), rule)
            elif isinstance(rule, n.PropertyTest):
                self._property(next(properties), rule)

    def _assert(self, number: int, rule: n.Assert) -> None:
        routine = self.module.routines.of(rule.value)
        value, source = rule.value, string(assert_text(rule.value))
        comparison = isinstance(value, n.Binary) and value.op in ("==", "!=", "<", ">", "<=", ">=")
        op = f", op={string(value.op)}" if comparison and isinstance(value, n.Binary) else ""
        self._decorate(f"@{self._use('test_assert')}({source}{op})", rule)
        if not (comparison and isinstance(value, n.Binary)):
            self._method(f"_assert_{number}", (), routine, "")
            return
        self._use("Value")
        head = "async def" if routine.is_async else "def"
        with self.out.suite(f"{head} _assert_{number}(self) -> tuple[Value, Value]:"):
            lowering = RoutineLowering(self.module, routine, self.out)
            left, right = lowering.operands((value.left, value.right))
            self.out.add(f"return {left.text}, {right.text}")

    def _property(self, number: int, rule: n.PropertyTest) -> None:
        parts = [string(rule.name), string(rule.variable), str(rule.low), str(rule.high)]
        if rule.count is not None:
            parts.append(f"count={rule.count}")
        if rule.type != "Int":
            parts.append(f"type_name={string(rule.type)}")
        routine = self.module.routines.of(rule.ensures)
        name = routine.names.of(routine.scopes.function.variables[0])
        self._decorate(f"@{self._use('test_property')}({', '.join(parts)})", rule)
        self._method(f"_property_{number}", (f"{name}: Value",), routine, "")


# --- data ----------------------------------------------------------------------------------------


def format_location(node: n.Node) -> str:
    """Where a node stands, for documentation: `app.cell:9`."""
    return f"{node.span.source.path.rsplit('/', 1)[-1]}:{node.span.line}"


def _in_cell(node: n.Node) -> bool:
    """Whether what is below a node belongs to the same cell."""
    return not isinstance(node, n.Interior)


def assert_text(node: n.Node) -> str:
    """An asserted expression as `soma test` re-prints it (core §4.3)."""
    if isinstance(node, n.Binary):
        return f"{assert_text(node.left)} {node.op} {assert_text(node.right)}"
    if isinstance(node, n.Call):
        return f"{node.name}({', '.join(assert_text(a) for a in node.args)})"
    if isinstance(node, n.Name):
        return node.name
    if isinstance(node, n.Bool):
        return "true" if node.value else "false"
    if isinstance(node, n.Int):
        return str(node.value) if -(2**63) <= node.value < 2**63 else "?"
    if isinstance(node, n.Float):
        return float_text(node.value).removesuffix(".0")
    if isinstance(node, n.Str):
        return f'"{node.value}"'
    if isinstance(node, n.Unary) and node.op == "-":
        return f"0 - {assert_text(node.operand)}"
    return "?" if isinstance(node, n.Unit | n.Duration | n.Percent) else "..."


__all__ = ["CellWriter", "NameAllocator", "into"]
