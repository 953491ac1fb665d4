"""Index keys, ranges and cursors give what filtering and sorting the rows gives."""

import operator
from collections import Counter
from decimal import Decimal
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from somart import StandaloneEngine
from somart.core.backends.sqlite.engine import LocalCommit
from somart.core.base import limits
from somart.core.model.index_spec import parse_index
from somart.core.model.slot_properties import SlotRules
from somart.core.storage import cursor as cursor_module
from somart.core.storage.cursor import Cursor, count, groups
from somart.core.storage.index_keys import encode_value
from somart.core.storage.index_questions import KeySetOf
from somart.core.storage.index_ranges import IndexUnusable, intersected, select
from somart.core.storage.indexes import index_of
from somart.core.storage.interface import Mode, RunPlan
from somart.core.storage.overlay import Overlay
from somart.core.storage.rows import TableEntry
from somart.core.values import Variant
from somart.core.values.tuple_keys import encode_key

ints = st.integers() | st.builds(lambda a, b: a * 10**b, st.integers(-11, 11), st.integers(0, 120))
FAMILIES = [
    ints | st.floats(allow_nan=False),
    ints | st.decimals(allow_nan=False, allow_infinity=False),
    st.lists(st.sampled_from("a\0\1\2é\ud800\ue000\U0010ffff"), max_size=3).map("".join),
    st.binary(max_size=3),
]


@given(st.one_of(st.lists(family, min_size=2, max_size=8) for family in FAMILIES))
def test_encodings_compare_as_their_values(values):
    encoded = [(value, encode_value(value)[0]) for value in values]
    for a, one in encoded:
        assert encode_value(None)[0] < one
        assert one.index(0) == len(one) - 1
        assert all((one < other, one == other) == (a < b, a == b) for b, other in encoded)


def test_format_1_is_unchanged():
    row = TableEntry({"a": -1.5, "b": "x", "c": 120})
    assert index_of(".a:Float, .b:Any desc, .c:Int, .d:Bool").entries("k", row) == [
        b"\x21\x7e\xce\xca\xff\0\xcf\x87\xff\x23\x8312\0\x10\0\xfek",
        b"\x01\0\0\0\0\0\x20\0\0\xfek",
    ]
    (entry,) = index_of(":String").entries("k", TableEntry("x" * 999))
    assert len(entry) == 256 + 16 + 2


class Rows:
    """A table with some indexes, in memory or on disk."""

    def __init__(self, *texts, folder=None):
        self.engine = StandaloneEngine(folder, cache=0)
        self.table = self.engine.table("rows", SlotRules(persistent=True))
        self.engine.index(self.table, [index_of(text) for text in texts])
        self.engine.open()

    def begin(self, rows=()):
        reader = Overlay(self.engine.begin(RunPlan("", Mode.WAITING)), {})
        for key, row in dict(rows).items():
            reader.write(self.table, key, row and TableEntry(row))
        return reader

    def commit(self, rows):
        reader = self.begin(rows)
        self.engine.commit(LocalCommit(reader.base, reader.writes))


OPEN = Variant("Status", "Open")


@pytest.mark.parametrize(
    ("text", "key", "row", "value"),
    [
        (".a.b:Int", "k", {"a": {"b": 1}}, 1),
        (".a?.b:Int", "k", {"c": 1}, None),
        (".a|lowercase:String", "k", {"a": "ÄB"}, "äb"),
        ('.a|uppercase|split("\\"), ")|items:String', "k", {"a": 'x"), y"), y'}, "Y"),
        (".a|items.b:Int desc", "k", {"a": [{"b": 1}, {"b": 2}]}, 2),
        ("|key(1):Int", encode_key(["a", -7]), {"c": 1}, -7),
        ("|key|int:Int", "10", {"c": 1}, 10),
        ('|field("a", "int", "5", 1):Int', "k", {"a": None}, 5),
        ('|field("a", "int", "5", 0):Int', "k", {"a": None}, None),
        ('.a|default("int", "5"):Int; .c:Any', "k", {"c": 1}, 5),
        (".a:Variant", "k", {"a": OPEN}, OPEN),
        ('.a|rename("open", "Open"):Variant', "k", {"a": "open"}, OPEN),
        (".a:Decimal", "k", {"a": 3}, Decimal("3.00")),
    ],
)
def test_a_row_is_found_by_its_column(text, key, row, value):
    assert str(parse_index(text)) == text
    (rows := Rows(text)).commit({key: row})
    assert count(rows.begin(), rows.table, select(index_of(text), [value])) == 1


