"""Calls each builtin with a value of each type at each position, and valid values elsewhere.

A trial is a template such as `split(_, ",")`, and the name of a sample for its `_`.
"""

import io
from typing import NamedTuple

from somac.frontend.catalogue.builtin_signatures import Parameter
from somac.frontend.catalogue.builtins import BUILTINS, FURTHER_FORMS, IN_TESTS, ROUND_PLACES
from somac.manifest import parse_manifest
from somac.typecheck import infer
from somart.cell_tests.runner import run_tests
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.errors import SomaError
from somart.core.executor.app import App
from somart.core.http.routes.response_builder import _status
from somart.core.values.response_marker import STATUS
from tests.support.programs import compile_program, load_program

MANIFEST = '[package]\nname = "trials"\n[auth.jwt]\nsecret = "env:TRIAL_SECRET"\n'
A_UUID = "0f8fad5b-d9cb-469f-a165-70867728950e"
_ROW = '{ id: 1, name: "a" }'
_FILE = '{ name: "a.csv", content_type: "text/csv", content: bytes("a") }'

SAMPLES = {
    # name: (type, values). A type works if any of its values, or the valid argument, does.
    "int": ("Int", ["1", "200", "0", "301", "16"]),
    "float": ("Float", ["1.5"]),
    "decimal": ("Decimal", ['decimal("2")']),
    "string": ("String", ['"1"', '"a"', '"[]"', '"{{}}"', '"2028-01-02"', '"200"', '","']),
    "bytes": ("Bytes", ['bytes("1")']),
    "bool": ("Bool", ["true"]),
    "ints": ("List<Int>", ["[1]"]),
    "strings": ("List<String>", ['["a"]', "[to_json({ id: 1 })]"]),
    "records": ("List<Row>", [f"[{_ROW}]"]),
    "map": ("Map", ["{}", '{ text: "a" }', _FILE]),
    "record": ("Row", [_ROW]),
    "variant": ("Stage", ["Paid"]),
    "date": ("Date", ["date(2028, 1, 2)"]),
    "datetime": ("DateTime", ["datetime(0)"]),
    "uuid": ("UUID", [f'to_uuid("{A_UUID}") ?? uuid()']),
    "file": ("File", [_FILE]),
    "unit": ("", ["()"]),
    "lambda": ("", ["x => true", "x => 1"]),
}
MIXTURES = {
    "string?": ("string", "unit"),
    "int?": ("int", "unit"),
    "strings?": ("strings", "unit"),
    "map?": ("map", "unit"),
    "string|int": ("string", "int"),
    "float|decimal": ("float", "decimal"),
}
"""The optionals and unions. They matter only for compatibility, as they may fail sometimes."""

