"""A property costs the same in a larger program, and its verdict still covers every module."""

import json
import re
from pathlib import Path

import pytest

from somac.analyses.rule_checks import CommitCheck
from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.prover.goals import program_proofs
from somac.verify.prover.goals.program_model import ProgramModel
from somac.verify.prover.goals.prover import Prover
from somac.verify.prover.invariants.induction import Induction
from somac.verify.prover.invariants.loop_facts import loop_facts
from somac.verify.prover.smt import workers
from somac.verify.prover.smt.solver import Solver
from somac.verify.scheduler.rule_search import RuleSearch
from somac.verify.search import SearchBudget
from tests.support.commands import call_soma

pytestmark = pytest.mark.slow

MANIFEST = '[package]\nname = "shop"\nentry = "main.cell"\n'
ORGS = """cell type Entry { org: Int }
cell type Seat { group: Int }
cell Orgs {
    memory {
        orgs: Map<Int, Int> [persistent]
        groups: Map<Int, Bool> [persistent]
        seats: Map<Int, Seat> [persistent, references(group -> groups, cascade)]
        entries: Map<Int, Entry> [persistent, references(org -> orgs)]
    }
    rule "an organisation has a seat" [proved] for (id, size) in orgs { seats.has(id) }
    on create(id: Int) [POST "/orgs", public] {
        groups.set(id, true)
        seats.set(id, { group: id })
        orgs.set(id, 1)
    }
    on audit(org: Int) { entries.set(next_id(), { org }) }
}
"""
PART = """use lib::orgs
cell type Row# { org: Int, units: Int }
cell Part# {
    memory {
        offers#: Map<Int, Int> [persistent]
        rows#: Map<Int, Row#> [persistent, references(org -> orgs)]
    }
    rule "units of part #" for row in rows# { row.units >= 0 }
    on offer#(id: Int, units: Int [ge(0)]) [POST "/offers/#", public] { offers#.set(id, units) }
    on add#(id: Int, org: Int) [POST "/rows/#", public] {
        require orgs.has(org) else 404 "no organisation"
        rows#.set(id, { org, units: offers#[id] ?? 0 })
        Orgs.audit(org)
    }
}
"""
SEAT = "an organisation has a seat"


class Project:
    """A program of modules that share an audit log, in the working directory."""

    def __init__(self):
        Path("lib").mkdir()
        Path("soma.toml").write_text(MANIFEST)
        Path("main.cell").write_text("use lib\n")
        self.write("orgs", ORGS)
        self.grow(2)

    def write(self, module, text):
        Path(f"lib/{module}.cell").write_text(text)

    def edit(self, module, old, new):
        text = Path(f"lib/{module}.cell").read_text()
        assert old in text
        self.write(module, text.replace(old, new))

    def grow(self, parts):
        for number in range(parts):
            self.write(f"part{number}", PART.replace("#", str(number)))

    def soma(self, *arguments):
        code, self.out, self.err = call_soma(*arguments)
        return code

    def verdicts(self, *options):
        self.soma("verify", "--json", *options)
        rules = json.loads(self.out).get("rules", ())
        return {rule["demand"]: rule["verdict"] for rule in rules if "demand" in rule}

    def certified(self):
        assert self.soma("build", "--runtime", "shared") == 0, self.err
        (path,) = Path("dist").glob("*/certificate.json")
        return {rule["demand"]: rule for rule in json.loads(path.read_text())["verify"]["rules"]}


@pytest.fixture
def project(tmp_path, monkeypatch):
    def small_budget(is_short=False):
        return SearchBudget(0.2, states=60, is_short=is_short)

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.setattr("somac.verify.scheduler.order.SearchBudget", small_budget)
    monkeypatch.setattr(workers, "WORKERS", 1)
    # A build then needs each proof that is marked, as it does for a rule that is costly to check.
    monkeypatch.setattr(
        "somac.verify.model_checker.selection.commit_check", lambda *_: CommitCheck.BY_PROOF
    )
    return Project()


@pytest.fixture
def attempted(monkeypatch):
    """The names of the properties that the prover attempts."""
    names, original = set(), Prover._attempt

    def attempt(self, prop, *args):
        names.add(prop.name)
        return original(self, prop, *args)

    monkeypatch.setattr(Prover, "_attempt", attempt)
    return names


