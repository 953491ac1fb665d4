"""Inserting a step between two statements changes no result.

A seed gives statements that compute values of every type, carry them in every way that a workflow
can, and then observe them. They run once as a handler, and once as a workflow with steps between
them, whose node is restarted whenever the run is at a new step.
"""

import json
from functools import partial
from random import Random
from typing import NamedTuple

import trio

from somac.check import check
from somac.frontend.diagnostics import Severity
from tests.runtime.migrations.migration_programs import loaded
from tests.runtime.workflows.workflow_trial import (
    POLL_SECONDS,
    Provider,
    call,
    fault,
    run_on_backend,
)
from tests.system.model.laws.value_types import DECLARATIONS, TYPES
from tests.system.model.model_backends import BACKENDS

PARKED_SECONDS = 120


class Value(NamedTuple):
    """An expression, and what can be computed from it as `@`, depending on its static type."""

    source: str
    uses: tuple[str, ...] = ()
    is_ordered: bool = False

    def uses_of(self, path):
        return tuple(use.replace("@", path) for use in self.uses)


_USES = {
    "Int": ("@ / 2", "@ * 3"),
    "Float": ("@ * 2",),
    "Decimal": ("@ * 3", "round(@, 1)"),
    "String": ("len(@)", '@ + "!"'),
    "Bytes": ("@.base64",),
    "Date": ("@ - 1d", '@ - date("2028-01-01")'),
    "DateTime": ("@ + 3d",),
    "Level": ("@ < Medium",),
    "Shape": ('match @ { Circle(r) -> "{r}", _ -> "" }',),
    "Address": ("@.level", '{ ...@, city: "Bern" }'),
    "Card": ("@.own_rank",),
}
_COMPUTED = (
    Value("6 / 3", ("@ * 2",), True),
    Value("if flag { 1 } else { 2.5 }", ("@ + 1",), True),
    Value("if flag { [1] } else { [2.5] }", ("@[0]",)),
    Value('if flag { 1 } else { "a" }'),
    Value("3d", ("input.at + @",), True),
    Value("3d + input.at", ("@ - 1h",), True),
    Value('markup("<b>{input.at}</b>")', ('markup("<p>{@}</p>")',)),
    Value("()"),
    Value("{ error: 1, value: () }", ("@.error",)),
    Value('"[1]"', ("len(@)",), True),
    Value("input.by_number", ("@.keys",)),
    Value("[10, 9] |> map(n => { n, k: 1 }) |> group_by(row => row.n)", ("@.keys",)),
    Value('{ z: 1, a: 2, _type: "Dot" }', ("@.keys",)),
    Value("first(input.by_number.keys) ?? 0", ("@ + 1",), True),
    Value('input.by_number[9]?.split(",")'),
    Value("match input.at { _ if flag -> 1.0, _ -> 2.0 }", ("@ / 4",), True),
)
LEAVES = (*TYPES.values(), *_COMPUTED)


def _in_rows(first, second):
    keyed = ('@ |> sort_by("v") |> map(row => row.n)', '@ |> agg("v", "n:sum")')
    source = f"[{{ v: {first.source}, n: 1 }}, {{ v: {second.source}, n: 2 }}]"
    return Value(source, (*first.uses_of("@[0].v"), *(keyed if first.is_ordered else ())))


_WRAPPERS = (
    lambda x, _: x,
    lambda x, _: Value(f"{{ inner: {{ v: {x.source} }} }}", x.uses_of("@.inner.v")),
    lambda x, _: Value(f'({x.source}, "b")', x.uses_of("@[0]")),
    lambda x, y: Value(f"push([{x.source}], {y.source})", x.uses_of("@[1]")),
    _in_rows,
    _in_rows,
)

