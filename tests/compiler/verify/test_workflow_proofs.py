"""Termination and rules across the steps of a workflow. Each proof has twins that have none."""

import pytest

from somac.cli.commands import invoke
from somac.verify.model_checker.results.report import verdict_of
from somac.verify.prover.goals.program_model import ProgramModel
from somac.verify.prover.goals.verdicts import Effort, Verdicts
from somac.verify.prover.invariants.induction import Induction, OutOfResources
from tests.compiler.verify.verify_programs import manifest_of
from tests.compiler.verify.workflow_verdicts import program_of, termination

__all__ = ["termination"]  # fixtures


pytestmark = pytest.mark.slow

SHOP = """cell type Receipt { code: String }
cell Shop {
    memory {
        charges: Map<String, Int> [persistent]
        refunds: Map<String, Int> [persistent]
        approvals: Map<String, Bool> [persistent]
    }
    workflow order(id: String, cents: Int) HEAD {
        BODY
    }
    on buy(id: String, cents: Int) [POST "/orders"] { order(id, cents) }
    on approve(id: String) [POST "/approvals"] { approvals.set(id, true) }
    on pay(id: String, cents: Int) -> Int [outside] { cents }
    on receipt(id: String) -> Receipt [outside] { { code: id } }
    MORE
}"""
PAY = "step paying: pay(id, cents)\n"
SAGA = f"""{PAY} charges.set(id, cents)
    undo {{ step refunding: pay(id, -cents) [tries forever]
        refunds.set(id, cents) }}
    step shipping: receipt(id)"""
REFUNDED = """rule "a failed order is refunded" for (id, cents) in charges {
    get_status(id) != "failed" || refunds[id] == cents }"""


def source_of(body, more="", head=""):
    return SHOP.replace("BODY", body).replace("MORE", more).replace("HEAD", head)


def is_proved(source):
    model = ProgramModel(program_of(source), manifest_of(""))
    verdicts = Verdicts(model, effort=Effort.CHEAP_FACTS)
    (proof,) = *verdicts.begin(), *verdicts.finish()
    return proof.proved


def test_a_rule_across_steps_needs_no_handwritten_lemma():
    assert is_proved(source_of(SAGA, REFUNDED))


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("refunds.set(id, cents)", "refunds.set(id, cents - 1)"),
        ("undo {", "step resting: sleep 1d\nundo {"),  # an operator may abort there
        pytest.param("[tries forever]", "else { end failed }", marks=pytest.mark.soak),
        ("on approve", 'on wipe(id: String) [POST "/wipe"] { charges.set(id, 0) } on approve'),
        # The next run with this id finds the old charge.
        pytest.param("Int)  {", "Int) [keep(1d)] {", marks=pytest.mark.soak),
    ],
)
def test_a_wrong_saga_is_not_proved(old, new):
    assert not is_proved(source_of(SAGA, REFUNDED).replace(old, new))


@pytest.mark.parametrize(
    ("old", "new", "holds"),
    [
        ("", "", True),
        ("charges.set", 'require cents > 0 else 409 "free"\ncharges.set', False),
        ("charges: Map<String, Int> [", "charges: Map<String, Int> [capacity(2), ", False),
    ],
)
def test_a_rejection_rolls_back_the_writes_after_a_step(old, new, holds):
    body = f"undo {{ refunds.set(id, 1) }}\n{PAY[:-1]} else {{ end declined }}\ncharges.set(id, 1)"
    rule = 'rule "no refund without a charge" for (id, cents) in refunds { charges.has(id) }'
    assert is_proved(source_of(f"{body}\nabort", rule).replace(old, new)) is holds


@pytest.mark.parametrize(
    ("body", "old", "new", "reason"),
    [
        (SAGA, "forever", "9", "parked"),
        (f"for n in range(0, 12) {{ {PAY} }}", "for n in range(0, 12)", "while cents > 0", "while"),
        (f'{PAY} require cents > 0 else 409 "no"', "409", "503", "may fail"),
        ("step a: let r = receipt(id)\ncharges.set(r.code, 7 % 2)", "% 2", "% cents", "may fail"),
        ("step a: until refunds.has(id) [timeout 3d]", "[timeout 3d]", "", "no route"),
        ("step a: until approvals[id] == true", "true", "false", "no route"),
        (
            "step a: let xs = all pay(id, n) for n in range(0, cents)\ncharges.set(id, sum(xs))",
            "sum(xs)",
            "xs[0]",
            "may fail",
        ),
    ],
)
def test_termination_is_proved_but_not_for_the_twin(termination, body, old, new, reason):
    proof = termination(source_of(body, head="[keep(30d)]"))
    assert verdict_of(proof) == "proved", proof.message
    assert ("needs" in dict(proof.remarks)) == ("approvals" in body)
    twin = termination(source_of(body.replace(old, new)))
    assert verdict_of(twin) == "inconclusive"
    assert reason in twin.message


