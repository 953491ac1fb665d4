"""Interprocedural constant propagation for the parameters of private handlers.

The analysis follows Wegman and Zadeck (1991), works on sets of strings and ignores conditions. Only
the program itself calls a private handler (`_name`). If every call passes one of finitely many
string literals, directly or through the caller's parameters and variables, those are the
parameter's only values. If the handler's name is used in any other way, the handler escapes and
nothing is known.
"""

from collections.abc import Iterator, Mapping

from ....frontend import nodes as n
from ....frontend.ast_walk import walk
from ....frontend.program import Program, handlers_of
from ....resolve.code.call_syntax import calls, literal_string

Values = frozenset[str]
NOTHING: Mapping[str, Values] = frozendict()
VALUES_MAX = 64  # Per parameter. Beyond this, the parameter counts as computed.


class ConstantPropagation:
    """The known parameter values of a program's handlers. Handlers that share a name are merged."""

    def __init__(self, program: Program) -> None:
        self._handlers: dict[str, list[n.Handler]] = {}
        self._bodies: list[tuple[n.Handler | None, list[n.Node]]] = []
        self._nodes: list[tuple[n.Handler | None, list[n.Node]]] = []
        for cell in program.all_cells:
            if cell.kind == "test":
                continue
            for handler in handlers_of(cell).values():
                self._handlers.setdefault(handler.name, []).append(handler)
                self._bodies.append((handler, [handler.body]))
            others = [s for s in cell.sections if not isinstance(s, n.Handler | n.Interior)]
            self._bodies.append((None, [*others]))
        self._known: dict[tuple[str, int], Values | None] = {}  # None means any value.
        self._open: set[str] = set()
        if any(map(_is_private, self._handlers)):
            self._nodes = [(owner, list(_descendants(roots))) for owner, roots in self._bodies]
            self._open = self._escaping_handlers()
            self._solve()

    def of(self, handler: n.Handler | None) -> Mapping[str, Values]:
        """Return the possible values of those parameters of `handler` that have finitely many."""
        if handler is None or not _is_private(handler.name) or handler.name in self._open:
            return NOTHING
        bound = _bound(handler)
        found = {}
        for at, param in enumerate(handler.params):
            values = self._known.get((handler.name, at))
            if values and param.name not in bound:
                found[param.name] = values
        return found

    # --- Calls ------------------------------------------------------------------------------------

    def _escaping_handlers(self) -> set[str]:
        """Return the private handlers that are used other than by a call with visible arguments."""
        private = {name for name in self._handlers if _is_private(name)}
        found: set[str] = set()
        for _, nodes in self._nodes:
            called = {id(node) for node in calls(nodes) if node.name in private}
            delegated: set[int] = set()
            for call in calls(nodes):
                if call.name == "delegate" and len(call.args) >= 2:
                    if literal_string(call.args[1]) is None:
                        return private
                    delegated.add(id(call.args[1]))
            for node in nodes:
                if id(node) not in called and id(node) not in delegated:
                    found.update(private.intersection(_names(node)))
        return found

    def _calls(self) -> Iterator[tuple[n.Handler | None, str, tuple[n.Node, ...]]]:
        """Yield (caller, handler name, arguments) for every call."""
        for caller, nodes in self._nodes:
            for call in calls(nodes):
                name, args = call.name, call.args
                if name == "delegate" and len(args) >= 2:
                    name, args = literal_string(args[1]) or "", args[2:]
                if name in self._handlers:
                    yield caller, name, args
            for node in nodes:
                if isinstance(node, n.Emit) and node.name in self._handlers:
                    yield caller, node.name, node.args

    def _solve(self) -> None:
        """Compute the least fixed point by growing the sets until no call adds a value."""
        sites = [site for site in self._calls() if _is_private(site[1])]
        changed = True
        while changed:
            changed = False
            for caller, name, args in sites:
                count = max(len(handler.params) for handler in self._handlers[name])
                for at in range(count):
                    key = (name, at)
                    before = self._known.get(key, frozenset())
                    given = self._value(args[at], caller) if at < len(args) else None
                    after = None if before is None or given is None else before | given
                    if after is not None and len(after) > VALUES_MAX:
                        after = None
                    if after != before:
                        self._known[key] = after
                        changed = True

    # --- Values -----------------------------------------------------------------------------------

    def _value(
        self, node: n.Node, caller: n.Handler | None, seen: frozenset[str] = frozenset()
    ) -> Values | None:
        """Return the possible values of an expression, or None if it can be anything."""
        text = literal_string(node)
        if text is not None:
            return frozenset({text})
        parts: list[n.Node | None] = []
        if isinstance(node, n.Name):
            return self._variable(node.name, caller, seen)
        if isinstance(node, n.If) and node.otherwise:
            parts = [_last(node.then), _last(node.otherwise)]
        elif isinstance(node, n.Match):
            parts = [_last(arm.body) for arm in node.arms]
        elif isinstance(node, n.Binary) and node.op == "??":
            parts = [node.left, node.right]
        found: Values = frozenset()
        for part in parts:
            values = None if part is None else self._value(part, caller, seen)
            if values is None:
                return None
            found |= values
        return found if parts else None

    def _variable(self, name: str, caller: n.Handler | None, seen: frozenset[str]) -> Values | None:
        if name[:1].isupper():
            return frozenset({name})
        if caller is None or name in seen:
            return None
        seen |= {name}
        written = [s for s in walk(caller.body) if isinstance(s, n.Let | n.Assign)]
        written = [s for s in written if s.name == name]
        params = [param.name for param in caller.params]
        if not written and name in params and name not in _bound(caller):
            if not _is_private(caller.name) or caller.name in self._open:
                return None
            return self._known.get((caller.name, params.index(name)), frozenset())
        if not written or name in params or name in _bound(caller, variables=False):
            return None
        found: Values = frozenset()
        for statement in written:
            plain = isinstance(statement, n.Let) or statement.op == "="
            values = self._value(statement.value, caller, seen) if plain else None
            if values is None:
                return None
            found |= values
        return found


def _descendants(roots: list[n.Node]) -> Iterator[n.Node]:
    for root in roots:
        yield from walk(root)


def _is_private(name: str) -> bool:
    return name.startswith("_")


def _last(body: n.Node) -> n.Node | None:
    """Return the expression that gives a block or match arm its value."""
    if not isinstance(body, n.Block):
        return body
    last = body.statements[-1] if body.statements else None
    return last.value if isinstance(last, n.ExprStmt) else None


def _names(node: n.Node) -> Iterator[str]:
    """Yield the names by which `node` might refer to a handler."""
    if isinstance(node, n.Name | n.Method | n.Call):
        yield node.name
    elif isinstance(node, n.Str):
        yield node.value


def _bound(handler: n.Handler, variables: bool = True) -> set[str]:
    """Return the names bound by loops, lambdas and patterns; with `variables`, assignments too."""
    found: set[str] = set()
    for node in walk(handler.body):
        if isinstance(node, n.For | n.Binding) or (
            variables and isinstance(node, n.Let | n.Assign)
        ):
            found.add(node.name)
        elif isinstance(node, n.Lambda):
            found.add(node.param)
        elif isinstance(node, n.PrefixPattern):
            found.add(node.rest)
    return found
