"""Writes declared types in the notation from which the runtime builds its codecs."""

import json

from somart.core.model.stored_types import TypeName

from ...frontend import nodes as n


def runtime_type(ref: n.TypeRef) -> str:
    """Return a type with its constraints, as the runtime parses it."""
    return _type_name(ref).text


def _type_name(ref: n.TypeRef) -> TypeName:
    constraints = tuple(
        (one.name, _argument(one.args[0]) if one.args else "") for one in ref.constraints
    )
    name = "" if ref.name == n.TUPLE else ref.name
    return TypeName(name, tuple(map(_type_name, ref.args)), ref.optional, constraints)


def _argument(literal: n.Literal) -> str:
    value = literal.milliseconds if isinstance(literal, n.Duration) else literal.value
    # The first `=` in the declaration of a parameter begins its default.
    return json.dumps(value).replace("=", r"\u003d")
