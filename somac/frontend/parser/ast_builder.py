"""Builds the AST from a parse tree, with one `visit_` method for each grammar rule."""

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import groupby, pairwise
from typing import Any, NoReturn

from .. import nodes as n
from ..ast_walk import walk
from ..base import limits
from ..catalogue.operators import PRECEDENCE
from ..source import Source, Span
from ..syntax.lexer import HARD_KEYWORDS, SyntaxProblem, describe_token, scan
from ..syntax.records import map_literal
from ..syntax.shorthands import lambda_of, type_value, whole_name
from . import braces, pages, workflows
from .expected_tokens import STATEMENT, expectation
from .grammar import plain_transition_pattern
from .literals import (
    _AMOUNT,
    InvalidEscape,
    duration_ms,
    string_value,
)
from .parse_tree import ParseTree, RuleMismatch
lazy from . import packrat


class InvalidSyntax(Exception):
    """A construct that matches the grammar but is invalid. `problem` is the error to report."""

    def __init__(self, problem: SyntaxProblem) -> None:
        super().__init__(problem.message)
        self.problem = problem


Operand = tuple[n.Expr, int, int]  # with start and end offsets, including parentheses
_PATTERN_ESCAPES = frozenset("dDsSwWbBpPAz.+*?^$|()[]-/")
_TAKE_DOTTED_NAMES = ("first_login", "limits_of", "frame")
_CONFLICT = 409  # the status of a `require` that names none
_BLOCK_LIKE = re.compile(r"\{\s*\w*\s*\}")


