"""Follows a value back to the expressions that it is made from, one step at a time.

    let page = { rows: lines }
    first(page.rows).sku        // `first(…)` at .sku, `page.rows` at [*].sku, … `lines` at [*].sku

A variable has the origins of all its assignments, and a slot those of all its writes. The result
of a call comes only from that call's arguments.
"""

from collections.abc import Hashable, Iterable, Iterator, Sequence
from functools import cached_property
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.catalogue.builtins import HIGHER_ORDER, Builtin, Items, has_trait, items_of
from ..resolve.annotations.routes import is_redraw_handler
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import calls, literal_string, written_entries
from ..resolve.code.callgraph import CallEdge, CallGraph
from ..resolve.code.effects import effects_of
from ..resolve.code.jobs import internal_handlers, job_calls
from ..resolve.code.name_resolution import BuiltinCall, LocalCall, VariantCall
from ..resolve.code.scopes import Var
from .rules.orders import KEYED
from .rules.record_sizes import PAIRS
from .rules.suspensions import Suspension

Path = tuple[str, ...]
EACH, DEEP = "*", "**"
"""In a path: any one item or field, and as its last step, the value with all its parts."""

_APPLYING = frozenset({*HIGHER_ORDER, *KEYED})
_CALLS_MAX = 3  # Beyond these, a parameter has the arguments of all calls.
_PATH_MAX = 6  # A loop that descends into a value would extend a path for ever.
_FIELDS_MAX = 2  # So would a recursion, by each combination of the fields that it reads.


class Part(NamedTuple):
    """What the value of `node` has at `path`. `calls` have led into its body, innermost last."""

    body: Body
    node: n.Node
    path: Path = ()
    calls: tuple[CallEdge, ...] = ()

    @property
    def key(self) -> Hashable:
        return id(self.node), self.path, *(id(edge.node) for edge in self.calls)

    def of(self, node: n.Node, *steps: str) -> Part:
        """Return the same part of what another node of the body has at `steps`."""
        return self._replace(node=node, path=(*steps, *self.path))

    def within(self, nodes: Iterable[n.Node], name: str | None = EACH) -> list[Part]:
        """Return the parts of `nodes`, which are this value's items or its field `name`.

        The name of an entry with a computed key is None.
        """
        if not self.path or not (name is None or self.path[0] in (name, EACH, DEEP)):
            return []
        rest = self.path if self.path[0] == DEEP else self.path[1:]
        return [self._replace(node=node, path=rest) for node in nodes]


Origins = Iterator[Part | None]
"""None stands for a value that comes from outside the program, or is computed."""


