"""The law of entry points: a body has the same effects, whichever way the runtime calls it."""

import re
from contextlib import redirect_stderr, redirect_stdout
from io import StringIO
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from somac.cli import run_command
from tests.support.programs import without_checker
from tests.system.model.laws.value_types import DECLARATIONS, TYPES, expression_of

ENDINGS = (
    'let outcome = try { _take() }\noutcome?\nlast.set("$", _value())',
    '_passing()?\nlast.set("$", _value())',
    "_passing()",
    '_take()\nlast.set("$", _value())',
    'let outcome = _passing()\nlast.set("$", _value())\nreturn outcome',
    'let outcome = try { _value() }\nlast.set("$", outcome?)',
    '_plain_error()?\nlast.set("$", _value())',
)
"""What a body does after its first write. `$` is the name of its entry point."""

ENTRY_POINTS = {
    "request": ('on serve() [POST "/request"] { @ }', 'send_request("POST", "/request")'),
    "call": ('on call() [POST "/call"] { @ }', "try { call() }"),
    "job": ("on job() { @ }", "later job() [tries 1]"),
    "callback": (
        "on fetch() -> Int [outside] { 1 }\non fetch_done(result: Int) { @ }",
        "later fetch() [tries 1]",
    ),
    "failure_callback": (
        'on lose() [outside] { fail(409, "lost") }\non lose_failed(why: Map) { @ }',
        "later lose() [tries 1]",
    ),
    "step": (
        "on work(id: String) { @ }\nworkflow flow(id: String) { step working: work(id) [tries 1] }",
        'flow("run")',
    ),
    "timer": ("after 1s { @ }", ""),
    "interval": ("every 2s { @ }", ""),
    "state_timeout": ("after 1s in waiting { @ }", 'transition("timed", "waiting")'),
    "effect": ('on move() { transition("moved", "moved") }', "try { move() }"),
    "signal": ("on announced() { @ }", "try { announce() }"),
    "discarding_call": ("on _inner() { @ }\non outer() { let _ = _inner() }", "try { outer() }"),
    "request_after_each": ("on batches() { each 1 n in [1] { }\n@ }", "try { batches() }"),
    "job_after_each": ("on bulk() { each 1 n in [1] { }\n@ }", "later bulk() [tries 1]"),
    "timer_after_each": ("after 2s { each 1 n in [1] { }\n@ }", ""),
}
"""The declarations of each, in which `@` is the body, and the statement that sets it off."""

_DISCARDING = ("signal", "discarding_call")
"""These discard the body's result, so they agree with each other and not with a request."""

_PROGRAM = """%(types)s
cell Shop {
memory { first: Map<String, %(type)s> [persistent], last: Map<String, %(type)s> [persistent] }
state entity { initial: new\nnew -> waiting\nnew -> moved { effect { %(effect)s } } }
on _value() -> %(type)s { %(value)s }
on _take() -> Int { require first.len < 0 else 409 "none left"\n1 }
on _passing() { let outcome = try { _take() }\noutcome?\nreturn 1 }
on _plain_error() { return { error: "plain" } }
on stored(name: String) { to_json([first.has(name), first[name], last.has(name), last[name]]) }
%(sections)s
}
cell Sender { on announce() { emit announced() } }
test "all entry points" {
%(calls)s
for second in range(0, 3) { try { advance_clock(1s) } }
for name in %(names)s { print("stored {name} {stored(name)}") }
}
"""


class EntryPointTrial:
    """One body, with an ending and a value that the seed chooses, under every entry point."""

    def __init__(self, seed):
        rng = Random(f"entry points/{seed}")
        self.ending, self.type = ENDINGS[seed % len(ENDINGS)], rng.choice(list(TYPES))
        self.value = expression_of(self.type, rng.choice(TYPES[self.type].samples))

    def _body(self, name):
        return f'first.set("$", _value())\n{self.ending}'.replace("$", name)

    def source(self):
        sections, calls = [], []
        for name, (declarations, call) in ENTRY_POINTS.items():
            sections.append(declarations.replace("@", self._body(name)))
            if call.startswith(("later", "transition")):
                sections.append(f"on start_{name}() {{ {call} }}")
                call = f"start_{name}()"
            calls.append(call)
        return _PROGRAM % {
            "types": "\n".join(DECLARATIONS),
            "type": self.type,
            "value": self.value,
            "effect": self._body("effect"),
            "sections": "\n".join(sections),
            "calls": "\n".join(calls),
            "names": str(list(ENTRY_POINTS)).replace("'", '"'),
        }

    def effects(self):
        """Return what each entry point has stored."""
        with TemporaryDirectory() as folder:
            Path(folder, "soma.toml").write_text('[package]\nname = "law"\n')
            Path(folder, "app.cell").write_text(self.source(), "utf-8")
            # `check` rejects the entry points that discard an error.
            with without_checker(), redirect_stdout(StringIO()) as output, redirect_stderr(output):
                run_command(["test", str(Path(folder, "app.cell"))])
        stored = dict(re.findall(r"stored (\w+) (\[(?:true|false).*)", output.getvalue()))
        assert stored.keys() == ENTRY_POINTS.keys(), output.getvalue()
        return stored

    def mismatch(self):
        """Return the entry points whose effects are not those of their reference, or ""."""
        effects, lines = self.effects(), []
        for name, stored in effects.items():
            reference = "discarding_call" if name in _DISCARDING else "request"
            if stored != effects[reference]:
                lines.append(
                    f"the {name} stores {stored}, and a {reference} {effects[reference]}\n"
                )
        return "".join(lines)