class AstBuilder:
    """Turns the parse trees of one text into nodes.

    `text` is the text that was parsed. If its positions differ from those of the source, as in a
    string interpolation, `offsets` maps them; its last entry is the position after the text.
    """

    def __init__(self, source: Source, text: str, offsets: Sequence[int] | None = None) -> None:
        self.source = source
        self.text = text
        self.offsets = offsets
        self.depth = 0
        self._visitors: dict[str, Callable[[ParseTree], Any]] = {}

    def build(self, tree: ParseTree) -> Any:
        """Return the AST node for a parse tree, by dispatching on its rule."""
        visitor = self._visitors.get(tree.name)
        if visitor is None:
            visitor = self._visitors[tree.name] = getattr(self, f"visit_{tree.name}")
        return visitor(tree)

    def span(self, tree: ParseTree) -> Span:
        if self.offsets is None:
            return Span(self.source, tree.start, tree.end)
        return Span(self.source, self.offsets[tree.start], self.offsets[tree.end])

    def span_between(self, start: int, end: int) -> Span:
        if self.offsets is None:
            return Span(self.source, start, end)
        return Span(self.source, self.offsets[start], self.offsets[end])

    def reject(
        self, code: str, message: str, tree: ParseTree, hint: str | None = None
    ) -> InvalidSyntax:
        span = self.span(tree)
        return InvalidSyntax(SyntaxProblem(code, message, span.start, span.end, hint))

    def enter(self, tree: ParseTree) -> None:
        """Increment and check the nesting depth. The caller must decrement it afterwards."""
        self.depth += 1
        if self.depth > limits.NESTING:
            message = f"nested too deeply: more than {limits.NESTING} levels"
            raise self.reject("E020", message, tree)

    def only(self, tree: ParseTree) -> Any:
        """Return the AST node for the only child of `tree`."""
        return self.build(tree.kids[0])

    def all(self, trees: Sequence[ParseTree]) -> tuple[Any, ...]:
        return tuple(self.build(t) for t in trees)

    # --- modules, cells and their sections ---

    cell_name = ""  # the innermost cell being built, after which anonymous machines are named

    def visit_use(self, tree: ParseTree) -> n.Use:
        target, *renamed = tree.kids
        alias = word(renamed[0]) if renamed else None
        if target.name == "string":
            return n.Use((), self.plain_string(target), alias, span=self.span(tree))
        parts = tuple(word(t) for t in target.kids if t.name == "any_name")
        return n.Use(parts, None, alias, span=self.span(tree))

    def visit_alias(self, tree: ParseTree) -> n.Alias:
        name, *generic, aliased = tree.kids
        params = self.build(generic[0]) if generic else ()
        return n.Alias(word(name), params, self.build(aliased), span=self.span(tree))

    def visit_type_params(self, tree: ParseTree) -> tuple[str, ...]:
        return tuple(map(word, tree.kids))

    def visit_const(self, tree: ParseTree) -> n.Const:
        name, value = tree.kids
        return n.Const(word(name), self.build(value), span=self.span(tree))

    def visit_setting(self, tree: ParseTree) -> n.Setting:
        field = self.visit_param(tree)
        written = field.type.constraints
        declared = replace(
            field.type, constraints=tuple(c for c in written if c != n.Property("secret", ()))
        )
        return n.Setting(replace(field, type=declared), declared != field.type, span=field.span)

    def visit_test_setting(self, tree: ParseTree) -> n.Assign:
        name, value = tree.kids
        return n.Assign(word(name), "=", self.build(value), span=self.span(tree))

    # --- cells ---

    def visit_record_type(self, tree: ParseTree) -> n.Cell:
        cell, fields = self._cell_header(tree, "type")
        inside = self.span_between(fields[0].start, fields[-1].end)
        return replace(cell, sections=(n.RecordFields(self.all(fields), span=inside),))

    def visit_shared_fields(self, tree: ParseTree) -> n.Param:
        return n.Param(n.SHARED, self.only(tree), span=self.span(tree))

    def _was(self, tree: ParseTree) -> n.Was | None:
        """Return the `was` of a declaration, which is in brackets of its own or in a list."""
        lists = [part for part in tree.kids if part.name in _WAS_LISTS]
        words = [one.kids[0] if one.name == "python_word" else one for p in lists for one in p.kids]
        found = [one for one in words if one.name == "was"]
        if found[1:]:
            message = "only one `was` is allowed: use the name under which it was first stored"
            raise self.reject("E028", message, found[1])
        return n.Was(word(found[0].kids[0]), span=self.span(found[0])) if found else None

    def _cell_header(self, tree: ParseTree, kind: str) -> tuple[n.Cell, list[ParseTree]]:
        """Return a cell without its sections, and the trees between its braces."""
        parts = _without_was(tree)
        kind = word(parts.pop(0)) if parts[0].name == "cell_kind" else kind
        name = parts.pop(0)
        params = parts.pop(0).kids if parts and parts[0].name == "type_params" else []
        options = parts.pop(0).kids if parts and parts[0].name == "cell_options" else []
        cell = n.Cell(
            kind,
            word(name),
            (),
            tuple(map(word, params)),
            self.all([option for option in options if option.name == "cell_option"]),
            self.span(name),
            self._was(tree),
            self.all([option for option in options if option.name == "annotation"]),
            span=self.span(tree),
        )
        return cell, parts

    def visit_plain_cell(self, tree: ParseTree) -> n.Cell:
        cell, parts = self._cell_header(tree, "cell")
        outer, self.cell_name = self.cell_name, cell.name
        sections = self.all(parts)
        self.cell_name = outer
        for part in parts:
            if part.name == "test" and cell.kind != "test":
                message = "a test belongs at the top level of a file, or in a `cell test`"
                raise self.reject("E027", message, part.kids[0])
        return replace(cell, sections=sections)

    visit_test_cell = visit_plain_cell

    def visit_annotation(self, tree: ParseTree) -> n.Annotation:
        name, *rest = tree.kids
        args = rest[0].kids if rest else ()
        for arg in args:
            if arg.name == "qualified_slot" and word(name) not in _TAKE_DOTTED_NAMES:
                message = f"expected a name without a dot or a string, found '{word(arg)}'"
                raise self.reject("E010", message, arg)
        names = tuple(self.plain_string(t) if t.name == "string" else word(t) for t in args)
        return n.Annotation(word(name), names, span=self.span(tree))

    def visit_cell_option(self, tree: ParseTree) -> tuple[str, str]:
        key, value = tree.kids
        text = word(value)
        return word(key), self.plain_string(value) if text.startswith('"') else text

    def visit_handler(self, tree: ParseTree) -> n.Handler:
        name, *rest = tree.kids
        body = rest.pop()
        generic = self.build(rest.pop(0)) if rest and rest[0].name == "type_params" else ()
        params: tuple[n.Param, ...] = ()
        annotations: tuple[str, ...] = ()
        named: tuple[n.Annotation, ...] = ()
        routes: tuple[n.Route, ...] = ()
        returns: n.TypeRef | None = None
        for part in rest:
            if part.name == "params":
                params = self.build(part)
            elif part.name == "annotations":
                annotations, named, routes = self._annotations(part)
            else:
                returns = self.build(part)
        if body.name == "python":
            annotations, named, routes = self._annotations(body)
            block = self._in_python(body, params)
        else:
            block = self.build(body)
        span, was = self.span(tree), self._was(tree)
        kind = n.Page if tree.name == "page" else n.Handler
        return kind(
            word(name), params, annotations, block, returns, named, routes, was, generic, span=span
        )

    visit_page = visit_handler

    def _annotations(
        self, tree: ParseTree
    ) -> tuple[tuple[str, ...], tuple[n.Annotation, ...], tuple[n.Route, ...]]:
        """Return all annotations as strings, and nodes for those with arguments and for routes."""
        texts, named, routes = [], [], []
        for part in tree.kids:
            if part.name == "python_word":
                part = part.kids[0]
            if part.name == "was":
                continue
            if part.name == "route":
                method, path = part.kids
                texts.append(f"{word(method)} {word(path)}")
                routes.append(n.Route(word(method), self.plain_string(path), span=self.span(part)))
                continue
            if part.name != "annotation":
                called = "timeout" if part.name == "python_timeout" else "python"
                texts.append(f"{called}({word(part.kids[0])})")
                continue
            name, *rest = part.kids
            if not rest:
                texts.append(word(name))
                continue
            texts.append(f"{word(name)}({', '.join(map(word, rest[0].kids))})")
            named.append(self.visit_annotation(part))
        return tuple(texts), tuple(named), tuple(routes)

    def _in_python(self, tree: ParseTree, params: tuple[n.Param, ...]) -> n.Block:
        """Return the body of a Python handler, which is a single `PythonCall`."""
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
        name, type_, *rest = tree.kids
        value = next((self.only(part) for part in rest if part.name.endswith("default")), None)
        declared = self._constrained(type_, rest)
        return n.Param(word(name), declared, value, self._was(tree), span=self.span(tree))

    visit_record_member = visit_field = visit_param

    def visit_named_default(self, tree: ParseTree) -> n.Expr:
        first, *members = tree.kids
        path: n.Expr = n.Name(word(first), span=self.span(first))
        for member in members:
            path = n.Field(path, word(member), span=self.span_between(tree.start, member.end))
        return path

    def visit_type_argument(self, tree: ParseTree) -> n.TypeRef:
        return self._constrained(tree.kids[0], tree.kids[1:])

    def _constrained(self, type_: ParseTree, following: Sequence[ParseTree]) -> n.TypeRef:
        found = [one for part in following for one in part.kids if one.name == "type_constraint"]
        declared = self.visit_type(type_)
        return replace(declared, constraints=self.all(found)) if found else declared

    def visit_type_constraint(self, tree: ParseTree) -> n.Property:
        name, *args = tree.kids
        values = (
            n.Str(word(arg), span=self.span(arg))
            if arg.name in ("upper", "lower")
            else self.build(arg)
            for arg in args
        )
        return n.Property(word(name), tuple(values), span=self.span(tree))

    def visit_type(self, tree: ParseTree) -> n.TypeRef:
        names = [t for t in tree.kids if t.name == "name"]
        args = [t for t in tree.kids if t.name == "type_args"]
        optional = tree.kids[-1].name == "optional"
        self.enter(tree)
        items = self.all(args[0].kids) if args else ()
        self.depth -= 1
        name = ".".join(word(t) for t in names)
        return n.TypeRef(name, items, optional, span=self.span(tree))

    def visit_tuple_map(self, tree: ParseTree) -> n.TypeRef:
        name, *args = tree.kids
        return n.TypeRef(word(name), self.all(args), span=self.span(tree))

    def visit_tuple_type(self, tree: ParseTree) -> n.TypeRef:
        return n.TypeRef(n.TUPLE, self.all(tree.kids), span=self.span(tree))

    def visit_memory(self, tree: ParseTree) -> n.Memory:
        slots, local = [], []
        invariants: list[n.Expr] = []
        for part in tree.kids:
            if part.name == "slot":
                slots.append(self.build(part))
            else:
                *marks, condition = part.kids
                if marks:
                    local.append(len(invariants))
                invariants.append(self.build(condition))
        return n.Memory(tuple(slots), tuple(invariants), tuple(local), span=self.span(tree))

    def visit_slot(self, tree: ParseTree) -> n.Slot:
        name, type_, *properties = tree.kids
        props = self.all(_without_was(properties[0])) if properties else ()
        return n.Slot(word(name), self.build(type_), props, self._was(tree), span=self.span(tree))

    # --- faces ---

    def visit_face(self, tree: ParseTree) -> n.Face:
        return n.Face(self.all(tree.kids), span=self.span(tree))

    def visit_signature(self, tree: ParseTree) -> n.Signature:
        kind, name, *rest = tree.kids
        parts = {part.name: part for part in rest}
        return n.Signature(
            word(kind),
            word(name),
            self.build(parts["params"]) if "params" in parts else (),
            self.build(parts["type"]) if "type" in parts else None,
            span=self.span(tree),
        )

    def visit_promise(self, tree: ParseTree) -> n.Promise:
        value = tree.kids[0]
        if value.name == "string":
            return n.Promise(self.text_literal(value), True, span=self.span(tree))
        return n.Promise(self.build(value), span=self.span(tree))

    # --- state machines ---------------------------------------------------------------------------

    def visit_machine(self, tree: ParseTree) -> n.Machine:
        name, type_, properties = self.cell_name, None, ()
        initial: str | None = None
        transitions: list[n.Transition] = []
        renamed: list[n.RenamedState] = []
        for part in tree.kids:
            match part.name:
                case "any_name":
                    name = word(part)
                case "machine_type":
                    type_ = word(part.kids[0])
                case "properties":
                    properties = self.all(_without_was(part))
                case "renamed_state":
                    renamed.append(self.build(part))
                case "initial":
                    initial = word(part.kids[0])
                case _:
                    transitions += self.build(part)
        explicit = initial is not None
        if initial is None:
            if not transitions or transitions[0].source == "*":
                message = "expected an 'initial:' declaration or a non-wildcard first transition"
                raise self.reject("E014", message, tree)
            initial = transitions[0].source
        span, former = self.span(tree), (self._was(tree), tuple(renamed))
        return n.Machine(
            name, type_, properties, initial, tuple(transitions), explicit, *former, span=span
        )

    def visit_renamed_state(self, tree: ParseTree) -> n.RenamedState:
        was = self._was(tree)
        assert was is not None
        return n.RenamedState(word(tree.kids[0]), was, span=self.span(tree))

    def visit_transition(self, tree: ParseTree) -> list[n.Transition]:
        """Split a chain into single transitions. The guard and effect belong to the first."""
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
        transitions: list[n.Transition] = []
        for source, target in pairwise(states):
            span = self.span_between(
                source.start, target.end if transitions else max(target.end, block_end)
            )
            first = not transitions
            transitions.append(
                n.Transition(
                    word(source),
                    word(target),
                    guard if first else None,
                    effect if first else None,
                    span=span,
                )
            )
        return transitions

    def visit_plain_transitions(self, tree: ParseTree) -> list[n.Transition]:
        """Build a run of simple `a -> b` transitions. Large machines have thousands of these."""
        return [
            n.Transition(found[1], found[2], None, None, span=self.span_between(*found.span()))
            for found in plain_transition_pattern().finditer(self.text, tree.start, tree.end)
        ]

    # --- timers, scale, cost, variants ---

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
        for chosen in days.kids:  # empty for `day`
            if chosen.name == "month_day":
                number = chosen.kids[0]
                last = number.name == "last_day"
                day = n.LAST_DAY if last else self.visit_integer(number).value
            else:
                weekdays = tuple(map(word, chosen.kids))
        name = "UTC" if zone is None else self.plain_string(zone)
        return n.Calendar(times, weekdays, day, name, span=self.span(tree))

    def visit_after(self, tree: ParseTree) -> n.After:
        amount, *state_clauses, body = tree.kids
        state = word(state_clauses[0].kids[0]) if state_clauses else None
        return n.After(self._interval(amount), self.build(body), state, span=self.span(tree))

    def _interval(self, tree: ParseTree) -> int:
        """Convert a duration, or a number of seconds, to milliseconds."""
        value = self.only(tree)
        return value.milliseconds if isinstance(value, n.Duration) else int(value.value * 1000)

    def visit_scale(self, tree: ParseTree) -> n.Scale:
        return n.Scale(self.all(tree.kids), span=self.span(tree))

    def visit_scale_entry(self, tree: ParseTree) -> n.ScaleEntry:
        key, value, *others = tree.kids[0].kids
        shown = value.kids[0] if value.name == "size" else value
        result: int | str
        if shown.name == "integer":
            result = self.visit_integer(shown).value
        elif shown.name == "string":
            result = self.plain_string(shown)
        else:
            result = word(shown)
        return n.ScaleEntry(word(key), result, tuple(map(word, others)), span=self.span(tree))

    def visit_variants(self, tree: ParseTree) -> n.Variants:
        return n.Variants(self.all(tree.kids), span=self.span(tree))

    def visit_variant_decl(self, tree: ParseTree) -> n.VariantDecl:
        name, *payload = tree.kids
        notes = payload.pop().kids if payload and payload[-1].name == "variant_notes" else []
        labels = [self.plain_string(note.kids[0]) for note in notes if note.name == "variant_label"]
        has_wire = payload and payload[-1].name == "wire_name"
        variant = n.VariantDecl(
            word(name),
            "unit",
            was=self._was(tree),
            wire=self.build(payload.pop()) if has_wire else None,
            label=labels[-1] if labels else None,
            span=self.span(tree),
        )
        if not payload:
            return variant
        items = self.all(payload[0].kids)
        if payload[0].name == "variant_types":
            return replace(variant, shape="tuple", types=items)
        return replace(variant, shape="struct", fields=tuple((p.name, p.type) for p in items))

    def visit_wire_name(self, tree: ParseTree) -> str | int:
        name = tree.kids[0]
        return self.plain_string(name) if name.name == "string" else self.visit_bound(name).value

    # --- interior and runtime ---

    def visit_interior(self, tree: ParseTree) -> n.Interior:
        return n.Interior(self.all(tree.kids), span=self.span(tree))

    # --- rules and tests ---

    def visit_data_rule(self, tree: ParseTree) -> n.DataRule:
        text, *marks, value = tree.kids
        words = tuple(word.text for group in marks for word in group.kids)
        return n.DataRule(self.plain_string(text), self.build(value), words, span=self.span(tree))

    def visit_policy(self, tree: ParseTree) -> n.Policy:
        text, *marks, value = tree.kids
        words = tuple(word(mark) for mark in marks if mark.name != "role_list")
        name, rows = self.plain_string(text), self.build(value)
        slot, of_changes = rows.ranges[0].slot.name, bool(rows.ranges[0].old)
        admits = self._roles(marks)
        return n.Policy(name, words, slot, of_changes, rows, admits=admits, span=self.span(tree))

    def _roles(self, trees: Sequence[ParseTree]) -> tuple[n.Name | n.Str, ...]:
        """Return the roles in the lists among some trees."""
        roles = (*tree.kids for tree in trees if tree.name == "role_list")
        return tuple(
            self.build(role) if role.name == "string" else n.Name(word(role), span=self.span(role))
            for role in roles
        )

    def visit_tenant(self, tree: ParseTree) -> n.Tenant:
        *names, body = tree.kids
        key, slot = (n.Name(word(name), span=self.span(name)) for name in names)
        head = Span(key.span.source, key.span.start, slot.span.end)
        ranges = (n.RowRange(None, None, key, slot, span=head),)
        rows = n.ForRows(ranges, None, self.build(body), span=self.span(tree))
        return n.Tenant(slot.name, rows, span=self.span(tree))

    def visit_for_rows(self, tree: ParseTree) -> n.ForRows:
        *head, body = self.all(tree.kids)
        guard = None if isinstance(head[-1], n.RowRange) else head.pop()
        return n.ForRows(tuple(head), guard, body, span=self.span(tree))

    def visit_row_range(self, tree: ParseTree) -> n.RowRange:
        def name(one: ParseTree) -> n.Name:
            return n.Name(word(one), span=self.span(one))

        *keys, names, slot = tree.kids
        key, old = (name(one[0]) if one else None for one in (keys, names.kids[:-1]))
        return n.RowRange(key, old, name(names.kids[-1]), name(slot), span=self.span(tree))

    def visit_migration(self, tree: ParseTree) -> n.Migration:
        number, *parts = tree.kids
        cell = word(parts.pop(0)) if tree.name == "migration_file" else None
        marks = parts.pop(0).kids if parts and parts[0].name == "migration_marks" else []
        pairs = (self.all(one.kids) for one in marks if one.name == "same")
        same = tuple((new.value, old.value) for new, old in pairs)
        words = {mark.name for mark in marks}
        others = "helper", "todo", "slot_use", "backfill"
        return n.Migration(
            int(word(number)),
            self.all([part for part in parts if part.name not in others]),
            "hold" in words,
            same,
            "skip_rules" in words,
            cell,
            self.all([part for part in parts if part.name == "helper"]),
            self.all([part for part in parts if part.name == "todo"]),
            self.all([part for part in parts if part.name == "slot_use"]),
            self.all([part for part in parts if part.name == "backfill"]),
            span=self.span(tree),
        )

    visit_migration_file = visit_migration

    def visit_helper(self, tree: ParseTree) -> n.Handler:
        return self.visit_handler(tree)

    def visit_slot_use(self, tree: ParseTree) -> n.SlotUse:
        path, declared, *number = tree.kids
        cell, _, name = word(path).rpartition(".")
        after = int(word(number[0])) if number else None
        return n.SlotUse(cell, name, self.build(declared), after, span=self.span(tree))

    def visit_backfill(self, tree: ParseTree) -> n.Backfill:
        key, row, source, body = tree.kids
        return n.Backfill(
            word(key), word(row), word(source), self.build(body), span=self.span(tree)
        )

    def visit_todo(self, tree: ParseTree) -> n.Todo:
        return n.Todo(self.plain_string(tree.kids[0]), span=self.span(tree))

    def visit_typed_conversion(self, tree: ParseTree) -> n.Conversion:
        *head, result, body = tree.kids
        untyped = ParseTree(tree.name, tree.start, tree.end, [*head, body], tree.source)
        is_rewrite = tree.name == "typed_rewrite"
        step = (self.visit_other_conversion if is_rewrite else self.visit_conversion)(untyped)
        return replace(step, result=self.build(result))

    visit_typed_rewrite = visit_typed_conversion

    def visit_other_conversion(self, tree: ParseTree) -> n.Conversion:
        kind, source, params, body = tree.kids
        name, span = word(source), self.span(tree)
        function = n.Handler(name, self.build(params), (), self.build(body), span=span)
        return n.Conversion(name, name, function, kind=word(kind), span=span)

    visit_reversion = visit_other_conversion

    def visit_state_conversion(self, tree: ParseTree) -> n.StateConversion:
        machine, *moves = tree.kids
        pairs = tuple((word(one.kids[0]), word(one.kids[1])) for one in moves)
        return n.StateConversion(word(machine), pairs, span=self.span(tree))

    def visit_conversion(self, tree: ParseTree) -> n.Conversion:
        source, params, *target, body = tree.kids
        name, span = word(source), self.span(tree)
        function = n.Handler(name, self.build(params), (), self.build(body), span=span)
        return n.Conversion(name, word(target[0]) if target else name, function, span=span)

    def visit_workflow(self, tree: ParseTree) -> n.Node:
        return workflows.VISITORS[tree.name](self, tree)

    visit_step = visit_undo = visit_run_conversion = visit_run_move = visit_workflow

    def visit_table(self, tree: ParseTree) -> n.Node:
        return pages.VISITORS[tree.name](self, tree)

    visit_heading = visit_show = visit_page_rows = visit_lookup = visit_table
    visit_column = visit_button = visit_history = visit_figure = visit_chart = visit_table

    def visit_drop(self, tree: ParseTree) -> n.Drop:
        name, *properties = tree.kids
        props = self.build(properties[0]) if properties else ()
        return n.Drop(word(name), props, span=self.span(tree))

    in_test = False

    def visit_test(self, tree: ParseTree) -> n.Test:
        name, block = tree.kids
        body = self.visit_helper_block(block)
        for node in walk(body):
            if isinstance(node, n.Each | n.Later | n.Emit):
                message = "a test cannot use `each`, `later`, `cancel` or `emit`: call a handler"
                raise InvalidSyntax(SyntaxProblem("E027", message, node.span.start, node.span.end))
        return n.Test(self.plain_string(name), body, span=self.span(tree))

    def visit_test_helper(self, tree: ParseTree) -> n.Handler:
        return self.visit_handler(tree)

    def visit_helper_block(self, tree: ParseTree) -> n.Block:
        self.in_test = True
        try:
            return self.visit_block(tree)
        finally:
            self.in_test = False

    def visit_test_assertion(self, tree: ParseTree) -> n.Ensure:
        if not self.in_test:
            first = ParseTree("", tree.start, tree.start + len("assert"), [], self.text)
            raise self.reject("E011", f"expected {STATEMENT}, found 'assert'", first)
        return n.Ensure(self.only(tree), span=self.span(tree))

    visit_inner_assertion = visit_helper_assertion = visit_test_assertion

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

    # --- statements and constraints ---

    def visit_block(self, tree: ParseTree) -> n.Block:
        statements: tuple[n.Stmt, ...] = self.all(tree.kids)
        for before, statement in pairwise(tree.kids):
            if self.text[statement.start] == "{":
                self._reject_stray_block(before, statement)
        if any(isinstance(statement, n.Each) for statement in statements):
            statements = self._in_steps(tree, statements)
        return n.Block(statements, span=self.span(tree))

    visit_page_block = visit_columns = visit_block

    def _reject_stray_block(self, before: ParseTree, statement: ParseTree) -> None:
        """Reject `x ?? User { name }` and `loop { }`, which would end in a separate record."""
        same_line = "\n" not in self.text[before.end : statement.start]
        if same_line and _BLOCK_LIKE.match(self.text, statement.start):
            brace = ParseTree("", statement.start, statement.start + 1, [], self.text)
            hint = "here, a record with one field cannot use the shorthand: `{ name: name }`"
            raise self.reject("E011", f"expected {STATEMENT}, found '{{'", brace, hint)

    def _in_steps(self, tree: ParseTree, statements: tuple[n.Stmt, ...]) -> tuple[n.Stmt, ...]:
        """Move the statements that follow each `each` into its `rest`."""
        depth = self.depth
        for index in reversed(range(len(statements) - 1)):
            before, rest = statements[index], statements[index + 1 :]
            if isinstance(before, n.Each):
                self.enter(tree)
                span = Span(self.source, rest[0].span.start, rest[-1].span.end)
                following = n.Lambda("the rest", n.Block(rest, span=span), span=span)
                whole = n.Each(
                    before.size, before.iterable, before.step, following, span=before.span
                )
                statements = (*statements[:index], whole)
        self.depth = depth
        return statements

    def visit_let(self, tree: ParseTree) -> n.Let:
        binder, *declared, value = tree.kids
        name, pattern = self._bound(binder)
        type_ = self.build(declared[0]) if declared else None
        return n.Let(name, self.build(value), type_, pattern, span=self.span(tree))

    def _bound(self, binder: ParseTree) -> tuple[str, n.Pattern | None]:
        """Return the variable of a `let` or a loop, and the pattern that takes it apart."""
        if binder.kids[0].name == "name":
            return word(binder), None
        pattern, seen = self.build(binder), set()
        for name in (one.name for one in walk(pattern) if isinstance(one, n.Binding)):
            if name in seen:
                raise self.reject("E024", f"variable '{name}' is given twice", binder)
            seen.add(name)
        return whole_name(pattern), pattern

    def visit_binder(self, tree: ParseTree) -> Any:
        if tree.kids[0].name != "name":
            return self.only(tree)
        return self.visit_wildcard(tree) if word(tree) == "_" else self.visit_plain_lower(tree)

    def visit_tuple_binder(self, tree: ParseTree) -> n.ListPattern:
        return n.ListPattern(self.all(tree.kids), is_tuple=True, span=self.span(tree))

    def visit_map_binder(self, tree: ParseTree) -> n.MapPattern:
        fields = (one if type(one) is tuple else (n.SHARED, one) for one in self.all(tree.kids))
        return n.MapPattern(tuple(fields), span=self.span(tree))

    def visit_assign(self, tree: ParseTree) -> n.Assign:
        name, op, value = tree.kids
        return n.Assign(word(name), word(op), self.build(value), span=self.span(tree))

    def visit_return(self, tree: ParseTree) -> n.Return:
        span = self.span(tree)
        return n.Return(self.only(tree) if tree.kids else n.Unit(span=span), span=span)

    def visit_if(self, tree: ParseTree) -> n.If:
        condition, then, *rest = tree.kids
        self._check_chain(tree, rest)
        otherwise: n.Block | n.If | None = None
        if rest and rest[-1].name.endswith("else"):
            otherwise = self.only(rest.pop())
        for branch in reversed(rest):
            test, block = branch.kids
            span = self.span_between(self._after_else(branch), tree.end)
            otherwise = n.If(self.build(test), self.build(block), otherwise, span=span)
        return n.If(self.build(condition), self.build(then), otherwise, span=self.span(tree))

    visit_page_if = visit_column_if = visit_if

    def visit_for(self, tree: ParseTree) -> n.For:
        *options, binder, iterable, body = tree.kids
        name, pattern = self._bound(binder)
        return n.For(
            name,
            self.build(iterable),
            self.build(body),
            self._loop_bound(options),
            pattern,
            span=self.span(tree),
        )

    def visit_while(self, tree: ParseTree) -> n.While:
        *options, condition, body = tree.kids
        bound = self._loop_bound(options)
        return n.While(self.build(condition), self.build(body), bound, span=self.span(tree))

    def visit_each(self, tree: ParseTree) -> n.Each:
        size, binder, iterable, body = tree.kids
        name, pattern = self._bound(binder)
        span, items = self.span(tree), f"{name} items"
        batch = n.Name(items, span=self.span(iterable))
        loop = n.For(name, batch, self.build(body), pattern=pattern, span=span)
        step = n.Lambda(items, n.Block((loop,), span=span), span=span)
        return n.Each(int(word(size)), self.build(iterable), step, span=span)

    def visit_later(self, tree: ParseTree) -> n.Later:
        name = ".".join(word(kid) for kid in tree.kids if kid.name == "name")
        arguments, *options = (kid for kid in tree.kids if kid.name != "name")
        written: tuple[n.Node, ...] = self.all(options[0].kids) if options else ()
        listed = tuple(one for one in written if isinstance(one, n.Option))
        audience = tuple(one for one in written if isinstance(one, n.Audience))
        return n.Later(name, self.build(arguments), listed, audience, span=self.span(tree))

    def visit_audience(self, tree: ParseTree) -> n.Audience:
        first, *slot = tree.kids
        if first.name == "audience_word":
            return n.Audience(word(first), span=self.span(tree))
        return n.Audience("row", self.build(first), "".join(map(word, slot)), span=self.span(tree))

    def visit_channels(self, tree: ParseTree) -> n.Audience:
        return n.Audience(n.CHANNELS, self.build(tree.kids[0]), span=self.span(tree))

    visit_extra_channel = visit_channels

    def visit_announcement(self, tree: ParseTree) -> n.Call:
        name, arguments, audiences = tree.kids
        args, audience = self.build(arguments), self.all(audiences.kids)
        return n.Call(word(name), args, audience=audience, span=self.span(tree))

    def visit_cancel(self, tree: ParseTree) -> n.Cancel:
        *names, arguments = tree.kids
        return n.Cancel(".".join(map(word, names)), self.build(arguments), span=self.span(tree))

    def visit_later_option(self, tree: ParseTree) -> n.Option:
        name, value, *until = tree.kids
        last: n.Expr | None = self.only(until[0]) if until else None
        given: n.Expr | n.Forever = self.build(value)
        if word(name) == "tries" and given == n.Name("forever"):
            given = n.Forever(span=given.span)
        return n.Option(word(name), given, last, span=self.span(tree))

    def _loop_bound(self, options: list[ParseTree]) -> int | None:
        """Return the N of `[loop_bound(N)]`, or None. Other loop annotations are ignored."""
        properties: tuple[n.Property, ...] = self.build(options[0]) if options else ()
        for prop in properties:
            if prop.name == "loop_bound" and prop.args and isinstance(prop.args[0], n.Int):
                return prop.args[0].value
        return None

    def visit_break(self, tree: ParseTree) -> n.Break:
        return n.Break(span=self.span(tree))

    def visit_continue(self, tree: ParseTree) -> n.Continue:
        return n.Continue(span=self.span(tree))

    def visit_require(self, tree: ParseTree) -> n.Require:
        constraint, otherwise, *blamed = tree.kids
        condition, span = self.build(constraint), self.span(tree)
        at = self.only(blamed[0]) if blamed else None
        if otherwise.name == "refusal":
            status, value = self.all(otherwise.kids)
            refusal = n.Refusal(status.value, value, at, span=self.span(otherwise))
            return n.Require(condition, "", refusal, span=span)
        reason = self.visit_string(otherwise)
        if at or any(isinstance(part, n.Hole) for part in reason.parts):
            refusal = n.Refusal(_CONFLICT, reason, at, span=reason.span)
            return n.Require(condition, "", refusal, span=span)
        return n.Require(condition, reason.value, span=span)

    def visit_emit(self, tree: ParseTree) -> n.Emit:
        name, arguments, *audiences = tree.kids
        audience = self.all(audiences[0].kids) if audiences else ()
        return n.Emit(word(name), self.build(arguments), audience, span=self.span(tree))

    def visit_expr_stmt(self, tree: ParseTree) -> n.ExprStmt:
        return n.ExprStmt(self.only(tree), span=self.span(tree))

    def visit_not_constraint(self, tree: ParseTree) -> n.Not:
        return n.Not(self.only(tree), span=self.span(tree))

    # --- properties of slots, state machines and loops --------------------------------------------

    def visit_was(self, tree: ParseTree) -> NoReturn:
        raise self.reject("E028", "`was` is not allowed on a loop", tree)

    def visit_properties(self, tree: ParseTree) -> tuple[n.Property, ...]:
        return self.all(tree.kids)

    def visit_property(self, tree: ParseTree) -> n.Property:
        name, *args = tree.kids
        values = self.all(args[0].kids) if args else ()
        return n.Property(word(name), values, span=self.span(tree))

    def visit_tenant_roles(self, tree: ParseTree) -> n.Property:
        values = self.all([kid for kid in tree.kids if kid.name != "role_list"])
        return n.Property(n.TENANT, values, roles=self._roles(tree.kids), span=self.span(tree))

    def visit_property_value(
        self, tree: ParseTree
    ) -> n.Int | n.Float | n.Str | n.Bool | n.Percent | n.Duration:
        child = tree.kids[0]
        if child.name == "reference":
            fields, *component, target = child.kids
            text = ".".join(map(word, fields.kids)) + "".join(f"[{word(x)}]" for x in component)
            text += " -> " + ".".join(map(word, target.kids))
            return n.Str(text, (text,), span=self.span(tree))
        if child.name == "key_component":
            text = f"_key[{word(child.kids[-1])}]"
            return n.Str(text, (text,), span=self.span(tree))
        if child.name in ("field_path", "lowercase_field"):
            path = child if child.name == "field_path" else child.kids[-1]
            text = ".".join(map(word, path.kids))
            text = text if path is child else f"lowercase({text})"
            return n.Str(text, (text,), span=self.span(tree))
        value: n.Int | n.Float | n.Str | n.Bool | n.Percent | n.Duration = self.build(child)
        return value

    # --- operators ---

    def visit_expr(self, tree: ParseTree) -> n.Expr:
        self.enter(tree)
        items = tree.kids
        operands: list[Operand]
        operands = [(self.build(item), item.start, item.end) for item in items[::2]]
        self.depth -= 1
        if len(operands) == 1:
            return operands[0][0]
        if len(operands) > limits.OPERATORS + 1:
            message = f"expression has more than {limits.OPERATORS} operators"
            raise self.reject("E022", message, tree)
        return self._pipes(operands, [word(item) for item in items[1::2]])

    visit_row_condition = visit_expr

    def visit_variant_test(self, tree: ParseTree) -> n.Binary:
        left, operator, right = tree.kids
        return n.Binary(word(operator), self.build(left), self.build(right), span=self.span(tree))

    def _pipes(self, operands: list[Operand], operators: list[str]) -> n.Expr:
        """Fold pipes, which bind loosest. An operator after a piped call applies to its result."""
        piped: Operand | None = None
        first = 0
        bounds = [i for i, op in enumerate(operators) if op == "|>"]
        for bound in [*bounds, len(operators)]:
            segment, between = operands[first : bound + 1], operators[first:bound]
            if piped is None:
                piped = self._fold(segment, between)
            elif (grafted := self._graft(piped, segment[0])) is not None:
                piped = self._fold([grafted, *segment[1:]], between)
            else:
                right = self._fold(segment, between)
                piped = self._pipe(piped, right)
            first = bound + 1
        assert piped is not None
        return piped[0]

    def _pipe(self, left: Operand, right: Operand) -> Operand:
        span = self.span_between(left[1], right[2])
        return n.Pipe(left[0], right[0], span=span), left[1], right[2]

    def _graft(self, left: Operand, right: Operand) -> Operand | None:
        """Pipe `left` into the call that starts `right`, or return None if there is no call.

        Postfix operators of the call apply to the pipe's result, unless `right` is parenthesized.
        """
        expr, start, end = right
        chain: list[n.Field | n.Method | n.Propagate] = []
        inner: n.Expr = expr
        while isinstance(inner, n.Field | n.Method | n.Propagate) and not n.is_call(inner):
            chain.append(inner)
            inner = inner.value if isinstance(inner, n.Propagate) else inner.target
        if isinstance(inner, n.Call) and inner.sugar:
            message = "expected a function call after '|>', found a record literal"
            raise self.reject("E012", message, ParseTree("", start, end, [], self.text))
        if isinstance(expr, n.Name) or n.is_call(expr):
            return self._pipe(left, right)
        if not n.is_call(inner) or self.text[start] == "(":
            return None
        result: n.Expr = n.Pipe(left[0], inner, span=self.span_between(left[1], end))
        for outer in reversed(chain):
            span = Span(self.source, result.span.start, outer.span.end)
            if isinstance(outer, n.Field):
                result = n.Field(result, outer.name, span=span)
            elif isinstance(outer, n.Method):
                result = n.Method(result, outer.name, outer.args, span=span)
            else:
                result = n.Propagate(result, span=span)
        return result, left[1], end

    def _fold(self, operands: list[Operand], operators: list[str]) -> Operand:
        """Fold operands by precedence, using a stack. All operators are left-associative."""
        values = [operands[0]]
        pending: list[str] = []
        for op, operand in zip(operators, operands[1:], strict=True):
            while pending and PRECEDENCE[pending[-1]] >= PRECEDENCE[op]:
                self._reduce(values, pending.pop())
            pending.append(op)
            values.append(operand)
        while pending:
            self._reduce(values, pending.pop())
        return values[0]

    def _reduce(self, values: list[Operand], op: str) -> None:
        right, left = values.pop(), values.pop()
        span = self.span_between(left[1], right[2])
        values.append((n.Binary(op, left[0], right[0], span=span), left[1], right[2]))

    def visit_prefixed(self, tree: ParseTree) -> n.Unary:
        prefix, operand = tree.kids
        return n.Unary(word(prefix), self.build(operand), span=self.span(tree))

    def visit_postfix(self, tree: ParseTree) -> n.Expr:
        primary, *trailers = tree.kids
        expr: n.Expr = self.build(primary)
        if len(trailers) > limits.POSTFIXES:
            message = f"more than {limits.POSTFIXES} fields or methods in a row"
            raise self.reject("E022", message, tree)
        for trailer in trailers:
            span = self.span_between(tree.start, trailer.end)
            if trailer.name == "propagate":
                expr = n.Propagate(expr, span=span)
                continue
            if trailer.name == "index":
                expr = n.Method(expr, n.INDEX, self.all(trailer.kids), span=span)
                continue
            name, *arguments = trailer.kids
            if arguments:
                expr = n.Method(expr, word(name), self.build(arguments[0]), span=span)
            else:
                expr = n.Field(expr, word(name), span=span)
        return expr

    def visit_arguments(self, tree: ParseTree) -> tuple[n.Expr, ...]:
        return self.all(tree.kids)

    def visit_named_argument(self, tree: ParseTree) -> n.NamedArgument:
        name, value = tree.kids
        return n.NamedArgument(word(name), self.build(value), span=self.span(tree))

    # --- primary expressions ----------------------------------------------------------------------

    def visit_call(self, tree: ParseTree) -> n.Name | n.Call:
        name, *arguments = tree.kids
        if arguments:
            return n.Call(word(name), self.build(arguments[0]), span=self.span(tree))
        return n.Name(word(name), span=self.span(tree))

    visit_call_or_name = visit_variant = visit_call

    def visit_type_value(self, tree: ParseTree) -> n.Str:
        return type_value(self.only(tree))

    def visit_record(self, tree: ParseTree) -> n.Record:
        name, *fields = tree.kids
        self._check_spreads(tree)
        keys = (n.SHARED if field.name == "spread" else word(field.kids[0]) for field in fields)
        pairs = tuple(zip(keys, map(self._field_value, fields), strict=True))
        return n.Record(word(name), pairs, span=self.span(tree))

    def visit_lone_record(self, tree: ParseTree) -> n.Record:
        *names, field = tree.kids
        pair = word(field.kids[0]), self._field_value(field)
        return n.Record(".".join(map(word, names)), (pair,), span=self.span(tree))

    def visit_qualified_record(self, tree: ParseTree) -> n.Record:
        record: n.Record = self.build(tree.kids[-1])
        return replace(record, name=f"{word(tree.kids[0])}.{record.name}", span=self.span(tree))

    visit_module_record = visit_qualified_record

    def _field_value(self, tree: ParseTree) -> n.Expr:
        last = tree.kids[-1]
        value: n.Expr = (
            n.Name(word(last), span=self.span(last))
            if tree.name == "shorthand"
            else self.build(last)
        )
        return value

    def visit_map_literal(self, tree: ParseTree) -> n.Expr:
        entries: list[tuple[n.Str | None, n.Expr]] = []
        seen: set[str] = set()
        for entry in tree.kids:
            first = entry.kids[0]
            if entry.name == "spread":
                entries.append((None, self.build(first)))
                continue
            key = n.Str(word(first), (word(first),), span=self.span(first))
            key = self.visit_string(first) if entry.name == "string_field" else key
            if key.value in seen:
                raise self.reject("E024", f"field '{key.value}' is given twice", first)
            seen.add(key.value)
            entries.append((key, self._field_value(entry)))
        self._check_spreads(tree)
        return map_literal(entries, self.span(tree))

    def _check_spreads(self, tree: ParseTree, literal: str = "record") -> None:
        if sum(entry.name == "spread" for entry in tree.kids) > limits.SPREADS:
            raise self.reject("E022", f"more than {limits.SPREADS} spreads in one {literal}", tree)

    def visit_lambda(self, tree: ParseTree) -> n.Lambda:
        head, body = tree.kids
        names = head.kids or [head]
        for index, name in enumerate(names):
            if word(name) != "_" and word(name) in map(word, names[:index]):
                raise self.reject("E024", f"parameter '{word(name)}' is given twice", name)
        params = [n.Name(word(name), span=self.span(name)) for name in names]
        return lambda_of(params, self.build(body), self.span(body), self.span(tree))

    def visit_list(self, tree: ParseTree) -> n.ListLit:
        self._check_spreads(tree, "List")
        return n.ListLit(self.all(tree.kids), span=self.span(tree))

    def visit_spread(self, tree: ParseTree) -> n.Unary:
        return n.Unary(n.SHARED, self.only(tree), span=self.span(tree))

    def visit_unit(self, tree: ParseTree) -> n.Unit:
        return n.Unit(span=self.span(tree))

    def visit_paren(self, tree: ParseTree) -> n.Expr:
        if len(tree.kids) > 1:
            return n.ListLit(self.all(tree.kids), is_tuple=True, span=self.span(tree))
        expr: n.Expr = self.only(tree)
        return expr

    def visit_try(self, tree: ParseTree) -> n.Try:
        return n.Try(self.only(tree), span=self.span(tree))

    def visit_if_expr(self, tree: ParseTree) -> n.If:
        condition, then, *rest = tree.kids
        self._check_chain(tree, rest)
        if not rest or rest[-1].name != "else":
            hint = "add `else { () }` if it has no value otherwise"
            raise self.reject("E010", "an `if` inside an expression needs an `else`", tree, hint)
        otherwise: n.Block | n.If = self.build(rest.pop().kids[0])
        for branch in reversed(rest):
            test, block = branch.kids
            span = self.span_between(self._after_else(branch), tree.end)
            otherwise = n.If(self.build(test), self.build(block), otherwise, True, span=span)
        then_block = self.build(then)
        return n.If(self.build(condition), then_block, otherwise, True, span=self.span(tree))

    def _check_chain(self, tree: ParseTree, rest: list[ParseTree]) -> None:
        if len(rest) > limits.ELSE_IFS:
            raise self.reject("E022", f"more than {limits.ELSE_IFS} branches in one if", tree)

    def _after_else(self, branch: ParseTree) -> int:
        """Return the offset of the `if` in an `else if`."""
        return self.text.index("if", branch.start)

    # --- match ---

    def visit_match(self, tree: ParseTree) -> n.Match:
        subject, *arms = tree.kids
        return n.Match(self.build(subject), self.all(arms), span=self.span(tree))

    def visit_arm(self, tree: ParseTree) -> n.Arm:
        *heads, body = tree.kids
        guard = None
        if heads[-1].name == "arm_guard":
            guard = self.only(heads.pop())
        return n.Arm(self.all(heads), guard, self.build(body), span=self.span(tree))

    def visit_pattern(self, tree: ParseTree) -> n.Pattern:
        child = tree.kids[0]
        if child.name in ("literal", "unit"):
            value = self._literal(child)
            return n.LiteralPattern(value, span=self.span(tree))
        pattern: n.Pattern = self.build(child)
        return pattern

    def _literal(self, tree: ParseTree) -> n.Int | n.Float | n.Str | n.Bool | n.Unit:
        child = tree.kids[0] if tree.name == "literal" else tree
        if child.name == "string":
            return self.text_literal(child)
        value: n.Int | n.Float | n.Str | n.Bool | n.Unit = self.build(child)
        return value

    visit_literal = _literal

    def text_literal(self, tree: ParseTree) -> n.Str:
        """Build a string literal without interpolation."""
        value = self.visit_string(tree).value
        triple = word(tree).startswith('"""')
        return n.Str(value, (value,) if value else (), triple, span=self.span(tree))

    def visit_wildcard(self, tree: ParseTree) -> n.Wildcard:
        return n.Wildcard(span=self.span(tree))

    def visit_plain_lower(self, tree: ParseTree) -> n.Binding:
        return n.Binding(word(tree), span=self.span(tree))

    def visit_range_pattern(self, tree: ParseTree) -> n.RangePattern:
        low, high = (self.visit_integer(t).value for t in tree.kids)
        return n.RangePattern(low, high, span=self.span(tree))

    def visit_prefix_pattern(self, tree: ParseTree) -> n.PrefixPattern:
        prefix, rest = tree.kids
        return n.PrefixPattern(self.plain_string(prefix), word(rest), span=self.span(tree))

    def visit_map_pattern(self, tree: ParseTree) -> n.MapPattern:
        return n.MapPattern(self.all(tree.kids), span=self.span(tree))

    def visit_list_pattern(self, tree: ParseTree) -> n.ListPattern:
        items = list(tree.kids)
        rest: n.Binding | n.Wildcard | None = None
        if items and items[-1].name == "rest_pattern":
            rest = self.build(items.pop())
        return n.ListPattern(self.all(items), rest, span=self.span(tree))

    def visit_rest_pattern(self, tree: ParseTree) -> Any:
        return self.only(tree) if tree.kids else n.Wildcard(span=self.span(tree))

    def visit_field_pattern(self, tree: ParseTree) -> tuple[str, n.Pattern]:
        name, *pattern = tree.kids
        if pattern:
            return word(name), self.build(pattern[0])
        return word(name), n.Binding(word(name), span=self.span(name))

    visit_list_binder = visit_list_pattern
    visit_field_binder = visit_field_pattern

    def visit_module_pattern(self, tree: ParseTree) -> n.VariantPattern:
        pattern = self.visit_variant_pattern(tree.kids[1])
        owner = ".".join(filter(None, (word(tree.kids[0]), pattern.type_name)))
        return replace(pattern, type_name=owner, span=self.span(tree))

    def visit_variant_pattern(self, tree: ParseTree) -> n.VariantPattern:
        name, *rest = tree.kids
        type_name = None
        if rest and rest[0].name == "qualified":
            type_name, name = word(name), rest.pop(0).kids[0]
        span = self.span(tree)
        if not rest:
            return n.VariantPattern(word(name), type_name, "unit", span=span)
        parts = rest[0].kids
        if rest[0].name == "tuple_pattern":
            return n.VariantPattern(word(name), type_name, "tuple", self.all(parts), span=span)
        more = bool(parts) and parts[-1].name == "rest_mark"
        fields = self.all(parts[:-1] if more else parts)
        return n.VariantPattern(
            word(name), type_name, "struct", fields=fields, rest=more, span=span
        )

    # --- literals ---

    def visit_number(self, tree: ParseTree) -> n.Int | n.Float:
        return self._number(word(tree), tree)

    def _number(self, text: str, tree: ParseTree) -> n.Int | n.Float:
        if not text.lstrip("-").isdigit():
            return n.Float(float(text), text, span=self.span(tree))
        if len(text) > limits.INTEGER_DIGITS:
            message = f"integer literal has more than {limits.INTEGER_DIGITS} digits"
            raise self.reject("E023", message, tree)
        return n.Int(int(text), span=self.span(tree))

    def visit_integer(self, tree: ParseTree) -> n.Int:
        value = self._number(word(tree), tree)
        assert isinstance(value, n.Int)
        return value

    def visit_bound(self, tree: ParseTree) -> n.Int:
        value = self.only(tree)
        if not isinstance(value, n.Int):
            raise self.reject("E010", f"expected integer, found number '{word(tree)}'", tree)
        return value

    def visit_negative(self, tree: ParseTree) -> n.Int | n.Float:
        return self._number("-" + word(tree).lstrip("-").strip(), tree)

    def visit_amount(self, tree: ParseTree) -> n.Duration | n.Percent:
        text = word(tree)
        parts = _AMOUNT.fullmatch(text)
        assert parts is not None
        number, unit = parts.groups()
        if unit == "%":
            return n.Percent(float(number), text, span=self.span(tree))
        return n.Duration(duration_ms(number, unit), text, span=self.span(tree))

    visit_duration = visit_amount

    def visit_boolean(self, tree: ParseTree) -> n.Bool:
        return n.Bool(word(tree) == "true", span=self.span(tree))

    def visit_string(self, tree: ParseTree) -> n.Str:
        triple = word(tree).startswith('"""')
        value, offsets = self._string_value(tree)
        if "{" not in value:
            return n.Str(value, (value,) if value else (), triple, span=self.span(tree))
        if self.offsets is not None:
            offsets = [self.offsets[i] for i in offsets]
        parts = interpolate(self.source, value, offsets)
        if "{{" in value:
            value = "".join(part if isinstance(part, str) else _braced(part) for part in parts)
        return n.Str(value, parts, triple, span=self.span(tree))

    def plain_string(self, tree: ParseTree) -> str:
        """Return the value of a string literal, without interpolation."""
        return self._string_value(tree)[0]

    def _string_value(self, tree: ParseTree) -> tuple[str, Sequence[int]]:
        try:
            return string_value(word(tree), tree.start)
        except InvalidEscape as invalid:
            escape = ParseTree("", invalid.args[0], invalid.args[1], [], self.text)
            hint = r"the escapes are \n \r \t \" \\ \u00e9 and \u{1f600}; a literal brace is `{{`"
            if word(escape)[1:] in _PATTERN_ESCAPES:
                hint = r'write a pattern as a raw string, as in `"""^\d+$"""`, or double each `\`'
            shown = word(escape) if word(escape).isprintable() else "\\"
            raise self.reject("E005", f"invalid escape `{shown}`", escape, hint) from None