class ValueOrigins:
    """The origins of the values of one program. The data of its tests is left out."""

    def __init__(self, graph: CallGraph) -> None:
        self._graph, self._resolution = graph, graph.resolution
        self._known: dict[Hashable, list[Part | None]] = {}
        self._writes: dict[int, dict[Var | None, list[n.Node]]] = {}
        self._lambdas: dict[int, list[Part | None]] = {}

    def of(self, part: Part) -> list[Part | None]:
        """Return the parts from which a part is directly made."""
        if (key := part.key) not in self._known:
            self._known[key] = [x if x and _is_short(x.path) else None for x in self._of(part)]
        return self._known[key]

    def _of(self, part: Part) -> Origins:
        match node := part.node:
            case n.Name() | n.Assign():
                yield from self.of_variable(part)
            case n.Block((*_, last)) | n.ExprStmt(last) | n.For(body=last):
                yield from () if isinstance(last, n.Assign) else [part.of(last)]
            case n.If(_, then, otherwise):
                yield from map(part.of, filter(None, (then, otherwise)))
            case n.Match(_, arms):
                yield from (part.of(arm.body) for arm in arms)
            case n.Binary("??" | "+" | "-" | "*" | "/", left, right):
                yield from (part.of(left), part.of(right))
            case n.Try(value):
                yield from _or_computed(part.within([value], "value"))
            case n.Propagate(value):
                yield from (part.of(value), part.of(value, "value"))
            case n.ListLit(items):
                yield from part.within(items) if part.path else [None]
            case n.Record() | n.RecordBuilder():
                yield from self._record(part)
            case n.Field() | n.Method():
                yield from self._member(part, node)
            case n.Call():
                yield from self._call(part, node)
            case Suspension() if node.call:
                yield from part.within([node.call]) if node.is_fan_out else [part.of(node.call)]
            case n.Block() | n.Unit() | n.Return() | n.Require():
                pass
            case _:
                yield None

    # --- Variables --------------------------------------------------------------------------------

    def of_variable(self, part: Part) -> Origins:
        """Yield the origins of the variable that a node reads, writes or calls."""
        return self._variable(part, self._resolution.scopes(part.body).var(part.node))

    def _variable(self, part: Part, var: Var | None) -> Origins:
        scopes = self._resolution.scopes(part.body)
        if var is None:
            yield None
            return
        if var.origin == "param":
            yield from self._parameter(part, var.name)
        for outer in (outer for outer, copy in var.function.copies.items() if copy is var):
            yield from self._variable(part, outer)
        for write in self._writes_in(part.body).get(var, ()):
            match write:
                case n.Let(value=value) | n.Assign(value=value):
                    yield part.of(value)
                case n.For(iterable=items):
                    yield part.of(items, EACH)
                    # The items of a Map are entries.
                    yield from [None] if part.path[:1] == ("key",) else ()
                    yield from (x.of(items, EACH) for x in part.within([items], "value"))
                case n.Lambda():
                    yield from self._argument(part, write)
                case n.Match(subject, arms):
                    bound = (pair for arm in arms for x in arm.patterns for pair in _bindings(x))
                    yield from (part.of(subject, *at) for x, at in bound if scopes.var(x) is var)

    def _writes_in(self, body: Body) -> dict[Var | None, list[n.Node]]:
        """Return the statements, lambdas and matches that give each variable of a body a value."""
        if id(body.root) not in self._writes:
            writes = self._writes[id(body.root)] = {}
            scopes = self._resolution.scopes(body)
            for node in self._resolution.nodes(body):
                if isinstance(node, n.Let | n.Assign | n.For | n.Lambda):
                    writes.setdefault(scopes.var(node), []).append(node)
                elif isinstance(node, n.Match):
                    patterns = (*arm.patterns for arm in node.arms)
                    for binding, _ in (*_bindings(x) for x in patterns):
                        writes.setdefault(scopes.var(binding), []).append(node)
        return self._writes[id(body.root)]

    def _parameter(self, part: Part, name: str) -> Origins:
        body, program = part.body, self._graph.program
        if body.handler is None or name not in body.params:
            yield None
            return
        at = body.params.index(name)
        # A generic handler is also judged by the types that tests give it.
        counts_tests = bool(body.handler.type_params)
        edges = [x for x in self._graph.callers(body) if counts_tests or not x.caller.is_test]
        for edge in part.calls[-1:] or edges:
            if at < len(edge.args):
                argument = Part(edge.caller, edge.args[at], part.path, part.calls[:-1])
                descends = self._is_recursive(edge) and not isinstance(argument.node, n.Name)
                yield None if descends and len(_fields(part.path)) > _FIELDS_MAX else argument
            elif default := body.handler.params[at].default:
                yield part.of(default)
        if part.calls:
            return
        is_private = not body.is_entry or body.name.startswith("_")
        is_private &= not is_redraw_handler(program, body.handler)
        if not (edges and (is_private or id(body.root) in internal_handlers(program))):
            yield None
        for job in (job for job in job_calls(program) if not job.cancels):
            if any(x and x.root is body.root for x in (job.callee, job.done, job.failed)):
                yield None  # another version may have enqueued it
                yield from (Part(job.caller, arg, part.path) for arg in job.node.args[at : at + 1])
                is_outcome = job.done and job.done.root is body.root and name == body.params[-1]
                if is_outcome and job.callee:
                    yield from self.results(Part(job.callee, job.callee.root, part.path))

    def _argument(self, part: Part, function: n.Lambda) -> Origins:
        """Yield what a lambda's parameter may be."""
        for node in self._resolution.nodes(part.body):
            if isinstance(node, n.Each) and node.step is function:
                yield part.of(node.iterable)
                return
            if not (isinstance(node, n.Call) and node.name in _APPLYING):
                continue
            is_passed = any(arg is function for arg in node.args[1:])
            if is_passed and self._resolution.builtin(part.body, node):
                yield from self._applied_to(part, node)
                return
        yield None
        for body, call, called in self._indirect_calls:
            if any(x and x.node is function for x in self._lambdas_of(Part(body, called))):
                given = Part(body, call, part.path)
                if called is not call:
                    yield from self._applied_to(given, call)
                else:
                    yield from (
                        given.within(call.args) if call.args[1:] else map(given.of, call.args)
                    )

    def _applied_to(self, part: Part, call: n.Call) -> Origins:
        """Yield what a builtin passes to its lambda."""
        if call.name != "reduce":
            yield part.of(call.args[0], EACH)
            return
        yield from part.within([call], "acc")
        yield from (item.of(item.node, EACH) for item in part.within(call.args[:1], "val"))

    @cached_property
    def _indirect_calls(self) -> list[tuple[Body, n.Call, n.Node]]:
        """The calls of stored lambdas, each with the node that has the lambda."""
        indirect: list[tuple[Body, n.Call, n.Node]] = []
        for body in (body for body in self._graph.bodies if not body.is_test):
            for call in calls(self._resolution.nodes(body)):
                if isinstance(self._resolution.call(body, call), LocalCall):
                    indirect.append((body, call, call))
                elif call.name in _APPLYING:
                    stored = (x for x in call.args[1:] if not isinstance(x, n.Lambda | n.Str))
                    indirect += ((body, call, function) for function in stored)
        return indirect

    def _lambdas_of(self, function: Part) -> list[Part | None]:
        """Return the lambdas that an argument may be, or that a call of a variable may run."""
        if id(function.node) not in self._lambdas:
            self._lambdas[id(function.node)] = [None]  # a lambda may be passed to itself
            start = Part(function.body, function.node)
            var = self._resolution.scopes(start.body).var(start.node)
            pending, seen = list(self._variable(start, var)) if var else [start], set()
            for part in pending:  # grows during iteration
                if part and part.key not in seen and not isinstance(part.node, n.Lambda):
                    seen.add(part.key)
                    pending += self.of(part)
            lambdas = [part for part in pending if not part or isinstance(part.node, n.Lambda)]
            self._lambdas[id(function.node)] = lambdas
        return self._lambdas[id(function.node)]

    # --- Records and slots ------------------------------------------------------------------------

    def _record(self, part: Part) -> Origins:
        entries = written_entries(part.node)
        for name, value in entries:
            yield from part.within([value], name)
        if not part.path or any(name is None for name, _ in entries):
            yield None  # a loop reads computed keys
        is_replaced = any((name,) == part.path[:1] for name, _ in entries)
        if isinstance(part.node, n.Update) and not is_replaced:
            yield part.of(part.node.base)

    def _member(self, part: Part, node: n.Field | n.Method) -> Origins:
        args = node.args if isinstance(node, n.Method) else ()
        if slot := self._resolution.slot(part.body, node.target):
            yield None
            for use in effects_of(self._graph.program).on_slot(slot[1]):
                if use.name in ("set", "append") and use.args and not use.body.is_test:
                    written = Part(use.body, use.args[-1], part.path)
                    if node.name in ("values", "list"):
                        yield from written.within([written.node])
                    elif args and (use.name == "append" or _may_be_equal(args[0], use.args[0])):
                        yield written
        elif node.name == n.ARGUMENT and isinstance(at := args[0], n.Int):
            names = {EACH, *(pair[at.value] for pair in PAIRS if at.value < 2)}
            is_pair = self._is_reduced(part.body, node.target) and at.value < 2
            names = {("acc", "val")[at.value]} if is_pair else names
            yield from (part.of(node.target, name) for name in sorted(names))
        elif args:
            is_lookup = node.name in (n.INDEX, "get")
            yield part.of(node.target, literal_string(args[0]) or EACH) if is_lookup else None
        else:
            yield part.of(node.target, node.name)
            if node.name == "values":
                yield from (x.of(node.target, EACH) for x in part.within([node]))
            elif node.name in ("first", "last"):
                yield part.of(node.target, EACH)
            elif node.name == "keys":
                yield None

    def _is_reduced(self, body: Body, name: n.Node) -> bool:
        """Return whether a name is the parameter of the lambda of a `reduce`."""
        scopes = self._resolution.scopes(body)
        reductions = (call for call in calls(self._resolution.nodes(body)) if call.name == "reduce")
        return any(
            call.args and scopes.var(call.args[-1]) is scopes.var(name) for call in reductions
        )

    # --- Calls ------------------------------------------------------------------------------------

    def _call(self, part: Part, call: n.Call) -> Origins:
        target = self._resolution.call(part.body, call)
        edges = [x for x in self._graph.edges_at(part.body, call) if x.kind in ("call", "delegate")]
        for edge in edges:
            entered = () if self._is_recursive(edge) else (*part.calls, edge)[-_CALLS_MAX:]
            yield from self.results(Part(edge.callee, edge.callee.root, part.path, entered))
        if isinstance(target, LocalCall):
            yield from self._returned(part)
        elif isinstance(target, VariantCall):
            yield from _or_computed(part.within(call.args))
        elif isinstance(target, BuiltinCall) and call.args and _is_made_of_args(target.builtin):
            yield from self._builtin(part, target.builtin, call.args)
        elif not edges:
            yield None

    def _is_recursive(self, edge: CallEdge) -> bool:
        return self._components[id(edge.caller.root)] == self._components[id(edge.callee.root)]

    @cached_property
    def _components(self) -> dict[int, int]:
        groups = enumerate(self._graph.components())
        return {id(body.root): number for number, group in groups for body in group}

    def results(self, whole: Part) -> list[Part]:
        """Return the same part of what a handler's or a lambda's code gives, and of its returns."""
        own = walk(whole.node, lambda node: not isinstance(node, n.Lambda))
        return [whole, *(whole.of(node.value) for node in own if isinstance(node, n.Return))]

    def _returned(self, function: Part) -> Origins:
        """Yield the same part of the results of a lambda."""
        if isinstance(function.node, n.Lambda):
            yield from self.results(function.of(function.node.body))
            return
        for stored in self._lambdas_of(function):
            yield from self._returned(stored._replace(path=function.path)) if stored else [None]

    def _builtin(self, part: Part, builtin: Builtin, args: Sequence[n.Expr]) -> Origins:
        name, rows, items = builtin.name, args[0], items_of(builtin.name, len(args))
        if items in (Items.SOME, Items.ONE):
            yield part.of(rows) if items is Items.SOME else part.of(rows, EACH)
            return
        if not part.path and name != "reduce":
            yield None
        match name, args[1:]:
            case "map", [function]:
                yield from (*self._returned(item) for item in part.within([function]))
            case "reduce", [start, function]:
                yield from (part.of(start), *self._returned(part.of(function)))
            case "push", added:
                yield from (part.of(rows), *part.within(added))
            case "flatten", _:
                yield from (part.of(rows), part.of(rows, EACH))
            case "group_by", _:
                yield from part.within([rows], None)
            case (("enumerate" | "zip"), _):
                names = ("left", "right") if name == "zip" else ("value",)
                for side, source in zip(names, args, strict=False):
                    sides = (*pair.within([source], side) for pair in part.within([source]))
                    yield from (item.of(source, EACH) for item in sides)
            case "distinct", [field]:
                column = literal_string(field) or EACH
                yield from (item.of(rows, EACH, column) for item in part.within([rows]))
            case (("min" | "max" | "sum"), []):
                yield part.of(rows, EACH)
            case (("sum_by" | "avg_by"), [field]):
                yield part.of(rows, EACH, literal_string(field) or "")
            case _:
                yield from () if has_trait(name, "copies-fields") else [None]
                yield from (part.of(arg) for arg in args if not isinstance(arg, n.Lambda | n.Str))


