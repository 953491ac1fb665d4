"""Random workflows, each with a Python program of the same shape as its sequential reading."""

import re
from itertools import count
from random import Random
from textwrap import indent
from zlib import crc32

CELL = """cell Shop {{
    memory {{
        notes: Map<Int, List<String>> [persistent]
    }}
    {scale}
    workflow flow(id: Int) {{
{body}
    }}
    on note(id: Int, text: String) {{ notes.set(id, [...(notes[id] ?? []), text]) }}
    on act(id: Int, name: String, n: Int) -> Int [outside] {{
        let json = {{ id, name, n, key: call_key() }}
        let reply = http_request("POST", "https://provider.example/", {{ json }})
        if reply.status != 200 {{ return reply }}
        reply.body
    }}
    on begin(id: Int) {{ if get_status(id) == "new" {{ flow(id) }} }}
    on report(id: Int) {{ [get_status(id), notes[id] ?? []] }}
}}"""
LAW_CELL = """cell type Seat {{ room: Int }}
cell Shop {{
    memory {{
        notes: Map<Int, List<String>> [persistent]
        versions: Map<Int, Int> [persistent]
        go: Map<Int, Bool> [persistent]
        rooms: Map<Int, Int> [persistent]
        seats: Map<Int, Seat> [persistent, references(room -> rooms)]
    }}
    {scale}
    workflow flow(id: Int, run: Int) {head} {{
{body}
    }}
    on note(run: Int, text: String) {{ notes.set(run, [...(notes[run] ?? []), text]) }}
    on stamp(run: Int) {{ versions.set(run, {version}) }}
    on act(run: Int, name: String, n: Int) -> Int [outside] {{
        let json = {{ run, name, n, key: call_key() }}
        let reply = http_request("POST", "https://provider.example/", {{ json }})
        if reply.status != 200 {{ return reply }}
        reply.body
    }}
    on shifted(run: Int, name: String, n: Int) -> Int [outside] {{ act(run, name, n - 100) }}
    on reserve(run: Int, name: String, n: Int) -> Int {{
        note(run, name)
        if n % 7 == 0 {{ return response(409 + n % 7, "no") }}
        require n % 7 != 1 else 409 "no"
        if n % 7 == 2 {{ seats.set(run, {{ room: 0 }}) }}
        n
    }}
    on begin(id: Int, run: Int) {{
        if notes.has(run) {{ return }}
        if get_status(id) != "new" {{ forget(id, "flow") }}
        notes.set(run, [])
        flow(id, run)
    }}
    on release(keys: List<Int>) {{ for key in keys {{ if !go.has(key) {{ go.set(key, true) }} }} }}
    on mark(id: Int, run: Int, at: String) -> Bool {{
        if get_status(id) != at || contains(notes[run] ?? [], "abort {{at}}") {{ return false }}
        note(run, "abort {{at}}")
        true
    }}
    on stop(id: Int, run: Int, at: String) {{ if mark(id, run, at) {{ cancel flow(id) }} }}
    on report(ids: List<List<Int>>) {{
        map(ids, x => [get_status(x[0]), notes[x[1]], versions[x[1]]])
    }}
}}"""
"""`run` tells apart the runs with one id. `stamp` records which version enters a changed step."""
ENDS = ("done", "failed", "stopped")
RETRIES = "[tries 1000, pause 10ms..50ms]"
KEEP_SECONDS, WINDOW = 5, 3


def reply_to(run, name, n):
    """Return the provider's result, or None if it declines. It never declines a compensation."""
    digest = crc32(f"{run} {name} {n}".encode())
    return None if digest % 7 == 0 and not name.startswith("u") else digest % 5


def _note(text):
    return f'note(run, "{text}")', f'flow.note(f"{text}")'


def _label(step, names):
    """Return a string literal that tells a call from those in other rounds of its loops."""
    counters = (f"{{{name}}}" for name in names if name[0] == "i")
    return f'"{" ".join([step, *counters])}"'


def _lines(*pairs):
    return tuple(map("\n".join, zip(*pairs, strict=True)))