@pytest.mark.parametrize(
    ("condition", "verdict"), [("refunds.has(id)", "proved"), ("refunds[id] == 1", "inconclusive")]
)
def test_a_wait_needs_a_call_that_can_always_succeed(termination, condition, verdict):
    decide = """on decide(id: String, n: Int) [POST "/decisions"] {
        require !refunds.has(id) else 409 "decided"
        refunds.set(id, n) }"""
    assert verdict_of(termination(source_of(f"step a: until {condition}", decide))) == verdict


DIGITS = 'String [pattern("^[0-9]+$")]'


@pytest.mark.parametrize("id_type", [DIGITS, "String [email]", "UUID"])
def test_a_wait_needs_a_route_that_accepts_the_id_of_each_run(termination, id_type):
    source = source_of('step a: until approvals.has("{id}")')
    source = source.replace("approve(id: String", f"approve(id: {id_type}")
    source = source.replace("approvals.set(id", 'approvals.set("{id}"')
    assert verdict_of(termination(source)) == "inconclusive"
    starts = ("buy", "order") if id_type == "UUID" else ("buy",)
    for start in starts:
        source = source.replace(f"{start}(id: String", f"{start}(id: {id_type}")
        assert verdict_of(termination(source)) == "proved"


@pytest.mark.parametrize(
    ("declared", "test", "passes", "fails"),
    [
        (DIGITS, "x ==", '"17"', '"yes"'),
        ("Float [le(1.0)]", "x >", "0.5", "2.0"),
        ("Form<Code>", "x.value?.code ==", '"17"', '(codes[id] ?? "1")'),
    ],
)
def test_a_wait_needs_arguments_that_pass_validation(termination, declared, test, passes, fails):
    def verdict(operand):
        route = f"""memory {{ codes: Map<String, String> [persistent] }}
        on assign(id: String, code: String) [POST "/codes"] {{ codes.set(id, code) }}
        on decide(id: String, x: {declared}) [POST "/decisions"] {{
            if {test} {operand} {{ refunds.set(id, 1) }} }}"""
        source = source_of("step a: until refunds.has(id)", route)
        return verdict_of(termination(f"cell type Code {{ code: {DIGITS} }}\n{source}"))

    assert verdict(passes) == "proved"
    assert verdict(fails) == "inconclusive"


PARTS = """cell type Vote { variants { Yes(Int [le(5)]), No(Int) } }
cell type Tree { size: Int [le(5)], left: Tree? }
cell type Visit { day: Date }
cell type Login { password: String }
"""


@pytest.mark.parametrize(
    ("declared", "condition", "passes", "fails"),
    [
        ("Map<String, Int [le(5)]>", '(x["net"] ?? 0) > @', "4", "5"),
        (f"Map<String, {DIGITS}>", 'x["code"] == "@"', "17", "yes"),
        ("Vote", "match x { @(n) -> n > 5, _ -> false }", "No", "Yes"),
        ("Tree", "x.left?.left?.left?.left?.size == @", "5", "6"),
        ("Date", 'x == "2028-02-@"', "29", "30"),
        ("DateTime", 'to_string(x) == "@"', "2028-02-29T09:30:00.000Z", "noon"),
        ("Visit", 'x.day == "2028-02-@"', "29", "30"),
        ("Form<Visit>", "x.value != () && len(x.errors) @ 0", "==", ">"),
        ("Form<Login>", 'x.@ == "open"', "value?.password", "fields.password.text"),
        ("Form<Visit>", "x.value != () && x.fields.day.error @ ()", "==", "!="),
        ("Bytes [max_length(3)]", "len(x) > @", "2", "3"),
        ('String [pattern("^[0-9]+$"), max_length(9)]', "@", 'x != ""', 'starts_with(x, "A")'),
        ('String [pattern("^[0-9]{3}$"), max_length(9)]', "@", 'x == "123"', "len(x) == 6"),
    ],
)
def test_each_part_of_an_argument_must_be_valid(termination, declared, condition, passes, fails):
    def verdict(operand):
        route = f"""on decide(id: String, x: {declared}) [POST "/decisions"] {{
            if {condition.replace("@", operand)} {{ refunds.set(id, 1) }} }}"""
        return verdict_of(termination(PARTS + source_of("step a: until refunds.has(id)", route)))

    assert verdict(passes) == "proved"
    assert verdict(fails) == "inconclusive"