@pytest.mark.parametrize("text", [".a", "|soon:Int", ".a:Soon", ".a|items|items:Int"])
def test_an_unknown_index_is_rejected(text):
    with pytest.raises(ValueError, match="invalid index"):
        index_of(text)


@pytest.mark.parametrize("misfit", [{"a": "1"}, {"a": [1]}, {"a": 2**53 + 1}, "no fields"])
def test_a_row_outside_the_declared_type_requires_a_scan_while_it_exists(misfit):
    (rows := Rows(".a:Float")).commit({"j": {"a": 1}, "k": misfit})
    with pytest.raises(IndexUnusable):
        count(rows.begin(), rows.table, select(index_of(".a:Float"), [1]))
    rows.commit({"k": None})
    assert count(rows.begin(), rows.table, select(index_of(".a:Float"), [1])) == 1


LONG = "x" * limits.INDEX_VALUE_BYTES
VALUES = {
    "String": [
        "",
        "1984",
        "9",
        "a",
        "a\0",
        "x",
        *(LONG[n:] for n in range(4)),
        LONG + "b",
        LONG + "a",
    ],
    "Int": [-11, -1, 0, 1, 10, 2**63, *(sign * 10**300 + n for n in (1, 2, 3) for sign in (1, -1))],
    "Decimal": [2, *map(Decimal, ["-0.1", "0", "0.1", "0.10000000000000000001", "2.0"])],
}
OPERATORS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
OPERATORS |= {"==": operator.eq, "!=": operator.ne, "starts_with": str.startswith}


def satisfies(row, bounds):
    return all(row["v"] is not None and OPERATORS[op](row["v"], value) for op, value in bounds)


def some_bounds(rng, kind):
    ops = rng.choices(list(OPERATORS)[: 6 + (kind == "String")], k=rng.randrange(3))
    return [(op, None if op == "!=" else rng.choice(VALUES[kind])) for op in ops]


def some_rows(rng, kind, number):
    def row():
        return {
            "g": rng.randrange(2),
            "v": rng.choice([None, *VALUES[kind]]),
            "w": rng.randrange(2),
        }

    return {f"k{rng.randrange(40)}": rng.choice([None, row(), row(), row()]) for _ in range(number)}


@pytest.mark.slow
@pytest.mark.parametrize("kind", VALUES)
@pytest.mark.parametrize(("rest", "on_disk"), [("", 1), (" desc", 0), (" desc, .w:Int", 1)])
def test_cursors_counts_and_groups_equal_a_scan(kind, rest, on_disk, tmp_path):
    index, rng = index_of(f".g:Int, .v:{kind}{rest}"), Random(kind + rest)
    rows, stored = Rows(index.text, folder=tmp_path if on_disk else None), {}
    for turn in range(80):
        rows.commit(changes := some_rows(rng, kind, 5))
        stored |= changes
        if turn % 8 == 0:
            rows.engine.flush()
        reader = rows.begin(own := some_rows(rng, kind, rng.randrange(3)))
        present = {key: row for key, row in sorted((stored | own).items()) if row}
        bounds, backwards, chosen = some_bounds(rng, kind), turn % 2 == 1, rng.choices([0, 1], k=2)
        chosen *= rng.choice([1, 9])  # many ranges are merged in another way
        expected = [
            k for k, row in present.items() if row["g"] in chosen and satisfies(row, bounds)
        ]
        for column in index.columns[:0:-1]:
            values = {
                k: (row[column.field] is not None, row[column.field]) for k, row in present.items()
            }
            expected.sort(key=values.get, reverse=column.descending != backwards)
        ranges, found = [select(index, [g], bounds) for g in chosen], []
        cursor = Cursor(reader, rows.table, ranges, len(index.columns) - 1, backwards, turn % 3 > 0)
        while not cursor.done:
            found += [key for key, _ in cursor.read(rng.randint(1, 4))]
        assert [key for key in found if satisfies(present[key], bounds)] == expected
        if ranges[0].exact:
            assert found == expected
            first = [present[key]["v"] for key in found if present[key]["g"] == chosen[0]]
            assert count(reader, rows.table, ranges[0]) == len(first)
            grouped = groups(reader, rows.table, ranges[0])
            assert Counter(g.values[0] for g in grouped for _ in range(g.size)) == Counter(first)
    rows.engine.close()