class RandomWorkflow:
    """Each statement is drawn as a pair of Soma and Python, in which `flow` is a `Reading`.

    The next version has the step `inserted`, and may have another callee at the step `changed`.
    Other steps begin with s (call), p (parts), w (wait) or u (compensation). While a program
    is drawn, `<1>` and so on mark where a step can be inserted.
    """

    def __init__(self, seed, size):
        rng = self._rng = Random(f"workflow/{seed}")
        self._numbers = count(1)
        first = "let total = 0\nstep w0: sleep 1ms", 'total = 0\nflow.wait("w0")'
        block = self._block(size, depth=0, in_loop=False, names=["run", "total"])
        undo, last = self._undo(0, "total"), self._exit(0, "run", 0, False, ())
        soma, python = _lines(first, undo, block, last, ("<0>", "<0>"))
        gap = rng.choice(re.findall(r"<\d+>", soma))
        calls = re.findall(r"step (\w+):.* act\(", soma)
        self.changed = rng.choice(calls) if calls and rng.random() < 0.7 else None
        self.has_keep = rng.random() < 0.3
        self.python = re.sub(r"<\d+>", "", python.replace(gap, "flow.inserted()"))
        head = f"step {self.changed}:"
        old = soma.replace(head, f"stamp(run)  {head}").replace(gap, f"stamp(run)  {gap} ")
        new = re.sub(rf'({head}.*) act(\(run, ".*?", )', r"\1 shifted\g<2>100 + ", old)
        new = new.replace(gap, "step inserted: sleep 300ms")
        self._bodies = [re.sub(r" *<\d+>\n?", "", body) for body in (old, new)]

    def source(self, scale="", is_upgraded=False):
        head, version = f"[keep({KEEP_SECONDS}s)]" if self.has_keep else "", int(is_upgraded)
        return LAW_CELL.format(scale=scale, head=head, body=self._bodies[version], version=version)

    def _block(self, size, depth, in_loop, names):
        names = [*names]
        kinds = [self._call, self._call, self._wait, self._exit, self._fan_out] * 2
        if not in_loop:
            kinds += [self._undo] * 3
        kinds += [self._branch, self._loop] * (2 - depth)
        pairs = []
        for _ in range(size):
            k, x = next(self._numbers), self._rng.choice(names)
            pairs += (f"<{k}>",) * 2, self._rng.choice(kinds)(k, x, depth + 1, in_loop, names)
            pairs += (f"total += 1 + {self._rng.choice(names)} % 3",) * 2, _note(f"{k} {{total}}")
        return _lines(*pairs)

    def _inner(self, *context, first=()):
        soma, python = _lines(*first, self._block(self._rng.randint(1, 2), *context))
        return f"{{\n{indent(soma, '    ')}\n}}", f":\n{indent(python, '    ')}"

    def _jump(self, in_loop):
        jumps = [("abort", 'flow.end("failed")'), ("end stopped", 'flow.end("stopped")')]
        jumps += [('fail(409, "no")', "flow.fail()")] * 2
        jumps += [("seats.set(run, { room: 0 })", "flow.violate()")] * 2
        return self._rng.choice(jumps + [("break",) * 2, ("continue",) * 2] * 3 * in_loop)

    def _call(self, k, x, depth, in_loop, names):
        soma, python = "", ': flow.end("failed")'
        if (choice := self._rng.randrange(3)) == 1:
            soma, python = self._jump(in_loop)
            soma, python = f"else {{ {soma} }}", f": {python}"
        elif choice and depth < 2:
            soma, python = self._inner(depth, in_loop, names)
            soma = f"else {soma}"
        callee, options = self._rng.choice([("act", RETRIES), ("act", RETRIES), ("reserve", "")])
        args = f"{_label(f's{k}', names)}, {x} + {k}"
        names.append(f"v{k}")
        return (
            f"step s{k}: let r{k} = {callee}(run, {args}) {options} {soma}\nlet v{k} = r{k} ?? 0",
            f"r{k} = flow.{callee}(f{args})\nif r{k} is None{python}\nv{k} = r{k} or 0",
        )

    def _fan_out(self, k, x, _depth, _in_loop, names):
        label, items = _label(f"p{k}", names), f"range(0, ({x} + {k}) % {WINDOW + 3})"
        options = RETRIES.replace("]", f", at_once {WINDOW - 1}]")
        soma = f"step p{k}: let r{k} = all act(run, {label}, n) for n in {items} {options}"
        python = f"r{k} = flow.parts(f{label}, {items})\nif None in r{k}: "
        if self._rng.random() < 0.6:
            soma += f""" else error {{
                let made = filter(error.parts, part => part.error == ())
                note(run, to_string(map(made, part => [part.item, part.value])))
                step u{k}: act(run, "u{k}", len(error.parts)) {RETRIES}
                abort
            }}"""
            python += f'flow.note_parts(r{k}); flow.act("u{k}", len(r{k})); '
        return _lines((soma, python + 'flow.end("failed")'), _note(f"{{r{k}}}"))

    def _wait(self, k, *_):
        python, key = f'flow.wait("w{k}")', self._rng.choice([k, f"100 * run + {k}"])
        if self._rng.random() < 0.3:
            wait = self._rng.choice(["sleep 300ms", "until go.has(-1) [timeout 300ms]"])
            return f"step w{k}: {wait}", python
        limit = self._rng.choice(["", "[timeout 1h] else { abort }"])
        soma = f'step w{k}: until go.has({key}) {limit}\nnote(run, "{{go.has({key})}}")'
        return soma, f"{python}; flow.note_signal()"

    def _exit(self, k, x, _depth, in_loop, _names):
        (soma, python), test = self._jump(in_loop), f"if ({x} + {k}) % 2 == 0"
        return f"{test} {{ {soma} }}", f"{test}: {python}"

    def _undo(self, k, x, *_):
        soma, python = _note(f"undo {k} {{{x}}}")
        if self._rng.random() < 0.5:
            soma = f'step u{k}: act(run, "u{k}", {x}) {RETRIES}  {soma}'
            python = f'(flow.act("u{k}", {x}), {python})'
        return f"undo {{ {soma} }}", f"flow.undo(lambda: {python})"

    def _branch(self, _k, x, *context):
        then, otherwise, test = self._inner(*context), self._inner(*context), f"if {x} % 2 == 0"
        return f"{test} {then[0]} else {otherwise[0]}", f"{test}{then[1]}\nelse{otherwise[1]}"

    def _loop(self, k, x, depth, _in_loop, names):
        soma, python = self._inner(depth, True, [*names, f"i{k}"], first=[_note("round")])
        if self._rng.random() < 0.5:
            head = f"for i{k} in range(0, {x} % 3)"
            return f"{head} {soma}", head + python
        head = f"i{k} = 0\nwhile i{k} < 2"
        return f"let {head} {{ i{k} += 1{soma[1:]}", f"{head}:\n    i{k} += 1{python[1:]}"
