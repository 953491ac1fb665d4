"""Which argument names a handler's row in each slot, for forwarding (design/postgres.md).

It is the leading part of the key, which also selects the shard. The result is only a hint, except
that a handler which depends on its node has none, and so is never forwarded.
"""

from collections.abc import Iterator

from somart.core.model.program_spec import STATES
from somart.core.model.query import Comparison

from ...frontend.catalogue.builtins import Effect
from ...frontend.program import Program, per_program
from ...plan.conditions import conjuncts
from ...plan.pipelines import pipelines_of
from ...resolve.annotations.scale_settings import is_shared, is_shared_slot
from ...resolve.code.bodies import Body
from ...resolve.code.effects import Operation, effects_of
from .shard_keys import VARYING, BodyTerms, Term, substituted

_FILES = Effect.READ_FILE | Effect.WRITE_FILE
_EXTERNAL = Effect.IRREVOCABLE | Effect.NETWORK | Effect.PYTHON | Effect.ENVIRONMENT | _FILES
_UNMOVABLE = _EXTERNAL | Effect.COMMIT | Effect.STREAM
_OF_CELL = Effect.STATE | Effect.NEXT_ID | Effect.READ_JOBS | Effect.WRITE_JOBS
_KEYED = frozenset({"get", "has", "set", "delete", "history"})


def affinity_of(program: Program, body: Body) -> dict[str, str] | None:
    """Return the `HandlerInfo.affinity` of a handler, in the order in which it uses the slots."""
    if body.name.startswith("_") or not is_shared(program, body.cell):
        return None
    found = _analysis(program)
    found.analyze(body)
    keys = {} if id(body.root) in found.unmovable else found.keys[id(body.root)]
    return {slot: _path(key) for slot, key in keys.items()} or None


@per_program
def _analysis(program: Program) -> _Analysis:
    return _Analysis(program)


@per_program
def has_links(program: Program) -> bool:
    """Return whether a node may have subscribed to another program, which then gets its events."""
    effects = effects_of(program)
    return bool(effects.in_bodies(effects.graph.bodies, Effect.SUBSCRIBE))


def _leading(key: Term) -> Term:
    """Return the constant, parameter or field of a parameter that a key begins with, or VARYING."""
    if key.kind in ("constant", "param"):
        return key
    inner = _leading(key.parts[0]) if key.parts else VARYING
    if key.kind == "field":
        return key._replace(parts=(inner,)) if inner.kind in ("param", "field") else VARYING
    if inner.kind == "constant":  # a prefix, as in `"user:" + id`
        return next((one for one in map(_leading, key.parts) if one.kind != "constant"), inner)
    return inner


def _path(key: Term) -> str:
    return f"={key.identity}" if key.kind == "constant" else "" if key.varies else str(key)


class _Analysis:
    """The `keys` of the analyzed bodies, by slot, and the bodies that depend on their node."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._effects = effects = effects_of(program)
        self._local = _UNMOVABLE | (Effect.EMIT if has_links(program) else Effect.NONE)
        self.keys: dict[int, dict[str, Term]] = {}
        self.unmovable: set[int] = set()
        self._components = effects.graph.components()
        self._pending = {id(x.root): at for at, some in enumerate(self._components) for x in some}

    def analyze(self, start: Body) -> None:
        """Analyze a body and all that it may call, callees first."""
        effects, reached = self._effects, self._effects.graph.reachable([start])
        numbers = {self._pending.pop(id(x.root)) for x in reached if id(x.root) in self._pending}
        for component in map(self._components.__getitem__, sorted(numbers)):
            callees = (id(one.root) for body in component for one in effects.graph.callees(body))
            is_local = any(map(self._is_local, effects.in_bodies(component)))
            if is_local or not self.unmovable.isdisjoint(callees):
                self.unmovable.update(id(body.root) for body in component)
                continue
            for body in component:
                keys: dict[str, Term] = {}
                for slot, key in self._accesses(body):
                    if keys.get(slot, VARYING).varies:
                        keys[slot] = _leading(key)
                self.keys[id(body.root)] = keys

    def _is_local(self, one: Operation) -> bool:
        if one.slot is not None:
            return not is_shared_slot(self._program, *one.slot)
        cell = one.body.cell
        if one.effects & Effect.STATE:
            cell = self._effects.resolution.machine_cell(cell) or cell
        is_own = one.effects & _OF_CELL and not is_shared(self._program, cell)
        return bool(is_own or one.effects & self._local)

    def _accesses(self, body: Body) -> Iterator[tuple[str, Term]]:
        effects = self._effects
        if not effects.summary(body) & (Effect.READ_SLOT | Effect.WRITE_SLOT | Effect.STATE):
            return
        terms = BodyTerms(effects.resolution, body)
        filters = self._filters(body, terms)
        for node in effects.resolution.nodes(body):
            one = effects.at(body, node)
            if one and one.slot and one.name in _KEYED and one.args:
                yield one.slot[1].name, terms.term(one.args[0])
            elif one and one.slot:
                yield one.slot[1].name, filters.get(id(node), VARYING)
            elif one and one.effects & Effect.STATE and one.args:
                yield STATES, terms.term(one.args[0])
            for edge in effects.graph.edges_at(body, node):
                args = [*map(terms.term, edge.args)] if edge.callee.handler else []
                for slot, key in self.keys.get(id(edge.callee.root), {}).items():
                    yield slot, _for_caller(key, args)

    def _filters(self, body: Body, terms: BodyTerms) -> dict[int, Term]:
        """Return the first argument that each query compares a field with, by its read's id."""
        found: dict[int, Term] = {}
        for read, stage in pipelines_of(self._program).of(body).applied_stages():
            for test in conjuncts(stage.condition):
                if isinstance(test, Comparison) and test.op == "==":
                    owner, value, _ = test.operand
                    key = _leading(terms.term(value)) if owner.root is body.root else VARYING
                    if key.kind in ("param", "field"):
                        found.setdefault(id(read), key)
        return found


def _for_caller(key: Term, args: list[Term]) -> Term:
    given: dict[object, Term] = dict(enumerate(args))
    return substituted(key, lambda param: given.get(param.identity, VARYING))
