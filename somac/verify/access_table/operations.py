"""What slots, builtins, events and jobs do to a trace."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial, reduce

from ...flow import values as v
from ...flow.evaluator import Evaluator
from ...flow.trace import Condition, Kind, Step, Trace, all_hold
from ...flow.typed_values import default_value, row_of
from ...flow.values import UNIT, Origin, Row, Value
from ...flow.wording import one_line
from ...frontend import nodes as n
from ...frontend.ast_walk import conjuncts, walk
from ...frontend.catalogue.builtins import Builtin, Effect, Items, items_of
from ...frontend.declarations.foreign_keys import KEY
from ...frontend.declarations.settings import setting_read
from ...frontend.declarations.tenant_slots import has_members_policy, tenant_path
from ...frontend.program import Program, sections
from ...resolve.access.audiences import audience_of, channels_of, named_row, named_slot
from ...resolve.access.entry_names import slot_names
from ...resolve.access.policies import policies_of, restricting, slots_at
from ...resolve.access.rights import rights_of
from ...resolve.access.unchecked_code import policy_operations, unchecked_operations
from ...resolve.code.bodies import Body
from ...resolve.code.effects import Operation, effects_of
from ...resolve.code.jobs import is_unique, job_calls, tenant_of_job
from ...resolve.web.event_offers import restricting_offers
from .normal_form import NormalEvaluator

STATE = "state"
"""The field that stands for the state of a row's entity."""
NEW_KEY = "next_id"
"""The operator of a key that no row has yet."""
_DRAWS = Effect.RANDOM | Effect.NEXT_ID | Effect.NETWORK
"""The effects of the builtins that have a new result for each call."""
_LEAVES = Effect.CHANGES | Effect.NETWORK | Effect.PRINT
"""The effects of the builtins whose arguments go somewhere else than into their result."""


def evaluator_of(program: Program, trace: Trace, keeps_order: bool = False) -> Evaluator:
    """Return an evaluator that records what matters for access in `trace`."""
    return NormalEvaluator(program, trace, partial(Operations, program, trace), keeps_order)


def is_read(value: Value) -> bool:
    """Return whether a value is the result of an operation on a slot, its first operand."""
    return value.operator.startswith(("True after ", "False after "))


