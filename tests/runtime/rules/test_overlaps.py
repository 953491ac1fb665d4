"""A rule against overlaps needs no `[scan]`, reads only neighbours, and misses no overlap."""

import random
from itertools import permutations

import pytest
import trio

from somart import App, SomaError
from somart.core.txn.transaction import CURRENT, Transaction
from tests.runtime.rules.rule_backends import BACKENDS
from tests.runtime.schema.schema_programs import compiled

PROGRAM = """cell type Stay { id: Int, room: Int, start: Int, end: END, gone: Bool }
cell Shop {
    memory { stays: Map<(Int, Int), Stay> }
    SCALE(stays)
    RULE
    on write(rows: List<Stay>, numbers: List<Int>, deleted: List<Int>) [POST "/write"] {
        for number in deleted { stays.delete((number % 2, number)) }
        for at in range(0, len(rows)) { stays.set((numbers[at] % 2, numbers[at]), rows[at]) }
    }
}"""
PAIRS = "for a in stays, b in stays where a.room == b.room"
KEYED = "for (i, a) in stays, (j, b) in stays where"
APART = "{ a.end <= b.start || b.end <= a.start }"


def meet(a, b):
    return a["start"] < b["end"] and b["start"] < a["end"]


def touch(a, b):
    return all(y["end"] is None or x["start"] <= y["end"] for x, y in ((a, b), (b, a)))


def share_room(a, b):
    return a["room"] == b["room"]


FORMS = {
    "ids": (
        f"{PAIRS} && a.id != b.id {APART}",
        lambda a, b: share_room(a, b) and a["id"] != b["id"] and meet(a, b),
    ),
    "ordered ids": (
        f"{PAIRS} && a.id < b.id {{ !(b.end > a.start && b.start < a.end) }}",
        lambda a, b: share_room(a, b) and a["id"] < b["id"] and meet(a, b),
    ),
    "no group": (f"{KEYED} i != j {APART}", meet),
    "key prefix": (
        f"{KEYED} i[0] == j[0] && i != j {APART}",
        lambda a, b: a["number"] % 2 == b["number"] % 2 and meet(a, b),
    ),
    "filter": (
        f"{KEYED} i != j && a.room == b.room && !a.gone && !b.gone {APART}",
        lambda a, b: share_room(a, b) and not (a["gone"] or b["gone"]) and meet(a, b),
    ),
    "open and inclusive": (
        f"""{PAIRS} && a.id != b.id {{
            a.gone || b.gone || (a.end != () && a.end < b.start) || (b.end != () && b.end < a.start)
        }}""",
        lambda a, b: (
            share_room(a, b) and a["id"] != b["id"] and not (a["gone"] or b["gone"]) and touch(a, b)
        ),
    ),
}


def program(rule):
    source = PROGRAM.replace("RULE", rule and f'rule "apart" [enforced] {rule}')
    return source.replace("END", "Int?" if "()" in rule else "Int")


def local_app(rule):
    return App(compiled(program(rule).replace("SCALE(stays)", "")))


def stay(number, start, end):
    return {"id": number, "room": 1, "start": start, "end": end, "gone": False}


def random_write(rng, form):
    """Return rows that may be empty, inverted or of one id, with their numbers, and deletions."""
    numbers, rows = rng.sample(range(14), rng.choice([1, 1, 2, 3])), []
    for _ in numbers:
        start = rng.randrange(40)
        end = start + rng.choice([-3, 0, 1, 1, 2, 3, 25])
        if form == "open and inclusive" and rng.random() < 0.1:
            end = None
        row = stay(rng.randrange(3), start, end)
        rows.append(row | {"room": int(rng.random() < 0.8), "gone": rng.random() < 0.3})
    return rows, numbers, rng.sample(range(14), rng.choice([0, 0, 1]))


def model_write(stored, form, rows, numbers, deleted):
    """Apply a write to `stored` if no pair conflicts afterwards, and return whether it did."""
    after = {number: row for number, row in stored.items() if number not in deleted}
    after |= {number: row | {"number": number} for number, row in zip(numbers, rows, strict=True)}
    if any(FORMS[form][1](*pair) for pair in permutations(after.values(), 2)):
        return False
    stored.clear()
    stored.update(after)
    return True


@pytest.mark.parametrize("form", FORMS)
def test_a_write_is_rejected_exactly_if_two_periods_overlap(form):
    app, rng, stored = local_app(FORMS[form][0]), random.Random(1), {}
    assert all(condition.periods for _, condition in app.rules.at_commit)
    for _ in range(500):
        write = random_write(rng, form)
        if model_write(stored, form, *write):
            app.call("Shop", "write", write)
        else:
            with pytest.raises(SomaError, match="violated"):
                app.call("Shop", "write", write)


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_each_backend_rejects_the_same_writes_across_a_restart(backend):
    async def test():
        rng, stored = random.Random(2), {}
        for _ in range(2):
            async with backend.deploy(program(FORMS["ids"][0])) as shop:
                assert await shop.validate() == {"rule": "holds"}
                for _ in range(25):
                    write = random_write(rng, "ids")
                    assert await shop.accepts("write", *write) == model_write(stored, "ids", *write)

    trio.run(test)


