"""The debug form of values, which some error messages show."""

from decimal import Decimal

from .markup import is_markup, plain
from .string_format import int_text, text
from .value_types import Value, Variant


def debug(v: Value) -> str:
    """Return the debug form, as in the message `expected Float, got String("x")`."""
    kind = type(v)
    if kind is int:
        return f"Int(SomaInt({int_text(v)}))"
    if kind is float:
        return f"Float({_debug_float(v)})"
    if kind is str:
        return f"String({debug_quote(v)})"
    if kind is bool:
        return f"Bool({text(v)})"
    if kind is list:
        return f"List([{', '.join([debug(item) for item in v])}])"
    if kind is dict:
        return f"Map({_debug_fields(v)})"
    if kind is Variant:
        return f"Markup({debug_quote(plain(v))})" if is_markup(v) else _debug_variant(v)
    if kind is bytes:
        return f"Bytes({len(v)})"
    if kind is Decimal:
        return f"Decimal({v:f})"
    return "Unit" if v is None else text(v)


def _debug_fields(fields: dict[str, Value]) -> str:
    return f"{{{', '.join([f'{debug_quote(k)}: {debug(x)}' for k, x in fields.items()])}}}"


def _debug_variant(v: Variant) -> str:
    if v.items is not None:
        payload = f"Tuple([{', '.join([debug(item) for item in v.items])}])"
    elif v.fields is not None:
        payload = f"Struct({_debug_fields(v.fields)})"
    else:
        payload = "Unit"
    return f'Variant {{ type_name: "{v.type_name}", variant: "{v.name}", fields: {payload} }}'


def _debug_float(x: float) -> str:
    """Format a Float like `repr`, but without `+` or zero padding in the exponent: 1e16, 1e-7."""
    shortest = repr(x)
    if "e" not in shortest:
        return "NaN" if shortest == "nan" else shortest
    mantissa, exponent = shortest.split("e")
    return f"{mantissa}e{int(exponent)}"


def debug_quote(s: str) -> str:
    """Quote a string for the debug form, escaping `"`, backslash, newline, return and tab."""
    s = s.replace("\\", "\\\\").replace('"', '\\"')
    return '"' + s.replace("\n", "\\n").replace("\r", "\\r").replace("\t", "\\t") + '"'