class Operations:
    """The operations of one evaluation."""

    def __init__(self, program: Program, trace: Trace, code: Evaluator) -> None:
        self._program = program
        self._trace = trace
        self._code = code
        self._effects = effects_of(program)
        self._resolution = self._effects.resolution
        self._names = slot_names(program)
        self._keeps_order = isinstance(code, NormalEvaluator) and code.keeps_order
        self._supersets: dict[str, Value] = {}  # of filtered and sorted Lists, by their digests

    def _note(self, kind: Kind, node: n.Node, value: Value, bypasses: bool = False) -> None:
        self._trace.add(Step(kind, self._code.text(node), node, value, bypasses=bypasses))

    # --- Slots and entities -----------------------------------------------------------------------

    def name(self, node: n.Name) -> Value:
        """Return what a name means if it is no variable: a slot, a variant or a state."""
        use = self._effects.at(self._code.body, node)
        return self._on_rows(use, []) if use else v.apply(f"name {node.name}")

    def member(self, node: n.Field | n.Method) -> Value:
        """Return a field or the result of a method, of a slot or of a value."""
        use = self._effects.at(self._code.body, node)
        target = UNIT if use and use.slot else self._code.value(node.target)
        args = [self._code.value(arg) for arg in getattr(node, "args", ())]
        if use and use.slot:
            return self._on_rows(use, args)
        if isinstance(node, n.Field):
            return v.field(target, node.name)
        whole = v.apply(f".{node.name}()", target, *args)
        if node.name == n.INDEX and args[0].literal is not None:
            return v.field(target, args[0].literal)
        return v.like(whole, target.item) if node.name == n.INDEX and target.item else whole

    def _on_rows(self, use: Operation, args: list[Value]) -> Value:
        """Return the result of an operation on a slot or an entity, and note it."""
        trace, slots = self._trace, slots_at(self._program, use)
        table = self._names.get(id(use.slot[1]), use.slot[1].name) if use.slot else "the states"
        is_write = bool(use.effects & Effect.WRITE_DATA)
        is_lookup = use.name == "has" and not self._keeps_order and not _may_hold_unit(slots)
        action = v.outcome(f"{'get' if is_lookup else use.name} {table}", *args)
        version = trace.versions.get(table, UNIT)
        result = v.outcome(f"{trace.as_system} after {version.digest}", action, trace.scope)
        row = _written_row(use, slots[0], table, args, result) if is_write and slots else None
        kind, operations = Kind.WRITE if is_write else Kind.READ, policy_operations(use)
        step = Step(kind, self._code.text(use.node), use.node, action, operations=operations)
        is_unchecked = trace.as_system and any(
            restricting(self._program, x, is_write) for x in slots
        )
        trace.add(step._replace(bypasses=is_unchecked, slot=next(iter(slots), None), row=row))
        if is_write:  # A stored value that matters has a fingerprint of its own.
            target = v.apply(use.name, row.key) if row else action
            trace.versions[table] = v.outcome("write", version, target, all_hold(trace.path))
        if not slots:
            return result
        if row and use.slot and use.name in ("set", "append"):
            trace.add_sink(row.value, table, (row,), use.node, is_stored=True)
            return UNIT
        is_hidden = trace.as_system and bool(restricting(self._program, slots[0]))
        rows = self._rows(use, result, args[0] if args else None, slots[0], is_hidden)
        if is_lookup:  # `slot.has(key)` is `slot[key] != ()`.
            rows = v.from_origin(result, *rows.operands[0].shows)
        is_guard = use.name in ("get", "has") and id(slots[0]) in trace.guarding_slots
        if is_guard and not trace.as_system:
            rows = v.from_caller(rows)
        return v.negation(v.equality(rows, UNIT)) if is_lookup else rows

    def _rows(
        self, use: Operation, result: Value, key: Value | None, slot: n.Slot, is_hidden: bool
    ) -> Value:
        """Give the result of a read its structure and its origin."""
        name = self._names.get(id(slot), slot.name)
        if key and use.name == "get":
            return row_of(self._program, slot, name, key, result, is_hidden).value
        any_key = v.apply("key", result)
        row = row_of(self._program, slot, name, key or any_key, v.apply("row", result), is_hidden)
        if self._trace.tenant and not self._trace.as_system:
            self._trace.confined.add(row)
        if use.name in ("values", "list"):
            return v.with_item(result, row.value)
        of_key = v.from_origin(any_key, Origin(row, KEY))
        if use.name == "history":
            about = {name: v.apply(name, of_key) for name in ("at", "author", "by", "action")}
            return v.with_item(result, v.record({**about, "old": row.value, "new": row.value}))
        if use.name == "keys":
            return v.with_item(result, of_key)
        return (
            v.outcome("exists", of_key) if use.slot else v.from_origin(result, Origin(row, STATE))
        )

    # --- Builtins ---------------------------------------------------------------------------------

    def builtin(self, node: n.Call) -> Value:
        """Return the result of a call of anything but a handler or a variable."""
        body = self._code.body
        builtin = self._resolution.builtin(body, node)
        if setting := setting_read(node):
            default = default_value(self._program, self._program.settings[setting].field)
            return v.apply(f"setting {setting}", v.exact(default))
        has_lambda = any(isinstance(arg, n.Lambda) for arg in node.args[1:])
        if builtin and has_lambda and not (builtin.effects or isinstance(node, n.RecordBuilder)):
            return self._with_lambdas(builtin, node)
        args = [self._code.value(arg) for arg in node.args]
        if built := _of_maps(node, args):
            return built
        if (use := self._effects.at(body, node)) and builtin:
            return self._with_effects(builtin, use, args)
        args = [v.exact(x) if x.literal else x for x in args]
        result = self._applied(node.digest_name, builtin, args, [])
        if node.name == "sse":
            self._note(Kind.STREAM, node, result)
        elif self._trace.as_system and self._program.is_generated(node.name.rpartition(".")[2]):
            self._note(Kind.WRITE, node, result, bypasses=True)  # such as `cancel` of a run
        return result

    def _with_lambdas(self, builtin: Builtin, node: n.Call) -> Value:
        """Evaluate a builtin that applies lambdas to the items of its first argument."""
        code, trace = self._code, self._trace
        args = [UNIT if isinstance(x, n.Lambda) else code.value(x) for x in node.args]
        results = []
        # An item is the same in each filtered or sorted List of one source.
        source = self._supersets.get(args[0].digest, args[0])
        with trace.inside(v.apply("items", source)):
            trace.path += (Condition(v.outcome(node.name, *args), heading=""),)
            item = v.item_of(replace(source, item=args[0].item, shows=args[0].shows), trace.scope)
            for function in (arg for arg in node.args if isinstance(arg, n.Lambda)):
                first_step = len(trace.steps)
                is_item = len(function.params) == 1 and node.name != "reduce"
                result = code.function(function)(item if is_item else v.apply("all", item, *args))
                results.append(result)
                if _is_unchecked_scan(args[0]) and not result.shows and node.name != "map":
                    trace.steps[first_step:first_step] = (
                        Step(
                            Kind.FILTER, code.text(test), test, UNIT, trace.path, calls=trace.calls
                        )
                        for test in conjuncts(function.written)
                    )
                trace.words.setdefault(result.digest, code.text(function.written))
        if node.name == "map":
            return v.with_item(v.apply("map", args[0], results[0]), results[0])
        trace.filters += results
        if node.name == "filter" and trace.tenant:
            tests = (x for x in v.parts_of("&&", results[0]) if not self._selects_tenant(x))
            results[0] = v.junction("&&", tests)
            if results[0].digest == v.TRUE.digest:
                return args[0]
        for test in (x for x in v.parts_of("&&", results[0]) if v.CALLER in x.uses):
            trace.note_test(test)
            args[0] = v.decided(v.guarded(args[0], test), test, v.digest_of(node.name, test.digest))
        if node.name == args[0].operator == "filter":
            *unfiltered, earlier = args[0].operands  # Two filters in a row are one.
            joined = v.apply("filter", *unfiltered, v.junction("&&", (earlier, results[0])))
            result = v.like(replace(joined, uses=joined.uses | args[0].uses), args[0])
            self._supersets[result.digest] = source
            return result
        return self._applied(node.name, builtin, args, results)

    def _selects_tenant(self, test: Value) -> bool:
        """Return whether a test only says that a row of a job within a tenant is in that tenant."""
        tenant = self._trace.tenant
        if tenant is None or test.operator != "==":
            return False
        others = [side for side in test.operands if side.digest != tenant.digest]
        if len(others) != 1 or len(others[0].shows) != 1:
            return False
        ((row, path, _),) = others[0].shows
        if row is None or row not in self._trace.confined or not has_members_policy(row.slot):
            return False
        return path == tenant_path(row.slot) and others[0].operator == f".{path}"

    def _applied(
        self, name: str, builtin: Builtin | None, args: list[Value], results: list[Value]
    ) -> Value:
        if name == "drop_by_position":  # its position comes from the request, but guards nothing
            name, args = "drop", args[:2]
        result = _pure(name, builtin, args, results)
        if builtin and args and items_of(builtin.name, len(args)) is Items.SOME:
            self._supersets[result.digest] = self._supersets.get(args[0].digest, args[0])
        return result

    def _with_effects(self, builtin: Builtin, use: Operation, args: list[Value]) -> Value:
        trace, node = self._trace, use.node
        edges = list(self._effects.graph.edges_at(self._code.body, node))
        if use.effects & Effect.INDIRECT_CALL:
            return self.unfollowed([], [v.apply(use.name), *args], node)
        if use.effects & Effect.STATE:
            for edge in edges:  # the guards and effects of a transition
                with trace.inside(v.apply("transition", *args)):
                    result = self._code.call(edge.callee, [UNIT, *args[1:2], *args[:1]])
                    if edge.callee.kind == "guard":
                        trace.requirements.append(v.apply("guard", trace.scope, result))
            ways = self._ways_to(args[1]) if use.effects & Effect.TRANSITION else []
            return self._on_rows(use, [*args, *ways])
        if use.effects & Effect.DELEGATE:
            with trace.inside(v.apply(use.name, *args[:2])):
                return v.apply(use.name, *(self._code.call(x.callee, args[2:]) for x in edges))
        # Under the policies, one new id is as good as another, so a further one changes nothing.
        is_counted = use.effects & _DRAWS and (trace.as_system or not use.effects & Effect.NEXT_ID)
        draw = [trace.drawn(use.name)] if is_counted else []
        result = _pure(use.name, builtin, [*args, *draw], [])
        if use.effects & Effect.RANDOM and "one-way" not in builtin.traits:
            result = v.from_origin(result, v.Draw(None, result.digest), *result.shows)
        if use.effects & (Effect.PUBLISH | Effect.WRITE_STREAM):
            self._send(node, result, "an event")
            if use.effects & Effect.PUBLISH and args:
                self._note_channels(node, args[0])
        elif use.effects & Effect.SIGN_IN or use.name == "issue_token":
            self._note(Kind.WRITE, node, result, bypasses=True)
        elif use.effects & Effect.TRANSACTIONAL and args:
            self._note(Kind.OUTPUT, node, result)
        elif use.effects & Effect.PRINT and not any(map(_is_confidential, result.uses)):
            pass
        elif use.effects & _LEAVES and args:
            self._note(Kind.OUTPUT, node, trace.irrevocable(result))
        elif use.effects & (Effect.READ_JOBS | Effect.READ_STREAM):
            self._note(Kind.READ if trace.as_system else Kind.OUTPUT, node, result, trace.as_system)
        return result

    def _ways_to(self, target: Value) -> list[Value]:
        """Return the transitions to a state, which say for which entities a call succeeds."""
        machines = (*sections(cell, n.Machine) for cell in self._program.all_cells)
        edges = {(x.source, x.target) for machine in machines for x in machine.transitions}
        named = [edge for edge in edges if edge[1] == target.literal]
        return [v.apply(repr(edge)) for edge in sorted(named or edges)]

    def python(self, node: n.PythonCall) -> Value:
        result = v.apply(f"python {node.target}", *map(self._code.value, node.args))
        if not node.pure:
            text = f'python("{node.target}")'
            self._trace.add(Step(Kind.OUTPUT, text, node, self._trace.irrevocable(result)))
        return result

    def unfollowed(self, bodies: list[Body], args: Sequence[Value], node: n.Node) -> Value:
        """Return the result of recursion or of a computed lambda, from the source of its code."""
        program, trace = self._program, self._trace
        reached = self._effects.graph.reachable(bodies, rights_of(program).successors)
        result = v.apply(v.digest_of(*map(_source_of, reached)), *args)
        unchecked = list(unchecked_operations(program, bodies, trace.as_system))
        for slot in {id(slot): slot for slot, _, _ in unchecked}.values():
            name = self._names.get(id(slot), slot.name)
            row = row_of(program, slot, name, result, result, is_unchecked=True)
            result = v.apply("with a row", result, row.value)
        text = f"{bodies[0].name}(…)" if bodies else self._code.text(node)
        trace.add(Step(Kind.OUTPUT, text, node, result, bypasses=bool(unchecked)))
        return result

    # --- Events and jobs --------------------------------------------------------------------------

    def emit(self, node: n.Emit) -> None:
        args = [self._code.value(arg) for arg in node.args]
        self._send(node, v.apply(f"emit {node.name}", *args), "an event")
        self._note_channels(node, v.apply(node.name))
        for receiver in self._resolution.receivers(self._code.body.cell, node.name):
            self._code.call(receiver, args, node.args)

    def later(self, node: n.Later) -> None:
        """Evaluate a job and its callbacks, which have the rights of the code that enqueues it."""
        trace, code = self._trace, self._code
        args = [code.value(arg) for arg in node.args]
        for option in (x for x in node.options if not isinstance(x.value, n.Forever)):
            code.value(option.value)
        job = next((job for job in job_calls(self._program) if job.node is node), None)
        if isinstance(node, n.Cancel) and trace.as_system:  # Only the system may cancel any job.
            self._note(Kind.WRITE, node, v.apply(f"cancel {node.name}", *args), bypasses=True)
        if job is None or job.callee is None or job.cancels:
            return
        first, first_error = len(trace.requirements), len(trace.errors)
        outer_tenant, tenant = trace.tenant, tenant_of_job(node)
        trace.tenant = code.value(tenant) if tenant else outer_tenant
        heading = f"later {node.name}" + (f" [tenant {code.text(tenant)}]" if tenant else "")
        with trace.in_job(code.value(tenant) if tenant else UNIT, heading):
            result = code.call(job.callee, args, node.args)
        ending = v.outcome("ending", result, *trace.requirements[first:])
        for callback, given, test in (
            (job.done, result, ending),
            (job.failed, ending, v.negation(ending)),
        ):
            if callback:
                with trace.in_job(test, f"later {callback.name}"):
                    code.call(callback, [*args, given], node.args)
        trace.tenant = outer_tenant
        # Whoever is in its audience can look a job up by its key, and can follow its progress.
        if is_unique(node) or any(audience.kind != "caller" for audience in node.audience):
            self._send(node, v.apply("job", *args, result, *trace.errors[first_error:]), "a job")

    def _send(self, node: n.Node, payload: Value, name: str) -> None:
        """Note an event or a job. Without an audience, nodes keep it to the readers of its rows."""
        trace, audiences = self._trace, audience_of(node)
        rows = [row for audience in audiences if (row := self._row_of(audience))]
        kinds = [v.apply(audience.kind) for audience in audiences]
        keys = [v.apply(row.name, row.key) for row in rows]
        self._note(Kind.OUTPUT, node, v.apply("send", payload, *kinds, *keys))
        if audiences and all(audience.kind != "caller" for audience in audiences):
            trace.add_sink(payload, name, tuple(rows), node)
        if audiences and policies_of(self._program):
            names = [audience.kind for audience in audiences]
            text = f"show {name} to [{', '.join(audience.span.text for audience in audiences)}]"
            # Its number tells it from the other ones of the route, whatever their payloads.
            value = v.outcome("audience", trace.drawn(f"{name} for {names}"), *keys)
            trace.add(Step(Kind.PUBLIC if "public" in names else Kind.AUDIENCE, text, node, value))

    def _note_channels(self, node: n.Node, name: Value) -> None:
        """Note an event's `to`, or else its name if only the guards of streams protect it."""
        if (to := channels_of(node)) is not None:
            text, value = f"send an event to {self._code.text(to)}", self._code.value(to)
        elif isinstance(node, n.Call) and self._is_protected_by_name(node):
            text, value = f"send an event to {self._code.text(node.args[0])}", name
        else:
            return
        self._trace.add(Step(Kind.CHANNELS, text, node, v.exact(value) if value.literal else value))

    def _is_protected_by_name(self, node: n.Call) -> bool:
        audiences = audience_of(node)
        is_open = audiences[0].kind == "public" if audiences else not policies_of(self._program)
        return is_open and bool(restricting_offers(self._program))

    def _row_of(self, audience: n.Audience) -> Row | None:
        body = self._code.body
        if audience.value is None or not (found := named_slot(self._program, body, audience)):
            return None
        slot, keyed = found[1], named_row(self._program, body, audience)
        name = self._names.get(id(slot), slot.name)
        if keyed is None:
            value = self._code.value(audience.value)
            return Row(slot, name, v.apply("key", value), value)
        key = self._code.value(keyed[1])
        return row_of(self._program, slot, name, key, v.apply(name, key), is_unchecked=False)