_LET = "let $x = $value\n"
_RESULT = "let $x = $make(input, flag)\n"
_RESULTS = "let $x_all = [1, 2] |> map(_n => $make(input, flag))\n"
CARRIERS = {
    "let": (_LET + "$use", _LET + "$step $use"),
    "assignment": (
        "let $x = 0\n$x = $value\n$use",
        "let $x = 0\n$step $x = $value\n$step $use",
    ),
    "branch": (_LET + "$use", _LET + "if flag { $step }\n$use"),
    "declared": (
        _LET + "let $x_n: Float = 1.5\n$x_n = 2\n$use\n$number",
        _LET + "let $x_n: Float = 1.5\n$step $x_n = 2\n$use\n$number",
    ),
    "loop": ("for $x in [$value, $value] { $use }", "for $x in [$value, $value] { $step $use }"),
    "pattern": (
        "match ($value, 1) { [$x, _] -> { $use } }",
        "match ($value, 1) { [$x, _] -> { $step $use } }",
    ),
    "narrowed": (
        "let $x_box = { v: if flag { [$value] } else { () } }\n"
        "if $x_box.v != () { let $x = $x_box.v[0]\n$use }",
        "let $x_box = { v: if flag { [$value] } else { () } }\n"
        "if $x_box.v != () { $step let $x = $x_box.v[0]\n$use }",
    ),
    "result": (_RESULT + "$use", f"step $name: {_RESULT}$step $use"),
    "all": (
        _RESULTS + "for $x in $x_all { $use }",
        "step $name: let $x_all = all $make(input, flag) for _n in [1, 2]\n"
        "$step for $x in $x_all { $use }",
    ),
    "items": (
        "for $x in [$value] { $use }",
        "let $x_items = [$value]\n$step "
        'step $name: all note(id, "$x", $observed) for $x in $x_items',
    ),
    "else": (_LET + "$use", _LET + "step $name: refuse() else { $use }"),
    "timeout": (_LET + "$use", _LET + "step $name: until inbox.has(id) [timeout 1s] else { $use }"),
    "undo": (_LET + "$use", _LET + "undo { $step $use }"),
    "late undo": (
        "let $x = [$value]\n$x = [$value]\nfor $x_item in $x { $use_item }",
        "let $x = [$value]\nundo { for $x_item in $x { $use_item } }\n$step $x = [$value]\n$step",
    ),
    "signal": (
        _LET + "$use",
        "step $name: until payloads.has(id)\n"
        'let $x_payload = payloads[id] ?? fail(409, "none")\nlet $x = $payload_value\n$step $use',
    ),
}

_PROGRAM = """{declarations}
cell type Input {{ at: DateTime, by_number: Map<Int, String>, {fields} }}
cell Shop {{
    {scale}
    memory {{
        seen: Map<String, List<String>> [persistent]
        inbox: Map<String, Int> [persistent]
        payloads: Map<String, Input> [persistent]
    }}
    on plain(id: String, input: Input, flag: Bool) {{\n{plain}\n}}
    workflow stepped(id: String, input: Input, flag: Bool) {{\n{stepped}\nabort\n}}
    {helpers}
    on refuse() {{ fail(409, "no") }}
    on note(id: String, name: String, text: String) {{
        seen.set(id, push(seen[id] ?? [], "{{name}}: {{text}}"))
    }}
    on begin(sent: String) {{
        if seen.has("plain") {{ return }}
        let input = from_json(sent, Input)
        plain("plain", input, true)
        stepped("stepped", input, true)
        payloads.set("stepped", input)
    }}
    on report() {{ [get_status("stepped"), seen["plain"] ?? [], seen["stepped"] ?? []] }}
}}"""


