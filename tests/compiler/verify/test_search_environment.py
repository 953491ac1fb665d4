"""The explorer lets time, servers, Python functions, restarts and other nodes do all they can."""

import pytest

from somac.load import load
from somac.manifest import Manifest
from somac.verify.search import PriorResults, SearchBudget, explore
from somac.verify.search.model.trace_step import RESUMED, with_names
from somac.verify.search.replay import broken_after

SLOTS = "memory { n: Map<String, Int> [persistent]  s: Map<String, String> [persistent] }"
AT_MOST_ONE = 'rule "r" (n.get(_id) ?? 0) <= 1'
ADD = "n.set(id, (n.get(id) ?? 0) + 1)"
URL = '"http://127.0.0.1:9/"'
EVENTUAL = "scale { replicas: 2  consistency: eventual }"


@pytest.fixture
def search(tmp_path):
    def run(body, prior=None, states=150):
        (tmp_path / "app.cell").write_text(f"cell App {{\n{SLOTS}\n{body}\n}}")
        program = load(tmp_path / "app.cell").program
        return explore(program, Manifest(), SearchBudget(600, 0, states=states), prior).findings

    return run


VIOLATIONS = {
    "a lock expires while its job is pending": (
        f"""memory {{ lock: Map<String, Bool> [persistent, ttl(5s)] }}  {AT_MOST_ONE}
        on pay(id: String) {{
            if !lock.has(id) && !n.has(id) {{ lock.set(id, true)  later send(id) }}
        }}
        on send(id: String) [outside] {{ http_request("POST", {URL}, {{ json: id }}) }}
        on send_done(id: String, answer: Any) {{ {ADD} }}""",
        "# 5 s pass",
    ),
    "a stored Int is an id": (
        """rule "r" (n.values |> count(v => to_string(v) == _id)) <= 1
        on put(id: String) { n.set(id, 77) }""",
        "put b",
    ),
    "a computed string is an id": (
        """rule "r" (n.values |> count(v => "row {v}" == _id)) <= 1
        on put(id: String) { n.set(id, 77) }""",
        "put b",
    ),
    "a number has two spellings": (
        f"""{AT_MOST_ONE}
        on put(seat: String) {{
            require !s.has(seat) else "taken"
            s.set(seat, "")
            let id = to_int(seat)
            {ADD}
        }}""",
        "put 01",
    ),
    "a string is a time": (
        f"""{AT_MOST_ONE}
        on stay(from: String, to: String) {{ n.set("k", parse_time(from) - parse_time(to)) }}""",
        "stay 2026-01-02 2026-01-01",
    ),
    "a string matches a regular expression": (
        f"""{AT_MOST_ONE}
        on put(mail: String) {{ if regex_test(mail, "^[a-z]+@[a-z.]+$") {{ n.set(mail, 2) }} }}""",
        "put a@b.cd",
    ),
    "a callback gets the default of an omitted argument": (
        f"""{AT_MOST_ONE}  on go(id: String) {{ later send(id) }}
        on send(id: String, fee: Int = 2) [outside] {{ () }}
        on send_done(id: String, fee: Int, answer: Any) {{ n.set(id, fee) }}""",
        "send_done(a) runs",
    ),
    "a client sends a UUID back": (
        f"""{AT_MOST_ONE}  on open() {{ n.set(uuid(), 1) }}
        on use(id: String) {{ if n.has(id) {{ {ADD} }} }}""",
        "use new-1  # replace new-1 with the value that `uuid` returned",
    ),
    "a stored string changes": (
        f"""{AT_MOST_ONE}
        on name(id: String, label: String) {{
            let before = s.get(id)
            s.set(id, label)
            if s.get(id) != before {{ {ADD} }}
        }}""",
        "name x y",
    ),
    "the second request alone fails": (
        f"""{AT_MOST_ONE}
        on go(id: String) {{
            if http_request("GET", {URL}).error == ()
                && http_request("GET", {URL}).error != () {{ n.set(id, 2) }}
        }}""",
        '"body": {}} and the request to http://127.0.0.1:9/ fails',
    ),
    "two random numbers differ": (
        f"{AT_MOST_ONE}  on go(id: String) {{ n.set(id, random(4) - random(4)) }}",
        "`random` returns 3 and `random` returns 0",
    ),
    "a random number is one that the program names": (
        f"{AT_MOST_ONE}  on go(id: String) {{ if random(10) == 5 {{ n.set(id, 2) }} }}",
        "`random` returns 5",
    ),
    "a response differs from the request": (
        f"""{AT_MOST_ONE}
        on go(id: String) {{
            n.set(id, http_request("POST", {URL}, {{ json: {{ sum: 1 }} }}).body?.sum ?? 0)
        }}""",
        'responds with {"status": 200, "body": {"sum": 2}}',
    ),
    "a nested field is missing": (
        f"""{AT_MOST_ONE}
        on go(id: String) {{
            let r = http_request("GET", {URL})
            if r.status == 200 && r.body.card.id == () {{ n.set(id, 2) }}
        }}""",
        'responds with {"status": 200, "body": {"card": {}}}',
    ),
    "the date changes": (
        f"""{AT_MOST_ONE}
        on go(id: String) {{
            if !s.has("{{id}}/{{today()}}") {{ s.set("{{id}}/{{today()}}", "")  {ADD} }}
        }}""",
        "# 1 d pass",
    ),
    "a restart runs `init` again": (
        f'{AT_MOST_ONE}  on init() {{ let id = "k"  {ADD} }}',
        "# the program is restarted",
    ),
    "a restart runs `after` again": (
        f'{AT_MOST_ONE}  after 2s {{ let id = "k"  {ADD} }}',
        "# the program is restarted",
    ),
    "a pause outlasts a lease": (
        """memory { lease: Map<String, Bool> [persistent, ttl(9s)] }
        rule "r" !n.has(_id) || lease.has(_id)
        on take(id: String) { n.set(id, 1)  lease.set(id, true) }
        every 2s { for id in lease.keys { lease.set(id, true) } }""",
        "restarted after a pause of 10 s",
    ),
    "both sides of a partition run a timer": (
        f'{EVENTUAL}  {AT_MOST_ONE}  every 1h {{ let id = "k"  if !n.has(id) {{ {ADD} }} }}',
        "runs  # on n2",
    ),
    "the ids of two nodes are out of order": (
        f"""{EVENTUAL}  rule "r" !s.has("late")
        on go() {{
            let id = next_id()
            if id < (n.get("last") ?? 0) {{ s.set("late", "") }} else {{ n.set("last", id) }}
        }}""",
        "go  # on n2",
    ),
    "floats round": (
        f"""{AT_MOST_ONE}
        on go(id: String, part: Float) {{ if part + 0.2 - 0.2 != part {{ n.set(id, 2) }} }}""",
        "go a ",
    ),
}