def test_a_client_can_send_a_stored_date_back(termination):
    routes = """memory { visits: Map<String, Visit> [persistent] }
    on plan(id: String, visit: Visit) [POST "/visits"] { visits.set(id, visit) }
    on decide(id: String, x: Visit) [POST "/decisions"] {
        let visit = visits[id]
        if visit == () || visit.day == x.day { refunds.set(id, 1) } }"""
    source = PARTS + source_of("step a: until refunds.has(id)", routes)
    assert verdict_of(termination(source)) == "proved"


@pytest.mark.parametrize(("least", "verdict"), [(5, "proved"), (6, "inconclusive")])
def test_a_wait_needs_claims_that_pass_validation(termination, least, verdict):
    route = f"""on decide(req: Request, id: String) [POST "/decisions", user] {{
        if req.claims.level >= {least} {{ refunds.set(id, 1) }} }}"""
    source = source_of("step a: until refunds.has(id)", route)
    claims = "cell type Claims { level: Int [le(5)] }"
    source = source.replace("cell Shop", "cell Shop [user]")
    assert verdict_of(termination(f"{claims}\n{source}")) == verdict


def test_a_route_that_shows_an_invalid_form_again_can_end_a_wait(termination):
    route = """on decide(id: String, form: Form<Visit>) [POST "/decisions/{id}"] {
        let { day } = form.fields
        if form.value == () { return html(422, markup("<p>{day.text} {day.error}</p>")) }
        refunds.set(id, 1) }"""
    source = PARTS + source_of("step a: until refunds.has(id)", route)
    assert verdict_of(termination(source)) == "proved"


def test_no_policy_restricts_the_jobs_of_an_init_that_a_route_also_calls():
    source = """cell Quotas {
        memory { quotas: Map<String, Int> [persistent] }
        policy "limited" for n in quotas { n <= 1 }
        rule "quotas are small" for n in quotas { n <= 1 }
        on init() { ENQUEUE }
        on grant(n: Int) { quotas.set("all", n) }
        on ask(n: Int) [POST "/quotas", user] { later grant(n) [public] }
        on reset() [POST "/reset", user] { init() } }"""
    assert is_proved(source.replace("ENQUEUE", ""))
    assert not is_proved(source.replace("ENQUEUE", "later grant(5) [public]"))


def test_a_proof_names_its_assumption_about_old_rows(termination):
    assert "field constraint" in dict(termination(source_of(PAY)).remarks)["assumptions"]


BUY = 'on buy(id: String, cents: Int) [POST "/orders"] { order(id, cents) }'
DRAFT = """on draft(id: String) [POST "PATH"] { charges.set(id, 1) }
    on buy(id: String) [POST "/orders"] { order(id, charges[id] ?? fail(404, "no draft")) }"""


@pytest.mark.parametrize(
    ("start", "may_be_empty"),
    [
        (BUY, True),
        (BUY.replace("/orders", "/orders/{...id}"), True),
        (BUY.replace("/orders", "/orders/{id}").replace("order(id", "order(trim(id)"), True),
        (DRAFT.replace("PATH", "/drafts"), True),
        (DRAFT.replace("PATH", "/drafts/{id}"), False),
        (BUY.replace("/orders", "/orders/{id}"), False),
        (BUY.replace("String", "String [min_length(1)]"), False),
        (BUY.replace("String", "String [email]"), False),
        (BUY.replace("{ order", '{ require id != "" else 422 "no id"\n order'), False),
        (BUY.replace("order(id", 'order("o-{id}"'), False),
        (BUY.replace("order(id", 'order("{next_id()}"'), False),
        (BUY.replace("order(id", "order(to_string(uuid())"), False),
    ],
)
def test_a_route_with_the_id_in_its_path_needs_ids_that_are_not_empty(
    termination, start, may_be_empty
):
    source = source_of("step a: until approvals.has(id)").replace(BUY, start)
    assert "assumes" not in dict(termination(source).remarks)
    remarks = dict(termination(source.replace("/approvals", "/approvals/{id}")).remarks)
    assert "needs" in remarks
    assert ("(POST /approvals/{id}) needs an empty" in remarks.get("assumes", "")) == may_be_empty
    assert ("min_length(1)" in remarks.get("fix", "")) == may_be_empty


