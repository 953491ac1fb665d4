"""Properties of the codecs over generated types. SOMA_TYPE_SEEDS sets the number of programs."""

import json
import os
from functools import cache
from urllib.parse import quote, urlencode

import pytest
from jsonschema import Draft202012Validator
from openapi_spec_validator import validate

from somac.cli.pipeline.compile_cache import load_compiled
from somac.cli.run_commands.handler_selection import choose_call
from somac.load import load_text
from somart.core.validation.dispatcher import Dispatcher, Principal
from somart.core.values.json_codec import to_json
from somart.embedded import open_app
from somart.samples.random_arguments import ArgumentGenerator, IdentifierPool
from somart.testing import TestApp
from tests.runtime.auth.served_programs import Served
from tests.runtime.validation.generated_types import TypeGenerator

pytestmark = pytest.mark.slow

SEEDS = range(int(os.environ.get("SOMA_TYPE_SEEDS", "4")))
JSON = {"Content-Type": "application/json"}
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
PROGRAM = """
cell type Page<T> { items: List<T>, total: Int }
cell type Row { FIELDS }
cell type Word { word: WORD }
cell A {
    memory { rows: Map<String, Row> [persistent] }
    on put(id: String, row: Row) -> Row [PUT "/rows/{id}"] { rows.set(id, row)  row }
    on get(id: String) -> Row? [GET "/rows/{id}"] { rows.get(id) }
    on in_json(row: Row) -> Row [POST "/json"] { from_json(to_json(row), Row) }
    on in_csv(row: Row) -> List<Row> [POST "/csv"] { from_csv(to_csv([row]), Row) }
    on in_path(word: WORD) -> Word [GET "/word/{word}"] { { word: word } }
    on in_query(word: WORD) -> Word [GET "/word"] { { word: word } }
    on in_form(row: Word) -> Word [POST "/word"] { row }
    on store_any(row: Row, change: Map) [POST "/store"] { rows.set("any", _mixed(row, change)) }
    on send_any(row: Row, change: Map) -> Row [POST "/send"] { response(201, _mixed(row, change)) }
    on _mixed(row: Map, change: Map) -> Any { { ...row, ...change } }
    on parse(text: String) -> Row { from_json(text, Row) }
    on enqueue(id: String, row: Row) { later echo(id, row) }
    on echo(id: String, row: Row) -> Row [python("echoes:second"), outside, effects]
    on echo_done(id: String, row: Row, result: Row) { rows.set(id, result) }
}
"""


class Sample:
    def __init__(self, seed):
        self.types = types = TypeGenerator(seed)
        self.fields = {name: types.type() for name in "pqrstu"}
        self.word = next(one for one in iter(lambda: types.type(0), None) if one.in_url)
        listed = ", ".join(f"{name}: {one.text}" for name, one in self.fields.items())
        program = PROGRAM.replace("FIELDS", listed).replace("WORD", self.word.text)
        self.text = "\n".join([*types.declarations, program])
        self.rows = [{name: one.draw() for name, one in self.fields.items()} for _ in range(8)]
        self.served = _served(self.text)
        self.document = self.served.ask("GET", "/openapi.json").json
        self.is_row = self._validator({"$ref": "#/components/schemas/Row"})
        # A request may give a Decimal as a number, whereas a response always has a string.
        request = self.document["paths"]["/rows/{id}"]["put"]["requestBody"]
        self.is_input = self._validator(request["content"]["application/json"]["schema"])

    def _validator(self, schema):
        return Draft202012Validator(
            {**self.document, **schema}, format_checker=Draft202012Validator.FORMAT_CHECKER
        ).is_valid

    def send(self, method, target, body):
        return self.served.ask(method, target, json.dumps(body), JSON)

    def on_disk(self, folder, scale=""):
        (folder / "soma.toml").write_text('[package]\nname = "app"\n')
        (folder / f"{folder.name}.py").write_text("def second(_, value):\n    return value\n")
        text = self.text.replace("echoes", folder.name)  # a process imports each name only once
        (folder / "app.cell").write_text(text.replace("cell A {", "cell A {" + scale))
        return load_compiled(str(folder / "app.cell")).spec()


@cache
def _served(text):
    return Served(text)


@pytest.fixture(params=SEEDS)
def sample(request):
    return Sample(request.param)


def exact(value):
    """Tell 1 from 1.0 and from true."""
    return json.dumps(value, sort_keys=True)


