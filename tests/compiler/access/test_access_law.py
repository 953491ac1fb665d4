"""The law of the access table: no call on a node makes an access that the table excludes.

A write is a difference in the stored rows. A read is a document's text in the output or an error.
"""

import re
from contextlib import suppress
from random import Random
from typing import NamedTuple

import pytest

from somac.verify.access_table.recording import table_of
from somart import SomaError
from somart.testing import TestApp
from tests.compiler.access import access_programs as programs
from tests.support.programs import compile_text, load_program
from tests.support.soak_cases import ci_keeps

ROLES = {(1, "ann"): "Admin", (1, "bob"): "Member", (2, "eve"): "Admin", (2, "bob"): "Member"}
USERS = ("ann", "bob", "eve", "joe")


class Call(NamedTuple):
    route: str
    user: str | None
    roles: list[str]
    org: int
    id: int
    token: str | None


def rows_of(app):
    return {slot: dict(pairs) for slot, pairs in app.as_system().call("A", "_rows").items()}


def fill(app, draw):
    for number in range(6 - len(rows_of(app)["docs"])):
        fields = draw.choice(USERS), 1 + number % 2, draw.random() < 0.5, draw.choice(["k", None])
        app.as_system().call("A", "_seed", *fields)


def accesses(app, call, capfd):
    """Make a call, let its jobs run, and yield the slot, operation and row of what they did."""
    before, message = rows_of(app), ""
    try:
        app.as_user(call.user, call.roles).call("A", call.route, call.org, call.id, call.token)
    except SomaError as error:
        message = str(error)
    with suppress(SomaError):  # A job may fail.
        app.clock.move(minutes=1)
    after, printed = rows_of(app), capfd.readouterr().out
    for key in re.findall(r"<(\d+)>", message or printed):
        yield "docs", "read", before["docs"][int(key)]
    for slot in ("docs", "remarks"):
        for key in before[slot] | after[slot]:
            old, new = before[slot].get(key), after[slot].get(key)
            if old != new:
                yield slot, "update" if old and new else "delete" if old else "insert", old or new
    if before["board"] != after["board"]:
        yield "docs", "copy to board", None


def is_in_the_table(table, call, slot, operation):
    """Return whether the text of the table shows that a route does this despite the policies."""
    text = table.full_text(table.routes[f"A.{call.route}"])
    if operation == "copy to board":
        return bool(re.search(r"copy docs (of all tenants )?to board|write board\.set", text))
    is_cascade = slot == "remarks" and "-> docs, cascade" in table.slots[slot].text
    return is_cascade or f"{'read' if operation == 'read' else 'write'} {slot}" in text


def trial(program, seed, capfd, calls=60):
    """Return the accesses that the table excludes, and the number of all accesses."""
    table, draw = table_of(load_program(program.source)), Random(seed)
    excluded, count = [], 0
    with TestApp(compile_text(program.source), None) as app:
        fill(app, draw)
        for (org, user), role in ROLES.items():
            app.as_system().call("A", "_join", org, user, role)
        for _ in range(calls):
            fill(app, draw)
            docs, user = rows_of(app)["docs"], draw.choice([*USERS, None])
            roles = ["staff"] if user and draw.random() < 0.3 else []
            args = draw.choice([1, 2]), draw.choice(list(docs)), draw.choice(["k", "x", None])
            call = Call(draw.choice(program.routes), user, roles, *args)
            for slot, operation, row in accesses(app, call, capfd):
                count += 1
                is_permitted = row is not None and program.permits(
                    slot, operation, row, user, ROLES.get((row["org"], user))
                )
                if not (is_permitted or is_in_the_table(table, call, slot, operation)):
                    excluded.append((call, slot, operation, row))
    return excluded, count


@pytest.mark.slow
@pytest.mark.parametrize("seed", ci_keeps(range(200), *range(8)))
def test_no_call_makes_an_access_that_the_table_excludes(seed, capfd):
    program = programs.generated(seed)
    excluded, count = trial(program, seed, capfd)
    assert not excluded, program.source
    assert count > 0
