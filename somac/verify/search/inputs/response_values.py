"""The results of stubbed servers and Python functions, built from what the program reads.

If a handler tests `reply.body.state == "paid"`, the stub responds with `{"state": "paid"}`,
with other strings in that field, and without it. A flow-insensitive analysis follows responses
through variables, slots and calls to find such fields.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator
from dataclasses import replace
from itertools import islice
from typing import Any

from somart.core.validation.codecs import Codecs
from somart.core.validation.declared_types import MapType

from ....frontend import nodes as n
from ....frontend.catalogue.operators import COMPARISONS
from ....frontend.catalogue.slot_operations import HIDDEN_FIELDS
from ....frontend.program import Program, handlers_of, per_program
from ....resolve import resolve
from ....resolve.code.bodies import Body
from ....resolve.code.callgraph import call_graph
from ....resolve.code.page_parts import only_draws
from ..model.input_values import TEXTS, ValueGenerator, ValueHints, combinations_simplest_first
from ..model.program_state import ModelWorld
from ..model.trace_runner import NodeModel, Trace
from ..model.trace_step import FAILURE

RESPONSES_MAX = 64
"""Maximum number of different bodies for one request."""
DEPTH_MAX = 5
"""Maximum nesting of fields in a body, and of the handlers that pass it on."""

FieldPath = tuple[str, ...]
"""The fields that lead from a body to a value. `_ITEM` stands for an item of a List."""
_ITEM = "[]"
_WRAPPERS = {"#response": "body", "#try": "value"}
"""Path prefixes for Maps that contain a body, with the field that holds it."""
_RESULT = "return"
_MISSING = sentinel("_MISSING")
_BY_TYPE: dict[str, object] = {"Int": 1, "Float": 1.0, "Bool": True, "String": TEXTS[0]}
_CONVERSIONS = {"to_int": 1, "to_float": 1.0, "decimal": 1, "from_json": None}
_OF_UNKNOWN_TYPE = (TEXTS[0], 1, TEXTS[1], 0, -1, 2, True, False)


@per_program
def response_shape(program: Program) -> ResponseShape:
    """Return the analysis of a program, which all its searches share."""
    return ResponseShape(program)


class ResponseShape:
    """The fields that a program reads from responses and Python results, with example values."""

    def __init__(self, program: Program) -> None:
        self._graph = call_graph(program)
        self._flows: dict[Hashable, set[FieldPath]] = defaultdict(set)
        """The parts of a response that each variable, handler result or slot may hold."""
        self._examples: dict[FieldPath, list[object]] = {}
        self._analyzed = False

    def bodies(self, sent: object) -> list[object]:
        """Return the bodies of the responses to a request with the body `sent`.

        The first is an ordinary one that repeats the request. The others vary or omit its fields.
        """
        self._analyze()
        echo = sent if isinstance(sent, dict) else {}
        inner = {path[:index] for path in self._examples for index in range(len(path))}
        leaves = sorted(path for path in self._examples if path and path not in inner)
        domains = [
            self._values(path, echo.get(path[0]) if len(path) == 1 else None) for path in leaves
        ]
        bodies: list[object] = []
        for values in islice(combinations_simplest_first(domains), RESPONSES_MAX):
            body: Any = [] if leaves and leaves[0][0] == _ITEM else echo
            for path, value in zip(leaves, values, strict=True):
                body = _with(body, path, value)
            bodies.append(body)
        if not leaves and self._examples.get(()):
            bodies = [str(value) for value in self._values((), None) if value is not _MISSING]
        return bodies

    def _values(self, path: FieldPath, sent: object) -> list[object]:
        """Return the values to try at `path`.

        First come the request's own (`sent`) and the examples, then their neighbors, and last
        `_MISSING`, which omits the field.
        """
        examples = [*([] if sent is None else [sent]), *self._examples[path]]
        candidates = [*examples, *(*_neighbors(value) for value in examples)]
        values = list({repr(value): value for value in candidates or _OF_UNKNOWN_TYPE}.values())
        return [*values, _MISSING]

    # --- Data flow, regardless of the order of statements -----------------------------------------

    def _analyze(self) -> None:
        """Propagate the parts of responses through the program, once."""
        if self._analyzed:
            return
        graph = self._graph
        bodies = [body for body in graph.bodies if not only_draws(graph.program, body)]
        known = -1
        for _ in range(DEPTH_MAX):
            flows = sum(map(len, self._flows.values()))
            if flows == known:
                break
            known = flows
            for body in bodies:
                self._flows[id(body.root), _RESULT] |= self._paths(body, body.root)
                # The last parameter of a job's callback gets the job's result.
                if body.name.endswith("_done") and body.params:
                    job = self._graph.resolution.handler(body.cell, body.name.removesuffix("_done"))
                    result = self._flows[id(job.root), _RESULT] if job else set()
                    self._flows[id(body.root), body.params[-1]] |= result
                for node in self._graph.resolution.nodes(body):
                    self._follow(body, node)
                    self._note_uses(body, node)
        self._analyzed = True

    def _paths(self, body: Body, node: n.Node | None) -> set[FieldPath]:
        """Return the parts of a response that `node` may evaluate to."""
        match node:
            case n.PythonCall(pure=False):
                return {()}
            case n.Call("http_request", _):
                return {("#response",)}
            case n.Name(name):
                return self._flows[id(body.root), name]
            case n.Method(target, "get", _) if self._graph.resolution.slot(body, target):
                return self._flows[target]
            case n.Field(target, name) | n.Method(target, "get" | "[]", (n.Str(name), *_)):
                return _inside(self._paths(body, target), name)
            case n.Method(target, "[]" | "get", _) | n.Call("first" | "last", (target, *_)):
                return _inside(self._paths(body, target), _ITEM)
            case n.Try(inner):
                return {("#try", *path) for path in self._paths(body, inner)}
            case n.Call(name, (inner, *_)) if name in _CONVERSIONS:
                return self._paths(body, inner)
            case n.Propagate(inner) | n.ExprStmt(inner) | n.Block((*_, inner)):
                return self._paths(body, inner)
            case n.Binary("??", first, second) | n.If(_, first, second):
                return self._paths(body, first) | self._paths(body, second)
            case n.Call():
                callees = (edge.callee.root for edge in self._graph.edges_at(body, node))
                return {*self._flows[id(root), _RESULT] for root in callees}
        return set()

    def _follow(self, body: Body, node: n.Node) -> None:
        """Pass the parts of responses on to the variables, slots and parameters that get them."""
        flows = self._flows
        here = id(body.root)
        match node:
            case n.Let(name, value) | n.Assign(name, _, value):
                flows[here, name] |= self._paths(body, value)
            case n.Return(value):
                flows[here, _RESULT] |= self._paths(body, value)
            case n.For(name, items) | n.Call(_, (items, n.Lambda(name), *_)):
                flows[here, name] |= _inside(self._paths(body, items), _ITEM)
            case n.Method(target, "set", (_, value)):
                if slot := self._graph.resolution.slot(body, target):
                    paths = self._paths(body, value)
                    flows[target] |= paths
                    _, declared = slot
                    value_types = declared.type.args[-1:]
                    self._add_example(
                        paths, *(_BY_TYPE.get(value_type.name) for value_type in value_types)
                    )
        for edge in self._graph.edges_at(body, node):
            params = edge.callee.handler.params if edge.callee.handler else ()
            for param, arg in zip(params, edge.args, strict=False):
                paths = self._paths(body, arg)
                flows[id(edge.callee.root), param.name] |= paths
                self._add_example(paths, _BY_TYPE.get(param.type.name))

    def _note_uses(self, body: Body, node: n.Node) -> None:
        """Record the fields that `node` reads, and the values that it expects in them."""
        match node:
            case n.Field() | n.Method():
                self._add_example(self._paths(body, node))
            case n.Call(name, (inner, *_)) if name in _CONVERSIONS:
                self._add_example(self._paths(body, inner), _CONVERSIONS[name])
            case n.If(test) | n.Require(test) | n.Not(test) | n.Unary("!", test):
                self._add_example(self._paths(body, test) - {()}, True)
            case n.Binary(op, left, right):
                for operand, other in ((left, right), (right, left)):
                    self._add_example(self._paths(body, operand), _expected(op, other))
            case n.Match(subject, arms):
                for pattern in (*arm.patterns for arm in arms):
                    self._note_pattern(body, self._paths(body, subject), pattern)

    def _note_pattern(self, body: Body, paths: set[FieldPath], pattern: n.Pattern) -> None:
        """Record the fields and values that a pattern expects at `paths` in a response."""
        match pattern:
            case n.LiteralPattern(literal):
                self._add_example(paths, _expected("==", literal))
            case n.Binding(name):
                self._add_example(paths)
                self._flows[id(body.root), name] |= paths
            case n.MapPattern(fields):
                for name, inner in fields:
                    self._note_pattern(body, _inside(paths, name), inner)

    def _add_example(self, paths: Iterable[FieldPath], example: object = None) -> None:
        """Record that the program reads `paths`, with an `example` value unless it is None."""
        for path in paths:
            if not (path and path[0] in _WRAPPERS):
                known = self._examples.setdefault(path, [])
                if example is not None and example not in known:
                    known.append(example)


def _inside(paths: set[FieldPath], name: str) -> set[FieldPath]:
    """Return the paths of the field `name` of the values at `paths`."""
    inner = set()
    for path in paths:
        if path and path[0] in _WRAPPERS:
            if _WRAPPERS[path[0]] == name:
                inner.add(path[1:])
        elif len(path) < DEPTH_MAX and name not in HIDDEN_FIELDS and (path or name != "error"):
            inner.add((*path, name))
    return inner


def _expected(op: str, other: n.Node) -> object:
    """Return an example of the operand that goes with `other`, or None if its type is unknown."""
    if op in ("&&", "||"):
        return True
    if isinstance(other, n.Str | n.Int | n.Float | n.Bool):
        return other.value
    is_arithmetic = op in ("-", "*", "/", "%")
    is_ordering = op in COMPARISONS and op not in ("==", "!=")
    return 1 if is_arithmetic or is_ordering else None


def _neighbors(value: object) -> Iterator[object]:
    """Yield other values of the same type, which may take the other branch of a test."""
    if isinstance(value, bool):
        yield not value
    elif isinstance(value, int | float):
        yield from (value - 1, value + 1, value * 0, value * 0 - 1, value + 1000)
    elif isinstance(value, str):
        yield from TEXTS


def _with(container: Any, path: FieldPath, value: object) -> Any:
    """Return a copy of `container` that has `value` at `path`, or nothing there if `_MISSING`."""
    if not path:
        return value
    if path[0] == _ITEM:
        item = container[0] if isinstance(container, list) and container else None
        item = _with(item, path[1:], value)
        return [] if item is _MISSING else [item]
    fields = container if isinstance(container, dict) else {}
    fields = {**fields, path[0]: _with(fields.get(path[0]), path[1:], value)}
    return {name: field for name, field in fields.items() if field is not _MISSING}


def invented_results(
    program: Program, world: ModelWorld, hints: ValueHints, shape: ResponseShape
) -> dict[str, list[object]]:
    """Return values of the declared result type for each function that is not `pure`."""
    spec = world.app.spec
    values = ValueGenerator(hints, wide=True)
    infos = {
        (cell.soma_name, name): info
        for cell in spec.all_cells
        for name, info in cell.soma_handlers.items()
    }
    results: dict[str, list[object]] = {}
    for cell in program.all_cells:
        for name, handler in handlers_of(cell).items():
            for node in resolve(program).written(handler.body):
                if isinstance(node, n.PythonCall) and not node.pure and (cell.name, name) in infos:
                    returns = infos[cell.name, name].returns
                    result_type = Codecs(spec.types).of(returns)
                    is_open = returns in ("", "Any") or isinstance(result_type.base, MapType)
                    maps = [
                        body for body in shape.bodies(None) if is_open and isinstance(body, dict)
                    ]
                    results[node.target] = [*maps, *values.of(name, result_type)]
    return results


def assumed_functions(model: NodeModel, trace: Trace) -> set[str]:
    """Return the stubbed Python functions on whose invented results a violation depends.

    A function counts if the start hook uses its result, or if another result makes `trace` satisfy
    the property. The real function returns something, so a violation that every result leads to is
    real.
    """
    model.actions.start()
    assumed = {draw.subject for draw in model.world.stubs.draws if draw.is_invented}
    for step_index, event in enumerate(trace):
        for draw_index, draw in enumerate(event.draws):
            if not draw.is_invented:
                continue
            for outcome in range(draw.outcomes):
                if outcome == FAILURE or draw.subject in assumed:
                    continue
                draws = list(event.draws)
                draws[draw_index] = draw._replace(index=outcome)
                varied = list(trace)
                varied[step_index] = replace(event, draws=tuple(draws))
                if not _violates(model, tuple(varied)):
                    assumed.add(draw.subject)
    return assumed


def _violates(model: NodeModel, trace: Trace) -> bool:
    """Return whether a property of the model is violated after the enabled steps of `trace`."""
    state = model.start
    for event in trace:
        step = model.repeat(state, event)
        state = state if step is None else step.state
    return bool(model.decided(state))
