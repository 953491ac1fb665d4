"""A small project with seeded edits, and a way to verify it as `soma verify` does."""

import json
from pathlib import Path
from typing import NamedTuple

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.load import load
from somac.manifest import load_manifest
from somac.verify.model_checker import verify
from somac.verify.model_checker.logic.model_cache import ModelCache
from somac.verify.model_checker.results.report import verdict_of
from somac.verify.scheduler.options import RunOptions
from somac.verify.scheduler.order import with_verdicts
from somac.verify.scheduler.progress import Progress
from somart.core.protocols.capabilities import delivers

MAIN = """use seats

const FEE = 0
cell type Payment { cents: Int [ge(0)] }

cell Shop {
    memory {
        paid: Map<String, Int> [persistent]
        bans: Map<String, Bool> [persistent]
        notes: Map<String, Int> [persistent, public]
        words: Map<Int, String> [persistent, public]
        plans: Map<String, Int> [persistent, public]
        chosen: Map<Int, String> [persistent, public, references(_value -> plans)]
        visits: Map<String, Int> [persistent, public]
    }
    state order [rows(paid)] { initial: new  new -> paying -> done }
    rule "positive" for cents in paid { cents >= 0 }
    rule "short" for word in words { len(word) <= 2 }
    rule "lower case" for plan in chosen { lowercase(plan) == plan }
    rule "small" for n in visits { n <= 2 }
    policy "own ban" [read, proved] for (user, ban) in bans { user == caller.user }
    policy "admins ban" [write] for ban in bans { contains(caller.roles, "admin") }
    policy "anybody pays" [any_caller, proved] for cents in paid { true }

    on ban(user: String) [POST "/bans", role(admin)] { bans.set(user, true) }
    on pay(id: String, payment: Payment, req: Request) [POST "/orders/{id}", user] {
        require !bans.has(req.user) else 403 "banned"
        paid.set(id, _net(payment.cents))
        transition(id, "paying")
    }
    on _net(cents: Int) -> Int { cents - FEE }
    after 1min in paying { _check(_id)  _close(_id) }
    on _check(id: String) { require (notes[id] ?? 1) > 0 else 409 "noted" }
    on _close(id: String) { transition(id, "done") }
    on note(id: String) [POST "/notes", public] { notes.set(id, 1) }
    on keep(word: String) [POST "/words", public] { words.set(1, _cut(word + word + "xyz")) }
    on _cut(word: String) -> String { slice(word, 0, 2) }
    on visit(id: String) [POST "/visits", public] { visits.set(id, _one()) }
    on _one() -> Int { 3 - 2 }
    on add_plan(name: String) [POST "/plans", public] { plans.set(trim(lowercase(name)), 1) }
    on choose(plan: String) [POST "/choices", public] { chosen.set(1, plan) }
    on version() [GET "/version", public] { 1 }
}
"""
SEATS = """cell type Quota { size: Int, taken: Int }

cell Seats [public] {
    memory { quotas: Map<Int, Quota> [persistent, public] }
    rule "within size" for q in quotas { q.taken <= q.size }
    on open(id: Int, size: Int [ge(0)]) [POST "/quotas"] { quotas.set(id, { size, taken: 0 }) }
    on book(id: Int) [POST "/bookings"] {
        let quota = quotas[id] ?? fail(404, "no such quota")
        require quota.taken != quota.size else 409 "full"
        quotas.set(id, { ...quota, taken: quota.taken + 1 })
    }
}
"""
TOML = """[package]
name = "shop"

[verify]
eventually = ["done"]
"""
FILES = {
    "main.cell": MAIN,
    "seats.cell": SEATS,
    "soma.toml": TOML,
    "cutting.py": "def cut(word):\n    return word[:2]\n",
}


class Edit(NamedTuple):
    """A replacement in whichever file has the `old` text, and the property that it `breaks`."""

    old: str
    new: str
    breaks: str = ""