_VALID_BY_TYPE = {
    **dict.fromkeys(("Int", "Number", "Any", "Data"), "1"),
    **dict.fromkeys(("String", "PlainString", "Id", "Text", "Key"), '"1"'),
    **dict.fromkeys(("Time", "Date"), "date(2028, 1, 2)"),
    "List": "[1]",
    "Map": "{}",
    "Lambda": "x => true",
    "FieldName": '"id"',
    "File": _FILE,
    "Type": "Row",
    "Machine": '"order"',
}
VALID = {
    # By `builtin.parameter` or `parameter`, where `_VALID_BY_TYPE` has no valid value.
    "redirect_after.redirect": 'redirect("/")',
    "join_files.parts": '[{ name: "a", content_type: "a/b", content: bytes("tea") }]',
    # Untyped, since it depends on its value whether typed rows accept a computed field name.
    **dict.fromkeys(("rows", "left", "right"), "[from_json(to_json({ id: 1 }))]"),
    **dict.fromkeys(("texts", "roles", "offered"), '["a"]'),
    **dict.fromkeys(("path", "folder"), '"rows.csv"'),
    **dict.fromkeys(("write_file.path", "write_csv.path"), '"written"'),
    **dict.fromkeys(("options", "row_or_options"), "{}"),
    **dict.fromkeys(("agg.measure", "agg.more"), '"count"'),
    "reduce.step": "(total, x) => total",
    "zone": '"UTC"',
    "order": '"asc"',
    "operator": '"=="',
    "encoding": '"hex"',
    "algorithm": '"sha256"',
    "rounding": '"up"',
    "status": "200",
    "fallback_or_status": '"/"',
    "limit": "2",
    "base": "16",
    "method": '"GET"',
    "url": '"http://host.invalid"',
    "link.address": '"host.invalid:1"',
    "sort_by.more": '"id"',
    "normalize.form": '"NFC"',
    "bind_form.form": "new_form(Row)",
    "bind_form.row": "()",
    "draw_chart.kind": '"bars"',
    "draw_chart.labels": '["a", "b"]',
    **dict.fromkeys(("draw_chart.rows", "draw_chart.shown"), "[]"),
    "localize_field.field": "new_form(Row).fields.name",
    "error_code.field": "new_form(Row).fields.name",
    "hidden_fields.form": "new_form(Row)",
    "with_error.form": "new_form(Row)",
    "with_error.field": "new_form(Row).fields.name",
    "read_file.encoding": '"bytes"',
    "to_csv.separator": '";"',
    "parse_time.text": '"2028-01-02"',
    "parse_time.format": '"%Y-%m-%d"',
    "base64_decode.text": '"YQ=="',
    "bytes.text": '"61"',
    "to_uuid.text": '"a"',
    "str_at.index": "0",
    "check_password.hash": 'hash_password("a")',
    "transition.state": '"Paid"',
    "hand_over.workflow": '"review"',
    "reset_rate_limit.owner": '"login"',
    "reset_rate_limit.keys": '{ email: "a" }',
    "delegate.cell": '"Trials"',
    "delegate.handler": '"echo"',
    "send_request.path": '"/"',
    "target": '"fetch"',
    "from_json.type": "Any",
    "clamp.most": "9",
}


class Template(NamedTuple):
    """A call with `_` for one argument, and a valid value for that."""

    text: str
    valid: str
    parameter: Parameter | None = None

    def call(self, argument):
        before, _, after = self.text.replace("(_", "(\0").replace(" _", " \0").partition("\0")
        return before + argument + after

    @property
    def builtin(self):
        return self.text.partition("(")[0]

    @property
    def is_for_tests(self):
        return self.builtin in IN_TESTS


def templates(builtins=None):
    """Return a template for each parameter of each documented signature."""
    made = {}
    forms = (ROUND_PLACES, *FURTHER_FORMS.values())
    for builtin in builtins or (*BUILTINS.values(), *forms, *IN_TESTS.values()):
        for signature in (x for x in builtin.signatures if not x.label):
            valid = [_valid(builtin.name, parameter) for parameter in signature.parameters]
            for at, parameter in enumerate(signature.parameters):
                # The compiler reads these, and reports any other argument itself.
                if parameter.type.rstrip("?") in ("Type", "Machine") or builtin.name == "markup":
                    continue
                # Optional arguments after this one could only add reasons to fail.
                end = max(at + 1, signature.required_args)
                if parameter.repeats or builtin.name == "stub":
                    end = len(valid)
                listed = [*valid[:at], "_", *valid[at + 1 : end]]
                text = f"{builtin.name}({', '.join(listed)})"
                made[text] = Template(text, valid[at], parameter)
    return list(made.values())


def _valid(builtin, parameter):
    by_name = VALID.get(f"{builtin}.{parameter.name}") or VALID.get(parameter.name)
    return by_name or _VALID_BY_TYPE[parameter.type.split(" | ")[0].rstrip("?")]


def typed(sample):
    """Return an expression that has the type of a sample or a mixture."""
    if sample in MIXTURES:
        first, second = map(typed, MIXTURES[sample])
        return f"if now_ms() > 0 {{ {first} }} else {{ {second} }}"
    declared, values = SAMPLES[sample]
    return f"s_{sample}()" if declared else values[0]


def program(handlers=(), tests=()):
    """Load a program with these lines in its cell, and these test blocks after it."""
    samples = [
        f"on s_{name}() -> {declared} {{ {values[0]} }}"
        for name, (declared, values) in SAMPLES.items()
        if declared
    ]
    lines = [
        "cell type Row { id: Int, name: String }",
        "cell type Stage { variants { Open Paid } }",
        "cell Trials {",
        "state order { initial: Open  Open -> Paid  Paid -> Paid }",
        'on login(email: String) [rate_limit(5, "1h", email)] { 1 }',
        "on echo(value: Any?) { 1 }",
        'on fetch() [outside] { http_request("GET", "http://host.invalid") }',
        *samples,
        *handlers,
        "}",
        *tests,
        "cell Runs { workflow review(id: String) { step resting: sleep 1d } }",
    ]
    return load_program("\n".join(lines))