@pytest.fixture
def queries(monkeypatch):
    """The step and the number of facts of each query that the cache has no result for."""
    built, original = [], Induction._counterexamples

    def counterexamples(self, query, needs_goal):
        built.append((self._steps[query].name, len(self._facts)))
        return original(self, query, needs_goal)

    monkeypatch.setattr(Induction, "_counterexamples", counterexamples)
    return built


def test_a_build_attempts_only_the_required_rule(project, attempted, monkeypatch):
    monkeypatch.delattr(RuleSearch, "_running")
    assert list(project.certified()) == [SEAT]
    assert attempted == {SEAT}


def test_a_build_proves_the_rules_that_a_required_one_needs(project, attempted):
    helper = 'rule "offers" for units in offers0 { units != 7 }\n rule "units of part 0" [proved]'
    project.edit("part0", 'rule "units of part 0"', helper)
    project.edit("part0", "row.units >= 0", "row.units != 7")
    project.edit("part0", "set(id, units)", "set(id, 2 * units)")
    assert json.loads(project.certified()["units of part 0"]["facts"])["rules"] == ["offers"]
    assert not any("->" in name for name in attempted)


def test_a_required_rule_about_a_misspelt_state_fails_a_build(project):
    project.write(
        "doors",
        """cell Doors {
            state door { initial: shut  shut -> open }
            rule "never ajar" [proved] get_status(_id) != "ajar"
            on push(id: String) [POST "/doors", public] { transition(id, "open") }
        }""",
    )
    assert project.soma("build") == 1
    assert "ajar" in project.err


def test_a_foreign_key_is_proved_only_on_request(project, attempted):
    key = "rows0.org -> orgs"
    assert project.verdicts()[key] == "enforced"
    assert key not in attempted
    assert project.verdicts("--rule", key) == {key: "proved"}
    assert project.verdicts("--thorough")[key] == "proved"


def test_an_enforced_rule_gets_lemmas_only_on_request(project):
    project.edit("part0", 'part 0"', 'part 0" [enforced]')
    assert project.verdicts()["units of part 0"] == "checked"
    assert project.verdicts("--rule", "part 0") == {"units of part 0": "proved"}


def test_a_foreign_key_is_a_lemma(project):
    project.edit("part0", "row.units >= 0", "orgs[row.org] == 1")
    project.edit("part0", 'part 0"', 'part 0" [scan]')
    project.edit("orgs", "on audit", 'on end(id: Int) [POST "/end"] { orgs.delete(id) } on audit')
    assert project.verdicts("--rule", "part 0") == {"units of part 0": "proved"}
    project.edit("part0", ", references(org -> orgs)", "")
    assert project.verdicts("--rule", "part 0") != {"units of part 0": "proved"}


def test_a_required_rule_lifts_no_budget_of_a_rule_that_it_does_not_need(project, monkeypatch):
    monkeypatch.setattr(program_proofs, "RULE_RESOURCES", 0)
    verdicts = project.verdicts()
    assert verdicts[SEAT] == "proved"
    assert verdicts["units of part 0"] != "proved"


def test_the_queries_of_a_rule_do_not_grow_with_other_modules(project, queries, monkeypatch):
    def own_queries(parts):
        project.grow(parts)
        monkeypatch.setenv("SOMA_CACHE_DIR", f"cache{parts}")
        queries.clear()
        assert project.verdicts("--rule", "units of part 0") == {"units of part 0": "proved"}
        assert "offer1" not in dict(queries)
        return [query for query in queries if query[0] in ("add0", "offer0")]

    assert own_queries(12) == own_queries(24) != []


def test_a_batch_in_another_module_gets_no_query(project, queries):
    sweep = "every 1h { each 5 id in offers1.keys { offers1.delete(id) } } on offer1"
    project.edit("part1", "on offer1", sweep)
    assert project.verdicts("--rule", SEAT) == {SEAT: "proved"}
    assert set(dict(queries)) == {"create"}


def test_a_new_module_repeats_no_query_of_another(project, queries):
    assert project.verdicts("--rule", SEAT) == {SEAT: "proved"}
    assert "create" in dict(queries)
    queries.clear()
    first = """cell First {
        memory { counts: Map<Int, Int> [persistent] }
        rule "counts" for count in counts { count > 0 }
        on count(id: Int) [POST "/counts", public] { counts.set(id, 1) }
    }"""
    project.write("a_first", first)
    assert project.verdicts("--rule", SEAT, "--cell", "First") == {
        SEAT: "proved",
        "counts": "proved",
    }
    assert "create" not in dict(queries)