@pytest.mark.parametrize("name", VIOLATIONS)
def test_the_environment_violates_a_rule(name, search, tmp_path):
    body, shown = VIOLATIONS[name]
    found = search(body)[0]
    assert found.status == "fail"
    assert shown in "\n".join(found.calls)
    titles = [with_names(step.title) for step in found.trace]  # as version 0.1 has written them
    assert broken_after(tmp_path / "app.cell", "r", titles)


def test_a_replay_passes_after_a_fix_that_enqueues_no_job(search, tmp_path):
    source = tmp_path / "app.cell"
    body = f"""{AT_MOST_ONE}  on go(id: String) {{ later _add(id) }}
        on _add(id: String) {{ {ADD} }}"""
    titles = [step.title for step in search(body)[0].trace]
    assert broken_after(source, "r", titles)
    guard = 'require !s.has(id) else "again"  s.set(id, "")  later'
    source.write_text(source.read_text().replace("later", guard))
    assert broken_after(source, "r", titles) == ""
    source.write_text(source.read_text().replace("on go", "on renamed"))
    with pytest.raises(ValueError, match=r"not enabled: App\.go"):
        broken_after(source, "r", titles)


def test_the_start_hook_runs_first_and_clients_cannot_call_it(search):
    [found] = search("""memory { runs: Map<String, Int> [ephemeral] }
        rule "r" runs.get("init") == 1
        on init() { runs.set("init", (runs.get("init") ?? 0) + 1) }""")
    assert found.status == "pass"


