"""The stamp that tells a converted row from an old one, while a slot has both.

It is a variant that no program can construct. A Map carries it as one more field, so that the
indexes of the other fields stay valid. Any other value is wrapped in it.

For migration 2, with `S` for `Variant(STAMP, "2")`:

    {"name": "a"}  is stored as  {"name": "a", STAMP: S}
    17             is stored as  S with the payload 17
"""

from ..model.migration_spec import STAMP
from ..values import Value, Variant


def stamped(value: Value, number: int) -> Value:
    """Return the stored form of a value that migration `number` has converted."""
    if type(value) is dict and STAMP not in value:
        return {**value, STAMP: Variant(STAMP, str(number))}
    return Variant(STAMP, str(number), (value,))


def stamp_of(stored: Value) -> int:
    """Return the number in a row's stamp, or 0 if it has none."""
    number, _ = unstamped(stored)
    return number


def unstamped(stored: Value) -> tuple[int, Value]:
    """Return the number in a row's stamp, or 0 if it has none, and the row without it."""
    if type(stored) is dict:
        stamp = stored.get(STAMP)
        if type(stamp) is Variant and stamp.type_name == STAMP:
            value = stored.copy()
            del value[STAMP]
            return int(stamp.name), value
    elif type(stored) is Variant and stored.type_name == STAMP and stored.items:
        return int(stored.name), stored.items[0]
    return 0, stored