def test_a_long_period_is_found_behind_a_row_with_its_id():
    app = local_app(FORMS["ids"][0])
    app.call("Shop", "write", [[stay(1, 0, 100), stay(1, 10, 20)], [1, 2], []])
    with pytest.raises(SomaError, match="violated"):
        app.call("Shop", "write", [[stay(3, 50, 60)], [3], []])


def counted_reads(monkeypatch):
    """Return a list that gets the number of rows that each read of a range returns."""
    counts = []
    count_row, counted = Transaction.count_row, Transaction.counted
    monkeypatch.setattr(Transaction, "count_row", lambda *x: counts.append(x[-1]) or count_row(*x))
    monkeypatch.setattr(Transaction, "counted", lambda *x: counts.append(len(x[-1])) or counted(*x))
    return counts


def disjoint(count):
    numbers = list(range(count))
    return [stay(number, 10 * number, 10 * number + 5) for number in numbers], numbers, []


@pytest.mark.parametrize("form", FORMS)
def test_a_batch_reads_a_few_rows_for_each_of_its_own(form, monkeypatch):
    app, counts = local_app(FORMS[form][0]), counted_reads(monkeypatch)
    app.call("Shop", "write", disjoint(200))
    assert 200 < sum(counts) <= 5 * 200


@pytest.mark.parametrize(
    ("declared", "booked", "done"),
    [("String", '"booked"', '"done"'), ("Status", "Booked", "Done"), ("Bool?", "true", "()")],
)
@pytest.mark.parametrize(
    "test", ["X == {booked}", "X != {done}", "(X == {booked} || X != {done})", "!(X == {done})"]
)
def test_a_write_reads_no_exempt_rows(test, declared, booked, done, monkeypatch):
    test = test.format(booked=booked, done=done)
    applies = " && ".join(test.replace("X", f"{row}.status") for row in "ab")
    source = f"""cell type Status {{ variants {{ Booked  Done }} }}
    cell type Stay {{ start: Int, end: Int, status: {declared} }}
    cell Shop {{
        memory {{ stays: Map<Int, Stay> }}
        rule "apart" [enforced] {KEYED} i != j && {applies} {APART}
        on past() {{
            for n in range(1, 300) {{ stays.set(n, {{ start: n, end: n + 9, status: {done} }}) }}
        }}
        on book(id: Int, start: Int, end: Int) {{
            stays.set(id, {{ start, end, status: {booked} }})
        }}
    }}"""
    app = App(compiled(source))
    app.call("Shop", "past")
    app.call("Shop", "book", [0, 0, 400])
    counts = counted_reads(monkeypatch)
    app.call("Shop", "book", [500, 400, 401])
    with pytest.raises(SomaError, match="violated"):
        app.call("Shop", "book", [501, 350, 351])
    assert 0 < sum(counts) < 10


@pytest.mark.parametrize("backend", BACKENDS[:1], indirect=True)
def test_validation_reads_a_few_rows_for_each_and_finds_an_overlap(backend, monkeypatch):
    async def test():
        async with backend.deploy(program("")) as shop:
            await shop("write", *disjoint(200))
            await shop("write", [stay(500, 1001, 1025)], [500], [])
        async with backend.deploy(program(FORMS["ids"][0])) as shop:
            while shop.app.engine.index_some():
                pass
            rows, advance = [], shop.validation._advance

            async def counting(*args):
                status = await advance(*args)
                rows.append(CURRENT.get().rows_read)
                return status

            monkeypatch.setattr(shop.validation, "_advance", counting)
            assert await shop.validate() == {"rule": "violated"}
            assert 200 < sum(rows) <= 7 * 200
            # The stored overlap hides the long period from the neighbours of this row.
            assert not await shop.accepts("write", [stay(501, 1016, 1018)], [501], [])
            await shop("write", [], [], [500])
            await shop.validate()
            assert await shop.validate() == {"rule": "holds"}

    trio.run(test)


@pytest.mark.parametrize(
    "rule",
    [
        f"{PAIRS} && a.id != b.id && !a.gone {APART}",
        f"{PAIRS} && a.id != b.id {{ a.end < b.start || b.end <= a.start }}",
        f"{PAIRS} && a.id != b.id {{ a.end <= b.start }}",
        f"{PAIRS} && a.id != b.id && a.start != b.end {APART}",
        f"{PAIRS} && a.id != b.id {{ a.end + 1 <= b.start || b.end + 1 <= a.start }}",
    ],
)
def test_a_similar_rule_still_needs_scan(rule, soma_on):
    assert "E571" in soma_on(program(rule).replace("SCALE(stays)", ""), "check").output


@pytest.mark.parametrize("form", FORMS)
def test_the_rule_needs_no_scan_and_its_writes_are_bounded(form, soma_on):
    one = """on put(row: Stay) [POST "/put", bounded] { stays.set((0, row.id), row) }"""
    assert soma_on(program(FORMS[form][0]).replace("SCALE(stays)", one), "check").code == 0