CORRECT = {
    "each job has its own key": (
        f"on go() {{ later _book() }}  on _book() {{ let id = to_string(call_key())  {ADD} }}"
    ),
    "parts of UUIDs differ": f"on go() {{ let id = slice(uuid(), 0, 4)  {ADD} }}",
    "a UUID has its length": 'on go() { n.set("k", 37 - len(uuid())) }',
    "a late run delays the next one": """memory { last: Map<String, Int> [persistent] }
        every 1h {
            n.set("k", 2 - min(1, idiv(now_ms() - (last.get("k") ?? 0), 30min)))
            last.set("k", now_ms())
        }""",
}


@pytest.mark.parametrize("name", CORRECT)
def test_injected_faults_are_possible_at_run_time(name, search):
    [found] = search(f"{AT_MOST_ONE}  {CORRECT[name]}", states=40)
    assert found.status == "pass"


@pytest.mark.parametrize("head", ["on pay_all()", "every 1h"])
@pytest.mark.parametrize(("check", "status"), [("true", "fail"), ("!n.has(id)", "pass")])
def test_each_resumes_after_concurrent_calls(head, check, status, search, tmp_path):
    [found] = search(f"""{AT_MOST_ONE}
        on pay() {{ n.set("k", 1) }}
        {head} {{
            let due = ["k"] |> filter(id => !n.has(id))
            each 1 id in due {{ if {check} {{ {ADD} }} }}
        }}""")
    assert found.status == status
    titles = [step.title for step in found.trace]
    assert titles[1:] == (["App.pay()", RESUMED] if status == "fail" else [])
    assert bool(broken_after(tmp_path / "app.cell", "r", titles)) == (status == "fail")


FAILING_EACH = """
    s.set("busy", "yes")
    each 1 id in ["a", "b"] { require id == "a" || n.has(id) else "Missing" }
    s.delete("busy")"""


@pytest.mark.parametrize(
    "code",
    [
        f"on sweep() {{ {FAILING_EACH} }}",
        f"every 1h {{ {FAILING_EACH} }}",
        f"on begin() {{ later sweep() [tries 2] }}  on sweep() {{ {FAILING_EACH} }}",
        f"on begin() {{ later sweep() [tries forever] }}  on sweep() {{ {FAILING_EACH} }}",
    ],
    ids=["call", "timer", "job", "job without an end"],
)
def test_a_failed_each_keeps_its_earlier_batches(code, search):
    rule, *_ = search(f'rule "r" !s.has("busy")  {code}')
    assert rule.status == "fail"
    assert rule.sentence.endswith("a failed `each` does not undo its earlier batches")
    assert "keeps the earlier batches of its `each`" in rule.calls[-1]


def test_an_enforced_rule_rejects_each_batch_on_its_own(search):
    findings = search("""
        rule "one" [enforced] (n.get(_id) ?? 0) <= 1
        rule "r" !s.has("done")
        on sweep() {
            each 1 amount in [2, 1] { n.set("a", amount) }
            s.set("done", "yes")
        }""")
    assert not any(finding.calls for finding in findings if finding.prop == "r")


def test_a_timer_does_not_overlap_with_its_own_each(search):
    [found] = search(f"""{AT_MOST_ONE}
        every 1h {{ each 1 id in ["k"] |> filter(id => !n.has(id)) {{ {ADD} }} }}""")
    assert found.status == "pass"


PYTHON = f'{AT_MOST_ONE}  on _quote(id: String) -> Int [python("absent:quote")]\n'


@pytest.mark.parametrize(
    ("statements", "status", "reason"),
    [
        ("n.set(id, try { _quote(id) }.value ?? 0)", "warning", "with stubbed results of"),
        ("n.set(id, min(_quote(id), 1))", "pass", "`absent:quote` were stubbed"),
        ("if try { _quote(id) }.error != () { n.set(id, 2) }", "fail", "after one step"),
        (f"_quote(id)\n{ADD}", "fail", "after two steps"),
        ("_quote(id)\nn.set(id, 1)", "pass", "stubs for Python results"),
    ],
)
def test_only_results_that_matter_are_named_as_stubbed(statements, status, reason, search):
    [found] = search(f"{PYTHON} on go(id: String) {{ {statements} }}", states=30)
    assert (found.status, reason in found.sentence) == (status, True), found


