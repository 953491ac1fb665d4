"""The state of checking one body, and the reporting of mismatches."""

from collections.abc import Callable, Iterable, Iterator

from ..frontend import nodes as n
from ..frontend.base.spelling import misspelt, nearest
from ..frontend.catalogue.builtins import Effect
from ..frontend.declarations.migrations import result_label
from ..frontend.text_edits import Edit
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import written_fields
from ..resolve.code.effects import effects_of
from . import model as t
from .conversions import Action, Conversion, action_for
from .findings import (
    ABSENT,
    CONDITION,
    ERROR_RESULT,
    FIELD,
    MISMATCH,
    RESETTING_PATCH,
    UNTYPED_WIRE,
    Mismatch,
    MismatchKind,
    NodeFacts,
    Trap,
)
from .flow import Flow
from .model import Absence, Type
from .narrowing import Narrowing
from .signatures import Signatures

_QUOTED_CHARACTERS = 40
_FALSE_VALUES = {"Int": "0", "Decimal": "0", "String": '""', "List": "[]"}


class BodyContext:
    """What the typing rules share while they check one body.

    `infer` types an expression, and `apply` the body of a lambda that gets an argument of a given
    type. `call_lambda` types a call of a lambda in a variable. The `BodyChecker` supplies them.
    """

    infer: Callable[[n.Node], Type]
    apply: Callable[[n.Lambda, Type, bool], tuple[Type, Type]]
    call_lambda: Callable[[Type, Type, bool], Type]

    def __init__(self, signatures: Signatures, body: Body, facts: NodeFacts) -> None:
        self.signatures, self.body, self.facts = signatures, body, facts
        self.resolution, self.declarations = signatures.graph.resolution, signatures.declarations
        self.scopes = self.resolution.scopes(body)
        self.flow = Flow()
        self.narrowing = Narrowing(self.scopes, self.flow, self.declarations, self.type)
        self.mismatches: list[Mismatch] = []
        self.interpolated: set[int] = set()  # the expressions whose values only become text
        self.sends_untyped = False  # whether an untyped value may leave the program from here
        self.lost_types: list[tuple[n.Node, n.Node]] = []  # operands and their untyped results
        self.enum_groups: list[tuple[Type, str]] = []  # of `group_by` on an enum with wire names
        self.untyped_uses: list[Type] = []  # of the values that are sent, or used as untyped data
        self.merged_types: list[Type] = []  # of the operands of untyped results
        self.partial_reads: set[int] = set()  # the reads that leave a nested patch a patch

    def type(self, node: n.Node) -> Type:
        """Return the type that has been inferred for `node`."""
        return self.facts.types.get(id(node), t.ANY)

    def trap(
        self,
        code: str,
        node: n.Node,
        found: Type,
        message: str = "",
        fix: str = "",
        edits: tuple[Edit, ...] = (),
    ) -> None:
        self.add_trap(Trap(code, node, found, message, fix, edits))

    def add_trap(self, trap: Trap) -> None:
        if trap.message:  # it may name a line, and its edits have positions
            self.signatures.analyses.drop_at_each_edit()
        self.facts.traps.setdefault(id(trap.node), {})[trap.code] = trap

    def convert(self, node: n.Node, action: Action, wanted: Type = t.ANY) -> None:
        self.facts.conversions[id(node)] = Conversion(action, wanted)

    def convert_last(self, node: n.Node, action: Action, layout: object) -> None:
        """Apply an action after any other conversion of a value, unless the layout is empty."""
        if layout:
            self.facts.last_conversions[id(node)] = Conversion(action, layout=layout)

    def send(self, node: n.Node, action: Action = Action.RENAME) -> None:
        """Give the fields of a value that leaves the program their wire names."""
        self.sends_untyped |= t.has_untyped_part(self.type(node))
        self.untyped_uses.append(self.type(node))
        self.facts.sent.add(id(node))
        self.convert_last(node, action, self.declarations.layouts.of(self.type(node)))

    def note_lost_types(self, whole: n.Node, result: Type, operands: Iterable[n.Node]) -> None:
        """Remember the operands whose wire names are unknown in the `result` of `whole`."""
        layouts = self.declarations.layouts
        if layouts.renamed and not result.is_response and (result.item or result).kind == "Any":
            for node in operands:
                self.merged_types.append(self.type(node))
                if layouts.of(self.type(node)):
                    self.lost_types.append((node, whole))

    def report_lost_types(self) -> None:
        """Report those operands, if the body may send what they have become."""
        if self.sends_untyped and not self.body.is_test:
            for node, result in self.lost_types:
                message = f"`{quoted(node)}` becomes untyped data here, and so loses its wire names"
                fix = "give the result a type, as in `let user: User = …`"
                if self.facts.expected.get(id(result), t.ANY).dynamic:
                    self.trap(UNTYPED_WIRE, node, self.type(node), message, fix)

    def check_enum_keys(self, node: n.Node, sent: Type) -> None:
        """Report an undeclared response with groups whose keys have become plain Strings."""
        for groups, enum in self.enum_groups:
            if any(part.item is groups.item for part in (sent, *(sent.fields or {}).values())):
                message = f"the keys of these groups are sent without the wire names of {enum}"
                fix = f"declare the result, with the groups as `Map<{enum}, {groups.element}>`"
                self.trap(UNTYPED_WIRE, node, groups, message, fix)

    def check_kept_types(self, node: n.Node, wanted: Type) -> None:
        """Report a record that is used as untyped data, although its type has an effect."""
        declarations = self.declarations
        if self.body.is_test or not (declarations.layouts.renamed or declarations.has_deep_patches):
            return
        for part in declarations.untyped_parts(self.type(node), wanted):
            self.untyped_uses.append(part)
            if any(map(declarations.whole, (declarations.fields(part) or {}).values())):
                message = f"as {wanted}, `{quoted(node)}` replaces records instead of merging"
                self.trap(RESETTING_PATCH, node, part, message, "declare it as a `Patch` there")
            elif declarations.layouts.of(part):
                message = f"`{quoted(node)}` loses its wire names where it is used as {wanted}"
                fix = "declare its type there, or pass its JSON form: `from_json(to_json(…))`"
                self.trap(UNTYPED_WIRE, node, part, message, fix)

    def condition(self, node: n.Node) -> None:
        """Require a Bool of a value that has been typed."""
        for leaf, found in self.results(node):
            if found.kind == "Bool" and not found.absence:
                continue
            self.convert(leaf, Action.CONDITION)
            if found.dynamic:
                self.trap(CONDITION, leaf, found)
                continue
            message = f"a condition must be a Bool, but `{quoted(leaf)}` is {found}"
            test = (_truth_test(found) or "{} != ()").format(quoted(leaf))
            self.trap(CONDITION, leaf, found, message, f"write `{test}`")

    def note_deletion(self, slot: str) -> None:
        """Forget which keys a slot has, here and after every call of this body."""
        self.signatures.deleted.setdefault(id(self.body.root), set()).add(slot)
        self.narrowing.forget_keys(slot)

    def report(
        self,
        kind: MismatchKind,
        node: n.Node,
        message: str,
        fix: str,
        cause: int = 0,
        edits: tuple[Edit, ...] = (),
    ) -> None:
        if self.flow.reachable:
            self.mismatches.append(Mismatch(kind, node.site, message, fix, cause, edits=edits))

    def reject(self, node: n.Node, message: str, fix: str, *edits: Edit) -> Type:
        """Report a value of the wrong type. It counts as `Any` from here on, to avoid a cascade."""
        self.report(MISMATCH, node, message, fix, edits=edits)
        self.narrowing.forget(node)
        return t.ANY

    def present(self, node: n.Node, use: str) -> Type:
        """Return the type of a value that must not be `()`, and report if it may be."""
        found = self.type(node)
        if found.absence is Absence.CHECKED or found.kind == "Unit":
            text = quoted(node)
            message = f"{use}: `{text}` may be `()`, as its type is {found}"
            fix = f"test `{text} != ()` with `if` or `require` first, or give a default with `??`"
            self.report(ABSENT, node, message, fix, found.cause)
            self.narrowing.set_present(node)
        return found.present

    def expect(
        self,
        node: n.Node,
        wanted: Type,
        label: str,
        converts: bool = True,
        keeps_type: bool = False,
    ) -> bool:
        """Report unless the value of `node` fits `wanted`, and return whether it does.

        The value is converted here, unless its receiver does that and `converts` is false. With
        `keeps_type`, the `Any` in `wanted` is a type parameter or a request, which loses nothing.
        """
        self.facts.expected[id(node)] = wanted
        if not keeps_type:
            self.check_kept_types(node, wanted)
        how = Conversion(Action.CHECK, wanted, label)
        results = [] if wanted.dynamic else list(self.results(node))
        if converts:
            for leaf, found in results:
                self.coerce(leaf, found, how)
        return all(self.fits(leaf, found, how) for leaf, found in results)

    def expect_result(self, node: n.Node, wanted: Type) -> Type:
        """Check a value that the handler returns. Return the types that it may have instead.

        A handler may return an HTTP response, and a job an error. A route may return wider records.
        """
        body, signatures = self.body, self.signatures
        how = Conversion(Action.CHECK, wanted, result_label(body.name), signatures.omits(body))
        is_job, responds = signatures.is_job(body), id(body.root) in signatures.responding
        others, fits = [], True
        for leaf, found in self.results(node):
            own = found.only(lambda one: not self._is_failure(one, wanted))
            failures = [one.present for one in found.options if self._is_failure(one, wanted)]
            for one in failures:
                self._check_failure(leaf, one, how)
            is_open = any(one.kind in ("Any", "Map") for one in own.options)
            may_fail = is_job and own is not t.NEVER and (is_open or bool(failures))
            if isinstance(leaf, n.PythonCall):  # its result passes the codec anyway
                continue
            others += [t.ANY] if may_fail or (is_open and responds) else failures
            if not may_fail:
                self.coerce(leaf, own, how._replace(returned=how.omit or responds))
            if not (may_fail and self._may_be_reply(own)):
                fits = fits and self.fits(leaf, own, how)
        return t.join_all(others)

    def _may_be_reply(self, found: Type) -> bool:
        """Return whether this may be the result of a request, which a job returns to fail."""
        sends = effects_of(self.resolution.program).summary(self.body) & Effect.NETWORK
        return bool(sends) and found.kind == "Map" and found.element.dynamic

    def _is_failure(self, found: Type, wanted: Type) -> bool:
        if found.is_error:
            return self.declarations.misfit(found.present, wanted) is not None
        return found.is_response

    def _check_failure(self, node: n.Node, found: Type, how: Conversion) -> None:
        if not found.is_response:
            self.error_result(node, how.wanted)
        elif how.omit and found.parts and t.is_specific(how.wanted):
            self.fits(node, found.parts[0], how)
            if self.body.handler and self.body.handler.response:  # callers see what clients do
                self.coerce(node, t.ANY, how._replace(returned=True))

    def error_result(self, node: n.Node, wanted: Type) -> None:
        """Report a Map with an `error` that is returned in place of a `wanted`."""
        if not self.signatures.is_job(self.body):
            message = (
                f"'{self.body.name}' may return `{{ error }}`, which its callers take for {wanted}"
            )
            self.trap(
                ERROR_RESULT, node, wanted, message, "fail with `require … else` or `fail(…)`"
            )

    def coerce(self, node: n.Node, found: Type, how: Conversion) -> None:
        """Record the conversion, if any, that makes the value of `node` a `how.wanted`."""
        if self.declarations.misfit(found, how.wanted, how.omit) is not None:
            action = Action.CHECK if how.wanted.ref else None  # it may still be run
        else:
            action = action_for(self.declarations, found, how.wanted)
            if action and (parts := self._literal_parts(node, found, how)):
                for part, inner in parts:
                    for leaf, kind in self.results(part):
                        self.coerce(leaf, kind, inner)
                return
        if action is not None:
            self.facts.conversions[id(node)] = how._replace(action=action)

    def _literal_parts(
        self, node: n.Node, found: Type, how: Conversion
    ) -> list[tuple[n.Expr, Conversion]]:
        """Return the fields of a record literal, if converting them converts the record."""
        if found.fields is None or how.wanted.kind != "Record":
            return []
        is_literal = isinstance(node, n.Record) or (isinstance(node, n.MapLit) and node.sugar)
        values = written_fields(node) if is_literal else {}
        fields = self.declarations.fields(how.wanted) or {}
        if not self.declarations.completed(how.wanted.name) <= values.keys() <= fields.keys():
            return []
        return [
            (
                value,
                how._replace(wanted=fields[name], label=f"field '{name}' of '{how.wanted.name}'"),
            )
            for name, value in values.items()
        ]

    def fits(self, node: n.Node, found: Type, how: Conversion) -> bool:
        """Report at `node` unless `found` fits `how.wanted`, and return whether it does."""
        wanted, label = how.wanted, how.label
        self.facts.expected[id(node)] = wanted
        if isinstance(node, n.ListLit) and wanted.kind == "List" and not wanted.parts:
            inner = how._replace(wanted=wanted.element)
            return all(self.fits(*one, inner) for item in node.items for one in self.results(item))
        misfit = self.declarations.misfit(found, wanted, how.omit)
        if misfit is None:
            return True
        kind: MismatchKind = ABSENT if misfit.absent else MISMATCH
        span = misfit.origin or node.site
        message, cause = f"{label}: {misfit.problem}", misfit.absent.cause if misfit.absent else 0
        self.mismatches.append(Mismatch(kind, span, message, misfit.fix, cause))
        self.narrowing.forget(node)
        return False

    def results(self, node: n.Node) -> Iterator[tuple[n.Node, Type]]:
        """Yield the innermost nodes that can give `node` its value, with their types."""
        found = self.type(node)
        if found.kind == "Never" or id(node) not in self.facts.types:
            return
        if isinstance(node, n.Block) and node.statements:
            yield from self.results(node.statements[-1])
        elif isinstance(node, n.ExprStmt):
            yield from self.results(node.value)
        elif isinstance(node, n.If):
            yield from self.results(node.then)
            yield from self.results(node.otherwise) if node.otherwise else [(node, t.UNIT)]
        elif isinstance(node, n.Match):
            for arm in node.arms:
                yield from self.results(arm.body)
        elif isinstance(node, n.For):
            yield node, t.UNIT  # the value of a loop without iterations
        else:
            yield node, self._as_written(node, found)

    def _as_written(self, node: n.Node, found: Type) -> Type:
        """Return the type of `{ ...row, price: 1 }`, whose price is an Int until it is read."""
        if not (isinstance(node, n.Update) and found.fields):
            return found
        fields = dict(found.fields)
        written = written_fields(node)
        for name, field in found.fields.items():
            if field.inexact and name in written and self.type(written[name]).kind == "Int":
                fields[name] = self.type(written[name])._replace(owner=field.owner)
        return found._replace(fields=fields)

    def field(self, owner: Type, name: str, node: n.Node, subject: n.Node | None = None) -> Type:
        """Return the type of a field of a Map, and report at `node` if it cannot have it."""
        entries: list[Type] = []
        known: dict[str, Type] = {}
        for member in owner.options:
            fields = self.declarations.fields(member)
            if fields is None:
                entries.append(member.element if member.kind == "Map" else t.ANY)
            elif name in fields:
                return self._common_field(owner, name)
            else:
                known |= fields
        is_closed = subject is not None and bool(known)
        strict = not entries and (is_closed or any(member.name for member in owner.options))
        near = nearest(name, known) if strict else misspelt(name, known)
        if (strict or (near and owner.declared)) and not name.startswith("_"):
            self.unknown_field(owner, name, near, node, subject)
        return (
            entries[0].optional(Absence.UNCHECKED) if len(owner.options) == 1 and entries else t.ANY
        )

    def _common_field(self, owner: Type, name: str) -> Type:
        found = []
        for one in owner.options:
            fields = self.declarations.fields(one)
            is_known = fields is not None or one.is_response
            found.append((fields or {}).get(name, t.UNIT if is_known else t.ANY).when_read)
        return t.join_all(found)._replace(origin=None, owner="")

    def unknown_field(
        self, owner: Type, name: str, near: str | None, node: n.Node, subject: n.Node | None = None
    ) -> None:
        """Report a field that `owner` lacks. `subject` is the expression before the dot, if any."""
        first = owner.options[0]
        shown = quoted(subject) if subject else first.name or str(first)
        message = f"'{shown}' has no field '{name}'"
        if name == f"-{near}":
            self.report(FIELD, node, message, f'write `"{near}", "desc"` for the descending order')
        elif "." in name and name.partition(".")[0] in (self.declarations.fields(first) or ()):
            leaf = name.rpartition(".")[2]
            fix = (
                f"a name is no path: pass the lambda `r => r.{name}` instead, or first copy the"
                f" value to a field with `map(r => {{ ...r, {leaf}: r.{name} }})`"
            )
            self.report(FIELD, node, message, fix)
        elif near is None:
            fields = ", ".join(self.declarations.fields(first) or ())
            self.report(FIELD, node, message, f"use one of its fields: {fields}")
        elif self.flow.reachable:
            fix = f"write `{shown}.{near}`" if subject else f'write `"{near}"`'
            message += f" (did you mean '{near}'?)"
            self.mismatches.append(
                Mismatch(FIELD, node.site, message, fix, unknown_name=name, suggestion=near)
            )


def _truth_test(found: Type) -> str | None:
    """Return the Bool that a value `{}` stands for in a condition, unless that needs a decision."""
    if found.kind == "Bool":
        return "{} == true"
    if (empty := _FALSE_VALUES.get(found.kind)) is not None:
        return f"({{}} ?? {empty}) != {empty}" if found.absence else f"{{}} != {empty}"
    return "{} != ()" if found.absence and found.kind in (*t.MAPS, "Variant") else None


def quoted(node: n.Node) -> str:
    """Return the source of an expression on one line, shortened for a message."""
    text = " ".join(node.span.source.text[node.span.start : node.span.end].split())
    return text if len(text) <= _QUOTED_CHARACTERS else f"{text[: _QUOTED_CHARACTERS - 1]}…"
