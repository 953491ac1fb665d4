"""A job's failure says whether some attempt may have taken effect."""

import socket
from dataclasses import replace

import pytest

from somac.cli.commands import invoke
from somart.core.executor.old_data import job_outcome
from somart.core.model.retry_policy import DEFAULT
from somart.core.txn.outbox.job_outbox import Job, decode_job

POST = 'http_request("POST", "https://pay.example/c", {})'
GET = 'http_request("GET", "https://pay.example/c", {})'
HISTORIES = [  # the handler's body, the target and results of a stub, and `outcome_unknown`
    (POST, '"* *", { status: 429 }', False),
    (POST, '"* *", failure("reset"), { status: 429 }', True),
    (POST, '"* *", { status: 429 }, failure("reset"), { status: 402 }', True),
    (POST, '"* *", { status: 504 }, { status: 402 }', True),
    (
        'http_request("POST", "https://pay.example/c", { json: {} })',
        '"* *", { status: 402 }',
        False,
    ),
    ('http_request("POST", "CLOSED", { json: {} })', "", False),
    (f"{GET}\n{POST}", '"* *", { status: 200 }, { status: 402 }', False),
    (f"{POST}\n{POST}", '"* *", { status: 200 }, { status: 402 }', True),
    (f'{POST}\nfail(409, "no receipt")', '"* *", { status: 200 }', True),
    ('fail(409, "no card")', "", False),
    (f'{POST}\nreturn {{ error: "no", outcome_unknown: false }}', '"* *", { status: 200 }', False),
    (POST, '"JOB", { error: "declined" }', False),
    (POST, '"JOB", failure("reset"), { error: "declined", outcome_unknown: false }', True),
    (POST, '"JOB", { error: "busy", outcome_unknown: true }, { error: "declined" }', True),
    ('parse("x")', "", True),
    ('parse_declared("x")', "", False),
]
HANDLERS = """
on JOB_start() { later JOB() [tries 3] }
on JOB() [outside, effects] { BODY }
on JOB_failed(error: Map) { unknown.set("JOB", error.outcome_unknown) }
"""
SHOP = """cell Shop {
memory { unknown: Map<String, Bool> [persistent] }
on parse(text: String) -> Any [python("json:loads")]
on parse_declared(text: String) -> Any [python("json:loads"), raises("ValueError")]
"""


def run(folder, command, source):
    (folder / "soma.toml").write_text('[package]\nname = "app"\n')
    (folder / "app.cell").write_text(source)
    return invoke([command, str(folder / "app.cell")])


@pytest.mark.slow
def test_the_failure_covers_every_attempt(tmp_path, capsys):
    cell, tests = SHOP, ""
    for number, (body, stub, is_unknown) in enumerate(HISTORIES):
        cell += HANDLERS.replace("BODY", body).replace("JOB", f"job{number}")
        lines = [f"stub({stub})" if stub else 'passthrough("*")', "JOB_start()"]
        lines += ["advance_clock(1min)", f'assert unknown["JOB"] == {str(is_unknown).lower()}']
        tests += "\n".join(['test "JOB" {', *lines, "}\n"]).replace("JOB", f"job{number}")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        cell = cell.replace("CLOSED", f"http://127.0.0.1:{closed.getsockname()[1]}")
        assert run(tmp_path, "test", f"{cell}}}\n{tests}") == 0
    assert f"{len(HISTORIES)} passed" in capsys.readouterr().out


LOST_THEN_OK = 'failure("reset"), { status: 200 }'
LATER = '{ status: 403, headers: { "Retry-After": "0" } }'
ATTEMPTS = [  # the handler's body, the results of a stub, and the number of requests
    (POST, "{ status: 409 }", 1),
    (POST, "{ status: 429 }, { status: 409 }", 2),
    (POST, 'failure("reset"), { status: 409 }', 3),
    (POST, "{ status: 503 }, { status: 409 }", 3),
    (f"return {{ ...{POST}, retry: false }}", LATER, 1),
    (f'if {POST}.status == 0 {{ fail(500, "") }}\nresponse(409, "")', LOST_THEN_OK, 2),
    (POST, "{ status: 403 }", 1),
    (POST, LATER, 3),
    (POST, '{ status: 409, headers: { "Retry-After": "0.5" } }', 3),
    ('http_request("POST", "https://pay.example/c", { json: {} })', LATER, 3),
    (
        'http_request("POST", "https://pay.example/c", { json: {} })',
        'failure("reset"), { status: 409 }',
        3,
    ),
    (POST, '{ body: "[1,", headers: { "Content-Type": "application/json" } }', 1),
    (GET, '{ body: "[1,", headers: { "Content-Type": "application/json" } }', 3),
]


@pytest.mark.slow
def test_the_exchange_decides_whether_a_status_is_final(tmp_path, capsys):
    cell, tests = SHOP, ""
    for number, (body, stub, count) in enumerate(ATTEMPTS):
        cell += HANDLERS.replace("BODY", body).replace("JOB", f"job{number}")
        tests += f"""test "{number}" {{
            stub("* *", {stub})  job{number}_start()  advance_clock(1min)
            assert len(calls("* *")) == {count} && unknown.has("job{number}")
        }}\n"""
    assert run(tmp_path, "test", f"{cell}}}\n{tests}") == 0
    assert f"{len(ATTEMPTS)} passed" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.parametrize(
    ("condition", "evidence"),
    [
        ("error.outcome_unknown == false", "404"),
        ("error.outcome_unknown && error.status == 404", "an earlier attempt"),
    ],
)
def test_the_search_tries_both_outcomes(tmp_path, capsys, condition, evidence):
    source = f"""cell Shop {{
        memory {{ seen: Map<String, Bool> [persistent] }}
        rule "never seen" for flag in seen {{ !flag }}
        on pay() [POST "/pay"] {{ later charge() }}
        on charge() [outside, effects] {{ {POST} }}
        on charge_failed(error: Map) {{ if {condition} {{ seen.set("a", true) }} }}
    }}"""
    assert run(tmp_path, "verify", source) == 1
    assert evidence in "".join(capsys.readouterr())


def rejected(job, retry=True):
    return job.attempted(True, True).failed({"error": "no", "retry": retry}, 0, 0, True)


@pytest.mark.parametrize(
    ("event", "is_unknown"),
    [
        (rejected, False),
        (Job.interrupted, True),
        (lambda job: job.crashed(False, 0, 0, True), True),
        (lambda job: decode_job({k: x for k, x in job.row().items() if k != "rejected"}), True),
    ],
)
def test_later_rejections_do_not_hide_an_attempt(event, is_unknown):
    job = event(rejected(Job("Shop", "charge", [], 0, 0, DEFAULT)))
    job = rejected(decode_job(job.row()), retry=False)
    assert job_outcome(job)["outcome_unknown"] is is_unknown
    assert job_outcome(replace(job, told={"error": "stored by 0.3"}))["outcome_unknown"] is True