def _may_hold_unit(slots: list[n.Slot]) -> bool:
    declared = slots[0].type.args[-1] if slots and slots[0].type.args else None
    return declared is None or declared.optional or declared.name == "Any"


def _written_row(use: Operation, slot: n.Slot, name: str, args: list[Value], result: Value) -> Row:
    """Return the row that a write leaves. That of an entity has only its state."""
    if use.effects & Effect.TRANSITION:
        return Row(slot, name, args[0], v.record({STATE: args[1]}))
    if use.name in ("set", "append") and args:
        return Row(slot, name, args[0] if args[1:] else v.apply(NEW_KEY), args[-1])
    return Row(slot, name, args[0] if args else result, UNIT)


def _is_confidential(origin: Origin) -> bool:
    return origin.row is not None or isinstance(origin, v.Draw)


def _source_of(body: Body) -> str:
    """Return the code of a body without its layout, and with the values of its constants."""
    code = "".join(one_line(body.root, {}).replace(",", " ").split())
    names = [node.name for node in walk(body.root) if isinstance(node, n.Name)]
    literals = [
        node.milliseconds if isinstance(node, n.Duration) else node.value
        for node in walk(body.root)
        if isinstance(node, n.Literal)
    ]
    return repr((body.params, code, names, literals, body.handler and body.handler.annotations))


