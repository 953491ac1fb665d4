"""`later`: a job runs if and only if its transaction commits (design/jobs.md)."""

from collections.abc import Awaitable, Callable
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import trio
import trio.testing

from somac.load import load_text
from somart import App, ProgramSpec, SomaError, StandaloneEngine
from somart.core import std
from somart.core.base import limits
from somart.core.executor.operator_actions import QUEUE
from somart.core.jobs.dispatcher import JobDispatcher, JobOwnership
from somart.core.jobs.job_admin import list_jobs, retry_jobs
from somart.core.txn.transaction import drive
from tests.support.programs import compile_program, compile_text

SHOP = """
cell Shop {
    memory {
        paid: Map<String, Map> [persistent]
        log: List<String> [persistent]
    }
    state order {
        initial: new
        new -> paying -> paid
        paying -> unpaid -> paying
        paid -> sent { effect { later mail(_id) } }
    }
    on pay(id: String) {
        transition(id, "paying")
        later charge(id) [tries 3, pause 2s..2s, timeout 10s]
        require id != "bad" else "Refused"
    }
    on charge(id: String) [outside] {
        http_request("POST", "http://pay.example/", { json: { id: id, key: call_key() } })
    }
    on charge_done(id: String, answer: Map) {
        require id != "odd" || log.len > 0 else "Odd"
        transition(id, "paid")
        paid.set(id, answer)
    }
    on charge_failed(id: String, error: Map) { transition(id, "unpaid") paid.set(id, error) }
    on send(id: String) { transition(id, "sent") }
    on mail(id: String) [outside] { http_request("POST", "http://mail.example/", { json: { id } }) }
    on remind(id: String, due: Int) {
        later note("{id} reminded") [in 3d]
        later note("at") [at due]
    }
    on note(text: String) { log.append(text) }
    on once(n: Int) { later flaky(n) [tries 5, pause 1s..1s] }
    on flaky(n: Int) {
        log.append("{n}")
        require random() < 0 else "Never"
    }
    on bill(id: String) { later sneaky(id) [tries 1] }
    on sneaky(id: String) [outside] { delegate("Shop", "no" + "te", id) }
    on ping() { "pong" }
    on limited(id: String, who: String) {
        later ask(id) [by who, pause 1s..1s, tries 3]
        later mail(id) [rate 2 per 10s]
        later note(id) [at_once 1, priority 3]
    }
    on hide(token: String) { later keep(token, 1) [in 1h] }
    on keep(token: String, n: Int) { n }
    on send_only(id: String) { later deliver(id) [tries 3, pause 1s..1s] }
    on deliver(id: String) [outside] {
        http_request("POST", "http://d.example/", { json: { id: id, key: call_key() } })
    }
    on inquire(id: String) { later ask(id) [pause 1s..1s, tries 3] }
    on ask(id: String) [outside] { http_request("POST", "http://ask.example/", { json: { id } }) }
    on ask_failed(id: String, error: Map) { log.append("{id}: {error.error}") }
    on forget(id: String) { cancel ask(id) cancel note(id) }
    on remind_later(id: String) { later note(id) [in 1h] }
    on both(id: String) { later note(id) cancel note(id) later note("x") }
    on state_of(id: String) { get_status(id) }
    on lines() { log.list }
}
"""


Start = Callable[..., App]


class WallClock:
    """The time of an engine goes with that of trio."""

    def __call__(self) -> int:
        try:
            return 1_700_000_000_000 + round(trio.current_time() * 1000)
        except RuntimeError:
            return 1_700_000_000_000


class Provider:
    """A slow external service that records requests and returns scripted responses."""

    def __init__(self) -> None:
        self.asked: list[Any] = []
        self.answers: list[Any] = []
        self.seconds = 1.0
        self.at_once = self.most = 0

    async def __call__(self, method: str, url: str, options: Any) -> Any:
        body = options["json"]
        self.asked.append(body)
        self.at_once += 1
        self.most = max(self.most, self.at_once)
        try:
            await trio.sleep(self.seconds)
        finally:
            self.at_once -= 1
        return self.answers.pop(0) if self.answers else {"receipt": body["id"]}


