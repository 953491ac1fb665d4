"""Inference of arguments that make a handler take a trace step (`verify --emit-tests`).

The handler's source shows which parameter becomes the id of the instance. The other parameters get
values of their types, including those near the handler's literals, one of which may select the
desired branch. Running the program shows whether it does.
"""

import json
from collections.abc import Iterator

from somart.core.base.lazy_dataclass import Frozen

from ....frontend import nodes as n
from ....frontend.ast_walk import walk
from ....frontend.catalogue.builtins import has_trait
from ....resolve.code.call_syntax import literal_string
from .transition_calls import TransitionCall

VALUES_MAX = 8  # Maximum number of values to try per parameter.
_THROUGH = frozenset({"to_string", "to_int", "trim"})  # Calls that pass an id through.


class EntityPlaceholder(Frozen):
    """A placeholder for the id of the entity in a trace."""

    number: bool = False  # pass it as an Int, whose string form is the machine's id


class CandidateCall(Frozen):
    """A handler with candidate values for each parameter. `entity` is its hard-coded id, if any."""

    handler: str
    values: tuple[tuple[object, ...], ...]
    entity: str | None = None

    @property
    def text(self) -> str:
        """The call as Python source, such as `("close", [[ENTITY], [True, False]])`."""
        lists = ", ".join(f"[{', '.join(map(python, values))}]" for values in self.values)
        return f"({python(self.handler)}, [{lists}])"


def candidate_call(name: str, site: TransitionCall, target: str) -> CandidateCall | None:
    """Return the arguments to try so that a handler takes `site` to `target`.

    Return None if the body is not a handler or the instance cannot be inferred from its source.
    """
    handler = site.body.handler
    if handler is None:
        return None
    fixed = literal_string(site.instance)
    if isinstance(site.instance, n.Int):
        fixed = str(site.instance.value)
    flow = _origin(site.instance, handler)
    if fixed is None and flow is None:
        return None
    values: list[tuple[object, ...]] = []
    for param in handler.params:
        if isinstance(site.written, n.Name) and site.written.name == param.name:
            values.append((target,))
        elif flow is not None and flow[0] == param.name:
            values.append(tuple(_with_entity(param, flow[1], handler)))
        else:
            found = {python(value): value for value in _values(param, handler)}
            values.append(tuple(found.values())[:VALUES_MAX])
    return CandidateCall(name, tuple(values), fixed)


def _origin(node: n.Node, handler: n.Handler, depth: int = 4) -> tuple[str, str | None] | None:
    """Return the parameter that an id comes from, and the field of it, if any."""
    if isinstance(node, n.Name):
        if any(param.name == node.name for param in handler.params):
            return node.name, None
        bound = [s for s in walk(handler.body) if isinstance(s, n.Let) and s.name == node.name]
        return _origin(bound[0].value, handler, depth - 1) if len(bound) == 1 and depth else None
    if isinstance(node, n.Call) and node.name in _THROUGH and len(node.args) == 1:
        return _origin(node.args[0], handler, depth)
    if isinstance(node, n.Binary) and node.op == "??":
        return _origin(node.left, handler, depth)
    if isinstance(node, n.Str) and len(node.parts) == 1 and isinstance(node.parts[0], n.Hole):
        inner = node.parts[0].expr
        return _origin(inner, handler, depth) if inner is not None else None
    key = _key(node)
    if key is None:
        return None
    outer = _origin(key[0], handler, depth)
    return (outer[0], key[1]) if outer is not None and outer[1] is None else None


def _key(node: n.Node) -> tuple[n.Node, str] | None:
    """Return the target and the name of `x.name` or `x.get("name")`."""
    if isinstance(node, n.Field):
        return node.target, node.name
    if isinstance(node, n.Method) and node.name == "get" and node.args:
        name = literal_string(node.args[0])
        return (node.target, name) if name is not None else None
    return None


def _with_entity(param: n.Param, key: str | None, handler: n.Handler) -> Iterator[object]:
    """Yield arguments that carry the entity's id, directly or in the map field `key`."""
    if key is None:
        yield EntityPlaceholder(param.type.name == "Int")
        return
    for record in _records(param, handler):
        yield {**record, key: EntityPlaceholder()}


def _values(param: n.Param, handler: n.Handler) -> Iterator[object]:
    """Yield values of the parameter's type, the most typical first."""
    below = list(walk(handler.body))
    match param.type.name:
        case "Int":
            yield 1
            for node in below:
                if isinstance(node, n.Int):
                    yield from (node.value + 1, node.value, node.value - 1)
            yield 0
        case "Float":
            yield 1.0
            for node in below:
                if isinstance(node, n.Float | n.Int):
                    yield from (float(node.value + 1), float(node.value), float(node.value - 1))
            yield 0.0
        case "Bool":
            yield from (True, False)
        case "String":
            yield "x"
            for node in below:
                yield from _compared_strings(node)
        case "List":
            yield from ([], ["x"], [1])
        case _:
            yield from _records(param, handler)


def _compared_strings(node: n.Node) -> Iterator[str]:
    """Yield the string literals that `node` compares a value with."""
    sides: tuple[n.Node, ...] = ()
    if isinstance(node, n.Binary) and node.op in ("==", "!="):
        sides = (node.left, node.right)
    elif isinstance(node, n.LiteralPattern):
        sides = (node.value,)
    elif isinstance(node, n.PrefixPattern):
        yield node.prefix
    elif isinstance(node, n.Call | n.Method):  # contains(x, "a"), x.starts_with("a")
        sides = node.args if has_trait(node.name, "affix") else ()
    for side in sides:
        if (text := literal_string(side)) is not None:
            yield text


def _records(param: n.Param, handler: n.Handler) -> Iterator[dict[str, object]]:
    """Yield maps with the fields that the handler reads from `param`."""
    keys = [key for node in walk(handler.body) if (key := _key(node)) is not None]
    names = [k for target, k in keys if isinstance(target, n.Name) and target.name == param.name]
    values = (1, "x", 1.0, True) if names else (1,)
    for value in values:
        yield dict.fromkeys(names, value)


def python(value: object) -> str:
    """Return a value as Python source."""
    if isinstance(value, EntityPlaceholder):
        return "int(ENTITY)" if value.number else "ENTITY"
    if isinstance(value, str):
        return json.dumps(value)  # JSON escapes are valid in Python.
    if isinstance(value, list):
        return f"[{', '.join(map(python, value))}]"
    if isinstance(value, dict):
        return f"{{{', '.join(f'{python(k)}: {python(v)}' for k, v in value.items())}}}"
    return repr(value)
