"""Which lambdas are batched, and which lookups of a loop are fetched ahead of time."""

import pytest

from somac.frontend import nodes as n
from somac.frontend.catalogue.builtins import BUILTINS, Effect
from somac.load import load_text
from somac.resolve.batched_reads import batched_reads

PROGRAM = """cell A {
    memory {
        rows: Map<String, Map> [persistent]
        recent: Map<String, Int> [capacity(5), evict(lru)]
    }
    scale { replicas: 3, consistency: strong }
    on _read(k: String) { rows.get(k) }
    on _write(k: String) { rows.delete(k) }
    on _root(k: String) { while rows.has(k) { k = rows.get(k).parent } }
    on _key(k: String) { "key/{lowercase(k)}" }
    on main(xs: List, a: String) { BODY }
}"""


def analysed(text):
    reads = batched_reads(load_text(PROGRAM.replace("BODY", text), "a.cell").program)
    body = next(one for one in reads.graph.bodies if one.name == "main")
    return reads, body, reads.resolution.nodes(body)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("xs |> map(x => [_read(x), idiv(now_ms(), 1000)])", True),
        ("let f = k => _read(k)\n xs |> map(x => f(x))", True),
        ("let f = k => _write(k)\n xs |> map(x => { row: _read(x) })", True),
        ("let f = k => _write(k)\n xs |> map(x => f(x))", False),
        ("xs |> map(x => _write(x))", False),
        ("xs |> map(x => print(_read(x)))", False),
        ("xs |> map(x => [_read(x), next_id()])", False),
        ("xs |> map(x => [_read(x), random()])", False),
        ("xs |> any(x => _root(x))", False),
        ("xs |> any(x => recent.get(x))", False),
    ],
)
def test_only_lambdas_without_effects_are_batched(text, expected):
    reads, body, nodes = analysed(text)
    assert reads.is_batched(body, [x for x in nodes if isinstance(x, n.Lambda)][-1]) is expected


def test_a_batched_lambda_cannot_wait_for_anything_but_memory():
    waiting = [one for one in BUILTINS.values() if one.convention == "async"]
    assert not [one.name for one in waiting if one.effects in Effect.REPEATABLE | Effect.READ_JOBS]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('let k = "{a}/{x.id}"\n rows.get(_key(k))', True),
        ("if rows.has(a) { rows.get(x) }", True),
        ("rows.get(_read(x).parent)", False),
        ("rows.get(a)\n a = x", False),
        ("rows.get(len(range(0, x)))", False),
        ("rows.get(x)\n sleep(5)", False),
    ],
)
def test_keys_of_a_loop_are_fetched_early_if_they_are_cheap_and_known(text, expected):
    reads, body, nodes = analysed(f"for x in xs {{\n{text}\n}}")
    (read,) = [one for one in nodes if isinstance(one, n.Method) and one.name == "get"]
    assert reads.is_prefetched(body, read) is expected


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("rows.delete(rows.get(x).parent)", True),
        ("_write(x)", True),
        ("print(random(), next_id(), _read(_read(x)))", True),
        ("rows.set(x, rows.values |> find(row => row.parent == x))", True),
        ("rows.set(x, rows.get(x))", False),  # its key slice names all that it reads
        ("rows.set(x, 1)", False),
        ("_root(x)", False),
        ("_write(_read(x))\n sleep(1)", False),
        ("write_file(x, _read(_read(x)))", False),
        ('http_request("POST", x, { json: _read(_read(x)) })', False),
        ("let f = k => write_file(k, k)\n f(_read(x))", False),
    ],
)
def test_a_loop_is_rehearsed_if_that_finds_reads_and_leaves_no_trace(body, expected):
    reads, main, nodes = analysed(f"for x in xs {{ {body} }}")
    loop = next(node for node in nodes if isinstance(node, n.For))
    assert reads.is_rehearsed(main, loop) is expected