APPROVE = 'on approve(id: String) [POST "/approvals"]'
FILLED, ALL = "[min_length(1)]", 'on all() [POST "/approvals/all"] { 1 }'


@pytest.mark.parametrize(
    ("params", "path", "more", "ids", "is_assumed"),
    [
        ("id: String", "/{id}", ALL, FILLED, True),
        ("id: String", "/{id}", ALL, '[pattern("^[0-9]+$")]', False),
        ("id: String", "/{id}", ALL.replace("POST", "GET"), FILLED, False),
        ("id: String", "/{id}", 'on b(x: String) [POST "/approvals/{x}.csv"] { 1 }', FILLED, True),
        ("id: String", "/{...id}", "", FILLED, True),
        ("id: String", "/{...id}", "", '[pattern("^[A-Za-z0-9_-]+$")]', False),
        ("id: String, by: String", "/{by}-{id}", "", FILLED, True),
        ("id: String, by: String", "/{id}-{by}", "", FILLED, False),
        ('id: String = ""', "/{id}", "", "", True),
        ("id: String [header]", "", "", FILLED, True),
        ("id: String [cookie]", "", "", FILLED, True),
        ('id: String, key: String [header, pattern("^a+$")]', "", "", "", False),
        ("id: String [query], by: String [header]", "", "", "", False),
    ],
)
def test_a_proof_says_if_no_request_may_carry_an_id(
    termination, params, path, more, ids, is_assumed
):
    route = f'on approve({params}) [POST "/approvals{path}"]'
    source = source_of("step a: until approvals.has(id)", more).replace(APPROVE, route)
    remarks = dict(termination(source.replace("buy(id: String", f"buy(id: String {ids}")).remarks)
    assert "needs" in remarks
    assert ("assumes" in remarks, "fix" in remarks) == (is_assumed, is_assumed)
    assert "size of its URL" in remarks["assumptions"]


@pytest.mark.parametrize("declared", ["UUID", "String [email]", DIGITS])
def test_a_wait_may_not_need_a_result_of_a_function_of_a_formatted_argument(termination, declared):
    route = f"""on decide(id: String, x: {declared}) [POST "/decisions"] {{
        if CONDITION {{ refunds.set(id, 1) }} }}"""
    source = source_of("step a: until refunds.has(id)", route)
    assert verdict_of(termination(source.replace("CONDITION", "true"))) == "proved"
    impossible = source.replace("CONDITION", 'len("{x}") == 0')
    assert verdict_of(termination(impossible)) == "inconclusive"
    impossible = source.replace("CONDITION", 'starts_with("{x}", " ")')
    assert verdict_of(termination(impossible)) == "inconclusive"


DOCUMENTS = """cell type Scan { file: File }
cell Documents {
    scale { replicas: 3, consistency: strong }
    memory {
        files: Map<String, File> [persistent]
        history: Map<String, Scan> [persistent, versioned]
        inbox: List<File> [persistent]
        notes: Map<String, String> [persistent]
    }
    workflow archive(id: String, file: File) {
        step cooling: sleep 1s
        BODY
    }
    on upload(id: String, file: File) [PUT "/files/{id}", max_body("1GiB")] { archive(id, file) }
}"""


@pytest.mark.parametrize(
    "body",
    [
        "history.set(id, { file })",
        "inbox.append(file)",
        "print([file])",
        'notes.set(id, "got {file}")',
    ],
)
def test_a_streamed_file_may_park_a_run(termination, body):
    source = DOCUMENTS.replace("BODY", body)
    # `check` rejects the plain cases too.
    assert "may fail" in termination(source, tolerated={"W422"}).message
    assert verdict_of(termination(source.replace(', max_body("1GiB")', ""))) == "proved"


