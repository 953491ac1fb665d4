"""The bulk path stores only rows that satisfy all constraints together, and all at once."""

import random
from collections import Counter
from functools import partial

import pytest
import trio

from somac.data.bulk_load import BulkLoad
from somart.core.base import limits
from somart.core.storage.indexes import Index
from somart.core.storage.value_codec import encode
from somart.data_commands.bulk_import import import_bulk

pytestmark = [
    pytest.mark.slow,
    pytest.mark.parametrize("backend", ["node", "postgres"], indirect=True),
]

FIRM = """cell type Team { code: String, lead: Int? }
cell type User { email: String, team: String, age: Int }
cell Shop {
    memory {
        teams: Map<Int, Team> [persistent, unique(code), references(lead -> users, set_null)]
        users: Map<Int, User> [persistent, unique(lowercase(email)), references(team -> teams.code)]
        invariant _slot_name != "teams" || _slot_len <= 50
    }
    SCALE()
    rule "adult" [enforced] for u in users { u.age >= 18 }
    rule "alive" for old -> new in users { (new?.age ?? 0) < 150 }
    rule "small" for t in teams { (users.values |> count(u => u.team == t.code)) < 900 }
    on found(id: Int) { teams.set(id, { code: "t{id}", lead: () }) }
    on close(id: Int) { teams.delete(id) }
    on hire(id: Int, email: String) { users.set(id, { email: email, team: "t0", age: 30 }) }
    on sizes() { [teams.len, users.len, users.values |> count(u => u.team == "t1")] }
}"""


def team(number, lead=None):
    return ["Shop.teams", number, {"code": f"t{number}", "lead": lead}]


def user(number, **fields):
    return ["Shop.users", number, {"email": f"u{number}", "team": "t1", "age": 30} | fields]


async def load(shop, writes, before=None):
    """Return the positions of the rows that are left to transactions, and the reported lines."""

    async def call(command):
        if before:
            await before(command.payload)
        return await import_bulk(shop.app, command, print)

    lines, counts = [], Counter()
    rows = [(str(position), encode([write])[1]) for position, write in enumerate(writes)]
    rest = BulkLoad(partial(trio.from_thread.run, call), lines.append).remaining(rows, 8000, counts)
    left = [int(place) for place, _ in await trio.to_thread.run_sync(list, rest)]
    assert counts["stored"] + len(left) == len(rows)
    return left, lines


def run(backend, test, source=FIRM):
    async def deployed():
        async with backend.deploy(source) as shop:
            await test(shop)

    trio.run(deployed)


def test_violators_and_the_rows_that_depend_on_them_are_left_out(backend):
    valid = [team(0), team(1, lead=599), *map(user, range(600))]
    random.Random(1).shuffle(valid)
    invalid = [
        *(user(5, email="other"), user(600, email="U7"), user(601, team="none")),
        *(user(602, age=3), user(603, age=200), user(604, age="old"), user("key")),
        *(team(2, lead=602), user(605, team="t2")),
    ]

    async def test(shop):
        assert await shop("sizes") == [0, 0, 0]
        assert await load(shop, valid + invalid) == ([*range(602, 602 + len(invalid))], [])
        assert await shop("sizes") == [2, 600, 600]
        assert not await shop.accepts("hire", 700, "U9")
        assert await shop.accepts("hire", 700, "new")

    async def after_restart(shop):
        assert await shop("sizes") == [2, 601, 600]
        await shop.validate()
        assert all(status.is_valid for status in shop.app.rules.status.values())

    run(backend, test)
    run(backend, after_restart)


def test_both_rows_of_a_conflict_are_left_out_wherever_they_are(backend):
    rule = 'rule "ages" for a in users, b in users where b.age == a.age { a.email == b.email }'
    source = FIRM.replace('rule "adult"', f'{rule} rule "adult"').replace("< 150", "< 999")
    conflicting = random.Random(1).sample(range(600), 20)
    writes = [user(number, age=18 + age) for number, age in enumerate([*range(600), *conflicting])]

    async def test(shop):
        left, _ = await load(shop, [*writes, team(1)])
        assert left == [*sorted(conflicting), *range(600, 620)]

    run(backend, test, source)


def test_entries_that_no_rule_queries_are_computed_once(backend, monkeypatch):
    source = """cell type Note { topic: String }
    cell Shop {
        memory { notes: Map<Int, Note> }
        SCALE()
        on about(topic: String) { notes.values |> count(n => n.topic == topic) }
    }"""
    computed, entries = Counter(), Index.entries

    def counted(index, key, *rows):
        computed[index, key] += 1
        return entries(index, key, *rows)

    monkeypatch.setattr(Index, "entries", counted)

    async def test(shop):
        writes = [["Shop.notes", number, {"topic": f"t{number % 2}"}] for number in range(600)]
        assert await load(shop, writes) == ([], [])
        assert await shop("about", "t1") == 300
        assert [*computed.values()] == [1] * 600

    run(backend, test, source)


def test_constraints_on_many_rows(backend):
    async def test(shop):
        for writes in ([team(1), *map(user, range(900))], [*map(team, range(600))]):
            assert len((await load(shop, writes))[0]) == len(writes)
            assert await shop("sizes") == [0, 0, 0]

    run(backend, test)


@pytest.mark.parametrize("write", [(), ("close", 1), ("hire", 900, "u3")])
def test_a_write_after_the_checks_prevents_the_publication(backend, write, monkeypatch):
    monkeypatch.setattr(limits, "BULK_STEP_SECONDS", 0)
    pending, respond = [write] if write else [], import_bulk

    async def test(shop):
        async def interfering(*args):
            status = await respond(*args)
            if "storing" in status.json and pending:
                assert await shop("sizes") == [2, 0, 0]
                await shop(*pending.pop())
            return status

        monkeypatch.setitem(globals(), "import_bulk", interfering)
        await shop("found", 0)
        await shop("found", 1)
        _, lines = await load(shop, [*map(user, range(600))])
        assert ["has written" in line for line in lines] == ([True] if write else [])
        assert (await shop("sizes"))[2] == (0 if write else 600)

    run(backend, test)


def test_a_changed_source_keeps_only_the_batches_before_the_change(backend):
    writes = [team(1), *map(user, range(800))]

    async def interrupt(payload):
        if '"advance"' in payload:
            raise InterruptedError

    async def test(shop):
        with pytest.raises(InterruptedError):
            await load(shop, writes, interrupt)
        left, [line] = await load(shop, writes[:400] + writes[500:])
        assert not left
        assert 200 < int(line.split()[1]) <= 400
        assert await shop("sizes") == [1, 700, 700]

    run(backend, test)
