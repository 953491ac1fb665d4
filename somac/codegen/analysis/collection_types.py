"""Inferred types, including the item type of a List and the known fields of a Map.

A type is a string. `CollectionType` compares and hashes as `List` or `Map`, so code that needs no
detail can ignore it. A Map has at least the fields that its type lists. A join keeps only what
holds for both sides. Nesting depth is limited so that fixpoint iteration terminates.
"""

from collections.abc import Iterable, Mapping

from ...frontend import nodes as n
from ...frontend.catalogue.slot_operations import HIDDEN_FIELDS
from ...frontend.expansion.typed_literals import is_inline_list

NONE = ""  # the bottom type, from which fixpoint iteration starts
ANY = "Any"
INT, NAT, FLOAT, STRING, BOOL = "Int", "Nat", "Float", "String", "Bool"
LIST, MAP, UNIT, LAMBDA, VARIANT = "List", "Map", "Unit", "Lambda", "Variant"
INTS = frozenset({INT, NAT})

DECLARED: Mapping[str, str] = {
    "Int": INT,
    "BigInt": INT,
    "Float": FLOAT,
    "String": STRING,
    "Bool": BOOL,
    "List": LIST,
    "Map": MAP,
}
"""The inferred type that corresponds to each type name of the language."""

_DEPTH = 4


class CollectionType(str):
    """A List type with a known `item` type, or a Map type with known `fields`."""

    item: str
    fields: Mapping[str, str]
    depth: int

    def __new__(cls, kind: str, item: str, fields: Mapping[str, str]) -> CollectionType:
        made = super().__new__(cls, kind)
        made.item = item
        made.fields = fields
        made.depth = 1 + max(map(depth_of, (item, *fields.values())))
        return made


def depth_of(kind: str) -> int:
    return kind.depth if isinstance(kind, CollectionType) else 0


def list_of(item: str) -> str:
    """Return the type of a List of `item`, which is NONE for an empty List."""
    if item == ANY or depth_of(item) >= _DEPTH:
        return LIST
    return CollectionType(LIST, item, {})


def map_with(fields: Iterable[tuple[str, str]]) -> str:
    """Return the type of a Map with these fields. If a name repeats, the last one wins."""
    known = {name: kind for name, kind in fields if name not in HIDDEN_FIELDS}
    if any(depth_of(kind) >= _DEPTH for kind in known.values()):
        return MAP
    return CollectionType(MAP, NONE, known)


def item_of(kind: str) -> str:
    """Return the item type of a List, or ANY if it is unknown."""
    return kind.item if isinstance(kind, CollectionType) and kind == LIST else ANY


def fields_of(kind: str) -> Mapping[str, str]:
    """Return the fields that a Map is known to have, with their types."""
    return kind.fields if isinstance(kind, CollectionType) and kind == MAP else {}


def same(a: str, b: str) -> bool:
    """Return whether two types are equal, including their item and field types."""
    if a != b or isinstance(a, CollectionType) is not isinstance(b, CollectionType):
        return False
    if isinstance(a, CollectionType) and isinstance(b, CollectionType):
        return (
            same(a.item, b.item)
            and a.fields.keys() == b.fields.keys()
            and all(same(kind, b.fields[name]) for name, kind in a.fields.items())
        )
    return True


def join(a: str, b: str) -> str:
    """Return the most specific type that covers both `a` and `b`."""
    if a == b:
        return _join_shapes(a, b)
    if b == NONE:
        return a
    if a == NONE:
        return b
    return INT if a in INTS and b in INTS else ANY


def _join_shapes(a: str, b: str) -> str:
    if same(a, b):
        return a
    if not (isinstance(a, CollectionType) and isinstance(b, CollectionType)):
        return str(a)
    if a == LIST:
        return list_of(join(a.item, b.item))
    common = [name for name in a.fields if name in b.fields]
    return map_with((name, join(a.fields[name], b.fields[name])) for name in common)


# --- result types of builtins ---------------------------------------------------------------------


def _key(node: n.Expr) -> str | None:
    """Return the value of a string literal without interpolations, or None."""
    if not isinstance(node, n.Str) or any(not isinstance(part, str) for part in node.parts):
        return None
    return "".join([str(part) for part in node.parts]) if node.parts else node.value


def map_shape(args: tuple[n.Expr, ...], kinds: list[str]) -> str:
    """Return the type of a call such as `map("a", x, "b", y)`."""
    keys = [_key(node) for node in args[::2]]
    if len(args) % 2 or None in keys:
        return MAP  # a computed key could overwrite a known field
    return map_with((key or "", kind) for key, kind in zip(keys, kinds[1::2], strict=True))


def with_shape(args: tuple[n.Expr, ...], kinds: list[str]) -> str:
    """Return the type of a call such as `with(m, "a", x)`."""
    if not args:
        return MAP
    keys = [_key(node) for node in args[1::2]]
    if kinds[0] == NONE:
        return NONE
    if len(args) % 2 == 0 or None in keys or not isinstance(kinds[0], CollectionType):
        return MAP
    added = [(key or "", kind) for key, kind in zip(keys, kinds[2::2], strict=True)]
    return map_with([*fields_of(kinds[0]).items(), *added])


def list_shape(name: str, args: tuple[n.Expr, ...], kinds: list[str]) -> str:
    """Return the type of `list(a, b)` or `push(xs, a)`, which append if given a List first."""
    items = NONE
    for kind in kinds[1:]:
        items = join(items, kind)
    if not args:
        return list_of(NONE)
    written = name == "list" and is_inline_list(args[0])
    if len(args) < 2 or written or kinds[0] not in (LIST, ANY, NONE):
        return list_of(join(items, kinds[0]))
    if kinds[0] == LIST:
        return list_of(join(items, item_of(kinds[0])))
    return list_of(items) if kinds[0] == NONE else LIST


def map_call_type(args: tuple[n.Expr, ...], kinds: list[str]) -> str:
    """Return the type of `map(…)`: a Map, unless the arguments may be a List and a lambda."""
    if not args:
        return MAP
    written = len(args) > 1 and isinstance(args[1], n.Lambda)  # surplus arguments are ignored
    if written and kinds[0] in (LIST, NONE):
        return kinds[0]
    if len(args) > 2 and not written:
        return MAP
    open_kinds = (LIST, ANY, NONE)
    return ANY if kinds[0] in open_kinds and kinds[:2][-1] in (ANY, NONE, LAMBDA) else MAP
