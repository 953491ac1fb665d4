"""Chooses what a temporary is called, after the expression whose value it holds.

notes.get(id)                   →       note
notes.get(id)?.author           →       author
notes.values |> filter(…)       →       notes
find_member(org, user)          →       find_member
"""

import re

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import SETTING, Items, items_of
from ...frontend.syntax.shorthands import spread_binding
from .name_mangling import snake_case

_ARITHMETIC = {"+": "sum", "-": "difference", "*": "product", "/": "quotient", "%": "remainder"}
_PLAIN_NAMES = {n.Str: "text", n.ListLit: "items", n.Lambda: "function", n.If: "chosen"}
_PLURAL_ENDING = re.compile(r"(?:(?<=ss|sh)|(?<=[^a]ch)|(?<=[nt]us)|(?<=x))es$|(?<=[a-z][^isu_])s$")
"""The `es` of `classes`, `batches` and `statuses`, or the `s` of `notes` but not of `status`."""


def value_name(node: n.Node) -> str:
    """Return the lowercase words that describe an expression's value, joined by underscores."""
    words = re.findall("[a-z0-9]+", snake_case(_description(node)))
    return "_".join(words) or "item"


def _description(node: n.Node) -> str:
    if binding := spread_binding(node):
        return binding.type.name if binding.type else ""
    match node:
        case n.Field(rows, "values"):
            return _description(rows)
        case n.Field(owner, "keys" | "value" as name) | n.Method(owner, "has" as name):
            return f"{_description(owner)} {name}"
        case n.Method(_, "get" | n.INDEX, (n.Str(name),)) | n.Call(SETTING.name, (n.Str(name), *_)):
            return name
        case n.Method(rows, "get" | n.INDEX):
            return _singular(_description(rows))
        case n.Call(name, (rows, *_)) if items_of(name, len(node.args)) is Items.SOME:
            return _description(rows)
        case n.Call(name, (rows, *_)) if items_of(name, len(node.args)) is Items.ONE:
            return _singular(_description(rows))
        case n.MapLit():
            return "map"
        case n.Name(name) | n.Record(name) | n.Call(name) | n.Field(_, name) | n.Method(_, name):
            return name.rpartition(".")[2]
        case n.Match(_, (n.Arm(body=n.Unit()), present), sugar=True):  # `x?.name`
            return _description(present.body)
        case n.Binary("??", inner) | n.Propagate(inner) | n.Match(inner, sugar=True):
            return _description(inner)
        case n.Binary(op):
            return _ARITHMETIC.get(op, "holds")
        case n.Match(subject):
            return f"by {_description(subject)}"
        case n.Try(body):
            return f"{_description(body)} outcome"
    return _PLAIN_NAMES.get(type(node), "result")


def _singular(noun: str) -> str:
    """Return the singular of a regular English plural. Other words are unchanged."""
    if noun.endswith("ies"):
        return noun.removesuffix("ies") + "y"
    return _PLURAL_ENDING.sub("", noun)
