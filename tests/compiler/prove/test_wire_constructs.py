"""The prover allows what generics, failures, patches and wire types really compute."""

import pytest

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.prover.goals.program_model import ProgramModel
from somac.verify.prover.goals.prover import Effort
from somac.verify.prover.goals.verdicts import Verdicts
from somac.verify.search import SearchBudget, explore

pytestmark = pytest.mark.slow

PROGRAM = """
type Count = Int [ge(1)]
cell type Level { variants { Low = 1, High = 2 } }
cell type Mode { variants { Fast = "fast", Slow = "slow" } }
cell type Event [tag("type")] { variants { Paid { id: Int } = "paid", Void = "void" } }
cell type Place [camel_case, omit_null] { zip_code: Int = 7, note: String? }
cell type Person [ignore_unknown] { place: Place, age: Int? }
cell type Seat { id: Int [ge(1)] }
cell C {
    on head<T>(items: List<T>, other: T) -> T { first(items) ?? other }
    on reject(n: Int) -> Int { require n < 0 else 403 "no"  n }
    on relay() -> Int { try { reject(1) }? }
    on created() -> Response<Place> { response(201, Place { zip_code: 1 }) }
    on size(items: List<Int> = [1], more: Int = 2) -> Int { len(items) + more }
    on plain() -> Place { { zip_code: 7 } }
    on identify(req: Request) -> Caller? [authenticate] { { user: "ann" } }
    HANDLERS
}
"""
OLD = 'Person { place: { zip_code: 91, note: "old" } }'
# Parameters, and a condition that some call makes true.
REACHABLE = [
    ("n: Count", "head([], n) == 1"),
    ("", "try { reject(1) }.status == 403"),
    ("", 'try { relay() }.reason == "no"'),
    ("", "created().status == 201 && created().body.zip_code == 1"),
    ("", "size(more: 3) == 4 && len([...[1, 2], 3]) == 3"),
    ("p: Patch<Person>", f"p.place != () && {{ ...{OLD}, ...p }}.place.zip_code == 91"),
    ("", "plain() == Place { zip_code: 7, note: () } && len(to_json(plain())) >= 1"),
    ("", "contains([plain()], from_json(to_json(plain()), Place))"),
    ("m: Mode", '"{m}" == "Fast"'),
    ("", 'from_json("2", Level) == High && to_json(High) == "2"'),
    ("level: Level", "level == High"),
    ("", "max(today(), add_days(today(), 1)) > min(today(), add_days(today(), 1))"),
    ("e: Event", "match e { Paid { id } -> id > 0, Void -> false }"),
    ("file: File", "len(file.content) >= 0 && len(file.name) >= 0"),
    ('agent: String? [header("User-Agent")], theme: String? [cookie]', "agent != theme"),
    ("f: Form<Seat>", "f.value == () && f.fields.id.error != ()"),
    ("f: Form<Seat>", 'f.value?.id == 2 && f.fields.id.text == "2"'),
    ("f: Form<Seat>", 'f.value != () && with_error(f, "no").value == ()'),
    ("f: Form<Seat>", "f.value == () && bind_form(f, { id: 2 }).value?.id == 2"),
    ("f: Form<Seat>", 'error_code(f.fields.id) == "required"'),
    ('file: File [max_size("1KB")]', "len(file.content) > 0"),
    ("", "new_form(Place).value?.zip_code == 7"),
    ("p: Place [query]", "p.zip_code > 0"),
    ("req: Request", 'req.headers["Accept"] == () && req.user != ""'),
]


def test_no_reachable_condition_is_proved_impossible_and_the_search_reaches_each():
    handlers = (
        f'memory {{ s{at}: Map<String, Int> }} rule "{at}" !s{at}.has("hit")\n'
        f'on h{at}({params}) [POST "/{at}", user] {{ if ({condition}) {{ s{at}.set("hit", 1) }} }}'
        for at, (params, condition) in enumerate(REACHABLE)
    )
    loaded = load_text(PROGRAM.replace("HANDLERS", "\n".join(handlers)), "app.cell")
    assert loaded.program, [one.message for one in loaded.diagnostics]
    program, manifest = loaded.program, Manifest()
    assert not [one.message for one in check(program, manifest) if one.severity is Severity.ERROR]
    verdicts = Verdicts(ProgramModel(program, manifest), effort=Effort.NO_LEMMAS)
    proofs = [*verdicts.begin(), *verdicts.finish()]
    assert not [REACHABLE[int(proof.name)] for proof in proofs if proof.proved]
    findings = explore(program, manifest, SearchBudget(0.5)).findings
    assert not [REACHABLE[int(one.prop)] for one in findings if one.prop and one.status != "fail"]
