"""What `soma eval --literal` prints reads back exactly, and no printed String runs as code."""

import json
import math
import struct
from decimal import Decimal
from random import Random

import pytest
import trio

from somac.cli.data_commands.export import compiled_program
from somart import App
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.errors import SomaError
from somart.core.model.stored_types import StoredTypes
from somart.core.protocols.wire.messages import EVAL, Command, Status
from somart.core.storage.value_codec import encode
from somart.core.values import Variant
from somart.core.values.file_references import FileReference
from somart.core.values.markup import markup_of
from somart.core.values.scalars import SCALARS
from somart.data_commands.evaluation import evaluate
from somart.data_commands.literals import Literals, inert_text

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Shape { variants { Dot, Pair(Any, Any), Box { content: Any } } }
cell Shop {
    memory { shapes: Map<String, Shape> [persistent] }
    on count() { shapes.len }
}
"""
FRAGMENTS = [*'{}"\\\n\r\t\b\f\0\x1b\x7f\x85\xa0\u202e\u2028\ufeff\U0001f600\U000e0001é$%<&', " "]
FRAGMENTS += ['"""', "{{", "}}", "{0}", "{shapes.len}", r"\d{5}", r"\u007b", "//", "/*", "null"]
FRAGMENTS += ["_type", '{"a": 1}', "\r\n"]
EDGES = [None, 2**63, -(2**63), -(10**40), -0.0, 5e-324, 1e22, math.inf, -math.inf, math.nan, b""]
EDGES += [Decimal("1.500"), Decimal("-0.000000001"), Variant("Shape", "Dot"), [], {}, ""]
EDGES += [markup_of('<a href="/">a</a>')]
EDGES += [sample for scalar in SCALARS.values() for sample in scalar.samples]


def random_string(rng):
    return "".join(rng.choices(FRAGMENTS, k=rng.randrange(6)))


def random_value(rng, depth=3):
    def part():
        return random_value(rng, depth - 1)

    scalars = [
        lambda: random_string(rng),
        lambda: rng.choice(EDGES),
        lambda: rng.randbytes(4),
        lambda: struct.unpack("d", rng.randbytes(8))[0],
        lambda: Decimal(rng.randrange(-(10**20), 10**20)).scaleb(-rng.randrange(9)),
    ]
    containers = [
        lambda: [part() for _ in range(rng.randrange(4))],
        lambda: {random_string(rng): part() for _ in range(rng.randrange(4))},
        lambda: Variant("Shape", "Pair", (part(), part())),
        lambda: Variant("Shape", "Box", None, {"content": part()}),
    ]
    return rng.choice(scalars + containers if depth else scalars)()


def open_app(folder, source=PROGRAM):
    (folder / "app.cell").write_text(source)
    return App(compiled_program(str(folder / "app.cell")), StandaloneEngine(folder / "data"))


def run(app, code, variables, **options):
    payload = json.dumps({"code": code, "variables": encode(variables), **options})
    response = trio.run(evaluate, app, Command(EVAL, "", payload), lambda _line: None)
    assert isinstance(response, Status), response.text
    return json.loads(response.json)


def assert_reads_back(app, value, **options):
    printed = run(app, "original", {"original": value}, **options)["result"]
    _, stored = run(app, f"let copy = {printed}", {})["variables"]
    assert stored.split(",") == encode({"copy": value})[1].split(",")


@pytest.mark.parametrize("seed", [0, *(pytest.param(n, marks=pytest.mark.soak) for n in (1, 2, 3))])
def test_every_literal_reads_back(tmp_path, seed):
    rng = Random(seed)
    values = [*EDGES, *FRAGMENTS, *(random_value(rng) for _ in range(150))]
    with open_app(tmp_path) as app:
        assert_reads_back(app, values, literal=True)


def test_variants_of_the_same_name_read_back(tmp_path):
    (tmp_path / "lib").mkdir()
    for name in ("orders", "posts"):
        (tmp_path / "lib" / f"{name}.cell").write_text(
            "cell type Status { variants { Open, Dot } }"
        )
    with open_app(tmp_path, "use lib::orders\nuse lib::posts\n" + PROGRAM) as app:
        values = [Variant(kind, "Dot") for kind in ("Shape", "OrdersStatus", "PostsStatus")]
        assert_reads_back(app, values, literal=True)


def test_the_usual_output_is_still_json_and_its_strings_are_no_code(tmp_path):
    row = {fragment: [fragment] for fragment in FRAGMENTS}
    assert json.loads(inert_text(row)) == row
    with open_app(tmp_path) as app:
        assert_reads_back(app, [row, Variant("Shape", "Pair", ("shapes.len", "{0}"))])


def test_a_streamed_file_has_no_literal():
    with pytest.raises(SomaError, match="recover it with `soma import`"):
        Literals(StoredTypes()).of([FileReference("id", 1, "digest").as_value()])