def word(tree: ParseTree) -> str:
    """Return the source text of a token."""
    return tree.source[tree.start : tree.end]


# --- interpolation -------------------------------------------------------------------------------

_PATH = re.compile(r"\s*([a-z_][A-Za-z0-9_]*)((?:\.[A-Za-z_][A-Za-z0-9_]*)*)\s*")


_MASKS = {"{": "\ud800", "}": "\ud801"}  # no string contains a surrogate
_UNMASK = {ord(mask): brace for brace, mask in _MASKS.items()}
_UNCLOSED = "expected '}', found the end of the string"


def interpolate(source: Source, value: str, offsets: Sequence[int]) -> tuple[str | n.Hole, ...]:
    """Split a string into literal text and interpolations."""
    visible = value
    if "\\u" in source.text[offsets[0] : offsets[-1]]:  # `\u007b` opens nothing
        escaped = (source.text[at] == "\\" for at in offsets)
        visible = "".join(
            _MASKS.get(c, c) if e else c for c, e in zip(value, escaped, strict=False)
        )
    parts: list[str | n.Hole] = []
    for piece in braces.pieces(visible):
        if isinstance(piece, str):
            parts.append(piece if visible is value else piece.translate(_UNMASK))
            continue
        text, places = value[piece[0] + 1 : piece[1]], offsets[piece[0] : piece[1] + 2]
        if piece[1] == len(value):
            span = Span(source, places[0], places[-1])
            parts.append(n.Hole(text, None, _UNCLOSED, expects_end=True, span=span))
        else:
            parts.append(_parse_interpolation(source, text, places))
    return _merged(parts)