@pytest.mark.parametrize("seed", range(12))
def test_a_merge_of_many_ranges_reads_about_one_entry_of_each(seed, monkeypatch):
    index, rng, backwards = index_of(".tags|items:Int, .v:Int"), Random(seed), seed % 2 == 1
    rows, tags, size = Rows(index.text), range(rng.choice([9, 30, 100])), rng.choice([1, 5, 20])
    # A few ranges have most rows, and a row may be in two.
    weights = [50 if tag < seed % 3 else 1 for tag in tags]
    stored = {
        f"k{n:04}": {"tags": rng.choices(tags, weights, k=2), "v": rng.randrange(2000)}
        for n in range(2000)
    }
    rows.commit(stored)
    read, page = [], cursor_module._read
    monkeypatch.setattr(cursor_module, "_read", lambda *a: read.append(page(*a)) or read[-1])
    ranges = [select(index, [tag], []) for tag in tags]
    cursor = Cursor(rows.begin(), rows.table, ranges, 1, backwards)
    found = cursor.read(size)
    assert sum(len(matches) for matches, _ in read) <= 3 * len(tags) + 16 * size
    while not cursor.done:
        found += cursor.read(rng.randint(1, 100))
    expected = sorted(stored, key=lambda key: stored[key]["v"], reverse=backwards)
    assert [key for key, _ in found] == expected


@pytest.mark.slow
@pytest.mark.parametrize("kind", VALUES)
@pytest.mark.parametrize("rest", ["", " desc", ", .w:Int desc"])
def test_a_write_that_changes_a_page_conflicts_on_every_replica(kind, rest):
    def read(reader):
        page = Cursor(reader, rows.table, [wanted], len(index.columns) - 1, backwards).read(2)
        return [(key, entry.value) for key, entry in page if satisfies(entry.value, bounds)]

    index, rng = index_of(f".g:Int, .v:{kind}{rest}"), Random(kind + rest)
    rows, outcomes = Rows(index.text), Counter()
    for turn in range(600):
        backwards = turn % 2 == 1
        wanted = select(index, [0], bounds := some_bounds(rng, kind))
        before = read(reader := rows.begin())
        spans = [part.span() for part in reader.base.reads.parts]
        rows.commit(change := some_rows(rng, kind, 1))
        (key,) = change
        conflicts = any(span.conflicts_with(key, rows.table.entry(key), None) for span in spans)
        outcomes[conflicts] += 1
        assert read(rows.begin()) == before or (conflicts and reader.base.reads.conflict())
    assert outcomes[False] > outcomes[True] > 0


def test_a_write_that_changes_a_key_set_conflicts_on_every_replica():
    index, rng = index_of(".g:Int, .words|items:String"), Random(0)
    wanted = intersected(select(index, [0], [("starts_with", "a")]), 1, ["b"], ["a"])
    rows, changes = Rows(index.text), 0
    for _ in range(200):
        reader = rows.begin()
        before = reader.read_index(rows.table, KeySetOf(wanted))
        (span,) = [part.span() for part in reader.base.reads.parts]
        row = {"g": rng.randrange(2), "words": rng.sample(["a", "ab", "b", "c"], 2)}
        key = rng.choice("klmn")
        rows.commit({key: rng.choice([row, row, None])})
        is_changed = rows.begin().read_index(rows.table, KeySetOf(wanted)) != before
        assert is_changed == (reader.base.reads.conflict() is not None)
        assert span.conflicts_with(key, rows.table.entry(key), None) or not is_changed
        changes += is_changed
    assert changes > 10
