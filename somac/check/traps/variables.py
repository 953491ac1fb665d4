"""Names that do not mean what they appear to: a Map's key or property, and a second `let`."""

from collections import Counter
from collections.abc import Iterator
from functools import partial

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.diagnostics import Diagnostic
from ...frontend.text_edits import Edit
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import written_entries
from ...resolve.code.scopes import Var
from ...typecheck.model import ANY, Type
from ..context import CheckContext
from .findings import trap
from .propagation import origins


def check_variables(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Check the declarations and the literals of Maps in one body."""
    variables = _Variables(context, body)
    names = Counter([var.name for var in variables.scopes.all_variables])
    for node in context.resolution.nodes(body):
        if type(node) is n.Let and names[node.name] > 1:
            yield from _shadowing_let(variables, node)
        elif type(node) is n.Field and node.name in ("keys", "values"):
            yield from _property_or_entry(context, body, variables, node)
        elif isinstance(node, n.RecordBuilder):
            for key, value in node.entries:
                is_bare = isinstance(key, n.Str) and key.span.text == key.value
                if is_bare and key.span.text in names and value != n.Name(key.span.text):
                    yield from _literal_key(context, variables, node, key, value)


def visible_variable(context: CheckContext, body: Body, name: str, node: n.Node) -> Var | None:
    """Return the variable that `name` would mean just before `node`."""
    return _Variables(context, body).visible(name, node)


class _Variables:
    """Finds the variables of a body that are visible at a node, and their reads."""

    def __init__(self, context: CheckContext, body: Body) -> None:
        self.scopes = context.resolution.scopes(body)
        self.root = body.root
        self.ancestors = partial(context.ancestors, body)
        self._nodes = context.resolution.nodes(body)

    def visible(self, name: str, node: n.Node) -> Var | None:
        """Return the variable that `name` would mean just before `node`."""
        for parent in self.ancestors(node):
            declarations: list[n.Node] = []
            if isinstance(parent, n.Block):
                earlier = parent.statements[: list(map(id, parent.statements)).index(id(node))]
                declarations += (x for x in earlier if isinstance(x, n.Let))
            elif isinstance(parent, n.For | n.Lambda) and node is parent.body:
                declarations.append(parent)
            elif isinstance(parent, n.Arm):
                declarations += (*walk(pattern) for pattern in parent.patterns)
            for var in map(self.scopes.var, declarations):
                if var is not None and var.name == name:
                    return var
            node = parent
        own = self.scopes.function.variables
        return next((var for var in own if var.origin == "param" and var.name == name), None)

    def reads(self, var: Var, root: n.Node) -> list[n.Node]:
        return [x for x in walk(root) if isinstance(x, n.Name) and self.scopes.var(x) is var]

    def is_looked_up(self, var: Var, entries: n.Node) -> bool:
        """Return whether the body uses a variable as a key of `entries`, as in `entries[key]`."""
        for node in self._nodes:
            match node:
                case n.Method(target, _, (key,)) | n.Call("contains", (target, key)):
                    if self.scopes.var(key) is var and target == entries:
                        return True
        return False


def _shadowing_let(variables: _Variables, let: n.Let) -> Iterator[Diagnostic]:
    """Report `let total = total + x` in an inner block, which leaves the outer `total` as it is."""
    if let.name.startswith("_") or not let.span.text.startswith(f"let {let.name}"):
        return
    inner, outer = variables.scopes.var(let), variables.visible(let.name, let)
    if inner is None or outer is None or inner is outer or inner.function is not outer.function:
        return
    is_suspect = _looks_accumulated(variables, let, outer) or _keeps_start(variables, let, outer)
    if inner.reads and not is_suspect:
        return
    message = f"this declares a new '{let.name}' for its block, and the outer one keeps its value"
    fix = "remove `let` to assign to the outer variable, or choose another name"
    # If the new variable is read, it may be meant to be separate.
    is_certain = not inner.reads and let.type is None
    edits = [Edit(let.span.start, let.span.start + len("let "))] if is_certain else []
    yield trap("A506", message, let, fix, *edits)


def _looks_accumulated(variables: _Variables, let: n.Let, outer: Var) -> bool:
    """Return whether a loop computes a value from `outer`, which its condition or sequel reads."""
    loop = next((x for x in variables.ancestors(let) if isinstance(x, n.For | n.While)), None)
    if loop is None or id(loop) in outer.loops or not variables.reads(outer, let.value):
        return False
    if isinstance(loop, n.While) and variables.reads(outer, loop.condition):
        return True
    return any(read.span.start >= loop.span.end for read in variables.reads(outer, variables.root))


def _keeps_start(variables: _Variables, let: n.Let, outer: Var) -> bool:
    """Return whether `outer` only ever has a literal, yet is read after `let`."""
    declarations = (x for x in walk(variables.root) if isinstance(x, n.Let))
    start = next((x.value for x in declarations if variables.scopes.var(x) is outer), None)
    is_literal = isinstance(start, n.Int | n.Float | n.Bool | n.Str | n.ListLit)
    is_empty_map = isinstance(start, n.MapLit) and not start.args
    if outer.writes != 1 or not (is_literal or is_empty_map):
        return False
    return any(read.span.start >= let.span.end for read in variables.reads(outer, variables.root))


def _literal_key(
    context: CheckContext,
    variables: _Variables,
    literal: n.RecordBuilder,
    key: n.Expr,
    value: n.Expr,
) -> Iterator[Diagnostic]:
    """Report `{ ...counts, word: 1 }`, unless `word` is likely to be the name of a field."""
    name, types = key.span.text, context.types
    spread = literal.base
    expected = types.facts.expected.get(id(literal), ANY)
    entries = types.of(spread) if spread else expected
    if any(option.name for option in (*entries.options, *expected.options)):
        return  # a record or a response
    if (var := variables.visible(name, literal)) is None:
        return
    if isinstance(value, n.Method) and value.target == spread and value.args == (n.Name(name),):
        return  # with the variable as its key, the entry would replace itself
    is_key = spread is not None and variables.is_looked_up(var, spread)
    is_unrelated = _is_typed_map(entries) and not variables.reads(var, literal)
    is_suspect = spread is not None and (not var.reads or _collects(variables, literal, var))
    if is_key or is_unrelated or is_suspect:
        # An untyped Map may be a record that gets a field of this name, unless it starts empty.
        has_data = _is_typed_map(entries) or any(x.fields == {} for x in entries.options)
        is_certain = is_key and has_data
        message = f"this key is the String \"{name}\", not the value of the variable '{name}'"
        fix = f'write `"{{{name}}}": …` for the variable, or `"{name}": …` for the word'
        edits = [Edit(key.span.start, key.span.end, f'"{{{name}}}"')] if is_certain else []
        yield trap("A505", message, key, fix, *edits)


def _property_or_entry(
    context: CheckContext, body: Body, variables: _Variables, read: n.Field
) -> Iterator[Diagnostic]:
    """Report `counts.keys` of an untyped Map, to which data can add the key "keys"."""
    if context.types.field_access(read) != "either":
        return
    is_inferred = any(option.has_data_keys for option in context.types.of(read.target).options)
    if is_inferred and _only_loses_fields(context, body, read.target):
        is_inferred = False
    if is_inferred or _gets_computed_key(variables, read.target):
        name = read.name
        message = f'a computed key of this Map may be "{name}", and `.{name}` is then its value'
        fix = f'give the Map a type such as `Map<String, Any>`, or read the entry with `["{name}"]`'
        yield trap("A509", message, read, fix)


def _only_loses_fields(context: CheckContext, body: Body, entries: n.Node) -> bool:
    """Return whether a Map is what `without` leaves of a literal, and so has no key from data."""
    return all(
        isinstance(node, n.Call)
        and node.name == "without"
        and context.types.of(node.args[0]).kind == "Shape"
        for node, _ in origins(context, body, entries)
    )


def _gets_computed_key(variables: _Variables, entries: n.Node) -> bool:
    """Return whether the body has `entries = { ...entries, "{key}": … }`."""
    var = variables.scopes.var(entries)
    if var is None or var.writes < 2:
        return False
    for node in walk(variables.root):
        match node:
            case n.Assign(value=n.Update() as update) if variables.scopes.var(node) is var:
                if any(name is None for name, _ in written_entries(update)):
                    return True
    return False


def _is_typed_map(entries: Type) -> bool:
    return entries.kind == "Map" and not entries.element.dynamic


def _collects(variables: _Variables, literal: n.Call, key: Var) -> bool:
    """Return whether this is `m = { ...m, key: … }` in a loop that declares `key`, but not `m`."""
    assignment = next(variables.ancestors(literal), None)
    entries = variables.scopes.var(literal.args[0])
    if not isinstance(assignment, n.Assign) or entries is None or len(literal.args) != 3:
        return False
    return variables.scopes.var(assignment) is entries and len(key.loops) > len(entries.loops)