@cache
def program() -> ProgramSpec:
    return compile_text(SHOP, path="shop.cell")


@pytest.fixture
def provider(monkeypatch: pytest.MonkeyPatch) -> Provider:
    found = Provider()
    monkeypatch.setattr(std, "http_request", found)
    return found


class Alone:
    """The duty of a node whose memory is merged with that of others."""

    def view(self) -> int:
        return 1

    def is_sole(self) -> bool:
        return True

    def leader(self) -> str:
        return ""

    def owns_job(self, owner: Any, stored_by: str, is_paused: Any) -> bool:
        return True

    def is_convergent(self, owner: Any) -> bool:
        return True


class Shop:
    """An app with running jobs, on a clock that advances when all tasks wait."""

    def __init__(self, app: App, job_owner: JobOwnership | None) -> None:
        self.app = app
        self.said: list[str] = []
        self.began = trio.current_time()
        self.dispatcher = JobDispatcher(app, self.said.append, grace=5, job_owner=job_owner)
        self.ended = trio.Event()

    async def carry_out(self) -> None:
        await self.dispatcher.run()
        self.ended.set()

    async def call(self, name: str, *args: Any) -> Any:
        return await self.app.invoke("Shop", name, args)

    async def until(self, seconds: float) -> None:
        """Returns at that time since the start."""
        await trio.sleep_until(self.began + seconds)

    def waiting(self) -> list[dict[str, Any]]:
        """Return the jobs in the outbox."""
        (outbox,) = self.app.outboxes.values()
        outbox.ready()
        return [entry.value for _, entry in outbox.scan()]


def run(
    body: Callable[[Shop], Awaitable[None]],
    app: App | None = None,
    job_owner: JobOwnership | None = None,
) -> Shop:
    """Runs the body beside the dispatcher."""

    async def main() -> Shop:
        with app or App(program(), StandaloneEngine(None, clock=WallClock())) as opened:
            shop = Shop(opened, job_owner)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(shop.carry_out)
                await body(shop)
                nursery.cancel_scope.cancel()
            return shop

    return trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


def test_a_job_runs_after_the_commit_and_delivers_its_result(provider: Provider) -> None:
    async def body(shop: Shop) -> None:
        await shop.call("pay", "a")
        assert await shop.call("state_of", "a") == "paying"
        await shop.until(1.5)
        assert await shop.call("state_of", "a") == "paid"
        assert not shop.waiting()

    run(body)
    assert [asked["id"] for asked in provider.asked] == ["a"]


