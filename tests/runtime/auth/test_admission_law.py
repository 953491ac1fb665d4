"""Every driver admits a request as the plainest one does, and that one as the manual says."""

import json
from functools import cache
from itertools import zip_longest

import pytest
import trio
from msgspec.structs import replace

from somart.core.http.access.admission import Admission
from somart.core.http.access.evidence import Confirmation
from somart.core.http.access.exchange import Driver
from somart.core.http.access.session_confirmation import SessionConfirmation
from somart.core.http.messages.message import Request, RequestRejected
from somart.core.http.servers.websocket import SocketAccess
from tests.runtime.auth.admission_drivers import DrivenSite
from tests.runtime.auth.admission_model import Change, Model, generate
from tests.support.programs import compile_text

pytestmark = pytest.mark.slow

SEEDS = range(6)
DRIVERS = ("by_connection", "by_upload", "by_asgi", "by_forwarding")


@cache
def trial(seed):
    program, script = generate(seed)
    return program, script, compile_text(program.source())


def play(seed, driver):
    """Return the node after a script, and the status and the body of each response."""
    _, script, spec = trial(seed)
    node, responses = DrivenSite(spec), []

    async def main():
        async with node.running():
            for step in script:
                if isinstance(step, Change):
                    await node.change(*step)
                else:
                    responses.append(await getattr(node, driver)(node.request(step)))

    trio.run(main)
    return node, responses


def differences(seed):
    """Yield each way in which a driver departs from the model or from the task driver."""
    program, script, _ = trial(seed)
    model, statuses = Model(program), []
    for step in script:
        if isinstance(step, Change):
            model.change(*step)
        else:
            statuses.append(model.status(step))
    plain, expected = play(seed, "by_task")
    yield from unequal("model", [status for status, _ in expected], statuses)
    yield from unequal("model", plain.rows(), model.rows)
    for driver in DRIVERS:
        node, responses = play(seed, driver)
        yield from unequal(driver, responses, expected)
        yield from unequal(driver, node.rows(), plain.rows())
        yield from unequal(driver, node.log(), plain.log())


def unequal(name, actual, expected):
    return [(name, *pair) for pair in zip_longest(actual, expected) if pair[0] != pair[1]][:1]


@pytest.mark.parametrize("seed", SEEDS)
def test_every_driver_gives_the_same_status_body_rows_and_log(seed):
    assert list(differences(seed)) == []


@pytest.mark.parametrize("driver", ["by_connection", "by_forwarding"])
def test_the_scripts_reach_each_driver_and_each_outcome(driver):
    played = [play(seed, driver) for seed in SEEDS]
    statuses = {status for _, responses in played for status, _ in responses}
    assert statuses == {200, 401, 403, 404, 409, 422, 429}
    assert sum(node.special_runs for node, _ in played) >= 20
    assert any("user=ann" in "".join(node.log()) for node, _ in played)


PUBLIC_ORDERS = """cell Desk {
    memory { owners: Map<Int, String> }
    policy "own" for owner in owners { owner == caller.user }
    on login(name: String) [POST "/login/{name}", public] { sign_in(name) }
    on order() [POST "/order", public, bypass_policies] { later build() [unique "report", caller] }
    on build() { "built" }
    on status() [GET "/status", public] { { has_job: job_status("report") != () } }
}"""


@pytest.mark.parametrize("driver", ["by_task", *DRIVERS])
def test_a_public_handler_enqueues_a_job_for_the_user_who_is_logged_in(driver):
    node = DrivenSite(compile_text(PUBLIC_ORDERS))

    async def has_job(user):
        _, body = await node.by_task(Request("GET", "/status", node.headers(user)))
        return json.loads(body)["has_job"]

    async def main():
        async with node.running():
            for user in ("ann", "bob"):
                await node.change("login", user)
                assert not await has_job(user)
                order = Request("POST", "/order", node.headers(user), b"{}")
                assert (await getattr(node, driver)(order))[0] == 200
                assert await has_job(user)

    trio.run(main)


async def socket_status(node, call):
    """Send one message on a new WebSocket, and return the status that its outcome stands for."""
    headers = {**node.request(call).headers, b"upgrade": b"websocket"}
    access = SocketAccess(node.site, Request("GET", "/", headers, sender=call.address))
    try:
        if call.is_cross_site:
            await access.admit()
        response = json.loads(await access.handle_message(str(call.n)))
    except RequestRejected as rejection:
        return rejection.status
    if not isinstance(response, dict):
        return 200
    return 429 if "retry_after" in response else 409 if "unlucky" in response["error"] else 422


@pytest.mark.parametrize("seed", SEEDS)
def test_a_websocket_message_is_admitted_like_a_request(seed):
    program, script, spec = trial(seed)
    node, model = DrivenSite(spec), Model(program)

    async def main():
        for step in script:
            if isinstance(step, Change):
                await node.change(*step)
                model.change(*step)
            else:
                expected = model.status(step._replace(key=""), program.socket)
                assert await socket_status(node, step) == expected, step

    trio.run(main)
    assert node.rows() == model.rows


def skipped(step, driver=None):
    """Return a mistake: a step does nothing, for every driver or for one."""
    original = getattr(Admission, step)

    def mistaken(self, exchange):
        return None if driver in (None, exchange.driver) else original(self, exchange)

    return Admission, step, mistaken


def parses_first(self, exchange, check_access=Admission.check_access):
    exchange.route.bind(exchange.request)
    check_access(self, exchange)


async def trusts_assumption(_self, exchange):
    exchange.evidence = replace(exchange.evidence, confirmation=Confirmation.VALID)
    return True


def counts_twice(self, exchange, limit_by_address=Admission.limit_by_address):
    origin, exchange.origin = exchange.origin, None
    wait = limit_by_address(self, exchange)
    exchange.origin = origin
    return wait


MISTAKES = {
    "an inline call ignores its origin": skipped("check_origin", Driver.INLINE),
    "a forwarded call is counted again": (Admission, "limit_by_address", counts_twice),
    "an assumed session is never read": (SessionConfirmation, "_is_as_assumed", trusts_assumption),
    "limits do not learn the user": skipped("limit_by_user"),
    "arguments precede the access rule": (Admission, "check_access", parses_first),
    "limits do not learn the arguments": skipped("limit_by_arguments"),
    "an upload ignores its key": skipped("apply_key", Driver.UPLOAD),
}


@pytest.mark.parametrize("mistake", MISTAKES)
def test_the_law_finds_a_mistake_in_a_single_step(monkeypatch, mistake):
    monkeypatch.setattr(*MISTAKES[mistake])
    assert any(any(differences(seed)) for seed in SEEDS)