def _merged(parts: Sequence[str | n.Hole]) -> tuple[str | n.Hole, ...]:
    """Return the parts of a string with adjacent text joined, and without empty text."""
    found: list[str | n.Hole] = []
    for kind, run in groupby(filter(None, parts), type):
        items = list(run)
        found += ["".join(map(str, items))] if kind is str else items
    return tuple(found)


def _braced(hole: n.Hole) -> str:
    return "{" + hole.text + ("" if hole.error == _UNCLOSED else "}")


def _parse_interpolation(source: Source, text: str, offsets: Sequence[int]) -> n.Hole:
    """Parse an interpolation. `offsets` covers its text and both braces."""
    span = Span(source, offsets[0], offsets[-1])
    inner = offsets[1:]
    if path := _path(source, text, inner):
        return n.Hole(text, path, span=span)
    scanned = scan(text)
    if scanned.problems:
        return n.Hole(text, None, scanned.problems[0].message, span=span)
    try:
        tree = packrat.match(
            "hole", scanned.clean, scanned.tokens[0].start if scanned.tokens else 0
        )
        builder = AstBuilder(source, scanned.clean, inner)
        expr = builder.build(tree.kids[0])
    except RuleMismatch as mismatch:
        index = scanned.token_at(mismatch.position)
        at_end = index >= len(scanned.tokens)
        expects_end = mismatch.rule in ("END", "item", "RBRACE")
        what = "'}'" if expects_end else expectation(mismatch.rule, False)[1]
        found = "'}'" if at_end else describe_token(scanned, index)
        return n.Hole(text, None, f"expected {what}, found {found}", expects_end, span=span)
    except InvalidSyntax as rejected:
        return n.Hole(text, None, rejected.problem.message, span=span)
    return n.Hole(text, expr, span=span)


def _path(source: Source, text: str, offsets: Sequence[int]) -> n.Expr | None:
    """Parse the common interpolations `{a}` and `{a.b}` without the grammar, or return None."""
    found = _PATH.fullmatch(text)
    if found is None:
        return None
    names = [found[1], *found[2].split(".")[1:]]
    if not HARD_KEYWORDS.isdisjoint(names):
        return None
    start = offsets[found.start(1)]
    position = found.end(1)
    expr: n.Expr = n.Name(found[1], span=Span(source, start, offsets[position]))
    for name in names[1:]:
        position += 1 + len(name)
        expr = n.Field(expr, name, span=Span(source, start, offsets[position]))
    return expr


_WAS_LISTS = (
    "was_note",
    "cell_options",
    "field_notes",
    "variant_notes",
    "properties",
    "annotations",
    "python",
)


def _without_was(tree: ParseTree) -> list[ParseTree]:
    return [part for part in tree.kids if part.name not in ("was", "was_note")]
