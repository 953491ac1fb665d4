"""Names, literals, strings, fields, methods and slots (core §1.5, §3.10, §3.14)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from ..frontend import nodes as n
from ..frontend.slot_operations import HIDDEN_FIELDS, OPERATIONS
from ..resolve.html_contexts import UNWRITTEN, read_template
from ..resolve.index_queries import ColumnPredicate, GroupCountQuery, SlotQuery, TopNQuery
from ..resolve.pagination import PagedRead
from . import type_inference as k
from .collection_types import fields_of
from .counter_increments import Increment
from .literals import float_literal, format_text, integer, string
from .lowering import SIGN, UNIT, PyExpr
from .operators import OperatorLowering
from .type_inference import INTS

_PROPERTIES = HIDDEN_FIELDS | {"first", "last"}


class AccessLowering(OperatorLowering):
    """What reads a value from somewhere."""

    # --- literals and names ---

    def literal(self, node: n.Node) -> PyExpr:
        if isinstance(node, n.Bool):
            return PyExpr(str(node.value), k.BOOL, constant=True, pure=True)
        if isinstance(node, n.Int | n.Duration):
            value = node.value if isinstance(node, n.Int) else node.milliseconds
            kind, level = (k.NAT, 9) if value >= 0 else (k.INT, SIGN)
            return PyExpr(integer(value), kind, level, constant=True, pure=True)
        if isinstance(node, n.Float | n.Percent):
            level = SIGN if str(node.value).startswith("-") else 9
            return PyExpr(float_literal(node.value), k.FLOAT, level, constant=True, pure=True)
        return UNIT

    def name(self, node: n.Name) -> PyExpr:
        var = self.routine.scopes.var(node)
        if var is not None:
            once = var.writes <= 1 and var.origin != "assigned"
            kind, bound = self.kinds.variable(var) or k.ANY, var.origin in ("param", "lambda")
            return PyExpr(self.py(var), kind, constant=once, pure=once or bound)
        found = self.routines.resolution.bare_slot(self.routine.source, node.name)
        if found is not None:
            waits = self.routines.shares(*found)
            return self.awaited(f"{self.slot_path(*found)}.as_map()", waits, k.MAP)
        info = self.routines.program.variants.get(node.name)
        if info is None:
            return self.fail(f"undefined_variable({string(node.name)})")
        if info.decl.shape != "unit":
            message = f"variant '{node.name}' takes payload — write a constructor expression"
            return self.type_error(message)
        self.use("Variant")
        text = f"Variant({string(info.type_name)}, {string(node.name)})"
        return PyExpr(text, k.VARIANT, constant=True, pure=True)

    # --- strings ---

    def string(self, node: n.Str) -> PyExpr:
        """An f-string when there are holes; unknown holes stay text (mend 2)."""
        if self.routine.native:
            return PyExpr(string(node.value), k.STRING, constant=True, pure=True)
        parts = self.routine.scopes.parts(node)
        return self._interpolate(parts, [self._interpolation_text] * len(parts))

    def markup(self, node: n.Expr) -> PyExpr:
        """`markup("…")`: a text whose values are put in as their places demand."""
        if not isinstance(node, n.Str):
            return self.after(self.operands((node,)), self.type_error(UNWRITTEN))
        parts = self.routine.scopes.parts(node)
        template = read_template(parts)
        if template.problems:
            return self.type_error(template.problems[0].message)
        places = [partial(self._escape_for_context, place) for place in template.places]
        return PyExpr(f"{self.use('std')}.markup({self._interpolate(parts, places).text})")

    def _escape_for_context(self, place: str, ex: PyExpr) -> str:
        return ex.text if ex.kind in INTS else f"{self.use('std')}.{place}({ex.text})"

    def _interpolate(
        self, parts: Sequence[str | n.Hole], texts: Sequence[Callable[[PyExpr], str]]
    ) -> PyExpr:
        """A string with the texts that these functions make of the values of its holes."""
        holes = [part.expr for part in parts if not isinstance(part, str) and part.expr is not None]
        if not holes:
            whole = "".join(part for part in parts if isinstance(part, str))
            return PyExpr(string(whole), k.STRING, constant=True, pure=True)
        values = iter(zip(self.operands(holes), texts, strict=False))
        pieces: list[tuple[str, bool]] = []
        for part in parts:
            if isinstance(part, str):
                pieces.append((part, False))
            else:
                value, text_of = next(values)
                pieces.append((text_of(value), True))
        return self._formatted(pieces)

    def _interpolation_text(self, ex: PyExpr) -> str:
        if ex.kind == k.STRING or ex.kind in INTS:
            return ex.text
        return f"{self.use('ops')}.text({ex.text})"

    def _formatted(self, pieces: Sequence[tuple[str, bool]]) -> PyExpr:
        """Python 3.11 allows neither quotes of the string nor backslashes inside a hole."""
        if all(not hole or not set(text) & set("\"'\\#{}!:\n") for text, hole in pieces):
            body = "".join("{" + t + "}" if hole else format_text(t) for t, hole in pieces)
            return PyExpr(f'f"{body}"', k.STRING)
        if all(not hole or not set(text) & set("'\\{}!#") for text, hole in pieces):
            plain = [(t.replace('"', "'"), True) if h else (t, False) for t, h in pieces]
            body = "".join("{" + t + "}" if hole else format_text(t) for t, hole in plain)
            if not any("[" in t or "lambda" in t or ":" in t for t, h in plain if h):
                return PyExpr(f'f"{body}"', k.STRING)
        items = [
            f"str({t})" if hole and not _is_string_call(t) else t
            for t, hole in self._quoted(pieces)
        ]
        return PyExpr(f'"".join([{", ".join(items)}])', k.STRING)

    def _quoted(self, pieces: Sequence[tuple[str, bool]]) -> list[tuple[str, bool]]:
        return [(t, True) if hole else (string(t), False) for t, hole in pieces if t]

    # --- fields and methods ---

    def field(self, node: n.Field) -> PyExpr:
        found = self.routines.slot(self.routine, node.target)
        if found is not None:
            part = self._partial_read(node)
            return self.slot_operation(found, node.name, ()) if part is None else part
        target = self.expr(node.target)
        known = fields_of(target.kind).get(node.name)
        if known is not None:
            text = f"{self.atom(target)}[{string(node.name)}]"
            return PyExpr(text, known or k.ANY, pure=target.pure)
        if target.kind == k.MAP and node.name not in HIDDEN_FIELDS:
            return PyExpr(f"{self.atom(target)}.get({string(node.name)})")
        if target.kind in (k.LIST, k.STRING) and node.name in ("len", "length"):
            return PyExpr(f"len({target.text})", k.NAT)
        helper = "field" if node.name in _PROPERTIES else "entry"
        text = f"{self.use('ops')}.{helper}({target.text}, {string(node.name)})"
        return PyExpr(text, self._member_type(target, node.name))

    def _member_type(self, target: PyExpr, name: str) -> str:
        return k.ANY

    def method(self, node: n.Method) -> PyExpr:
        found = self.routines.slot(self.routine, node.target)
        if found is not None:
            increment = self.increments.get(id(node))
            if increment is not None:
                return self._increment(found, node.args[0], increment)
            if not node.args and (part := self._partial_read(node)) is not None:
                return part
            return self.slot_operation(found, node.name, node.args)
        target, *args = self.operands((node.target, *node.args))
        listed = ", ".join(a.text for a in args)
        text = f"{self.use('ops')}.method({target.text}, {string(node.name)}, [{listed}]"
        if isinstance(node.target, n.Name):
            text += f", {string(node.target.name)}"
        return PyExpr(f"{text})")

    # --- slots ---

    def cell_path(self, cell: n.Cell) -> str:
        """The expression of a cell's object."""
        if cell is self.routine.cell and cell.kind != "test":
            return "self"
        return f"self.app.{self.routines.names.of(cell).class_name}"

    def slot_path(self, cell: n.Cell, slot: n.Slot) -> str:
        return f"{self.cell_path(cell)}.{self.routines.names.of(cell).slots[slot.name]}"

    def slot_operation(
        self, found: tuple[n.Cell, n.Slot], name: str, args: Sequence[n.Expr]
    ) -> PyExpr:
        """`slot.op(args)`; the number of arguments is known here."""
        values = self.operands(args)
        operation = OPERATIONS.get(name)
        if operation is None:
            message = f"unknown method '{name}' on memory slot '{found[1].name}'"
            return self.after(values, self.type_error(message))
        needed = operation.arguments
        if len(values) < needed:
            return self.after(values, self.type_error(operation.missing))
        listed = ", ".join(v.text for v in values[:needed])
        text = f"{self.slot_path(*found)}.{operation.name}({listed})"
        ex = self.awaited(text, self.routines.shares(*found), operation.result or k.ANY)
        surplus = [v for v in values[needed:] if not v.pure]
        return self.before(ex, surplus) if surplus else ex

    # --- parts of slots ---

    def _partial_read(self, node: n.Field | n.Method) -> PyExpr | None:
        """What reads a slot where some of its rows are enough."""
        asked, page = self.asked.get(id(node)), self.pages.get(id(node))
        if asked is not None:
            return self.among(asked)
        return None if page is None else self._page(page, OPERATIONS[node.name].name)

    def _page(self, page: PagedRead, name: str) -> PyExpr:
        most = "1" if page.most is None else self.expr(page.most).text
        listed = [f"most={most}"]
        if page.after is not None:
            listed.insert(0, f"after={self.expr(page.after).text}")
        if page.last:
            listed.append("last=True")
        text = f"{self.slot_path(*page.slot)}.{name}({', '.join(listed)})"
        return self.awaited(text, self.routines.shares(*page.slot), k.LIST)

    def among(self, question: SlotQuery) -> PyExpr:
        """`slot.values`, of which an index may leave out what the conditions refuse."""
        listed = self._conditions(question.conditions)
        if question.few:
            listed.append("few=True")
        text = f"{self.slot_path(*question.slot)}.among({', '.join(listed)})"
        return self.awaited(text, self.routines.shares(*question.slot), k.LIST)

    def first(self, question: TopNQuery) -> PyExpr:
        """The first rows of a slot in some order, as one question to its indexes."""
        most = "1" if question.most is None else self.expr(question.most).text
        test = "None" if question.test is None else self.expr(question.test).text
        listed = [most, test, *self._conditions(question.conditions)]
        if question.order:
            listed.append(f"by={string(question.order)}")
        if question.descending:
            listed.append("descending=True")
        text = f"{self.slot_path(*question.slot)}.first({', '.join(listed)})"
        found = self.awaited(text, self.routines.shares(*question.slot), k.LIST)
        return found if question.most else PyExpr(f"{self.use('std')}.first({found.text})")

    def tally(self, question: GroupCountQuery, plain: PyExpr) -> PyExpr:
        """Counts of rows, which an index may know; if not, or if there are none, all are read."""
        if self.routines.shares(*question.slot):
            return plain
        counted = f"{self.slot_path(*question.slot)}.counted({string(question.column)})"
        return PyExpr(f"({counted} or {plain.text})", k.LIST)

    def _conditions(self, asked: Sequence[ColumnPredicate]) -> list[str]:
        """Conditions as data. What might fail, or takes a value from outside, is a function: it is
        called when there is an index to ask."""
        listed = []
        for one in asked:
            value = self.expr(one.value)
            simple = isinstance(one.value, n.Name | n.Int | n.Str | n.Bool) and value.pure
            text = value.text if simple or value.constant else f"lambda: {value.text}"
            listed.append(f"({string(one.column)}, {string(one.op)}, {text})")
        return listed

    def _increment(self, found: tuple[n.Cell, n.Slot], key: n.Expr, increment: Increment) -> PyExpr:
        parts: list[n.Expr] = [key, increment.amount]
        if increment.default is not None:
            parts.append(increment.default)
        listed = ", ".join(value.text for value in self.operands(parts))
        return self.awaited(f"{self.slot_path(*found)}.{increment.method}({listed})", True, k.UNIT)

    def after(self, values: Sequence[PyExpr], ex: PyExpr) -> PyExpr:
        """The expression, once the values were evaluated for their effects."""
        for value in values:
            if not (value.pure or value.constant or _is_display(value.text)):
                self.out.add(value.text)
        return ex

    def before(self, ex: PyExpr, values: Sequence[PyExpr]) -> PyExpr:
        """The expression first, then the values for their effects."""
        if ex.kind == k.UNIT:
            self.out.add(ex.text)
            kept = UNIT
        else:
            kept = self.spill(ex, "result")
        return self.after(values, kept)


def _is_string_call(text: str) -> bool:
    return text.startswith(("ops.text(", "str("))


def _is_display(text: str) -> bool:
    """Whether the text is a List, a Map or a string without a call in it: idle as a statement."""
    return text.startswith(("[", "{", '"', 'f"')) and "(" not in text
