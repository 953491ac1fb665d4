"""What the compiler accepts, rejects and reports about policies."""

import pytest

from somac.check import check
from somac.check.storage.shard_routing import routings
from somac.frontend.diagnostics import Severity
from somac.manifest import Manifest
from tests.runtime.policies.policy_diagnostics import OWN, loaded

PAGE = "on page() [bounded] { docs.values |> take(5) }"


def errors(text):
    """Return all errors except W123, since each case gives only some of the slots a policy."""
    unit = loaded(text)
    found = unit.diagnostics or check(unit.program, Manifest())
    return "\n".join(d.message for d in found if d.severity is Severity.ERROR and d.code != "W123")


@pytest.mark.parametrize(
    "text",
    [
        'policy "p" for (id, d) in docs { id > 0 && len(caller.user) > 0 }',
        OWN + 'policy "q" [update] for old -> new in docs { old.owner == new.owner }',
        'policy "p" [read, insert] for d in log { true }',
        OWN + "state s [rows(docs)] { initial: a  a -> b } state t [public] { initial: c  c -> d }",
        OWN + PAGE,
        OWN + "on one(id: Int) [bounded] { docs[id] } on policy(policy: Int) { policy }",
    ],
)
def test_valid(text):
    assert not errors(text)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('policy "p" for d in dosc { true }', "has no slot 'dosc'"),
        ('policy "p" [raed] for d in docs { true }', "unknown annotation 'raed'"),
        ('policy "p" [read] for d in docs { true }', "none for insert, update, delete"),
        ('policy "p" for a -> b in docs { true }', "none for read"),
        ('policy "p" [read] for a -> b in docs { true }', "no old and new row"),
        ('policy "p" for d in docs where true { true }', "`where`"),
        ('policy "p" for d in docs, e in log { true }', "more than one slot"),
        ('policy "p" for (k, d) in log { true }', "have no keys"),
        ('policy "p" for caller in docs { true }', "already in use"),
        ('policy "p" for d in docs { seats.delete("a") }', "may only read"),
        ('policy "p" for d in docs { caller.ip == "" }', "no field 'ip'"),
        ('policy "p" for d in log { docs.has(1) }', "shared between nodes"),
        ('policy "p" for d in docs { d.onwer == caller.user }', "onwer"),
        ('policy "p" for d in docs { d.owner }', "Bool"),
        (OWN + 'policy "q" for old -> new in docs { old.owner == "" }', "old"),
        (OWN + "state s { initial: a  a -> b }", "names no Map slot"),
        ('policy "p" for d in docs { seats.has(d.owner) }' + PAGE, "selects no index"),
        (OWN + "on total() [bounded] { docs.len }", "with owner == caller.user"),
        (OWN + 'on n() [bounded] { docs.values |> count(d => d.owner == "") }', "grows with"),
    ],
)
def test_invalid(text, message):
    assert message in errors(text)


def test_shard_routing_includes_the_reads_of_policies():
    text = """scale { replicas: 1, shard: docs, seats, consistency: strong }
        policy "p" for d in docs { seats.has(caller.user) }
        on one(id: Int) { docs[id] }"""
    assert 'to enforce policy "p"' in routings(loaded(text).program)[0].reason