def test_a_run_may_store_and_name_a_streamed_file(termination):
    body = 'files.set(id, file)\nnotes.set(id, "got {file.name}")'
    assert verdict_of(termination(DOCUMENTS.replace("BODY", body))) == "proved"


def test_a_goal_must_include_every_end(termination):
    verdict = termination(source_of(PAY), '[verify]\neventually = ["done"]\n')
    assert "'failed' forever" in verdict.message


def test_an_enforced_rule_may_park_a_run(termination):
    rule = 'rule "positive" [enforced] for cents in charges { cents > 0 }'
    assert verdict_of(termination(source_of(f"{PAY} charges.set(id, cents)", rule))) != "proved"


def test_a_costly_rule_does_not_cost_the_lemmas_of_termination(termination, monkeypatch):
    def check_within_limit(induction, query, *formula):
        if any(fact.rule is not None for fact in induction._facts):
            raise OutOfResources(induction._steps[query])
        return is_satisfiable(induction, query, *formula)

    is_satisfiable = Induction._is_satisfiable
    monkeypatch.setattr(Induction, "_is_satisfiable", check_within_limit)
    body = f"{PAY} charges.set(id, idiv(cents, charges[id] ?? 1) * 0 + 1)"
    rule = 'rule "all are 1" sum(charges.values) == charges.len'
    assert verdict_of(termination(source_of(body, rule))) == "proved"


def test_a_row_may_be_deleted_before_its_run_starts(termination):
    source = """cell Claims [user] {
        memory { drafts: Map<Int, Bool> [persistent] }
        policy "anyone" for is_draft in drafts { true }
        on create() [POST "/claims"] { drafts.set(next_id(), true) }
        on discard(id: Int) [DELETE "/claims"] { if drafts[id] == true { drafts.delete(id) } }
        on submit(id: Int) [PUT "/claims"] {
            require drafts[id] == true else 409 "not a draft"
            drafts.set(id, false)
            payout(id)
        }
        workflow payout(id: Int) [rows(drafts)] { step waiting: sleep 1d }
    }"""
    assert verdict_of(termination(source)) == "proved"
    assert "lose its state" in termination(source.replace("id, false", "id, true")).message


def test_a_run_must_not_lose_the_row_of_its_state(termination):
    source = source_of(f"charges.set(id, cents)\n{PAY}", "MORE", "[rows(charges)]")
    erase = 'on erase(id: String) [DELETE "/orders/{id}"] { charges.delete(id) }'
    policy = 'policy "anyone" [any_caller] for cents in charges { true }'
    source = source.replace("[rows", "[bypass_policies, rows").replace("Shop", "Shop [user]")
    for slot in ("refunds: Map<String, Int> [", "approvals: Map<String, Bool> ["):
        source = source.replace(slot, f"{slot}public, ")
    assert verdict_of(termination(source.replace("MORE", policy))) == "proved"
    assert "lose its state" in termination(source.replace("MORE", f"{policy}\n{erase}")).message


def test_a_second_workflow_has_its_own_ends(termination):
    other = 'workflow audit(id: Int) { step reading: receipt("a") }\n'
    other += 'on inspect(id: Int) [POST "/audits"] { audit(id) }'
    assert verdict_of(termination(source_of(PAY, other))) == "proved"


def test_counterexamples_name_steps_and_lines(tmp_path, capsys):
    body = f"{PAY} charges.set(id, cents)\nstep shipping: receipt(id)\nlet rest = 1 % (cents - 1)"
    (tmp_path / "soma.toml").write_text('[package]\nname = "shop"\n')
    (tmp_path / "shop.cell").write_text(source_of(body, REFUNDED))
    assert invoke(["verify", "--full", str(tmp_path / "shop.cell")]) == 1
    output = "".join(capsys.readouterr())
    assert "order(a): step 'shipping' (line 11) fails" in output
    assert "remains in 'shipping' forever" in output
    assert "_wf_" not in output


def test_an_unrelated_check_error_does_not_make_a_loop_endless(tmp_path, capsys):
    source = source_of(f"for attempt in [1, 2] {{ {PAY} }}", 'on wrong() -> Int { "a" }')
    (tmp_path / "soma.toml").write_text('[package]\nname = "shop"\n')
    (tmp_path / "shop.cell").write_text(source)
    assert invoke(["verify", str(tmp_path / "shop.cell")]) == 1
    output = "".join(capsys.readouterr())
    assert "not explored" in output
    assert "violated" not in output
