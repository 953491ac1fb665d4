"""The kinds of values, by which lowering selects Python's operators and annotates variables.

A kind names the Python class that a value certainly has. The digest of a stored `each` includes
the kinds of its variables (`continuations.py`).
"""

from collections.abc import Iterable, Mapping

ANY = "Any"
INT, FLOAT, STRING, BOOL = "Int", "Float", "String", "Bool"
LIST, MAP, UNIT, LAMBDA, VARIANT = "List", "Map", "Unit", "Lambda", "Variant"
NAT = "Nat"
"""An Int that is not negative."""
INTS = frozenset({INT, NAT})

PYTHON_TYPES: Mapping[str, str] = {
    INT: "int",
    NAT: "int",
    FLOAT: "float",
    STRING: "str",
    BOOL: "bool",
    LIST: "list[Value]",
    MAP: "dict[str, Value]",
}


def common(kinds: Iterable[str]) -> str:
    """Return the most specific kind that covers all of `kinds`."""
    distinct = set(kinds)
    if len(distinct) == 1:
        return distinct.pop()
    return INT if distinct == INTS else ANY
