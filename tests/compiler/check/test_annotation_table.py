"""The checker accepts and suggests the annotations that their table declares."""

import pytest

from somac.check.effects.jobs import _VALUE_CHECKS
from somac.check.types.constraints import _CONSTRAINTS
from somac.frontend.catalogue.annotations import Target, annotations_of
from somac.resolve.annotations.slot_properties import PROPERTIES

ROUTE = 'cell A [public] { on f() [POST "/", %s] { 1 } }'


def test_the_checker_has_a_rule_for_each_declared_annotation():
    assert _VALUE_CHECKS.keys() == annotations_of(Target.JOB).keys()
    assert _CONSTRAINTS.keys() == annotations_of(Target.VALUE).keys()
    assert PROPERTIES.keys() | {"tenant", "no_tenant"} == annotations_of(Target.SLOT).keys()


@pytest.mark.parametrize(
    ("program", "fix"),
    [
        (ROUTE % "status_code(201)", "write `status(201)`"),
        (ROUTE % 'ratelimit(1, "1h", ip)', "write `rate_limit("),
        (ROUTE % 'tags("a")', "write `tag("),
        (ROUTE % 'maxBody("1MB")', "write `max_body("),
        (ROUTE % "rate_limit", "write it like `rate_limit(100"),
        (ROUTE % 'header("A", "b")', "or a cell"),
        ("cell A { on f(e: Map) [errorhandler] { 1 } }", "write `error_handler`"),
        ("cell A { on f() [status(201)] { 1 } }", "on a route"),
        ("cell A { on f() [tries(3)] { 1 } }", "belongs on a `later`"),
        ('cell A [ratelimit(1, "1h", ip)] { on f() { 1 } }', "write `rate_limit("),
        ('cell A [prefix("/a")] { on f() { 1 } }', "write it like `prefix: "),
        ("cell A { on g() { 1 } on f() { later g() [retries 3] } }", "write `tries 5`"),
        ("cell A { workflow w(id: String) [kep(1d)] { step a: sleep 1s } }", "write `keep(30d)`"),
        ("cell A { memory { s: Map<Int, Map> [uniqe(a)] } }", "write `unique`"),
        ("cell A { memory { s: Map<Int, Map> [index(a)] } }", "write `indexed`"),
        ("cell type T { a: Int [unique] }", "belongs on a slot"),
    ],
)
def test_a_wrong_annotation_gets_the_right_one(program, fix, soma_on):
    result = soma_on(program, "check", manifest="[package]\n")
    assert result.code == 1
    assert fix in result.out + result.err
