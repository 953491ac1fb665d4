"""Checks for undefined names and wrong argument counts, which always fail at run time.

The `interpolations` module checks the expressions inside strings.
"""

import re
from collections.abc import Callable, Iterator
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.base.spelling import is_related, misspelt, nearest
from ...frontend.catalogue.builtins import BUILTINS, IN_TESTS, Builtin, Effect
from ...frontend.catalogue.slot_operations import LIST_SLOT, OPERATIONS, slot_kind
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.program import bare_name, handlers_of, slots_of
from ...frontend.source import Span
from ...frontend.syntax.foreign_syntax import Hint, hints, library_hint, syntax_hint
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...resolve.code.name_resolution import BuiltinCall, HandlerCall, UnresolvedCall, VariantCall
from ...typecheck.model import SCALARS
from ..context import CheckContext, findings_in
from . import argument_counts


def check_names(context: CheckContext) -> Iterator[Diagnostic]:
    """Report every definite failure in the program, body by body."""
    yield from findings_in(context, _check_body)


def _check_body(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    yield from NameChecker(context, body).check()


def undefined_names(context: CheckContext) -> Iterator[Span]:
    """Yield every use of an undefined variable or function, outside strings."""
    for body in context.bodies:
        for found in NameChecker(context, body).judge(body.root, outside_strings):
            if found.code in ("E201", "E202") and found.span is not None:
                yield found.span


_MODULES = ("fmt", "os", "strings", "strconv")
_QUALIFIED_CALL = re.compile(r"[A-Z]\w*\.[\w.]+|\w+\.[\w.]+(?=\()")
_LIST_SLOT_HINTS = ("slot-length", "slot-list", "slot-append")
_LEAVE_LOOPS = {n.Break, n.Continue}


def outside_strings(node: n.Node) -> bool:
    """Return whether a traversal should descend into `node`. Skips strings."""
    return not isinstance(node, n.Str)


def _outside_loops(node: n.Node) -> bool:
    return not isinstance(node, (n.Str, n.For, n.While))


def arity_message(called: Body, got: int) -> str:
    """Return the message for a handler call with the wrong number of arguments."""
    expected, bound = len(called.params), ""
    if called.least < expected:
        expected, bound = (called.least, "at least ") if got < expected else (expected, "at most ")
    word = "argument" if expected == 1 else "arguments"
    return f"{called.name}() expected {bound}{expected} {word}, got {got}"


class UnresolvedName(NamedTuple):
    """A name that is undefined where it is used."""

    name: str
    finding: Diagnostic


class NameChecker:
    """Checks the names and calls in one body, or in part of one."""

    def __init__(self, context: CheckContext, body: Body) -> None:
        self.context = context
        self.program = context.program
        self.resolution = context.resolution
        self.body = body
        self.settled: set[int] = set()  # ids of nodes that their parents have already checked
        self.unresolved: list[UnresolvedName] = []
        self.handlers_below = context.handler_names

    def check(self) -> Iterator[Diagnostic]:
        yield from _with_syntax_hints(self.judge(self.body.root, outside_strings))
        kinds = set(map(type, self.context.nodes(self.body.root)))
        if not kinds & _LEAVE_LOOPS:
            return
        for node in walk(self.body.root, _outside_loops):
            if isinstance(node, (n.Break, n.Continue)):
                word = "break" if isinstance(node, n.Break) else "continue"
                fix = f"move `{word}` into a loop, or leave the handler with `return`"
                yield self._error("E210", f"{word} outside of loop", node, fix)

    def judge(self, root: n.Node, enter: Callable[[n.Node], bool] | None) -> Iterator[Diagnostic]:
        """Yield the diagnostics for `root` and the nodes that `enter` allows descending to."""
        for node in walk(root, enter):
            if id(node) not in self.settled:
                judge = JUDGES.get(type(node))
                if judge is not None:
                    yield from judge(self, node)

    # --- names -----------------------------------------------------------------------------------

    def name(self, node: n.Name) -> Iterator[Diagnostic]:
        name = node.name
        if self.resolution.is_variable(self.body, node):
            return
        variant = self.program.variants.get(name)
        if variant is None:
            yield self._unknown_variable(node, name)
        elif variant.decl.shape != "unit":
            message = f"variant '{name}' takes payload — write a constructor expression"
            yield self._error("E205", message, node, f"write `{variant_signature(variant.decl)}`")

    def assign(self, node: n.Assign) -> Iterator[Diagnostic]:
        if node.op != "=" and not self.resolution.is_variable(self.body, node):
            yield self._unknown_variable(node, node.name)
        update = self.resolution.update(self.body, node)
        if update is not None and update[0] == "append":
            self.settled.add(id(node.value))  # `x = append(x, …)` is a special form, not a call

    def _unknown_variable(self, node: n.Node, name: str) -> Diagnostic:
        hint: str | None
        foreign = near = None
        bound = {var.name for var in self.resolution.scopes(self.body).all_variables}
        known = bound | self.program.variants.keys() | self.context.slot_names
        if bare_name(name) in self.context.slot_names:
            hint = f"a slot is not a value: use `{name}.values` or `{name}.get(key)`"
            slot = self.resolution.find_slot(self.body.cell, name)
            if slot and slot_kind(slot[1].type.name) is LIST_SLOT:
                hint = f"read this slot with `{name}.list`, and add to it with `{name}.append(x)`"
            fix = f"call a method of slot '{name}'"
        elif name in BUILTINS or name in self.handlers_below:
            hint = f"a function is not a value: call it as `{name}(…)`"
            fix = f"write `{name}(…)`"
        elif name in bound:
            hint = f"'{name}' is declared in a block and is out of scope here"
            fix = f"declare it before the block: `let {name} = …`"
        elif name == "caller":
            hint = "`caller` exists only in a policy's condition"
            fix = "add a parameter, and pass `caller.user` from a policy or `req.user` from a route"
        else:
            near = nearest(name, known)
            hint = f"did you mean '{near}'?" if near else None
            fix = f"write `{near}`" if near else f"declare it first: `let {name} = …`"
            foreign = None if misspelt(name, known) else _module_hint(node)
        if not self.body.cell.is_test_file:
            fix = f"{fix} in cell '{self.body.cell.name}'"
        found = self._error("E201", f"undefined variable: {name}", node, fix, hint)
        found = _with_hint(found.about(name, near), foreign)
        self.unresolved.append(UnresolvedName(name, found))
        return found

    # --- calls -----------------------------------------------------------------------------------

    def pipe(self, node: n.Pipe) -> Iterator[Diagnostic]:
        right = node.right
        self.settled.add(id(right))
        if not isinstance(right, (n.Method, n.Field)):
            message = "pipe (|>) right side must be a function call"
            fix = "put a call on the right: `value |> name(…)`"
            yield self._error("E206", message, right, fix)

    def call(self, node: n.Call) -> Iterator[Diagnostic]:
        name, args = node.name, node.args
        is_transition = name == "transition" and len(args) >= 2
        if is_transition and self.resolution.is_undeclared_state(self.body, args[1]):
            self.settled.add(id(args[1]))  # reported as A306
        target = self.resolution.call(self.body, node)
        if isinstance(target, VariantCall):
            yield from self._payload(node, name, len(target.info.decl.types), len(args))
        elif isinstance(target, BuiltinCall) and name == "delegate" and len(args) >= 2:
            yield from self._delegate(node, args)
        elif isinstance(target, BuiltinCall) and (misuse := self._misused_builtin(node)):
            yield misuse
        elif isinstance(target, BuiltinCall):
            count = len(args) - self._has_selector(target.builtin, args)
            if found := argument_counts.builtin_arity_error(target.builtin, count, node):
                yield found
        elif isinstance(target, HandlerCall):
            yield from self._handler(node, target.body, len(args))
        elif (
            isinstance(target, UnresolvedCall)
            and node.piped
            and name in BUILTINS
            and not BUILTINS[name].pipe
        ):
            fix = f"write `{name}(…)` with the value as its first argument"
            yield self._undefined_function(node, name, fix)
        elif isinstance(target, UnresolvedCall) and name not in self.handlers_below:
            yield self._unknown_function(node, name, len(args))
        elif isinstance(target, UnresolvedCall) and self._is_in_migration_file():
            fix = "a migration file cannot call the program: copy the handler into its `migrate`"
            yield self._undefined_function(node, name, fix)

    def _misused_builtin(self, call: n.Call) -> Diagnostic | None:
        """Return the error for `map("a", 1)`, or for a lambda of `reduce` with one parameter."""
        function = call.args[-1] if call.args else None
        if call.name == "reduce" and isinstance(function, n.Lambda) and len(function.params) == 1:
            message = "the lambda of `reduce` takes two parameters, got 1"
            return hints()["reduce-pair"].added_to(self._error("E203", message, function, ""))
        if call.name == "map" and not call.piped and self._has_entries(call.args):
            message = "map() takes a list and a lambda, not keys and values"
            return hints()["map"].added_to(self._error("E203", message, call, ""))
        return None

    def _has_entries(self, args: tuple[n.Expr, ...]) -> bool:
        if len(args) != 2:
            return len(args) % 2 == 0
        key, value = (self.context.types.of(arg) for arg in args)
        return key.kind in SCALARS or (key.dynamic and not value.dynamic and value.kind != "Lambda")

    def _is_in_migration_file(self) -> bool:
        return self.body.root.span.source in self.resolution.program.migration_files

    def _has_selector(self, builtin: Builtin, args: tuple[n.Node, ...]) -> bool:
        """Return whether the second argument is a type or a machine, which `max_args` omits."""
        if builtin.effects in (Effect.READ_STATE, Effect.FORGET):
            return self.resolution.named_machine(self.body.cell, args) is not None
        is_type = len(args) > 1 and isinstance(args[1], n.Str) and args[1].type is not None
        return is_type and builtin.name not in ("from_csv", "new_form")

    def _payload(self, node: n.Node, name: str, takes: int, got: int) -> Iterator[Diagnostic]:
        if takes != got:
            word = "argument" if takes == 1 else "arguments"
            message = f"variant '{name}' takes {takes} {word}, got {got}"
            yield self._error("E205", message, node, f"give variant '{name}' {takes} {word}")

    def _handler(self, node: n.Node, called: Body, got: int) -> Iterator[Diagnostic]:
        if not called.takes(got):
            shown = f"{called.name}({', '.join(called.params)})"
            fix = f"call `{shown}` of cell '{called.cell.name}' with all its parameters"
            yield self._error("E203", arity_message(called, got), node, fix)

    def _unknown_function(self, node: n.Node, name: str, got: int) -> Diagnostic:
        found = self._uncallable(node, name, got)
        self.unresolved.append(UnresolvedName(name, found))
        return found

    def _uncallable(self, node: n.Node, name: str, got: int) -> Diagnostic:
        if name in BUILTINS:
            found = argument_counts.too_few_arguments(BUILTINS[name], got, node)
            return _with_hint(found, library_hint(f"call.{name}", name))
        if "." in name:
            return self._unknown_handler(node, *name.split("."))
        if name in IN_TESTS and self.body.cell.kind == "test" and self.body.kind != "test":
            fix = f'call `{name}` in a `test "…" {{ … }}` block, or in a helper that one calls'
            return self._undefined_function(node, name, fix)
        if name == "assert" and self.body.cell.kind == "test":
            fix = "write `assert condition`, without parentheses"
            return self._undefined_function(node, name, fix)
        if name == "fail" and isinstance(node, n.Call):
            return self._malformed_failure(node)
        near = nearest(name, self.handlers_below | self._related_builtins(name))
        if not misspelt(name, self.handlers_below) and (foreign := library_hint(name)):
            return foreign.added_to(self._undefined_function(node, name, ""))
        fix = f"write `{near}(…)`" if near else f"define `on {name}(…)`"
        if not self.body.cell.is_test_file:
            fix = f"{fix} in cell '{self.body.cell.name}'"
        elif not near:
            fix = f"{fix} in a cell, or as a helper in a `cell test`"
        meant = f" (did you mean '{near}'?)" if near else ""
        undefined = self._error("E202", f"undefined function: {name}{meant}", node, fix)
        return undefined.about(name, near or None)

    def _related_builtins(self, name: str) -> set[str]:
        """Return the builtins that are worth suggesting in place of an undefined function."""
        return {known for known in BUILTINS if is_related(name, known)}

    def _malformed_failure(self, call: n.Call) -> Diagnostic:
        """Return the error for a `fail` that loading has not expanded, because of its arguments."""
        status = next((arg.value for arg in call.args if isinstance(arg, n.Int)), 400)
        values = [arg.span.text for arg in call.args if not isinstance(arg, n.Int)] or ['"…"']
        message = "`fail` takes a constant status, and then a value"
        hint = "to choose the status at run time, write a `fail` in each branch of an `if`"
        fix = f"write `fail({status}, {values[-1]})`"
        return self._error("E202", message, call, fix, hint if values[1:] else None)

    def _undefined_function(self, node: n.Node, name: str, fix: str) -> Diagnostic:
        return self._error("E202", f"undefined function: {name}", node, fix).about(name)

    def _unknown_handler(self, node: n.Node, cell: str, name: str) -> Diagnostic:
        near = nearest(name, handlers_of(self.program.qualifiers[cell]))
        fix = f"write `{cell}.{near}(…)`" if near else f"define `on {name}(…)` in cell '{cell}'"
        return self._error("E202", f"cell '{cell}' has no handler '{name}'", node, fix)

    def _delegate(self, node: n.Node, args: tuple[n.Node, ...]) -> Iterator[Diagnostic]:
        cell_name, name = literal_string(args[0]), literal_string(args[1])
        if cell_name is None or name is None:
            return
        targets = self.resolution.delegates(self.body.cell, args)
        if not targets:
            cells = [c for c in self.program.all_cells if c.name == cell_name]
            near = nearest(cell_name, {c.name for c in self.program.all_cells})
            if cells:
                near = nearest(name, {*handlers_of(c) for c in cells})
            message = f"delegate error: no handler found for signal '{name}' in cell '{cell_name}'"
            fix = f"add `on {name}(…)` to cell '{cell_name}'"
            hint = f"did you mean '{near}'?" if near else None
            unknown = name if cells else cell_name
            yield self._error("E207", message, node, fix, hint).about(unknown, near)
        elif not targets[0].takes(len(args) - 2):
            message = f"delegate error: {arity_message(targets[0], len(args) - 2)}"
            fix = f'pass {len(targets[0].params)} argument(s) after "{name}"'
            yield self._error("E203", message, node, fix)

    def emit(self, node: n.Emit) -> Iterator[Diagnostic]:
        for receiver in self.resolution.receivers(self.body.cell, node.name):
            if not receiver.takes(len(node.args)):
                message = arity_message(receiver, len(node.args))
                fix = f"match the parameters of `on {node.name}` in cell '{receiver.cell.name}'"
                yield self._error("E203", message, node, fix)

    def record(self, node: n.Record) -> Iterator[Diagnostic]:
        variant = self.program.variants.get(node.name)
        if variant is None or variant.decl.shape != "struct":
            return
        given = {name for name, _ in node.fields}
        for name, _ in variant.decl.fields:
            if name not in given:
                message = f"variant '{node.name}' missing field '{name}'"
                fix = f"add `{name}: …` to `{node.name} {{ … }}`"
                yield self._error("E205", message, node, fix)

    # --- slots -----------------------------------------------------------------------------------

    def member(self, node: n.Field | n.Method) -> Iterator[Diagnostic]:
        found = self.resolution.slot(self.body, node.target)
        if found is None:
            unknown = self._unknown_slot(node)
            yield from [unknown] if unknown else self._method(node)
            return
        slot = found[1]
        self.settled.add(id(node.target))
        got = len(node.args) if isinstance(node, n.Method) else 0
        operation = OPERATIONS.get(node.name)
        if node.name == n.INDEX:
            message = f"'{slot.name}' is a slot here, but a variable elsewhere in this handler"
            yield self._error("E204", message, node, "rename the variable")
        elif operation is None:
            near = nearest(node.name, OPERATIONS)
            message = f"unknown method '{node.name}' on memory slot '{slot.name}'"
            hint = f"did you mean '{near}'?" if near else None
            fix = f"use one of {', '.join(OPERATIONS)} on slot '{slot.name}'"
            foreign = library_hint(f"slot.{node.name}")
            if slot.type.name == "List":
                hint = f"a List slot is append-only; read it with `{slot.name}.list`"
                fix = "to change or remove items, use a Map slot"
                near = None
                foreign = foreign if foreign and foreign.name in _LIST_SLOT_HINTS else None
            unknown = self._error("E204", message, node, fix, hint).about(node.name, near)
            yield _with_hint(unknown, foreign)
        elif got < operation.arguments:
            fix = f"call `{slot.name}.{node.name}` with {operation.arguments} argument(s)"
            yield self._error("E203", operation.missing, node, fix)
        elif got > operation.most_arguments:
            found_here = argument_counts.operation_arity_error(
                slot.name, node.name, operation, got, node
            )
            yield _with_hint(found_here, library_hint(f"slot.{node.name}"))

    def _unknown_slot(self, node: n.Field | n.Method) -> Diagnostic | None:
        """Return the error for `Cell.name`, which loading leaves only if it names nothing."""
        owner = node.target
        if not isinstance(owner, n.Name):
            return None
        cell = self.program.cells_by_name.get(owner.name)
        is_value = (
            self.resolution.is_variable(self.body, owner) or owner.name in self.program.variants
        )
        if cell is None or is_value or node.name[0].isupper() or self._is_in_migration_file():
            return None
        if isinstance(node, n.Method) or node.name in handlers_of(cell):
            return None
        self.settled.add(id(owner))
        near = nearest(node.name, slots_of(cell))
        fix = f"write `{cell.name}.{near}`" if near else "declare it in the `memory` of that cell"
        unknown = self._error("E201", f"cell '{cell.name}' has no slot '{node.name}'", node, fix)
        self.unresolved.append(UnresolvedName(node.name, unknown))
        return unknown

    def _method(self, node: n.Field | n.Method) -> Iterator[Diagnostic]:
        """Check a method call on an ordinary value. Fields pass, as any may be a Map entry."""
        if isinstance(node, n.Field):
            return
        name = node.name
        if name in (n.INDEX, n.ARGUMENT):
            return
        if self._has_unknown_root(node):
            return  # already reported as an undefined name
        if name in argument_counts.METHODS:
            found = argument_counts.method_arity_error(name, len(node.args), node)
            if found is not None:
                yield _with_hint(
                    found, library_hint(name) if node.args or name == "split" else None
                )
            return
        near = nearest(name, argument_counts.METHODS)
        hint = f"did you mean '{near}'?" if near else None
        fix = f"use one of {', '.join(argument_counts.METHODS)}, or define `on {name}(…)`"
        if name in BUILTINS or name in self.handlers_below:
            hint, fix = f"`{name}` is a function, not a method", f"write `value |> {name}(…)`"
            near = None
        found = self._error("E204", f"unknown method '{name}'", node, fix, hint).about(name, near)
        foreign = None if name in self.handlers_below else library_hint(f"value.{name}", name)
        yield _with_hint(found, foreign)

    def _has_unknown_root(self, node: n.Node) -> bool:
        """Return whether a member chain starts with an undefined name, as in `console.log(x)`."""
        while isinstance(node, n.Field | n.Method):
            node = node.target
        if not isinstance(node, n.Name) or self.resolution.is_variable(self.body, node):
            return False
        known = self.program.variants.keys() | self.context.slot_names
        return node.name not in known

    def _error(
        self, code: str, message: str, node: n.Node, fix: str, hint: str | None = None
    ) -> Diagnostic:
        return Diagnostic(code, Severity.ERROR, message, node.site, hint=hint, fix=fix)


def _with_hint(found: Diagnostic, hint: Hint | None) -> Diagnostic:
    return found if hint is None else hint.added_to(found)


def _module_hint(node: n.Node) -> Hint | None:
    """Return the hint for an undefined name that starts a library call, like `Math.max(…)`."""
    call = _QUALIFIED_CALL.match(node.span.source.text, node.site.start)
    if call is None:
        return None
    module, *members = call[0].split(".")
    if module == "String":  # Elixir's module, not a conversion
        return library_hint(*members)
    if module == "Object":
        return library_hint(*members, module)
    # A lower-case name before a method is more likely an undeclared variable than a module.
    return library_hint(module, *(members if module in _MODULES or module.istitle() else ()))


def _with_syntax_hints(findings: Iterator[Diagnostic]) -> Iterator[Diagnostic]:
    """Report a foreign construct once, although each of its words is an undefined name."""
    reported: set[int] = set()
    for finding in findings:
        span = finding.span if finding.code in ("E201", "E202") else None
        construct = None if span is None else syntax_hint(span, finding.code)
        if construct is None:
            yield finding
        elif construct.span.start not in reported:
            reported.add(construct.span.start)
            yield construct.added_to(finding)


def variant_signature(decl: n.VariantDecl) -> str:
    """Return a variant's constructor syntax, such as `B(Int, Int)` or `C { x: …, y: … }`."""
    if decl.shape == "tuple":
        return f"{decl.name}({', '.join(t.name for t in decl.types)})"
    if decl.shape == "struct":
        return f"{decl.name} {{ {', '.join(f'{name}: …' for name, _ in decl.fields)} }}"
    return decl.name


JUDGES: dict[type, Callable[..., Iterator[Diagnostic]]] = {
    n.Name: NameChecker.name,
    n.Assign: NameChecker.assign,
    n.Pipe: NameChecker.pipe,
    n.Call: NameChecker.call,
    n.Emit: NameChecker.emit,
    n.Record: NameChecker.record,
    n.Field: NameChecker.member,
    n.Method: NameChecker.member,
}
