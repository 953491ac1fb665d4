"""States that only a job can leave: a job must be pending, and each outcome must transition."""

from __future__ import annotations

import pytest
from verify_programs import manifest_of

from somac.frontend.load import load_text
from somac.verify import verify
from somac.verify.report import VerifyReport, status_of
from somart.base.editions import LATEST
from somart.protocols.capabilities import delivers

SHOP = """
cell Shop {{
    memory {{ paid: Map<String, Int> [persistent] }}
    state order {{ initial: new  {transitions} }}
    on charge(id: String) [outside] {{ http_post("http://a.example/", call_key()) }}
    {handlers}
}}
"""
ARROWS = "new -> paying -> paid  paying -> refused"
PAY = 'on pay(id: String) { transition(id, "paying") later charge(id) }'
DONE = 'on charge_done(id: String, answer: Map) { transition(id, "paid") }'
FAILED = 'on charge_failed(id: String, error: Map) { transition(id, "refused") }'
DEMANDS = '[verify]\ndeadlock_free = true\neventually = ["paid", "refused"]\n'


def judged(*handlers: str, transitions: str = ARROWS) -> VerifyReport:
    loaded = load_text(
        SHOP.format(transitions=transitions, handlers=" ".join(handlers)),
        "shop.cell",
        edition=LATEST,
    )
    assert loaded.program is not None, loaded.diagnostics
    return verify([loaded.program], manifest_of(DEMANDS), delivers)


def statuses(report: VerifyReport) -> set[str]:
    return {status_of(verdict) for found in report.temporal for verdict in found.verdicts}


def left(report: VerifyReport) -> list[str]:
    """Return the reasons why entities may get stuck, asserting that the verdicts agree."""
    found = [d.message for d in report.diagnostics if d.code == "N285"]
    assert statuses(report) == ({"fail"} if found else {"pass"})
    return [text.partition("forever: ")[2] for text in found]


@pytest.mark.parametrize(
    "handlers",
    [
        (PAY, DONE, FAILED),
        (PAY.replace("charge(id)", "charge(id) [tries forever]"), DONE),
        # on every branch
        (
            PAY,
            "on charge_done(id: String, answer: Map) {"
            ' if answer.no { transition(id, "refused") } else { _end(id) } }',
            'on _end(id: String) { let n = 1 transition(id, "paid") }',
            FAILED,
        ),
        # through a helper whose callers all enqueue a job
        (
            'on _go(id: String) { transition(id, "paying") }',
            "on pay(id: String) { _go(id) later charge(id) }",
            DONE,
            FAILED,
        ),
        # a client or a timer can also leave the state
        (PAY, DONE, 'on give_up(id: String) { transition(id, "refused") }'),
        (
            'on pay(id: String) { transition(id, "paying") }',
            "every 1min { for id in paid.keys { later charge(id) } }",
            DONE,
            FAILED,
        ),
        # the failure callback enqueues the next job
        (PAY, DONE, "on charge_failed(id: String, error: Map) { later give_up(id) [in 1h] }",
         'on give_up(id: String) { transition(id, "refused") }'),
    ],
)  # fmt: skip
def test_a_job_is_treated_as_a_fair_transition(handlers: tuple[str, ...]) -> None:
    assert left(judged(*handlers)) == []


@pytest.mark.parametrize(
    ("handlers", "why"),
    [
        (
            (PAY, 'on rush(id: String) { transition(id, "paying") }', DONE, FAILED),
            "`rush` enqueues no job that changes the state",
        ),
        ((PAY, DONE), "`charge` may fail permanently, and there is no `charge_failed`"),
        ((PAY, FAILED), "there is no `charge_done` to change the state"),
        (
            (PAY, DONE, "on charge_failed(id: String, error: Map) { paid.set(id, 0) }"),
            "`charge_failed` may not change the state",
        ),
        (
            (
                PAY,
                "on charge_done(id: String, answer: Map) {"
                ' if answer.fine { transition(id, "paid") } }',
                FAILED,
            ),
            "`charge_done` may not change the state",
        ),
        (
            (
                'on pay(id: String) { transition(id, "paying") if id != "" { later charge(id) } }',
                DONE,
                FAILED,
            ),
            "`pay` enqueues no job that changes the state",
        ),
        (
            (PAY, DONE.replace("{ transition", "{ answer?  transition"), FAILED),
            "`charge_done` may not change the state",
        ),
    ],
)
def test_a_permanently_stuck_order_is_found(handlers: tuple[str, ...], why: str) -> None:
    assert left(judged(*handlers)) == [why]


def test_a_transition_that_enqueues_the_job_makes_progress() -> None:
    transitions = (
        "new -> paying { effect { later charge(_id) } }  paying -> paid  paying -> refused"
    )
    pay = 'on pay(id: String) { transition(id, "paying") }'
    assert left(judged(pay, DONE, FAILED, transitions=transitions)) == []


def test_job_only_handlers_run_only_after_an_enqueue() -> None:
    report = judged(DONE, FAILED, 'on pay(id: String) { transition(id, "paying") }')
    assert statuses(report) == {"fail"}