BREAKS = {
    "a write": 'on f(id: Int) [POST "/f", public] { orgs.set(id, 1) }',
    "a cascade": 'on f(id: Int) [POST "/f", public] { groups.delete(id) }',
    "a loop": 'on f() [POST "/f", public] { for id in groups.keys { groups.delete(id) } }',
    "a job": 'on f(id: Int) [POST "/f", public] { later g(id) } on g(id: Int) { seats.delete(id) }',
    "a batch": "every 1h { each 5 id in groups.keys { groups.delete(id) } }",
}


@pytest.mark.parametrize("way", BREAKS)
def test_a_distant_module_breaks_a_required_rule_despite_warm_caches(project, way):
    commands = [
        ("build", "--runtime", "shared"),
        ("verify", "--rule", SEAT),
        ("verify", "lib/orgs.cell"),
        ("verify", "--cell", "Far"),
    ]
    project.write("far", "use lib::orgs\ncell Far { on f() { 1 } }")
    assert [project.soma(*command) for command in commands] == [0] * 4
    project.edit("far", "on f() { 1 }", BREAKS[way])
    for command in commands:
        assert project.soma(*command) == 1
        assert SEAT in project.out + project.err


@pytest.mark.parametrize(
    ("far", "default"),
    [
        ("const DEFAULT = -1", "DEFAULT"),
        ("cell Far { on default() -> Int { -1 } }", "Far.default()"),
        ('cell Far { on f() [POST "/f", public] { offers0.set(1, -1) } }', "0"),
    ],
)
def test_a_file_selects_the_required_rules_that_it_breaks_indirectly(project, far, default):
    project.write("far", far)
    project.edit("part0", 'part 0"', 'part 0" [proved]')
    project.edit("part0", "?? 0", f"?? {default}")
    assert project.soma("verify", "lib/far.cell") == 1
    assert "✗ units of part 0" in project.out
    assert "units of part 1" not in project.out


def test_a_file_selects_the_policy_that_defeats_its_check(project):
    project.write(
        "names",
        """cell Names {
            memory { owners: Map<Int, String> [persistent] }
            policy "own" [proved] for owner in owners { owner == caller.user }
            on own(id: Int, req: Request) [POST "/own", user] { owners.set(id, req.user) }
        }""",
    )
    claim = 'on claim(id: Int) [POST "/claim", user] { require !owners.has(id) else 409 "taken"'
    project.edit("part0", "on offer0", f"{claim}\n offers0.set(id, 1) }} on offer0")
    assert project.soma("verify", "--file", "lib/part0.cell") == 1
    assert 'policy "own"' in project.out
    assert 'policy "own"' not in project.verdicts("--file", "lib/part1.cell")


@pytest.mark.parametrize(
    ("call", "prop"),
    [("Trades.start(id)", "at most one open"), ("amounts.delete(id)", "eventually settled")],
)
def test_a_file_selects_the_properties_of_a_machine_that_it_affects(project, call, prop):
    properties = '[verify]\nat_most_one = ["open"]\neventually = ["settled"]\n'
    Path("soma.toml").write_text(MANIFEST + properties)
    project.write(
        "trades",
        """cell Trades {
            memory { amounts: Map<String, Int> [persistent] }
            state trade { initial: new  new -> open -> settled }
            on start(id: String) [POST "/t", public] { amounts.set(id, 1)  transition(id, "open") }
            after 1h in open { if amounts.has(_id) { transition(_id, "settled") } }
        }""",
    )
    project.write("far", f'cell Far {{ on f(id: String) [POST "/f", public] {{ {call} }} }}')
    assert project.soma("verify", "lib/far.cell") == 1
    assert re.search(rf"{prop} \((violated|inconclusive)", project.out)
    assert project.soma("verify", "lib/part0.cell") == 0


def test_a_rule_without_a_slot_is_checked_at_the_first_start(project):
    project.edit("part0", "rule ", 'rule "never" [proved] _id != "a"\n rule ')
    assert project.soma("build") == 1


def test_an_invariant_of_a_loop_is_checked_although_its_step_writes_no_table_of_the_facts():
    source = """cell Sums {
        memory { totals: Map<Int, Int> [persistent] }
        on add(n: Int) { let total = 0  while total < n { total += 2 }  totals.set(1, total) }
    }"""
    model = ProgramModel(load_text(source).program, Manifest())
    guesses = list(loop_facts(model.context.types, model.steps))
    induction = Induction(
        Solver(), model.lemmas(None).duties, guesses, model.context.tables.by_name
    )
    assert 0 < len(induction.survivors()) < len(guesses)


