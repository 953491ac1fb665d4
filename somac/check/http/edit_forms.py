"""Reports a form whose value replaces the files or secrets of a stored row with nothing.

    on save(id: Int, form: Form<Member>) [POST "/{id}"] { members.set(id, form.value ?? …) }

A page cannot show those fields, so the browser leaves them empty, and only `bind_form` keeps them.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from somart.core.base.secret_text import is_secret_field

from ...frontend import nodes as n
from ...frontend.ast_walk import children
from ...frontend.catalogue.builtins import has_trait
from ...frontend.diagnostics import Diagnostic
from ...frontend.expansion.form_records import BIND_FORM, form_record
from ...frontend.expansion.wire_notes import NOT_SECRET
from ...frontend.program import Program
from ...frontend.text_edits import Edit
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import written_entries
from ..context import CheckContext, diagnose
from .form_fields import unshown_fields

Path = tuple[str, ...]
Parts = Mapping[Path, Path]
"""The unshown fields of a form that a value contains, by their paths in that value."""

_CALL_DEPTH = 3


def check_edit_forms(context: CheckContext) -> Iterator[Diagnostic]:
    """Check the writes of each route that takes a form."""
    for body in context.bodies:
        if body.handler is None or not body.handler.routes:
            continue
        for param in body.handler.params:
            record = form_record(context.program, param.type)
            if record and (fields := list(_erasable_fields(context.program, record.name))):
                form: Parts = {("value", *path): path for path in fields}
                flow = _Flow(context, body, {param.name: form}, set(), _CALL_DEPTH)
                flow.follow(body.root)
                for write, lost in flow.losses:
                    yield _warning(context, body, param.name, write, lost)


def _erasable_fields(program: Program, record_name: str) -> Iterator[Path]:
    """Yield the fields of a record that come back empty from its page, and are then valid."""
    for field in unshown_fields(program, record_name):
        if field.may_be_empty:
            yield tuple(name for name, _ in field.path)


class _Flow:
    """Follows the unshown fields of a form through one body, in the order of its source.

    `losses` are the writes that may replace a row. `safe` has the slots that are known to lack
    the key, and the fields that are known not to be empty.
    """

    def __init__(
        self,
        context: CheckContext,
        body: Body,
        variables: dict[str, Parts],
        safe: set[str | Path],
        depth: int,
    ) -> None:
        self._context, self._body, self._depth = context, body, depth
        self._variables, self._safe = variables, safe
        self._definitions: dict[str, n.Expr] = {}
        self._fresh: set[str] = set()
        self._result: Parts = {}
        self.losses: list[tuple[n.Method, Parts]] = []

    def follow(self, node: n.Node) -> Parts:
        """Return what the value of a node contains, and record its writes."""
        match node:
            case n.Name(name):
                return self._variables.get(name, {})
            case n.Field(target, name):
                return {at[1:]: x for at, x in self.follow(target).items() if at[:1] == (name,)}
            case n.Propagate(form) if self._context.types.is_of_form(node):
                return self.follow(n.Field(form, "value"))
            case n.Let(name, value) | n.Assign(name, _, value):
                self._variables[name], self._definitions[name] = self.follow(value), value
                if not self._is_fresh(value):
                    self._fresh.discard(name)
                elif isinstance(node, n.Let):  # an assignment may be conditional
                    self._fresh.add(name)
            case n.ExprStmt(value):
                return self.follow(value)
            case n.Return(value) if value is not None:
                self._result = {**self._result, **self.follow(value)}
            case n.Block(statements) if statements:
                outer = set(self._fresh)
                results = [self.follow(statement) for statement in statements]
                self._fresh &= outer  # a variable of the block may have hidden another
                return results[-1]
            case n.Record(_, fields):
                return self._with_fields({}, dict(fields))
            case n.Binary("??", left, right):
                parts = self.follow(left)
                return {} if () in parts and not isinstance(right, n.Str) else parts
            case n.Require(constraint):
                self._assume(constraint, True)
            case n.If():
                return self._branches(node)
            case n.Match():
                return self._arms(node)
            case n.Call():
                return self._call(node)
            case n.Method(n.Name(slot), name, (key, value)) if name == "set":
                lost = {at: x for at, x in self.follow(value).items() if x not in self._safe}
                if lost and not (slot in self._safe or self._is_fresh(key)):
                    self.losses.append((node, lost))
            case _:
                for child in children(node):
                    self.follow(child)
        return {}

    def _branches(self, node: n.If) -> Parts:
        before = set(self._safe)
        self._assume(node.condition, True)
        parts = self.follow(node.then)
        self._safe = set(before)
        self._assume(node.condition, False)
        if node.otherwise is not None:
            parts = {**parts, **self.follow(node.otherwise)}
        match node.then.statements[-1:]:
            case (n.Return() | n.Fail(),):
                pass  # what follows runs only if the condition is false
            case _:
                self._safe = before
        return {} if () in parts else parts  # a choice for one field takes care of it

    def _arms(self, node: n.Match) -> Parts:
        subject, parts = self.follow(node.subject), dict[Path, Path]()
        if () in subject:  # the handler distinguishes an empty field itself
            subject = {}
        for arm in node.arms:
            self._variables |= {x.name: subject for x in arm.patterns if isinstance(x, n.Binding)}
            parts |= self.follow(arm.body)
        return parts

    def _assume(self, condition: n.Node, holds: bool) -> None:
        """Note the slots that lack a key, and the fields that are not empty, under a condition."""
        match condition:
            case n.Not(operand) | n.Unary("!", operand):
                self._assume(operand, not holds)
            case n.Binary("&&" | "||" as op, left, right) if holds == (op == "&&"):
                self._assume(left, holds)
                self._assume(right, holds)
            case n.Binary("==" | "!=" as op, left, n.Unit() | n.Str("")):
                self._assume(left, holds == (op == "!="))
            case n.Method(n.Name(slot), name) if name in ("has", "get"):
                if not holds:
                    self._safe.add(slot)
            case n.Name(name) if isinstance(self._definitions.get(name), n.Method):
                self._assume(self._definitions[name], holds)
            case n.Name() | n.Field() if holds and () in (parts := self.follow(condition)):
                self._safe.add(parts[()])

    def _call(self, call: n.Call) -> Parts:
        callee = self._context.resolution.callee(self._body, call)
        if isinstance(call, n.RecordBuilder) and call.args:
            fields = {name or "": value for name, value in written_entries(call)}
            return self._with_fields(self.follow(call.args[0]), fields)
        given = [self.follow(argument) for argument in call.args]
        if isinstance(call, n.Merge):
            return {**parts for parts in given}
        if callee is None or not (self._depth and any(given)):
            return {}
        variables = dict(zip(callee.params, given, strict=False))
        inner = _Flow(self._context, callee, variables, set(self._safe), self._depth - 1)
        arguments = zip(callee.params, call.args, strict=False)
        inner._fresh = {name for name, argument in arguments if self._is_fresh(argument)}
        result = inner.follow(callee.root)
        self.losses += inner.losses
        return {**inner._result, **result}

    def _with_fields(self, base: Parts, fields: Mapping[str, n.Expr]) -> Parts:
        parts = {at: field for at, field in base.items() if at and at[0] not in fields}
        for name, value in fields.items():
            parts |= {(name, *at): field for at, field in self.follow(value).items()}
        return parts

    def _is_fresh(self, key: n.Node) -> bool:
        """Return whether a key is always made from an id that this call has drawn."""
        match key:
            case n.Binary("??", left, _):
                return self._is_fresh(left)
            case n.If():
                return all(x is not None and self._is_fresh(x) for x in (key.then, key.otherwise))
            case n.Match():
                return all(self._is_fresh(arm.body) for arm in key.arms)
        parts = self._context.nodes(key) if isinstance(key, n.Str) else children(key)
        return (
            (isinstance(key, n.Call) and has_trait(key.name, "unique"))
            or (isinstance(key, n.Name) and key.name in self._fresh)
            or any(self._is_fresh(part) for part in parts if part is not key)
        )


def _warning(
    context: CheckContext, route: Body, form: str, write: n.Method, lost: Parts
) -> Diagnostic:
    slot, key = write.target.span.text, write.args[0]
    names = ", ".join(f"`{'.'.join(field)}`" for field in lost.values())
    message = f"this erases the stored {names}, which an edit page cannot send back"
    used = {node.name for node in context.nodes(key) if isinstance(node, n.Name)}
    is_in_route = any(node is write for node in context.nodes(route.root))
    has_same_fields = all(at == field for at, field in lost.items())
    is_fixable = is_in_route and has_same_fields and used <= {*route.params} - {form}
    row = f"{slot}[{key.span.text}]" if is_fixable else "row"
    binding = f"let {form} = {BIND_FORM}({form}, {row})"
    fix = f"begin the route with `{binding}`"
    if is_secret_field(names):
        fix += f", or mark a field that the page may show as `[{NOT_SECRET}]`"
    diagnostic = diagnose("W430", message, write, fix)
    if not is_fixable or BIND_FORM in context.handler_names:
        return diagnostic
    inside = route.root.span.text[1:]
    spacing, start = inside[: len(inside) - len(inside.lstrip())], route.root.span.start + 1
    inserted = spacing + binding if "\n" in spacing else f" {binding}\n"
    return replace(diagnostic, edits=(Edit(start, start, inserted),))