def reported(trials):
    """Return the trials that the type checker reports, each with whether that is an error."""
    calls = {template.call(typed(sample)): (template, sample) for template, sample in trials}
    bodies = {}
    for call, (template, _) in calls.items():
        bodies.setdefault(template, []).append(call)
    handlers, tests = [], []
    for number, (template, lines) in enumerate(bodies.items()):
        block = "\n".join(["{", *lines, "}"])
        if template.is_for_tests:
            tests.append(f'test "t{number}" {block}')
        else:
            handlers.append(f"on c{number}() {block}")
    types = infer(program(handlers, tests))
    warnings = [(trap.node.span, False) for trap in types.traps if trap.message]
    mismatches = [(mismatch.span, mismatch.kind != "A448") for mismatch in types.mismatches]
    lines = types.declarations.program.sources[0].text.splitlines()
    results = {}
    for span, is_error in (*warnings, *mismatches):
        if trial := calls.get(lines[span.line - 1]):
            results[trial] = results.get(trial) or is_error
    return results


def failing(trials, folder):
    """Return the trials that fail at run time for every value of their sample."""
    ordinary = [trial for trial in trials if not trial[0].is_for_tests]
    working = _working_untyped(ordinary, folder)
    return _failing_as_written([trial for trial in trials if trial not in working], folder)


def _working_untyped(trials, folder):
    """Pass each value through a variable, so that one handler serves all trials of a template."""
    values = [value for _, listed in SAMPLES.values() for value in listed]
    arms = [f"{at} -> {{ let v: Any = {value}\nv }}" for at, value in enumerate(values)]
    handlers = ["on sample(at: Int) -> Any { match at {", *arms, "_ -> () } }"]
    names = {}
    for template, _ in trials:
        if template not in names:
            names[template] = f"c{len(names)}"
            handlers.append(f"on {names[template]}(at: Int) {{ {template.call('sample(at)')} }}")
    with App(compiled(program(handlers), folder), StandaloneEngine(None)) as app:
        return {
            (template, sample)
            for template, sample in trials
            if any(_works(app, names[template], values.index(x)) for x in SAMPLES[sample][1])
        }


def _failing_as_written(trials, folder):
    """Write each value into its call, since a lambda or a known type may change the code."""
    handlers, tests, names = [], [], {}
    for template, sample in trials:
        values = SAMPLES[sample][1]
        if sample == _sample_of(template.valid):
            values = [template.valid]
        names[template, sample] = []
        for value in values:
            name = f"c{len(handlers) + len(tests)}"
            names[template, sample].append(name)
            if template.is_for_tests:
                tests.append(f'test "{name}" {{ {template.call(value)} }}')
            else:
                handlers.append(f"on {name}() {{ {template.call(value)} }}")
    spec = compiled(program(handlers, tests), folder)
    outcomes = run_tests(spec, io.StringIO(), io.StringIO(), seed=1).outcomes if tests else ()
    passed = {outcome.text.split()[1] for outcome in outcomes if not outcome.failure}
    with App(spec, StandaloneEngine(None)) as app:

        def works(template, name):
            return f'"{name}"' in passed if template.is_for_tests else _works(app, name)

        return [x for x in trials if not any(works(x[0], name) for name in names[x])]


def compiled(loaded, folder):
    manifest, problems = parse_manifest(MANIFEST, folder / "soma.toml", "trials")
    assert not problems
    return compile_program(loaded, manifest)


def _sample_of(valid):
    """Return the sample that has the type of a valid argument, if that is a String or a Map."""
    if valid.startswith(('"', "hash_password")):
        return "string"
    return "map" if valid.startswith("new_form") else ""


def _works(app, handler, *args):
    try:
        result = app.call("Trials", handler, args)
        if type(result) is dict and STATUS in result:
            _status(result[STATUS])  # which the server would reject
    except SomaError as error:
        return "connect:" in str(error) or "not connected" in str(error)  # after the validation
    return True