def _or_computed(parts: list[Part]) -> Sequence[Part | None]:
    return parts if parts else [None]


def _is_made_of_args(builtin: Builtin) -> bool:
    return not builtin.effects or has_trait(builtin.name, "rearranges")


def _is_short(path: Path) -> bool:
    """Return whether a path is worth following. One that repeats its fields is a recursion's."""
    fields = _fields(path)
    return len(path) <= _PATH_MAX and len(fields) <= len(set(fields)) + 1


def _fields(path: Path) -> list[str]:
    return [step for step in path if step != EACH]


def _bindings(pattern: n.Node, path: Path = ()) -> Iterator[tuple[n.Node, Path]]:
    """Yield the patterns that declare a variable, each with where the subject has its value."""
    if isinstance(pattern, n.Binding | n.PrefixPattern):
        yield pattern, path
    if isinstance(pattern, n.MapPattern | n.VariantPattern):
        for name, inner in pattern.fields:
            yield from _bindings(inner, (*path, name))
    if isinstance(pattern, n.ListPattern | n.VariantPattern):
        for inner in pattern.items:
            yield from _bindings(inner, (*path, EACH))
    if isinstance(pattern, n.ListPattern) and pattern.rest:
        yield from _bindings(pattern.rest, path)


def _may_be_equal(*keys: n.Node) -> bool:
    """Return whether two keys of a slot may be the same, by their constant starts."""
    first, second = map(_known_start, keys)
    return first.startswith(second) or second.startswith(first)


def _known_start(key: n.Node) -> str:
    """Return the constant start of a key, followed by NUL if that is the whole key."""
    if not isinstance(key, n.Str):
        return ""
    start, brace, _ = key.value.partition("{")
    return start if brace else f"{start}\0"
