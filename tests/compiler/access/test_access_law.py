"""The law of the access table: no call on a node makes an access that the table excludes.

A write is a difference in the stored rows. A read is a document's text in the output or an error.
"""

import re
from contextlib import suppress
from random import Random
from typing import NamedTuple

import pytest

from somac.access import recording
from somac.prove.access import conditions, row_lemmas, table, traced_memory, tracer, traces
from somac.prove.smt import terms
from somac.prove.symbolic.execution import Execution
from somart import SomaError
from somart.testing import TestApp
from tests.compiler.access import access_programs as programs
from tests.compiler.access.tables import table_of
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


def applies(grant, call, row, role, docs):
    holds = {
        "own author": row["author"] == call.user,
        "unless own author": row["author"] != call.user,
        "if open": row.get("open"),
        "unless open": not row.get("open"),
        "role staff": "staff" in call.roles,
        "knows docs.code": call.token is not None and docs[call.id]["code"] == call.token,
    }
    classes = ["anonymous", "user", role or "outsider"] if call.user else ["anonymous"]
    # The other conditions are about further rows, or do not say which outcome a test needs.
    return grant.who in classes and all(holds.get(x, True) for x in grant.conditions)


def is_in_format_2(table, call, slot, operation):
    """Return whether the text of the table shows that a route does this despite the policies."""
    text = table.routes[f"A.{call.route}"].text
    if operation == "copy to board":
        return "copy docs to board" in text or "write board.set" in text
    is_cascade = slot == "remarks" and "a deletion in `docs`" in table.slots[slot].text
    return is_cascade or f"{'read' if operation == 'read' else 'write'} {slot}" in text


def trial(program, seed, capfd, calls=60):
    """Return the accesses that the table excludes, and the number of all accesses."""
    access, draw = table_of(program.source), Random(seed)
    recorded = recording.table_of(load_program(program.source))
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
                grants = access.grants(f"A.{call.route}", slot, operation)
                is_recorded = is_in_format_2(recorded, call, slot, operation)
                if row is not None:
                    role = ROLES.get((row["org"], user))
                    if program.permits(slot, operation, row, user, role):
                        grants, is_recorded = access.grants("", slot, operation), True
                    grants = [x for x in grants if applies(x, call, row, role, docs)]
                if not (grants and is_recorded):
                    excluded.append((call, slot, operation, row))
    return excluded, count


@pytest.mark.slow
@pytest.mark.parametrize("seed", ci_keeps(range(200), *range(8)))
def test_no_call_makes_an_access_that_the_table_excludes(seed, capfd):
    program = programs.generated(seed)
    excluded, count = trial(program, seed, capfd)
    assert not excluded, program.source
    assert count > 0


def nothing(*_):
    return ()


def always_the_key(_, column):
    return row_lemmas.key_number if column.path == (".id",) else None


def always_secret(*_):
    return {"knows docs.code": terms.TRUE}


PRINT, DELETE, COPY = (programs.ACTIONS[at] for at in (0, 2, 5))
BY_KEY, TELLING, FOUND, FILTERED = (programs.SELECTIONS[at] for at in (0, 2, 3, 4))
DIRECT, _, _, JOB, CHAIN, RUN = programs.CALLS
MEMBER, OWNER = "is_member(org, req.user)", "is_member(doc(id).org, req.user)"
IN_LOOP = "for n in range(id, id + 1) { let d = doc(n)\n ACTION }"
FAULTS = {
    "no jobs": (traces._JobTracer, "follow", nothing, MEMBER, BY_KEY, PRINT, JOB),
    "no jobs of jobs": (traces._JobTracer, "_child", nothing, MEMBER, BY_KEY, PRINT, CHAIN),
    "no runs": (traces._JobTracer, "follow", nothing, MEMBER, BY_KEY, DELETE, RUN),
    "no cascades": (traced_memory, "cascades_from", nothing, MEMBER, BY_KEY, DELETE, DIRECT),
    "no loops": (Execution, "adopt_observations", nothing, MEMBER, IN_LOOP, PRINT, DIRECT),
    "no find": (tracer.Tracer, "_use_matches", nothing, "true", FOUND, PRINT, DIRECT),
    "no messages": (tracer.Tracer, "_may_show", nothing, MEMBER, TELLING, PRINT, DIRECT),
    "no copies": (table, "public_copies", nothing, OWNER, BY_KEY, COPY, DIRECT),
    "any token": (conditions, "secrets", always_secret, "true", BY_KEY, PRINT, DIRECT),
    "unproved lemma": (
        *(row_lemmas.RowFacts, "_find_repeated_part", always_the_key),
        *(MEMBER, FILTERED, DELETE, DIRECT),
    ),
}


@pytest.mark.soak
@pytest.mark.parametrize("fault", FAULTS)
def test_the_law_fails_for_a_planted_fault(fault, monkeypatch, capfd):
    owner, name, replacement, check, selection, action, call = FAULTS[fault]
    route = programs.route_text("a", check, selection.replace("ACTION", action), call)
    program = programs.program_of({"a": route, "forge": programs.FORGERY}, {})
    assert not trial(program, 0, capfd)[0]
    monkeypatch.setattr(owner, name, replacement)
    assert any(trial(program, seed, capfd)[0] for seed in range(5))
