"""Declarations: modules, cells and their sections (core 2.1 to 2.6)."""

from __future__ import annotations

from itertools import pairwise

from .. import nodes as n
from .builder_base import word
from .grammar import plain_transition_pattern
from .parse_tree import ParseTree
from .statements import StatementBuilder


class AstBuilder(StatementBuilder):
    """The whole visitor. One object builds the trees of one text."""

    cell_name = ""  # of the innermost cell being built; names its anonymous machines

    def visit_use(self, tree: ParseTree) -> n.Use:
        target = tree.kids[0]
        if target.name == "string":
            return n.Use((), self.plain_string(target), span=self.span(tree))
        parts = tuple(word(t) for t in target.kids if t.name == "any_name")
        return n.Use(parts, span=self.span(tree))

    # --- cells -------------------------------------------------------------------------------

    def visit_record_type(self, tree: ParseTree) -> n.Cell:
        name, *fields = tree.kids
        inside = self.place(fields[0].start, fields[-1].end)
        section = n.RecordFields(self.all(fields), span=inside)
        span, name_span = self.span(tree), self.span(name)
        return n.Cell("type", word(name), (section,), name_span=name_span, span=span)

    def visit_field(self, tree: ParseTree) -> n.Param:
        name, type_ = tree.kids
        return n.Param(word(name), self.build(type_), span=self.span(tree))

    def visit_plain_cell(self, tree: ParseTree) -> n.Cell:
        parts = list(tree.kids)
        kind = word(parts.pop(0)) if parts[0].name == "cell_kind" else "cell"
        name = parts.pop(0)
        params: tuple[str, ...] = ()
        if parts and parts[0].name == "type_params":
            params = tuple(word(t) for t in parts.pop(0).kids)
        options: tuple[tuple[str, str], ...] = ()
        if parts and parts[0].name == "agent_options":
            options = self.all(parts.pop(0).kids)
        outer, self.cell_name = self.cell_name, word(name)
        sections = self.all(parts)
        self.cell_name = outer
        span, name_span = self.span(tree), self.span(name)
        return n.Cell(kind, word(name), sections, params, options, name_span, span=span)

    def visit_agent_option(self, tree: ParseTree) -> tuple[str, str]:
        key, value = tree.kids
        text = word(value)
        return word(key), self.plain_string(value) if text.startswith('"') else text

    def visit_handler(self, tree: ParseTree) -> n.Handler:
        name, *rest = tree.kids
        body = rest.pop()
        params: tuple[n.Param, ...] = ()
        annotations: tuple[str, ...] = ()
        named: tuple[n.Annotation, ...] = ()
        returns: n.TypeRef | None = None
        for part in rest:
            if part.name == "params":
                params = self.build(part)
            elif part.name == "annotations":
                annotations, named = self._annotations(part)
            else:
                returns = self.build(part)
        if body.name == "python":
            annotations, named = self._annotations(body)
            block = self._in_python(body, params)
        else:
            block = self.build(body)
        span = self.span(tree)
        return n.Handler(word(name), params, annotations, block, returns, named, span=span)

    def _annotations(self, tree: ParseTree) -> tuple[tuple[str, ...], tuple[n.Annotation, ...]]:
        """The words in brackets, and those of them that have names."""
        texts, named = [], []
        for part in tree.kids:
            if part.name == "python_word":
                part = part.kids[0]
            if part.name != "annotation":
                called = "timeout" if part.name == "python_timeout" else "python"
                texts.append(f"{called}({word(part.kids[0])})")
                continue
            name, *rest = part.kids
            if not rest:
                texts.append(word(name))
                continue
            names = tuple(word(t) for t in rest[0].kids)
            texts.append(f"{word(name)}({', '.join(names)})")
            named.append(n.Annotation(word(name), names, span=self.span(part)))
        return tuple(texts), tuple(named)

    def _in_python(self, tree: ParseTree, params: tuple[n.Param, ...]) -> n.Block:
        """The body of a handler that is a function of Python: one call of it."""
        parts = [part.kids[0] for part in tree.kids]
        words = {word(part) for part in parts}
        values = {part.name: part.kids[0] for part in parts if part.name != "annotation"}
        timeout = values.get("python_timeout")
        call = n.PythonCall(
            self.plain_string(values["python_target"]),
            tuple(n.Name(param.name, span=param.span) for param in params),
            "pure" in words,
            "process" in words,
            None if timeout is None else self.build(timeout).milliseconds,
            span=self.span(tree),
        )
        return n.Block((n.ExprStmt(call, span=call.span),), span=call.span)

    def visit_params(self, tree: ParseTree) -> tuple[n.Param, ...]:
        return self.all(tree.kids)

    def visit_param(self, tree: ParseTree) -> n.Param:
        name, type_, *default = tree.kids
        value = self.only(default[0]) if default else None
        return n.Param(word(name), self.build(type_), value, span=self.span(tree))

    def visit_type(self, tree: ParseTree) -> n.TypeRef:
        names = [t for t in tree.kids if t.name == "name"]
        args = [t for t in tree.kids if t.name == "type_args"]
        optional = tree.kids[-1].name == "optional"
        self.enter(tree)
        items = self.all(args[0].kids) if args else ()
        self.depth -= 1
        name = ".".join(word(t) for t in names)
        return n.TypeRef(name, items, optional, span=self.span(tree))

    def visit_memory(self, tree: ParseTree) -> n.Memory:
        slots, invariants = [], []
        for part in tree.kids:
            if part.name == "slot":
                slots.append(self.build(part))
            else:
                invariants.append(self.only(part))
        return n.Memory(tuple(slots), tuple(invariants), span=self.span(tree))

    def visit_slot(self, tree: ParseTree) -> n.Slot:
        name, type_, *properties = tree.kids
        props = self.build(properties[0]) if properties else ()
        return n.Slot(word(name), self.build(type_), props, span=self.span(tree))

    # --- faces -------------------------------------------------------------------------------

    def visit_face(self, tree: ParseTree) -> n.Face:
        return n.Face(self.all(tree.kids), span=self.span(tree))

    def visit_signature(self, tree: ParseTree) -> n.Signature:
        kind, *rest = tree.kids
        return self._signature(word(kind), rest, tree)

    def visit_tool(self, tree: ParseTree) -> n.Signature:
        return self._signature("tool", tree.kids, tree)

    def _signature(self, kind: str, parts: list[ParseTree], tree: ParseTree) -> n.Signature:
        name, *rest = parts
        found = {t.name: t for t in rest}
        return n.Signature(
            kind,
            word(name),
            self.build(found["params"]) if "params" in found else (),
            self.build(found["type"]) if "type" in found else None,
            self.all(found["capabilities"].kids) if "capabilities" in found else (),
            self.plain_string(found["string"]) if "string" in found else None,
            span=self.span(tree),
        )

    def visit_capability(self, tree: ParseTree) -> tuple[str, tuple[str, ...]]:
        name, *texts = tree.kids
        return word(name), tuple(self.plain_string(t) for t in texts)

    def visit_given(self, tree: ParseTree) -> n.Given:
        name, type_, *constraints = tree.kids
        return n.Given(word(name), self.build(type_), self.all(constraints), span=self.span(tree))

    def visit_promise(self, tree: ParseTree) -> n.Promise:
        value = tree.kids[0]
        if value.name == "string":
            return n.Promise(self.text_literal(value), True, span=self.span(tree))
        return n.Promise(self.build(value), span=self.span(tree))

    # --- machines ----------------------------------------------------------------------------

    def visit_machine(self, tree: ParseTree) -> n.Machine:
        name, type_, properties = self.cell_name, None, ()
        initial: str | None = None
        arrows: list[n.Transition] = []
        for part in tree.kids:
            match part.name:
                case "any_name":
                    name = word(part)
                case "machine_type":
                    type_ = word(part.kids[0])
                case "properties":
                    properties = self.build(part)
                case "initial":
                    initial = word(part.kids[0])
                case _:
                    arrows += self.build(part)
        explicit = initial is not None
        if initial is None:
            if not arrows or arrows[0].source == "*":
                message = "expected an 'initial:' declaration or a non-wildcard first transition"
                raise self.reject("E014", message, tree)
            initial = arrows[0].source
        return n.Machine(
            name, type_, properties, initial, tuple(arrows), explicit, span=self.span(tree)
        )

    def visit_transition(self, tree: ParseTree) -> list[n.Transition]:
        """A chain as single arrows; the block belongs to the first one."""
        guard, effect = None, None
        states: list[ParseTree] = []
        block_end = 0
        for part in tree.kids:
            if part.name == "transition_block":
                block_end = part.end
                for item in part.kids:
                    if item.name == "guard":
                        guard = self.only(item)
                    else:
                        effect = self.only(item)
            else:
                states.append(part)
        arrows: list[n.Transition] = []
        for source, target in pairwise(states):
            span = self.place(source.start, target.end if arrows else max(target.end, block_end))
            first = not arrows
            arrows.append(
                n.Transition(
                    word(source),
                    word(target),
                    guard if first else None,
                    effect if first else None,
                    span=span,
                )
            )
        return arrows

    def visit_plain_arrows(self, tree: ParseTree) -> list[n.Transition]:
        """Arrows of two names each: long machines have thousands."""
        return [
            n.Transition(found[1], found[2], None, None, span=self.place(*found.span()))
            for found in plain_transition_pattern().finditer(self.text, tree.start, tree.end)
        ]

    # --- timers, scale, cost, variants -------------------------------------------------------

    def visit_every(self, tree: ParseTree) -> n.Every:
        rhythm, body = tree.kids
        if rhythm.name == "calendar":
            return n.Every(0, self.build(body), self.build(rhythm), span=self.span(tree))
        return n.Every(self._interval(rhythm), self.build(body), span=self.span(tree))

    def visit_calendar(self, tree: ParseTree) -> n.Calendar:
        days, *rest = tree.kids
        times = tuple(word(time) for time in rest if time.name == "clock_time")
        zone = next((part.kids[0] for part in rest if part.name == "zone"), None)
        day = 0
        weekdays: tuple[str, ...] = ()
        for chosen in days.kids:  # `day` leaves none
            if chosen.name == "month_day":
                number = chosen.kids[0]
                last = number.name == "last_day"
                day = n.LAST_DAY if last else self.visit_integer(number).value
            else:
                weekdays = tuple(map(word, chosen.kids))
        name = "UTC" if zone is None else self.plain_string(zone)
        return n.Calendar(times, weekdays, day, name, span=self.span(tree))

    def visit_after(self, tree: ParseTree) -> n.After:
        amount, *places, body = tree.kids
        state = word(places[0].kids[0]) if places else None
        return n.After(self._interval(amount), self.build(body), state, span=self.span(tree))

    def _interval(self, tree: ParseTree) -> int:
        """A duration, or a number of seconds, in milliseconds."""
        value = self.only(tree)
        return value.milliseconds if isinstance(value, n.Duration) else int(value.value * 1000)

    def visit_scale(self, tree: ParseTree) -> n.Scale:
        return n.Scale(self.all(tree.kids), span=self.span(tree))

    def visit_scale_entry(self, tree: ParseTree) -> n.ScaleEntry:
        key, value = tree.kids[0].kids
        shown = value.kids[0] if value.name == "size" else value
        result: int | str
        if shown.name == "integer":
            result = self.visit_integer(shown).value
        elif shown.name == "string":
            result = self.plain_string(shown)
        else:
            result = word(shown)
        return n.ScaleEntry(word(key), result, span=self.span(tree))

    def visit_cost(self, tree: ParseTree) -> n.Cost:
        return n.Cost(self.all(tree.kids), span=self.span(tree))

    def visit_cost_entry(self, tree: ParseTree) -> tuple[str, int | float]:
        key, value = tree.kids
        built = self.build(value)
        return word(key), built.milliseconds if isinstance(built, n.Duration) else built.value

    def visit_variants(self, tree: ParseTree) -> n.Variants:
        return n.Variants(self.all(tree.kids), span=self.span(tree))

    def visit_variant_decl(self, tree: ParseTree) -> n.VariantDecl:
        name, *payload = tree.kids
        span = self.span(tree)
        if not payload:
            return n.VariantDecl(word(name), "unit", span=span)
        items = self.all(payload[0].kids)
        if payload[0].name == "variant_types":
            return n.VariantDecl(word(name), "tuple", items, span=span)
        fields = tuple((p.name, p.type) for p in items)
        return n.VariantDecl(word(name), "struct", fields=fields, span=span)

    # --- interior and runtime ----------------------------------------------------------------

    def visit_interior(self, tree: ParseTree) -> n.Interior:
        return n.Interior(self.all(tree.kids), span=self.span(tree))

    def visit_runtime(self, tree: ParseTree) -> n.Runtime:
        return n.Runtime(self.all(tree.kids), span=self.span(tree))

    def visit_connect(self, tree: ParseTree) -> n.Connect:
        cell, signal, target = (word(t) for t in tree.kids)
        return n.Connect(cell, signal, target, span=self.span(tree))

    def visit_start(self, tree: ParseTree) -> n.Start:
        return n.Start(word(tree.kids[0]), span=self.span(tree))

    # --- rules and tests ---------------------------------------------------------------------

    def visit_rules(self, tree: ParseTree) -> n.Rules:
        return n.Rules(self.all(tree.kids), span=self.span(tree))

    def visit_bare_rules(self, tree: ParseTree) -> n.Rules:
        return n.Rules(self.all(tree.kids), bare=True, span=self.span(tree))

    def visit_data_rule(self, tree: ParseTree) -> n.DataRule:
        text, value = tree.kids
        return n.DataRule(self.plain_string(text), self.build(value), span=self.span(tree))

    def visit_name_rule(self, tree: ParseTree) -> n.NameRule:
        kind, *names = (word(t) for t in tree.kids)
        return n.NameRule(kind, tuple(names), span=self.span(tree))

    def visit_mutex_rule(self, tree: ParseTree) -> n.NameRule:
        return n.NameRule("mutex_group", (word(tree.kids[0]),), span=self.span(tree))

    def visit_check_rule(self, tree: ParseTree) -> n.CheckRule:
        return n.CheckRule(self.only(tree), span=self.span(tree))

    def visit_native_rule(self, tree: ParseTree) -> n.NativeRule:
        return n.NativeRule(self.plain_string(tree.kids[0]), span=self.span(tree))

    def visit_assertion(self, tree: ParseTree) -> n.Assert:
        return n.Assert(self.only(tree), span=self.span(tree))

    def visit_property_test(self, tree: ParseTree) -> n.PropertyTest:
        text, variable, type_, low, high, *count, ensures = tree.kids
        return n.PropertyTest(
            self.plain_string(text),
            word(variable),
            word(type_),
            self.visit_bound(low).value,
            self.visit_bound(high).value,
            self.visit_integer(count[0].kids[0]).value if count else None,
            self.build(ensures),
            span=self.span(tree),
        )

    # --- protocols ---------------------------------------------------------------------------

    def visit_protocol(self, tree: ParseTree) -> n.Protocol:
        name, *entries = tree.kids
        roles: list[tuple[str, str]] = []
        messages: list[n.Message] = []
        for entry in entries:
            if entry.name == "roles":
                roles += ((word(a), word(b)) for a, b in (pair.kids for pair in entry.kids))
            else:
                messages.append(self.build(entry))
        return n.Protocol(word(name), tuple(roles), tuple(messages), span=self.span(tree))

    def visit_message(self, tree: ParseTree) -> n.Message:
        sender, receiver, name, *args = tree.kids
        names = tuple(word(arg.kids[0]) for arg in args)
        return n.Message(word(sender), word(receiver), word(name), names, span=self.span(tree))
