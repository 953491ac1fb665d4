"""The terms of the builtins that have no effect, as far as they keep the structure of a value.

    distinct(hooks, "url")  →     list_of(Part(item_of(hooks), "url"))

Any other result is `Derived` from all arguments, so a new builtin cannot hide a client's text.
"""

import re
from collections.abc import Callable, Sequence
from functools import partial

from ..frontend import nodes as n
from ..frontend.catalogue import operators
from ..frontend.catalogue.builtins import HIGHER_ORDER, Builtin, Items
from ..frontend.program import Program
from . import terms as t
from .terms import ABSENT, KEYS, Step, Term, item_of, list_of, unmarked

Apply = Callable[[Term, Term], Term]
"""Returns the result of a lambda for an argument."""

BASE64URL = "base64url"
"""The operation of `base64_encode` with this alphabet, which has no slash."""


def pure_result(builtin: Builtin, node: n.Call, args: Sequence[Term], apply: Apply) -> Term:
    """Return the result of a call of a builtin."""
    if isinstance(node, n.RecordBuilder):
        base = args[0] if node.base else None
        return _entries(args[1:] if node.base else args, base)
    if not args:
        return t.OWN
    if builtin.name == "reduce" and len(args) == 3:
        total = t.Choice([args[1]])
        item = item_of(args[0])
        total.options.append(
            apply(args[2], t.Entries({0: total, 1: item, "acc": total, "val": item}))
        )
        return total
    results = [
        apply(arg, item_of(args[0])) if _may_be_lambda(builtin, arg) else arg for arg in args[1:]
    ]
    term = _of_collections(builtin, args[0], results) or _of_strings(builtin.name, args)
    return term or t.Derived(builtin.name, [args[0], *results])


def _may_be_lambda(builtin: Builtin, argument: Term) -> bool:
    return isinstance(unmarked(argument), t.Function) or builtin.name in HIGHER_ORDER


def _text(term: Term) -> str | None:
    """Return the text of a literal, also if it has passed through variables."""
    literal = unmarked(term)
    return literal.text if isinstance(literal, t.Literal) else None


def _entries(pairs: Sequence[Term], base: Term | None) -> Term:
    known: dict[str | int, Term] = {}
    keys, others = [], []
    for key, value in zip(pairs[::2], pairs[1::2], strict=False):
        if (name := _text(key)) is not None:
            known[name] = value
        else:
            keys.append(key)
            others.append(value)
    return t.Entries(known, others, keys, base)


def _of_collections(builtin: Builtin, first: Term, rest: Sequence[Term]) -> Term | None:
    """`rest` has the results of the arguments that are lambdas."""
    item = item_of(first)
    names = [name for name in map(_text, rest) if name is not None]
    has_names = bool(names) and len(names) == len(rest)
    match builtin.name, rest:
        case "map", [result]:
            return list_of(result)
        case "distinct", [_] if has_names:
            return list_of(t.Part(item, names[0]))
        case "select", _ if has_names:
            return list_of(t.Entries({name: t.Part(item, name) for name in names}))
        case ("select" | "shuffle", _) | ("distinct", []):
            return list_of(item)
        case "push", _:
            return t.Joined([first, list_of(*rest)])
        case "flatten", _:
            return list_of(item, item_of(item))
        case "enumerate", _:
            return list_of(t.Entries({0: t.OWN, 1: item, "index": t.OWN, "value": item}))
        case "zip", [other]:
            right = item_of(other)
            return list_of(t.Entries({0: item, 1: right, "left": item, "right": right}))
        case "inner_join" | "left_join", [other, _]:
            return list_of(item, item_of(other))
        case "group_by", [key]:
            keys = [t.Part(item, names[0]) if has_names else key]
            return t.Entries(others=[list_of(item)], keys=keys)
        case operators.MAP_MERGE, [second]:
            return t.Merged(first, second)
        case "without", _ if has_names:
            return t.Entries(dict.fromkeys(names, ABSENT), base=first)
        case "without", [keys] if isinstance(listed := unmarked(keys), t.Entries):
            removed = filter(None, map(_text, listed.known.values()))
            return t.Entries(dict.fromkeys(removed, ABSENT), base=first)
        case "slice", _:  # of a String, it may cut off the part that fixes a host
            return None
    if builtin.items is Items.SOME:
        return list_of(item)
    return item if builtin.items is Items.ONE else None


def _of_strings(name: str, args: Sequence[Term]) -> Term | None:
    match name, args:
        case "concat", _:
            return t.Joined(args)
        case "join", [items, *separator] if len(separator) < 2:
            beginning = (t.Part(items, 0), *separator, t.Part(items, 1), *separator)
            return t.Joined([*beginning, item_of(items)])
        case "replace", [template, searched, new] if (old := _text(searched)) is not None:
            return t.Replaced(template, re.compile(re.escape(old)), new)
        case "regex_replace", [template, searched, new] if (
            pattern := _text(searched)
        ) and _is_plain(new):
            try:
                return t.Replaced(template, re.compile(pattern), new)
            except re.error:
                return None
        case "render", [template, *pairs]:
            for key, value in zip(pairs[::2], pairs[1::2], strict=False):
                placeholder = f"{{{field}}}" if (field := _text(key)) else "{"
                template = t.Replaced(template, re.compile(re.escape(placeholder)), value)
            return template
        case "url_decode", [text] if isinstance(encoded := unmarked(text), t.Derived):
            return t.Derived(name, encoded.operands) if encoded.operation == "url_encode" else None
        case "base64_encode", [text, alphabet] if _text(alphabet) == BASE64URL:
            return t.Derived(BASE64URL, [text])
    return None


def _is_plain(replacement: Term) -> bool:
    """Return whether a replacement names no group, which would move a part of the text."""
    return not re.search(r"[$\\]", _text(replacement) or "")


def member(target: Term, node: n.Field | n.Method, args: Sequence[Term]) -> Term:
    """Return a field or the result of a method, of a value that is no slot."""
    match node, args:
        case n.Method(_, n.INDEX | "get" | n.ARGUMENT, (n.Int(position), *_)), _:
            return t.Part(target, position)
        case n.Method(_, n.INDEX | "get"), [key] if (name := _text(key)) is not None:
            return t.Part(target, name)
        case n.Method(_, n.INDEX | "get"), [_]:
            return item_of(target)
        case ((n.Field(_, "values") | n.Method(_, "values")), _):
            return list_of(item_of(target))
        case ((n.Field(_, "keys") | n.Method(_, "keys")), _):
            return t.Choice([list_of(t.Part(target, Step.KEY)), t.Part(target, KEYS)])
        case n.Field(_, "first" | "last" as name), _:
            return t.Choice([t.Part(target, name), t.Part(target, -1)])
        case n.Field(_, name), _:
            return t.Part(target, name)
    return t.Derived("a method", [target, *args])


def narrowed(
    program: Program, term: Term, declared: n.TypeRef, outer: tuple[str, ...] = ()
) -> Term:
    """Return a route's result without the fields that its type does not declare."""
    record, kept = program.records.get(declared.name), term
    if record and declared.name not in outer:
        inside = partial(narrowed, program, outer=(*outer, declared.name))
        kept = t.Entries({x.name: inside(t.Part(term, x.name), x.type) for x in record.fields})
    elif declared.name in ("List", "Map") and declared.args:
        item = item_of(term)
        if (rest := narrowed(program, item, declared.args[-1], outer)) is not item:
            keys = [t.Part(term, Step.KEY)] if declared.name == "Map" else []
            kept = t.Entries(others=[rest], keys=keys)
    return t.Choice([kept, ABSENT]) if declared.optional and kept is not term else kept