def test_a_job_does_not_start_before_it_is_durable(
    provider: Provider, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def body(shop: Shop) -> None:
        written = trio.Event()

        async def wait(ticket: int) -> None:
            await written.wait()

        with monkeypatch.context() as patch:
            with shop.app.transaction():
                drive(shop.app.Shop.pay("a"))
            commit = shop.app.engine.commit
            patch.setattr(shop.app.engine, "wait_durable", wait)
            patch.setattr(shop.app.engine, "commit", lambda transaction: commit(transaction) + 1)
            await shop.until(5)
            assert not provider.asked
        written.set()
        await shop.until(7)
        assert provider.asked

    run(body)


def test_a_busy_server_is_retried(provider: Provider) -> None:
    """The full response of `http_request` signals this by its status."""
    answer = {"headers": {}, "url": "http://pay.example/", "body": "later"}
    provider.answers = [
        {"status": 503, **answer},
        {"status": 429, **answer},
        {"status": 200, **answer},
    ]

    async def body(shop: Shop) -> None:
        await shop.call("pay", "a")
        await shop.until(1.5)
        assert shop.waiting()[0]["error"] == "http://pay.example/: status code 503"
        await shop.until(20)
        assert await shop.call("state_of", "a") == "paid"

    run(body)
    assert len(provider.asked) == 3


def test_a_rejected_transaction_enqueues_nothing(provider: Provider) -> None:
    async def body(shop: Shop) -> None:
        with pytest.raises(SomaError, match="Refused"):
            await shop.call("pay", "bad")
        await shop.until(60)
        assert not shop.waiting()

    run(body)
    assert not provider.asked


def test_a_failed_attempt_is_retried_with_the_same_key(provider: Provider) -> None:
    provider.answers = [{"error": "busy"}]

    async def body(shop: Shop) -> None:
        await shop.call("pay", "a")
        await shop.until(1.5)
        (call,) = shop.waiting()
        assert (call["tried"], call["error"]) == (1, "busy")
        await shop.until(5)
        assert await shop.call("state_of", "a") == "paid"

    run(body)
    first, second = provider.asked
    assert first == second
    assert len(first["key"]) == 32


def test_the_program_is_notified_after_the_last_attempt(provider: Provider) -> None:
    provider.answers = [{"error": "busy"}, {"error": "busy"}, {"error": "broke", "status": 402}]

    async def body(shop: Shop) -> None:
        await shop.call("pay", "a")
        await shop.until(20)
        assert await shop.call("state_of", "a") == "unpaid"
        with shop.app.transaction():
            assert drive(shop.app.Shop.paid.get("a")) == {
                "error": "broke",
                "status": 402,
                "tries": 3,
                "outcome_unknown": False,
            }
        assert not shop.waiting()

    run(body)
    assert len(provider.asked) == 3


def test_a_timeout_fails_the_attempt(provider: Provider) -> None:
    provider.seconds = 1000

    async def body(shop: Shop) -> None:
        await shop.call("pay", "a")
        await shop.until(11)
        assert shop.waiting()[0]["error"] == "no answer within 10 s"
        await shop.until(60)
        assert await shop.call("state_of", "a") == "unpaid"

    run(body)


def test_a_result_is_kept_until_the_program_handles_it(provider: Provider) -> None:
    """The provider is not asked again, for it has done its part."""

    async def body(shop: Shop) -> None:
        await shop.call("pay", "odd")
        await shop.until(1.5)
        (call,) = shop.waiting()
        assert (call["stage"], call["told"]) == ("answer", {"receipt": "odd"})
        await shop.call("note", "go on")
        await shop.until(10)
        assert await shop.call("state_of", "odd") == "paid"

    run(body)
    assert len(provider.asked) == 1


def test_an_unhandled_outcome_goes_to_the_dead_letter_queue(provider: Provider) -> None:
    async def body(shop: Shop) -> None:
        await shop.call("pay", "odd")
        await shop.until(100)
        (call,) = shop.waiting()
        assert (call["stage"], call["stopped"]) == ("answer", True)

    shop = run(body)
    assert shop.said == [
        "[later] Shop.charge_done has failed permanently: require failed: Odd: constraint violated"
    ]


def test_a_permanent_failure_is_not_retried(provider: Provider) -> None:
    provider.answers = [{"error": "stolen card", "retry": False}]

    async def body(shop: Shop) -> None:
        await shop.call("pay", "a")
        await shop.until(1.5)
        assert await shop.call("state_of", "a") == "unpaid"

    run(body)
    assert len(provider.asked) == 1


def test_running_jobs_may_finish_at_shutdown(provider: Provider) -> None:
    """Nobody begins anything new then."""

    async def body(shop: Shop) -> None:
        await shop.call("pay", "a")
        await shop.until(0.5)
        shop.dispatcher.stop()
        await shop.call("pay", "b")
        await shop.until(3)
        assert await shop.call("state_of", "a") == "paid"
        assert await shop.call("state_of", "b") == "paying"

    run(body)
    assert [asked["id"] for asked in provider.asked] == ["a"]


def test_a_hung_job_does_not_block_shutdown(provider: Provider) -> None:
    provider.seconds = 1000

    async def body(shop: Shop) -> None:
        await shop.call("pay", "a")
        await shop.until(1)
        shop.dispatcher.stop()
        await shop.ended.wait()
        assert trio.current_time() - shop.began == 1 + 5
        assert shop.waiting()[0]["stage"] == "call"

    run(body)


@pytest.mark.parametrize("job_owner", [None, Alone()])
def test_an_operator_retries_a_job(provider: Provider, job_owner: JobOwnership | None) -> None:
    """In merged memory nothing is written of the tries before the last one."""
    provider.answers = [{"error": "busy"}] * 4

    async def body(shop: Shop) -> None:
        await shop.call("send_only", "a")
        await shop.until(1.5)
        assert shop.waiting()[0]["tried"] == (0 if job_owner else 1)
        await shop.until(30)
        (call,) = (await list_jobs(shop.app))["calls"]
        assert (call["state"], call["tried"], call["error"]) == ("stopped", 3, "busy")
        assert await retry_jobs(shop.app, call["key"]) == 1
        await shop.until(60)
        assert not shop.waiting()

    run(body, job_owner=job_owner)
    assert len({asked["key"] for asked in provider.asked}) == 1
    assert len(provider.asked) == 5


def test_secret_arguments_are_redacted() -> None:
    async def body(shop: Shop) -> None:
        await shop.call("hide", "s3cr3t")
        found = await list_jobs(shop.app)
        assert (found["stopped"], found["waiting"]) == (0, 1)
        assert found["calls"][0]["call"] == "Shop.keep(••••••, 1)"

    run(body)


def test_jobs_run_concurrently_without_blocking_the_cell(provider: Provider) -> None:
    async def body(shop: Shop) -> None:
        for number in range(100):
            await shop.call("pay", str(number))
        await shop.until(0.5)
        before = trio.current_time()
        assert await shop.call("ping") == "pong"
        assert trio.current_time() == before
        await shop.until(1.5)
        assert not shop.waiting()

    run(body)
    assert provider.most == 100


def test_a_transition_effect_enqueues_a_job(provider: Provider) -> None:
    async def body(shop: Shop) -> None:
        await shop.call("pay", "a")
        await shop.until(2)
        await shop.call("send", "a")
        await shop.until(4)
        assert not shop.waiting()

    run(body)
    assert provider.asked[1] == {"id": "a"}


@pytest.mark.slow
def test_a_delayed_job_runs_when_due() -> None:
    async def body(shop: Shop) -> None:
        await shop.call("remind", "a", 1_700_000_000 + 3600)
        await shop.until(3599)
        assert await shop.call("lines") == []
        await shop.until(3601)
        assert await shop.call("lines") == ["at"]
        await shop.until(3 * 86400 - 1)
        assert len(shop.waiting()) == 1
        await shop.until(3 * 86400 + 1)
        assert await shop.call("lines") == ["at", "a reminded"]
        assert not shop.waiting()

    run(body)


@pytest.mark.slow
def test_a_far_future_due_time_is_harmless(monkeypatch) -> None:
    """No Float is that large, and such a call is there again at each start."""
    monkeypatch.setattr(limits, "JOB_DUE_YEARS", 10**400)  # version 0.1 had no limit

    async def body(shop: Shop) -> None:
        await shop.call("remind", "a", 10**400)
        await shop.until(4 * 86_400)
        assert await shop.call("lines") == ["a reminded"]
        assert [call["args"] for call in shop.waiting()] == [["at"]]

    run(body)


def test_a_clock_set_back_does_not_extend_the_backoff(provider: Provider) -> None:
    provider.answers = [{"error": "busy"}]
    clock = WallClock()
    late = 3_600_000

    async def body(shop: Shop) -> None:
        nonlocal late
        await shop.call("pay", "a")
        await shop.until(1.5)
        late = 0
        await shop.until(90)
        assert await shop.call("state_of", "a") == "paid"

    run(body, App(program(), StandaloneEngine(None, clock=lambda: clock() + late)))


def test_backoff_holds_under_load(provider: Provider) -> None:
    """An operator retries many jobs, which wait for the pause to end."""
    provider.answers = [{"error": "busy"}] * 30

    async def body(shop: Shop) -> None:
        cell = shop.app.cells["Shop"]
        for number in range(30):
            await shop.call("bill", str(number))
        await shop.until(5)
        await shop.app.operator_actions.pause(cell, QUEUE, "Shop.sneaky", "ann", on=False)
        told: list[str] = []
        shop.app.operator_actions.on_change.append(lambda: told.append("look at all calls"))
        assert await retry_jobs(shop.app, "") == 30
        assert not told, "no pause has begun or ended"
        await shop.until(10)
        assert [call["tried"] for call in shop.waiting()] == [0] * 30
        await shop.app.operator_actions.pause(cell, QUEUE, "Shop.sneaky", "ann", on=True)
        await shop.until(15)
        assert [call["tried"] for call in shop.waiting()] == [1] * 30

    run(body)


def test_a_failed_job_handler_rolls_back_and_keeps_its_job() -> None:
    async def body(shop: Shop) -> None:
        await shop.call("once", 1)
        await shop.until(60)
        assert await shop.call("lines") == []
        (call,) = shop.waiting()
        assert (call["tried"], call["stopped"]) == (5, True)

    run(body)


def test_external_handlers_cannot_write_by_any_path() -> None:
    async def body(shop: Shop) -> None:
        await shop.call("bill", "a")
        await shop.until(1)
        (call,) = shop.waiting()
        assert "an [outside] handler writes nothing" in call["error"]
        assert await shop.call("lines") == []

    run(body)


def test_jobs_survive_a_restart(start: Start, provider: Provider) -> None:
    app = start(program())
    app.call("Shop", "pay", ["a"])
    app.close()

    async def body(shop: Shop) -> None:
        while shop.waiting():  # noqa: ASYNC110 - the disk takes real time
            await trio.sleep(0.01)
        assert await shop.call("state_of", "a") == "paid"

    run(body, start(program()))


def test_job_arguments_are_encrypted_if_a_slot_is(tmp_path: Path) -> None:
    source = """
    cell Cards {
        memory { cards: Map<String, String> [persistent SECRET] }
        on pay(id: String) { cards.set(id, "4111-1111") later charge(cards.get(id)) }
        on charge(card: String) [outside] { card }
    }
    """
    for number, secret in enumerate((", encrypted", "")):
        loaded = load_text(source.replace(" SECRET", secret), "cards.cell")
        assert loaded.program is not None
        spec = compile_program(loaded.program)
        with App(spec, StandaloneEngine(tmp_path / str(number))) as app:
            app.call("Cards", "pay", ["a"])
        kept = b"".join(path.read_bytes() for path in (tmp_path / str(number)).iterdir())
        assert (b"4111-1111" in kept) == (not secret)


def test_concurrency_limits_apply_per_handler_or_per_key(provider: Provider) -> None:
    async def body(shop: Shop) -> None:
        for number, who in enumerate(["ann", "ann", "bob"]):
            await shop.call("limited", str(number), who)
        await shop.until(0.5)
        asked = sorted(found["id"] for found in provider.asked)
        assert asked == ["0", "0", "1", "2"]  # ask(0), ask(2), and two mails
        await shop.until(1.5)
        assert len(provider.asked) == 5
        await shop.until(10.5)
        assert len(provider.asked) == 6
        await shop.until(12)
        assert not shop.waiting()

    run(body)


def test_a_cancelled_job_never_starts(provider: Provider) -> None:
    async def body(shop: Shop) -> None:
        await shop.call("remind_later", "a")
        await shop.call("remind_later", "b")
        await shop.call("forget", "a")
        await shop.call("both", "c")
        await shop.until(7200)
        assert await shop.call("lines") == ["x", "b"]
        assert not shop.waiting()

    run(body)


@pytest.mark.parametrize("answers", [[], [{"error": "busy"}]])
def test_a_running_attempt_delivers_its_result_despite_cancellation(
    provider: Provider, answers: list[Any]
) -> None:
    """The request is not repeated; its result is delivered."""
    provider.answers = answers.copy()

    async def body(shop: Shop) -> None:
        await shop.call("inquire", "a")
        await shop.until(0.5)
        await shop.call("forget", "a")
        await shop.until(20)
        assert await shop.call("lines") == ["a: busy" for _ in answers]
        assert not shop.waiting()

    run(body)
    assert len(provider.asked) == 1


def test_a_job_cancelled_between_attempts_has_failed(provider: Provider) -> None:
    provider.answers = [{"error": "busy"}]

    async def body(shop: Shop) -> None:
        await shop.call("inquire", "a")
        await shop.until(1.2)
        await shop.call("forget", "a")
        await shop.until(20)
        assert await shop.call("lines") == ["a: busy"]
        assert not shop.waiting()

    run(body)
    assert len(provider.asked) == 1
