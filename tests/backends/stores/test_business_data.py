"""Unique fields, key ranges, tuple keys, Decimals and List fields on every engine."""

from decimal import Decimal
from pathlib import Path

import pytest
import trio

from somart import SomaError
from tests.backends.stores.engine_hosts import on_disk, run, standalone
from tests.support.programs import compile_file

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def spec():
    return compile_file(Path(__file__).with_name("business_data.cell"))


async def race(call, email):
    """Register one address through all nodes at once, and return the statuses."""
    statuses = []

    async def register(number):
        try:
            await call("put", f"{email}{number}", {"email": email})
            statuses.append(200)
        except SomaError as error:
            statuses.append(error.status)

    async with trio.open_nursery() as clients:
        for number in range(6):
            clients.start_soon(register, number)
    return sorted(statuses)


async def unique_fields(call):
    assert await race(call, "scanned") == [200] + [409] * 5
    for start in (0, 100, 200):  # enough rows for an index
        await call("fill", start)
    assert await race(call, "indexed") == [200] + [409] * 5
    with pytest.raises(SomaError, match=r"unique\(email\) of slot 'users' violated"):
        await call("put", "u1", {"email": "u2@example.com"})
    await call("put", "u1", {"email": "u1@example.com", "team": 1, "seat": 1})
    for row in ({"team": 1, "seat": 2}, {"team": 1}, {"team": 1, "email": None}):
        await call("put", str(row), row)
    with pytest.raises(SomaError, match="the same team and seat"):
        await call("put", "x", {"team": 1, "seat": 2})
    assert "the same email" in await call("twice", "new")
    await call("hand_over", "first", "third")
    await call("remove", "third")
    await call("put", "fourth", {"email": "new"})


async def key_ranges(call):
    assert await call("between", "u298", "u3") == ["u298", "u299", "u3"]
    assert await call("page", "u29") == ["u29", "u290"]
    for key in [(10, "a"), (9, "b"), (9, "a b"), (9, "b"), (-2, "a"), (-10, "a")]:
        await call("receive", *key)
    assert await call("held", 9) == [["a b", 1], ["b", 2]]
    assert await call("above", -10) == [[-2, "a"], [9, "a b"], [9, "b"]]
    async with trio.open_nursery() as clients:
        for item in "abcd":
            clients.start_soon(call, "receive_if_empty", 5, item)
    assert len(await call("held", 5)) == 1


async def decimals(call):
    for start in (0, 100, 200):
        await call("sell", start)
    assert set(map(str, await call.everywhere("revenue", Decimal("29.7")))) == {"89.40"}
    assert await call("dearest") == [Decimal("29.90")]
    assert await call("cheapest", 11) == [Decimal("1.10")]


async def list_fields(call):
    assert await call.everywhere("tagged", 10) == [[1, 16]] * len(call.apps)
    assert await call("retag", 20, [10.0, "ink"], 10) == [1, 16, 2]
    assert await call("retag", 10, "a pink pen", "ink") == [1, 2]
    await call("unsell", 160)
    assert await call.everywhere("tagged", 10) == [[2]] * len(call.apps)
    assert await call.everywhere("tagged", "ink") == [[1, 2]] * len(call.apps)


def test_business_data(host, spec):
    """The scenarios share one test, because starting the nodes takes most of the time."""

    async def test(call):
        await unique_fields(call)
        await key_ranges(call)
        await decimals(call)
        await list_fields(call)

    run(host, spec, test, seconds=90)


def test_business_data_on_disk(spec, tmp_path):
    test_business_data(on_disk(tmp_path), spec)


def test_a_query_by_item_reads_only_the_candidates(spec):
    async def test(call):
        await decimals(call)
        with call.apps[0].transaction() as transaction:
            assert await call.apps[0].cells["Shop"].tagged(10) == [1, 16]
            assert transaction.rows_read == 2

    run(standalone, spec, test)