IN_PYTHON = Edit("{ slice(word, 0, 2) }", '[python("cutting:cut"), pure]')
EDITS = {
    "query": Edit('"/version", public] { 1 }', '"/version", public] { [1] }'),
    "comment": Edit("use seats\n", "// A shop.\n\nuse seats\n"),
    "writer": Edit("taken: quota.taken + 1", "taken: 1 + quota.taken"),
    "helper of a writer": Edit("{ 3 - 2 }", "{ 3 - 1 }"),
    "searched writer": Edit('word + word + "xyz"', '"xyz" + word + word'),
    "helper": Edit("cents - FEE", "cents + 1 - FEE"),
    "new route": Edit(
        "    on version()", '    on ping() [GET "/ping", public] { 2 }\n    on version()'
    ),
    "weaker rule": Edit("q.taken <= q.size", "q.taken <= q.size || q.size < 0"),
    "helper in Python": IN_PYTHON,
    "faulty writer": Edit("_net(payment.cents)", "_net(payment.cents) - 2", "positive"),
    "faulty guard": Edit("quota.taken != quota.size", "quota.taken >= 0", "within size"),
    "faulty parameter": Edit("size: Int [ge(0)])", "size: Int)", "within size"),
    "faulty helper": Edit("{ cents ", "{ -3 + cents ", "positive"),
    "faulty searched helper": Edit("words.set(1, _cut(", 'words.set(1, "a" + _cut(', "short"),
    "faulty new writer": Edit(
        "    on note(",
        '    on wipe() [POST "/wipe", public] { visits.set("a", 3) }\n    on note(',
        "small",
    ),
    "faulty parent": Edit("trim(lowercase(name))", "trim(uppercase(name))", "lower case"),
    "faulty type": Edit("cents: Int [ge(0)]", "cents: Int [ge(-2)]", "positive"),
    "faulty constant": Edit("FEE = 0", "FEE = 2", "positive"),
    "false rule": Edit("{ cents >= 0 }", "{ cents >= 2 }", "positive"),
    "faulty check": Edit("bans.has(req.user)", "bans.has(id)", 'policy "own ban"'),
    "faulty policy": Edit("user == caller.user", "user != caller.user", 'policy "own ban"'),
    "faulty lemma": Edit("notes.set(id, 1)", "notes.set(id, 0)", "eventually"),
    "faulty timeout": Edit('{ transition(id, "done") }', "{ }", "eventually"),
    "false rule about a helper": Edit("n <= 2", "n <= 0", "small"),
    "faulty Python": Edit("word[:2]", "word[:3]", "short"),
}


def files_after(names):
    """Return the texts of the project after these edits."""
    files = dict(FILES)
    for edit in (edit for name, edit in EDITS.items() if name in names):
        [file] = (name for name in files if edit.old in files[name])
        files[file] = files[file].replace(edit.old, edit.new, 1)
    return files


class Run(NamedTuple):
    verdicts: dict[str, str]
    has_reused: bool
    findings: tuple


class Project:
    """A folder, and a cache that passes through JSON between runs."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.stored = folder, "{}"

    def write(self, *edits: str) -> None:
        for name, text in files_after(edits).items():
            (self.folder / name).write_text(text, "utf-8")

    def verify(self, is_warm: bool = True) -> Run:
        path = self.folder / "main.cell"
        program, manifest = load(path).program, load_manifest(path)[0]
        # W129 is the error for the plain forms of hidden rows, which `verify` must find too.
        found = (x for x in check(program, manifest) if x.code != "W129")
        errors = [x.message for x in found if x.severity is Severity.ERROR]
        assert not errors, errors
        cache, progress = ModelCache(json.loads(self.stored) if is_warm else {}), Progress()
        options = RunOptions(
            cache=cache,
            is_short=True,
            decides_liveness=True,
            reuses_results=True,
        )
        report = verify([program], manifest, delivers)
        report = with_verdicts(report, program, manifest, options, progress)
        if is_warm:
            self.stored = json.dumps(cache.results)
        findings = tuple(finding for finding in report.findings if finding.prop)
        verdicts = {x.prop: "proved" if x.proved else x.verdict for x in findings}
        verdicts |= {x.prop.kind: verdict_of(x) for x in report.verdicts if x.prop}
        return Run(verdicts, progress.has_reused, findings)