WRAPPED = f"""{PYTHON}
    on _wrapper(id: String) {{ _quote(id) }}
    on _outer(id: String) {{ _wrapper(id) }}
    on writer(id: String) {{ n.set(id, 0)  _quote(id) }}
    on ask(id: String) [outside] {{ _outer(id) }}"""
DONE = "on ask_done(id: String, quote: Int) { n.set(id, min(%s, 1)) }"
POLL = "on poll(id: String) { n.set(id, min(job_status(id)?.result ?? 0, 1)) }"


@pytest.mark.parametrize(
    ("statements", "handler", "matters"),
    [
        ("_outer(id)  n.set(id, 1)", "", False),
        ("n.set(id, 1)  _outer(id)", "", False),
        ('n.set(id, 1)  for key in [id] { if key != "" { _outer(key) } }', "", False),
        ("n.set(id, min(_outer(id), 1))", "", True),
        ('n.set(id, min(if id != "" { _outer(id) } else { 0 }, 1))', "", True),
        ("n.set(id, min(writer(id), 1))", "", True),
        ("n.set(id, 1)  later ask(id)", "", False),
        ("later ask(id)", DONE % "1", False),
        ("later ask(id)", DONE % "quote", True),
        ("later ask(id) [unique id]", POLL, True),
    ],
)
def test_a_returned_python_result_matters_only_if_it_is_used(statements, handler, matters, search):
    findings = search(f"{WRAPPED} on go(id: String) {{ {statements} }} {handler}", states=30)
    [finding] = (finding for finding in findings if finding.prop)
    assert (finding.status, "were stubbed" in finding.sentence) == ("pass", matters)


def test_try_does_not_hide_an_effect_that_was_not_performed(search):
    [found] = search(f"""{AT_MOST_ONE}
        on go(id: String) {{
            n.set(id, to_int(try {{ write_file("never", id) }}.error == ()) * 2)
        }}""")
    assert "any number of steps" not in found.sentence


@pytest.mark.parametrize(
    ("statement", "is_lost"),
    [
        ("n.set(id, (n.get(id) ?? 1) * 2)", True),
        ('require !n.has(id) else 409 "taken"  n.set(id, amount)', True),
        (ADD, False),
        ("n.set(id, amount)", False),
    ],
)
def test_only_an_overwritten_read_modify_write_is_a_lost_update(statement, is_lost, search):
    found = search(f"{EVENTUAL}  on go(id: String, amount: Int) {{ {statement} }}")
    assert [one.sentence.startswith("lost update") for one in found] == ([True] if is_lost else [])
    assert not any(one.fails_strict for one in found)


def test_a_rule_that_is_proved_for_one_node_is_searched_on_two(search):
    body = f"{EVENTUAL}  {AT_MOST_ONE}  on go(id: String) {{ {ADD} }}"
    assert not search(body, PriorResults(proved=["r"]))[0].trace
    found = search(body, PriorResults(proved_alone=["r"]))[0]
    assert all(step.node for step in found.trace)
    assert found.status == "fail"


@pytest.mark.parametrize(("head", "status"), [("every 1h", "fail"), ("on sweep()", "pass")])
def test_only_a_timer_goes_on_after_a_failed_item(head, status, search):
    loop = 'each 2 id in ["a", "b"] { require id == "b" else "No"  s.set(id, "yes") }'
    later, after, *_ = search(f"""rule "r" !s.has("b")  rule "after" !s.has("end")
        {head} {{ {loop}  s.set("end", "yes") }}""")
    assert (later.status, after.status) == (status, "pass")


@pytest.mark.parametrize(("ttl", "status"), [("[ttl(1h)]", "fail"), ("", "pass")])
def test_the_expiry_of_a_row_cancels_its_run(ttl, status, search):
    rule, *_ = search(f"""memory {{ rows: Map<String, Int> {ttl} }}  rule "r" !s.has("undone")
        workflow flow(id: String) [rows(rows)] {{
            undo {{ s.set("undone", "yes") }}
            step waiting: sleep 1d
        }}
        on begin() {{ rows.set("a", 1)  flow("a") }}""")
    assert rule.status == status