class StepProgram:
    """`size` values, each with one of the carriers. `drawn` has the names of what it covers."""

    def __init__(self, seed, size):
        self._rng, self._steps = Random(seed), 0
        self._input = {"at": "2030-01-01T00:00:00Z", "by_number": {"10": "a", "9": "b"}}
        self._fields, self._plain, self._stepped, self._helpers = {}, [], [], []
        self.drawn = set()
        # Consecutive seeds go through all values and carriers, whose counts have no common factor.
        carriers = [*CARRIERS]
        for number in range(seed * size, (seed + 1) * size):
            leaf, carrier = LEAVES[number % len(LEAVES)], carriers[number % len(carriers)]
            self.drawn |= {carrier, leaf.source}
            self._add(f"x{number}", self._rng.choice(_WRAPPERS)(*self._two(leaf)), carrier)
        self.sent = json.dumps(self._input)

    def _two(self, leaf):
        """Return two values of one type."""
        if isinstance(leaf, Value):
            return (leaf._replace(source=f"({leaf.source})"),) * 2
        field = f"f{len(self._fields)}"
        self._fields[field] = f"List<{leaf.source}>"
        samples = ("9", "10") if leaf.source == "String" and self._rng.random() < 0.5 else ()
        usable = [x for x in leaf.samples if x not in ("9999-12-31", "0999-01-01")]
        self._input[field] = samples or self._rng.sample(usable, 2)
        uses = _USES.get(leaf.source, ())
        return [Value(f"input.{field}[{at}]", uses, leaf.is_ordered) for at in (0, 1)]

    def _add(self, name, value, carrier):
        def observed(variable):
            uses = ", ".join(
                f"shown({x}), to_json({x})" for x in (variable, *value.uses_of(variable))
            )
            return f"to_json([{uses}])"

        words = {
            "$use_item": f'note(id, "{name}", {observed(f"{name}_item")})',
            "$use": f'note(id, "{name}", {observed(name)})',
            "$number": f'note(id, "{name}", shown({name}_n))',
            "$observed": observed(name),
            "$payload_value": value.source.replace("input.", f"{name}_payload."),
            "$value": value.source,
            "$make": f"make_{name}",
            "$name": f"at_{name}",
            "$x": name,
        }
        if "$make" in CARRIERS[carrier][0]:
            self._helpers.append(f"on make_{name}(input: Input, flag: Bool) {{ {value.source} }}")
        for template, lines in zip(CARRIERS[carrier], (self._plain, self._stepped), strict=True):
            while "$step" in template:
                self._steps += 1
                template = template.replace("$step", f"step s{self._steps}: sleep 1s\n", 1)
            for word, meaning in words.items():
                template = template.replace(word, meaning)
            lines.append(template)

    def source(self, scale="", _is_upgraded=False):
        return _PROGRAM.format(
            declarations="\n".join(DECLARATIONS),
            fields=", ".join(f"{name}: {kind}" for name, kind in self._fields.items()),
            scale=scale,
            plain="\n".join(self._plain),
            stepped="\n".join(self._stepped),
            helpers="\n".join([*self._helpers, 'on shown(x: Any) { "{type_of(x)} {x}" }']),
        )


async def _drive(program, has_faults, cluster):
    await call(cluster, 0, "begin", program.sent)
    state, since = "", trio.current_time()
    while True:
        report = await call(cluster, 0, "report")
        if report[0] == "failed" or trio.current_time() > since + PARKED_SECONDS:
            return report
        if report[0] != state:
            if has_faults:
                await cluster.inject(fault("crash", len(report[2]) % cluster.size))
            state, since = report[0], trio.current_time()
        await trio.sleep(5 * POLL_SECONDS)


def check_step_law(seed, backend, size=8):
    """Assert that the workflow of a seed observes what the handler does."""
    program = StepProgram(seed, size)
    unit = loaded(program.source())
    diagnostics = check(unit.program, unit.manifest)
    # A value that loses its wire names (A463) must do so alike in the handler and the workflow.
    errors = [x.message for x in diagnostics if x.severity is Severity.ERROR and x.code != "A463"]
    assert errors == [], f"check rejects it: {errors}\n{program.source()}"
    script = partial(_drive, program, bool(BACKENDS[backend].faults))
    state, plain, stepped = run_on_backend(backend, program.source, seed, Provider(seed), script)
    assert state == "failed", f"the run is parked at '{state}'\n{program.source()}"
    assert len(plain) >= size
    differences = "\n".join(sorted({*plain} ^ {*stepped}))
    assert sorted(plain) == sorted(stepped), f"results differ:\n{differences}\n{program.source()}"
