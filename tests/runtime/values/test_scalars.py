"""Every scalar works with every consumer of the table. `test_sql_views.py` covers SQL."""

import itertools
import json
from random import Random

import jsonschema
import pytest

from somac.check import check
from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.search.model.trace_step import nth_uuid
from somart import App, StandaloneEngine, ops
from somart.core.model.python_objects import PythonObjects
from somart.core.storage.index_keys import encode_value
from somart.core.storage.value_codec import decode, encode
from somart.core.validation.declared_types import STORED
from somart.core.validation.mismatch import TypeMismatch
from somart.core.values.json_codec import to_json
from somart.core.values.scalars import FORMATS, JSON_NATIVE, PRIMITIVES, SCALARS
from somart.samples.random_arguments import ArgumentGenerator, IdentifierPool
from tests.support.programs import compile_program

SOURCE = """cell type Row { id: Int, item: SCALAR }
cell A {
    memory { rows: Map<Int, Row> [persistent, unique(item)] }
    on put(id: Int, item: SCALAR) { rows.set(id, { id, item }) }
    on ordered() -> List<SCALAR> { rows.values |> sort_by("item") |> take(9) |> map(r => r.item) }
    on matching(item: SCALAR) -> Int { rows.values |> filter(r => r.item == item) |> len() }
    on echo(row: Row) -> SCALAR [POST "/echo", public] { from_json(to_json(row), Row).item }
    on through_csv(row: Row) -> SCALAR { from_csv(to_csv([row]), Row)[0].item }
}"""


@pytest.fixture(scope="module", params=SCALARS)
def scalar(request):
    return SCALARS[request.param]


@pytest.fixture(scope="module")
def program(scalar):
    return load_text(SOURCE.replace("SCALAR", scalar.name), "app.cell").program


@pytest.fixture(scope="module")
def app(program):
    with App(compile_program(program), StandaloneEngine()) as app:
        yield app


def test_the_checker_knows_it(program):
    assert [error for error in check(program, Manifest()) if error.code[0] != "A"] == []


def test_samples_survive_json_csv_urls_and_storage(scalar, app):
    codec = app.codecs.of(scalar.name)
    for sample in scalar.samples:
        sent, row = json.loads(to_json(sample)), {"id": 1, "item": sample}
        jsonschema.validate(sent, codec.schema(), format_checker=jsonschema.FormatChecker())
        for copy in (
            codec.accept(sent),
            codec.read(to_json(sample).strip('"')),
            decode(*encode(sample)),
            app.call("A", "echo", (row,)),
            app.call("A", "through_csv", (row,)),
        ):
            assert (copy, type(copy)) == (sample, scalar.representation)
    with pytest.raises(TypeMismatch):
        codec.accept([])


def test_operators_sorts_and_indexes_agree(scalar, app):
    ascending = sorted(scalar.samples)
    for row in enumerate(scalar.samples):
        app.call("A", "put", row)
    assert app.call("A", "ordered") == ascending == sorted(scalar.samples, key=encode_value)
    assert {app.call("A", "matching", (sample,)) for sample in ascending} == {1}
    if scalar.is_ordered:
        assert all(itertools.starmap(ops.lt, itertools.pairwise(ascending)))


def test_python_gets_its_own_class(scalar):
    convert = PythonObjects(SCALARS.keys() - JSON_NATIVE, {})
    for sample in scalar.samples:
        assert type(convert(json.loads(to_json(sample)), scalar.name)) is scalar.python_type


def test_the_simulator_draws_valid_values(scalar, app):
    generator = ArgumentGenerator(app.spec.types, IdentifierPool())
    for seed in range(20):
        value = generator.draw(Random(seed), scalar.name)
        assert app.codecs.of(scalar.name).convert(value, STORED) == value


def test_sample_uuids_name_the_rows_that_a_search_creates():
    assert SCALARS["UUID"].samples == tuple(map(nth_uuid, (1, 2, 3)))


def test_each_scalar_is_a_primitive_or_a_format():
    assert [*PRIMITIVES, *FORMATS] == list(SCALARS)