def _is_unchecked_scan(rows: Value) -> bool:
    """Return whether a List has whole rows or keys that no policy has seen."""
    item = rows.item or UNIT
    scanned = (x.row for x in item.shows if x.row and (x.row.value is item or x.field == KEY))
    return any(row.is_unchecked for row in scanned)


def _of_maps(node: n.Call, args: list[Value]) -> Value | None:
    """Return the result of a builtin that builds a Map with known keys, as a literal does."""
    match node, args:
        case n.MapLit(), _ if (fields := _entries(args)) is not None:
            return v.record(fields)
        case n.Update(), [base, *pairs] if (fields := _entries(pairs)) is not None:
            return v.record(fields, base)
        case n.Merge(), [a, b]:
            return v.merged(a, b)
        case n.Call("without"), [base, *keys] if base.fields and all(key.literal for key in keys):
            gone = {key.literal for key in keys}
            return v.record({x: part for x, part in base.fields.items() if x not in gone})
    return None


def _entries(pairs: list[Value]) -> dict[str, Value] | None:
    keys = [key.literal for key in pairs[::2] if key.literal is not None]
    return dict(zip(keys, pairs[1::2], strict=True)) if 2 * len(keys) == len(pairs) else None


def _pure(name: str, builtin: Builtin | None, args: list[Value], results: list[Value]) -> Value:
    """Return the result of a builtin with as much structure as its row in the table implies."""
    whole = v.apply(name, *args, *results)
    if builtin is None or not args:
        return whole
    if "one-way" in builtin.traits or builtin.result == "Bool":
        return v.outcome(name, *args, *results)
    if (item := args[0].item) is None:
        return whole
    items = items_of(builtin.name, len(args))
    if items is Items.SOME:
        return v.with_item(whole, item)
    if items is Items.ONE:
        return v.like(whole, item)
    if name == "push":
        return v.with_item(whole, reduce(v.either, args[1:], item))
    if name == "flatten":
        return v.with_item(whole, item.item or item)
    if item.fields and builtin.result in ("Int", "Number"):  # a count, or the sum of a field
        named: Iterable[Value] = (v.field(item, x.literal) for x in args if x.literal is not None)
        return v.apply(name, *args, *results, shows=v.shown_by([*named, *results]))
    return whole
