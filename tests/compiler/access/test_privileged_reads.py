"""A privileged route's loop or total must not silently cover only the caller's own rows."""

import pytest

from tests.compiler.access.check_errors import codes_of, errors_of

PROGRAM = """
cell type Booking { id: Int, owner: String, room: Int, cents: Int }
cell Rooms [user] {
    memory {
        bookings: Map<Int, Booking>
        admins: Map<String, Bool> [public]
        members: Map<(Int, String), Bool> [public]
        log: List<Int> [public]
    }
    policy "private" for b in bookings { POLICY }
    on book(req: Request, room: Int) [POST "/bookings"BOOKER] {
        let id = next_id()
        bookings.set(id, { id, owner: req.user, room, cents: 1 })
    }
    on _of_room(room: Int) -> List<Booking> { bookings.values |> filter(b => b.room == room) }
    on _close(room: Int) { for b in _of_room(room) { bookings.delete(b.id) } }
    on _revenue() -> Int { bookings.values |> sum_by("cents") }
    on act(req: Request, room: Int) [POST "/act"MARKS] { BODY }
}"""
OWN, MEMBER = "b.owner == caller.user", "members.has((b.room, caller.user))"
LOOPS = [
    "for b in _of_room(room) { bookings.set(b.id, { ...b, cents: 0 }) }",
    "for b in bookings.values { if b.room == room { bookings.delete(b.id) } }",
    "for id in bookings.keys { bookings.delete(id) }",
    "let rows = { all: _of_room(room) }\n for b in rows.all { bookings.delete(b.id) }",
    "let close = b => bookings.delete(b.id)\n _of_room(room) |> map(close)",
    "each 10 b in bookings.values { bookings.delete(b.id) }",
    "_close(room)",
    "later _close(room) [caller]",
]
TOTALS = [
    "bookings.len",
    "len(_of_room(room))",
    "count(bookings.values, b => b.room == room)",
    "{ total: _revenue() }",
    "sum(bookings.values |> map(b => b.cents))",
    "max(bookings.values |> map(b => b.cents))",
    'bookings.values |> max_by("cents")',
    'bookings.values |> group_by("room")',
    "bookings.values |> reduce(0, (total, b) => total + b.cents)",
    "let total = 0\n for b in bookings.values { total += b.cents }\n total",
    "let r = { rows: bookings.values }\n let size = rows => len(rows)\n size(r.rows)",
]
FAULTS = [*((loop, "W134") for loop in LOOPS), *((total, "E611") for total in TOTALS)]


def source(body, marks=", role(admin)", policy=OWN, booker=""):
    text = PROGRAM.replace("POLICY", policy).replace("BOOKER", booker)
    return text.replace("MARKS", marks).replace("BODY", body)


@pytest.mark.parametrize(("body", "code"), FAULTS)
def test_a_role_does_not_lift_a_policy(body, code):
    (error,) = errors_of(source(body))
    assert (error.code, error.edits) == (code, ())
    assert error.fix.endswith("add `per_user` to the handler")


@pytest.mark.parametrize(("body", "code"), FAULTS)
@pytest.mark.parametrize(
    "remedy",
    [
        {"marks": ", role(admin), per_user"},
        {"marks": ", role(admin), bypass_policies"},
        {"policy": f'{OWN} || contains(caller.roles, "admin")'},
    ],
    ids=str,
)
def test_each_remedy_is_accepted(body, code, remedy):
    assert codes_of(source(body, **remedy)) == []


@pytest.mark.parametrize(("body", "code"), [("_close(room)", "W134"), ("_revenue()", "E611")])
@pytest.mark.parametrize(
    ("test", "others", "is_privileged"),
    [
        ("", {"marks": ", role(accountant)"}, True),
        ('require contains(req.roles, "clerk") else 403 "no"', {"marks": ""}, True),
        ('require admins.has(req.user) else 403 "no"', {"marks": ""}, True),
        ("", {"policy": f'{OWN} || contains(caller.roles, "staff")'}, True),
        ("", {"policy": MEMBER}, True),
        ("", {"marks": ""}, False),
        ("", {"marks": ", role(customer)", "booker": ", role(customer)"}, False),
        ('require members.has((room, req.user)) else 403 "no"', {"marks": ""}, False),
        ('require members.has((room, req.user)) else 403 "no"', {"policy": MEMBER}, False),
        ("", {"policy": "b.room == caller.claims.room"}, False),
    ],
    ids=str,
)
def test_only_a_privileged_call_is_meant_for_others(body, code, test, others, is_privileged):
    expected = [code] if is_privileged else []
    assert codes_of(source(f"{test}\n{body}", **others)) == expected


@pytest.mark.parametrize(
    "body",
    [
        "count(bookings.values, b => b.owner == req.user)",
        "len(_of_room(room) |> filter(b => b.owner == req.user))",
        "for b in _of_room(room) { if b.owner == req.user { bookings.delete(b.id) } }",
        "_of_room(room)",
        "bookings[room]?.cents",
        "admins.len",
    ],
)
def test_own_rows_single_rows_and_listings_are_accepted(body):
    assert codes_of(source(body)) == []


def test_a_stored_total_has_one_error():
    assert codes_of(source("log.append(_revenue())")) == ["W129"]
