"""The types of generated fields and keys, with values that codecs and orders tend to get wrong."""

import json
from base64 import b64encode
from typing import NamedTuple


class ValueType(NamedTuple):
    source: str
    samples: tuple
    """Valid values, as they are sent in JSON."""
    default: str = ""
    """A literal that can be the default of a field."""
    is_ordered: bool = True
    """Whether `<` applies."""
    is_number: bool = False


DECLARATIONS = (
    'cell type Level { variants { Low = "low", Medium, VeryHigh = "very_high" } }',
    'cell type Shape { variants { Dot, Circle(Decimal), Rect { w: Int, h: Int } = "rect" } }',
    "cell type Address { city: String, zip: String?, level: Level = Low }",
    "cell type Rank { variants { First = 1, Last = -1 } }",
    """cell type Card [camel_case, omit_null, ignore_unknown] {
    home_address: Address = { city: "Rome" }\nlink: UUID? [wire("$ref")]\nown_rank: Rank?\n}""",
    """cell type Notice [tag("type"), other(Unlisted), camel_case] { variants {
    Issued(Card) = "card.issued"\nCharged { net_sum: Decimal? }\nUnlisted { type: String }\n} }""",
)

_STRINGS = ("", "007", "__x", 'a,"b"\n\\', "=1+1", "é😀", "\uffee", "null", "[1]", " B ", "a\0b")
_UUIDS = tuple(f"{start}f8fad5b-d9cb-469f-a165-70867728950e" for start in "0a9F")
_TIMES = ("2028-02-29T23:30:00-02:00", "2028-03-01T00:00:00.001Z", "1969-12-31T23:59:59Z")
_SHAPES = ("Dot", {"Circle": "1.50"}, {"rect": {"w": 2, "h": -3}})
_ADDRESSES = ({"city": ""}, {"city": "Oslo", "zip": "0150", "level": "very_high"})
_CARDS = ({"extra": 1}, {"$ref": _UUIDS[3], "ownRank": -1}, {"homeAddress": _ADDRESSES[1]})
_NOTICES = (
    {"type": "card.issued", **_CARDS[1]},
    {"type": "Charged", "netSum": 2},
    {"type": "new", "id": 1},
)

TYPES = {
    value_type.source: value_type
    for value_type in (
        ValueType("Int", (0, -1, 9, 10, -20, 2**53 + 1, 10**20), "3", is_number=True),
        ValueType("Float", (0.0, 2, -1.5, 0.1, 1e21, 1e-7), "1", is_number=True),
        ValueType("Decimal", ("0.10", "0.1", 7, "-10.5", f"{10**19}.01"), "2", is_number=True),
        ValueType("String", _STRINGS, '"none"'),
        ValueType("Bool", (True, False), "true", is_ordered=False),
        ValueType("Bytes", ("", "AP8=", "YQ==", "/w==", "1234")),
        ValueType("UUID", _UUIDS),
        ValueType("Date", ("2028-02-29", "1969-12-31", "0999-01-01", "9999-12-31")),
        ValueType("DateTime", _TIMES),
        ValueType("Level", ("low", "Medium", "very_high"), "Medium"),
        ValueType("Shape", _SHAPES, "Dot", is_ordered=False),
        ValueType("Address", _ADDRESSES, is_ordered=False),
        ValueType("Rank", (1, -1), "Last"),
        ValueType("Card", _CARDS, "{}", is_ordered=False),
        ValueType("Notice", _NOTICES, is_ordered=False),
        ValueType("Any", (1, 1.0, "1", "", [None], {"z": {}, "_type": "Dot"}), is_ordered=False),
        ValueType("List<Decimal>", ([], [1, "2.50"]), "[]", is_ordered=False),
        ValueType("Map<String, Level>", ({}, {"b": "low", "a": "very_high"}), is_ordered=False),
    )
}

KEY_TYPES = (
    *((name,) for name in ("String", "Int", "UUID", "Date", "DateTime", "Level", "Rank")),
    ("String", "Int"),
    ("Level", "Date", "UUID"),
)
"""The components of each type of key."""


def expression_of(type_source, sample):
    """Return an expression for a sample, encoded so that no character needs an escape."""
    encoded = b64encode(json.dumps(sample).encode()).decode()
    declared = "" if type_source == "Any" else f", {type_source}"
    return f'from_json(base64_decode("{encoded}"){declared})'


def tuple_of(parts):
    """Return the source of a tuple, or of its only component."""
    return f"({', '.join(parts)})" if len(parts) > 1 else parts[0]