def test_values_survive_http_slots_json_and_csv(sample):
    validate(sample.document)
    for row in sample.rows:
        assert sample.is_row(row)
        assert sample.is_input(row)
        assert exact(sample.send("PUT", "/rows/a", row).json) == exact(row)
        assert exact(sample.served.ask("GET", "/rows/a").json) == exact(row)
        assert exact(sample.send("POST", "/json", row).json) == exact(row)
        assert exact(sample.send("POST", "/csv", row).json) == exact([row])


def test_values_survive_paths_queries_and_forms(sample):
    for value in (sample.word.draw() for _ in range(6)):
        word, ask = value if type(value) is str else json.dumps(value), sample.served.ask
        for answer in (
            ask("GET", f"/word/{quote(word, safe='')}"),
            ask("GET", f"/word?{urlencode({'word': word})}"),
            ask("POST", "/word", urlencode({"word": word}), FORM),
        ):
            assert exact(answer.json) == exact({"word": value})


def test_values_survive_the_command_line_and_the_bus(sample):
    spec, program = sample.served.spec, load_text(sample.text).program
    for row in sample.rows:
        args = list(choose_call(program, spec, ["put", "a", json.dumps(row)], None).args)
        sent = json.loads(to_json(spec.to_wire(args)))
        assert exact(sample.send("PUT", "/rows/a", sent[1]).json) == exact(row)
        assert Dispatcher(spec).admit("A", "put", Principal(), sent) == args


def test_values_survive_jobs_python_and_a_restart(sample, tmp_path):
    spec = sample.on_disk(tmp_path)
    with TestApp(spec, tmp_path / "data") as app:
        values = [app.A.parse(json.dumps(row)) for row in sample.rows]
        for number, value in enumerate(values):
            app.A.enqueue(str(number), value)
        app.passthrough("echo")
        app.clock.move(seconds=1)
    with open_app(spec, tmp_path / "data") as app:
        assert repr([app.A.get(str(number)) for number in range(len(values))]) == repr(values)


@pytest.mark.parametrize("databases", ["database_url", "shard_urls"])
def test_values_survive_postgres(databases, request, tmp_path):
    sample, database = Sample(0), request.getfixturevalue(databases)
    spec = sample.on_disk(tmp_path, "scale { replicas: 2 shard: rows }")
    with open_app(spec, None, database=database) as app:
        values = [app.A.put(str(n), row) for n, row in enumerate(sample.rows)]
    with open_app(spec, None, database=database) as app:
        assert repr([app.A.get(str(number)) for number in range(len(values))]) == repr(values)


def spellings(body):
    """Yield a body, and with each printed name `V0`, which input accepts, as its wire name."""
    yield body
    parts = json.dumps(body).split('"V0"')
    for at in range(1, len(parts)):
        yield json.loads('"V0"'.join(parts[:at]) + '"in progress"' + '"V0"'.join(parts[at:]))


def test_what_the_schema_rejects_gets_422(sample):
    bodies = [sample.types.mutated(row) for row in sample.rows * 15]
    rejected = [body for body in bodies if not sample.is_input(body)]
    assert len(rejected) > 40
    for body in bodies:
        status = sample.send("PUT", "/rows/b", body).status
        assert status == 422 or (status == 200 and any(map(sample.is_input, spellings(body)))), body


def test_no_other_value_enters_a_slot_or_leaves_a_route(sample):
    statuses = set()
    for row in sample.rows * 6:
        name = sample.types.rng.choice([*row, "secret"])
        body = {"row": row, "change": {name: sample.types.mutated(row.get(name))}}
        sent = sample.send("POST", "/send", body)
        assert sample.is_row(sent.json) if sent.status == 201 else sent.status == 500
        statuses.add(sent.status)
        if sample.send("POST", "/store", body).status == 200:
            with sample.served.app.transaction() as transaction:
                stored = transaction.get(sample.served.app.A.rows.table, "any").value
            assert sample.is_row(json.loads(to_json(sample.served.spec.to_wire(stored))))
    assert statuses == {201, 500}


def test_simulated_clients_draw_valid_values(sample):
    spec = sample.served.spec
    generator = ArgumentGenerator(spec.types, IdentifierPool())
    for _ in range(10):
        value = generator.draw(sample.types.rng, "Row")
        assert sample.is_row(json.loads(to_json(spec.to_wire(value))))
        assert sample.served.app.codecs.checked(value, "rows", "Row") == value