def test_an_enforced_rule_that_is_false_at_the_start_is_violated(project):
    project.edit("part0", "rule ", 'rule "offered" [enforced] offers0.has(1)\n rule ')
    assert project.verdicts("--cell", "Part0")["offered"] == "violated"


@pytest.mark.parametrize(("wide", "mark"), [("purge", ""), ("bill", ""), ("price", "[proved]")])
def test_a_handler_that_reads_many_slots_costs_no_proof(project, wide, mark):
    others = [f"other{number}" for number in range(24)]
    slots = (f"{name}: Map<Int, Int> [persistent]" for name in ("bids", "prices", "bills", *others))
    bodies = {
        "bid": "if id > 0 { bids.set(id, id) }",
        "price": f"prices.set(id, {'1' if wide == 'bill' else 'bids[id] ?? 0'})",
        "bill": "bills.set(id, prices[id] ?? 0)",
        "purge": "prices.delete(id)",
    }
    bodies[wide] += "".join(f"\n{name}.set(id, 1)" for name in others)
    handlers = (f'on {x}(id: Int) [POST "/{x}", public] {{ {body} }}' for x, body in bodies.items())
    rule = f'rule "bills" {mark} for bill in bills {{ bill >= 0 }}'
    project.write("wide", "\n".join(["cell Wide { memory {", *slots, "}", rule, *handlers, "}"]))
    assert project.verdicts("--rule", "bills") == {"bills": "proved"}


def test_a_selection_reports_what_it_left_out(project):
    own = {"units of part 1", "rows1.org -> orgs", "entries.org -> orgs"}
    assert set(project.verdicts("--file", "lib/part1.cell")) == own
    assert json.loads(project.out)["left_out"] == {"rule": 2, "foreign key": 2}
    for form in ((), ("--full",)):
        assert project.soma("verify", "--cell", "Part1", *form) == 0
        assert "left out by the selection: 2 rules, 2 foreign keys" in project.out + project.err


def test_a_selection_without_properties_claims_nothing(project):
    assert project.soma("verify", "--file", "main.cell") == 0
    assert project.out.startswith("Nothing to verify")
    assert "left out by the selection: 4 foreign keys, 3 rules" in project.out
    assert "✓" not in project.out


def test_a_passing_selection_does_not_certify_a_build(project):
    project.write("far", f"use lib::orgs\ncell Far {{ {BREAKS['a write']} }}")
    assert project.soma("verify", "--thorough", "--rule", "part 0") == 0
    assert project.soma("build", "--verify") == 1


@pytest.mark.parametrize(
    ("option", "name", "message"),
    [
        ("--cell", "Org", "there is no cell 'Org'; did you mean 'Orgs'?"),
        ("--file", "lib/org.cell", "no such file; did you mean 'lib/orgs.cell'?"),
        ("--file", "soma.toml", "main.cell does not import it"),
        ("--rule", "", "no rule, policy or foreign key has '' in its name"),
    ],
)
def test_a_selection_of_nothing_is_an_error(project, option, name, message):
    assert project.soma("verify", option, name) == 1
    assert message in project.err


def test_rules_of_one_title_have_their_own_verdicts(project):
    project.edit("part0", '"units of part 0"', '"units" [proved]')
    project.edit("part1", '"units of part 1"', '"units"')
    project.edit("part1", "?? 0", "?? -1")
    project.edit("part1", "add1", "add0")
    verdicts = project.verdicts("--rule", "units")
    assert " main.cell Part1.add0" in project.out.replace("-- ", "")
    assert verdicts == {"Part0: units": "proved", "Part1: units": "violated"}
    assert set(project.certified()) == {SEAT, "Part0: units"}


def test_a_large_report_has_its_failure_and_then_a_line_for_each_module(project):
    project.grow(15)
    project.edit("part7", "rule ", 'rule "offered" offers7.has(1)\n rule ')
    assert project.soma("verify") == 1
    problems, _, modules = project.out.partition("Modules\n")
    assert problems.startswith("Problems\n  1 ✗")
    assert "units of part" not in problems + project.err
    assert modules.startswith("  ✗ lib/part7.cell   1 proved, 1 enforced, 1 violated\n")
    assert modules.count("✓ lib/") == 15
