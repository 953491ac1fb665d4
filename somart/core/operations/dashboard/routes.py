"""The dashboard's routes under `/__soma/`: page, state, entities, event stream and actions.

Local clients and authenticated operators may view the dashboard. Actions always require an
operator, because a proxy on this machine makes every client appear local.

The pages are imported on first use, so that a node starts without them.
"""

import json
import re
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from time import monotonic
from typing import Any

import trio

from ...base import limits
from ...base.log_escaping import printable
from ...context.call_context import OPERATOR, OPERATOR_ROLE, READ_ONLY_OPERATOR, Identity
from ...errors import SomaError, as_soma_error
from ...executor.node_events import build_of
from ...executor.operator_actions import DROPPED, QUEUE, TIMER, manual_transition
from ...executor.workflow_jobs import workflow_named
from ...http.access.authenticator import Authenticator, Caller
from ...http.messages.body_parsing import decode_percent, parse_query
from ...http.messages.cors import CorsPolicy
from ...http.messages.message import Request, RequestRejected, Response
from ...http.routes.disclosure import Disclosure
from ...http.routes.response_builder import error_reply
from ...jobs.job_admin import (
    abort_run,
    drop,
    end_run,
    hand_over_run,
    hurry_run,
    jobs_of_handler,
    rerun_jobs,
    retry_run,
)
from ...jobs.job_commands import JOB_CHANGES, LIST
from ...jobs.job_outcomes import outcomes_of
from ...model.program_spec import AccessPolicy, HandlerInfo
from ...model.step_labels import with_labels
from ...model.workflow_spec import FAILED
from ...protocols.wire.messages import DATA_COMMANDS, PURGE_STEPS, Done
from ...validation.claims import stated_request
from ...values.json_codec import to_json
from ..access_log import ServerLog
from ..status.error_stats import encode_report, failing_work, report_of
from ..status.node_overview import deploy_status, machine_summaries, read_briefly, state_of
from .login import adopt_body, adopt_cookie, login_cookie
from .peer_reports import PeerReports
from .proof_panels import on_stored_data, proofs_line
from .signed_commands import SignedCommands, command_of
lazy from ...executor.app import App
lazy from ...http.access.exchange import Exchange
lazy from ...txn.cell import Cell
lazy from ..status.entity_view import describe_entity
lazy from ..status.slot_browser import browse
lazy from . import support_api
lazy from .page import dashboard_page, support_page

Json = dict[str, Any]

PAGE, STATE, EVENTS, ENTITY, ACT = "", "state", "events", "entity/", "act"
COMMAND, STATUS, SLOTS = "command", "status", "slots"
SUPPORT_PAGE, ROWS, LOGIN, JOBS = "data", "rows", "login", "jobs"

_OPERATORS_ONLY = HandlerInfo(
    "dashboard", (), "", changes=False, access=AccessPolicy(roles=(OPERATOR_ROLE,))
)
"""Only POST requests change anything, so a session may use GET."""
_READERS = HandlerInfo(
    "dashboard",
    (),
    "",
    changes=False,
    access=AccessPolicy(roles=(OPERATOR_ROLE, READ_ONLY_OPERATOR)),
)
_SAME_HOST = CorsPolicy(())
_JOB_ID = re.compile(r"[!-~]{1,100}")
_SECONDS = 1.0
"""Interval between state updates on an event stream."""
_WATCHERS = 32
"""Maximum number of concurrent event streams; each one costs some work every second."""
_NOT_DEAD = "No such job is in the dead-letter queue."
_NO_STORE = (("Cache-Control", "no-store"),)


class Dashboard:
    """The dashboard of one site.

    `cluster` returns the status shown at `/__soma/cluster`. `unready` returns the reason why the
    node is not ready, or None if it is.
    """

    def __init__(
        self,
        app: App,
        served: str,
        gate: Authenticator,
        disclosure: Disclosure,
        cluster: Callable[[], Mapping[str, Any]],
        unready: Callable[[], str | None],
        authenticate: Callable[[HandlerInfo, Exchange], Awaitable[None]],
        log: ServerLog,
        everywhere: bool = False,
    ) -> None:
        self._authenticate = authenticate
        self._log = log
        self._app = app
        self._served = served
        self._gate = gate
        self._takes_keys = gate.has_keys or gate.has_providers
        """Whether the login form can work. A provider's token may stand for a key."""
        self._disclosure = disclosure
        self._cluster = cluster
        self._unready = unready
        self._everywhere = everywhere
        self._proofs = proofs_line(app.spec)
        self.build = build_of(app.spec)
        self.neighbors = PeerReports()
        self.commands: SignedCommands | None = None
        """Set on a node that has no bus to receive operator commands."""
        self._watchers = 0
        self._latest = (0.0, "")
        self.stopping = False

    def prepare(self) -> None:
        """Sort the loaded entities by age now, so that the first view does not block requests."""
        machine_summaries(self._app, starting=True)

    async def respond(self, name: str, exchange: Exchange) -> Response:
        """Handle a request to the route `name`. Raises RequestRejected."""
        if name == SUPPORT_PAGE:
            return support_page(self._takes_keys)
        if name == LOGIN:
            return await self._log_in(exchange)
        is_own = name == PAGE or not _is_from_another_origin(exchange.request)
        has_login = is_own and adopt_cookie(exchange, self._app.spec.name)
        await self._identify(exchange)
        if name == ROWS:
            return await self._handle_support(exchange, has_login)
        if name == ACT:
            return await self._handle_action(exchange)
        if name == COMMAND:
            return await self._handle_command(exchange)
        if name == SLOTS:
            return await self._browse(exchange)
        if name == PAGE:
            return await self._page(exchange, has_login)
        self._authorize(name, exchange)
        if name == EVENTS:
            return await self._events(partial(self._may_watch, exchange))
        if name == STATE:
            await self._refresh_peers()
            return _json_response(await self.state())
        return _json_response(to_json(await self._details(name, exchange)))

    async def _page(self, exchange: Exchange, has_login: bool) -> Response:
        """Return the dashboard. A browser that may not see it gets the form for a key."""
        try:
            self._authorize(PAGE, exchange)
        except RequestRejected:
            if b"text/html" not in exchange.request.headers.get(b"accept", b""):
                raise
            return support_page(self._takes_keys, 403)
        viewer: Json = {"user": None, "may_write": False, "has_login": has_login}
        with suppress(RequestRejected):
            caller = self._gate.admit(_READERS, exchange, dashboard=True)
            viewer |= {"user": caller.user or OPERATOR, "may_write": OPERATOR_ROLE in caller.roles}
        await self._refresh_peers(hurried=True)
        state, spec = await self.state(), self._app.spec
        page = dashboard_page(spec, self._served, state, to_json(viewer), self._takes_keys)
        page.headers += self._disclosure.dashboard_cookie(exchange.request)
        return page

    async def _details(self, name: str, exchange: Exchange) -> Json:
        """Return an entity, a handler's jobs or the outcomes of jobs. Raises RequestRejected."""
        if name.startswith(ENTITY):
            wanted = decode_percent(name.removeprefix(ENTITY))
            self._audit("entity view", exchange, wanted)
            return {"found": await describe_entity(self._app, wanted)}
        query = dict(parse_query(exchange.request.query))
        if "outcomes" in query:
            ids = query["outcomes"].split(",")
            if len(ids) > limits.OUTCOMES_PER_REQUEST or not all(map(_JOB_ID.fullmatch, ids)):
                reason = f"outcomes takes up to {limits.OUTCOMES_PER_REQUEST} ids of jobs"
                raise RequestRejected(400, reason, closes=False)
            return {"outcomes": await outcomes_of(self._app, ids)}
        handler, skipped = query.get("handler", ""), query.get("skip", "0")
        if not re.fullmatch("[0-9]{1,9}", skipped):
            raise RequestRejected(400, "skip must be a number", closes=False)
        self._audit("job list", exchange, handler)
        return await jobs_of_handler(self._app, handler, int(skipped))

    async def state(self) -> str:
        """Return the node's state as JSON, cached for half a second."""
        now = monotonic()
        if now - self._latest[0] > _SECONDS / 2:
            others = self.neighbors.reports
            unready = "it is stopping" if self.stopping else self._unready()
            app, status = self._app, (self._cluster(), unready, others, self.build)
            found = await read_briefly(app, partial(state_of, app, *status))
            found = found or state_of(app, *status, stored=False)
            found["proofs"] = on_stored_data(self._proofs, found["rules"])
            if any(cell.soma_workflows for cell in app.cells.values()):
                found = with_labels(found)
            self._latest = now, to_json(found)
        return self._latest[1]

    def error_report(self) -> str:
        """Return this node's encoded report for another node's dashboard."""
        return encode_report(report_of(self._app, self.build, self._unready()))

    async def _refresh_peers(self, hurried: bool = False) -> None:
        if await self.neighbors.hear(self._cluster, hurried):
            self._latest = (0.0, "")

    # --- authorization ----------------------------------------------------------------------------

    async def _identify(self, exchange: Exchange) -> None:
        with suppress(SomaError):  # local clients need no session
            await self._authenticate(_OPERATORS_ONLY, exchange)

    async def _log_in(self, exchange: Exchange) -> Response:
        """Store the key in the body in a cookie, or clear that. Raises RequestRejected."""
        if _is_from_another_origin(exchange.request):
            raise RequestRejected(403, "cross-origin logins are forbidden", closes=False)
        if key := adopt_body(exchange):
            await self._identify(exchange)
            if not self._gate.admit(_READERS, exchange, dashboard=True).proof:
                raise RequestRejected(401, "the API key is unknown", closes=False)
        cookie = login_cookie(exchange.request, self._app.spec.name, key)
        return Response(200, b"{}", headers=(*_NO_STORE, *cookie))

    async def is_operator(self, exchange: Exchange) -> bool:
        """Return whether a request has the credentials of an operator, who may be read-only."""
        await self._identify(exchange)
        return self._admits(_READERS, exchange)

    async def _may_watch(self, exchange: Exchange) -> bool:
        try:
            await self._identify(exchange)
            self._authorize(EVENTS, exchange)
        except RequestRejected:
            return False
        return True

    def _audit(self, action: str, exchange: Exchange, subject: str) -> None:
        """Log who reads or changes stored data."""
        user = self._gate.identify(_OPERATORS_ONLY, exchange).user or "anonymous"
        by = f"{user} from {self._gate.address(exchange.request)}"
        self._log.line(f"audit: {action} by {printable(by)}: {printable(subject)}")

    def _authorize(self, name: str, exchange: Exchange) -> None:
        """Raise RequestRejected for unauthorized viewers and cross-origin data requests."""
        if name != PAGE and _SAME_HOST.is_cross_origin(exchange.request):
            raise RequestRejected(
                403, "cross-origin requests to the dashboard are forbidden", closes=False
            )
        near = self._disclosure.shows_dashboard(exchange.request)
        access = _OPERATORS_ONLY if name == COMMAND else _READERS
        if near or self._everywhere or self._admits(access, exchange):
            return
        raise RequestRejected(403, self._disclosure.dashboard_denial, closes=False)

    def _admits(self, access: HandlerInfo, exchange: Exchange) -> bool:
        try:
            self._gate.admit(access, exchange, dashboard=True)
        except RequestRejected as rejection:
            self._log.denial(exchange.request.path, rejection.detail)
            return False
        return True

    def _operator(self, access: HandlerInfo, exchange: Exchange) -> Caller:
        """Return the operator. Raises RequestRejected for anyone else, and for other origins."""
        if _is_from_another_origin(exchange.request):
            raise RequestRejected(403, "cross-origin operator actions are forbidden", closes=False)
        return self._gate.admit(access, exchange, dashboard=True)

    # --- event stream -----------------------------------------------------------------------------

    async def _events(self, may_watch: Callable[[], Awaitable[bool]]) -> Response:
        if self._watchers >= _WATCHERS:
            raise RequestRejected(503, "too many dashboard connections", closes=False)
        return Response(application=self._stream(await self.state(), may_watch))

    def _stream(self, first: str, may_watch: Callable[[], Awaitable[bool]]) -> Any:
        """Return an ASGI application that sends the state once a second.

        On an ASGI server's own event loop it sends one state, and the browser reconnects for the
        next.
        """
        own_loop = _current_loop()

        async def application(_scope: Any, _receive: Any, send: Any) -> None:
            kinds = {"content-type": "text/event-stream", "cache-control": "no-store"}
            more = {**kinds, "x-accel-buffering": "no"}
            headers = [(name.encode(), value.encode()) for name, value in more.items()]
            await send({"type": "http.response.start", "status": 200, "headers": headers})
            await send(_part(f"retry: 1000\ndata: {first}\n\n"))
            self._watchers += 1
            try:
                while _current_loop() is own_loop and not self.stopping and await may_watch():
                    due = trio.current_time() + _SECONDS
                    await self._refresh_peers()
                    await trio.sleep_until(due)
                    await send(_part(f"data: {await self.state()}\n\n"))
            finally:
                self._watchers -= 1
            await send(_part("", last=True))

        return application

    # --- operator actions -------------------------------------------------------------------------

    async def _handle_command(self, exchange: Exchange) -> Response:
        """Run a command of the `soma` program. One that changes anything must be signed."""
        if self.commands is None:
            raise RequestRejected(404, "this node takes commands on its bus", closes=False)
        wanted = command_of(exchange.request)
        if not await self.commands.is_signed(exchange.request):
            if wanted.name in (*JOB_CHANGES, *PURGE_STEPS, *DATA_COMMANDS):
                raise RequestRejected(403, "this command must be signed", closes=False)
            self._authorize(COMMAND, exchange)
        if wanted.name == STATUS:
            await self._refresh_peers()
            status = {**self._cluster(), "deploy": deploy_status(self._app)}
            reasons = {
                name: report.unready for name, report in self.neighbors.reports.items() if report
            }
            reasons[status["node"]] = self._unready()
            status["unready"] = {name: why for name, why in reasons.items() if why is not None}
            status["degraded"] = failing_work(self._app)
            return _json_response(to_json({"status": to_json(status)}))
        if wanted.name == LIST:
            self._audit("job list", exchange, "all jobs")
        result = await self.commands.run(wanted)
        self._latest = (0.0, "")
        if isinstance(result, Done):
            return _json_response(to_json({"done": result.text, "rejected": result.refused}))
        return _json_response(to_json({"status": result.json}))

    async def _browse(self, exchange: Exchange) -> Response:
        """Return a page of a slot. Raises RequestRejected unless the caller is an operator."""
        self._operator(_READERS, exchange)
        query = dict(parse_query(exchange.request.query))
        try:
            page = await browse(self._app, query)
        except SomaError as error:
            return error_reply(error)
        after = f" after {query['after']}" if "after" in query else ""
        self._audit("slot read", exchange, f"{page['slot']}{after}")
        return _json_response(to_json(page))

    async def _handle_support(self, exchange: Exchange, has_login: bool) -> Response:
        """Handle a request of the support page. Raises RequestRejected."""

        def audit(action: str, subject: str) -> None:
            self._audit(action, exchange, subject)

        caller = self._operator(_READERS, exchange)
        may_write = OPERATOR_ROLE in caller.roles
        operator = support_api.Operator(caller.user or OPERATOR, may_write, audit, has_login)
        try:
            status, content = await support_api.respond(self._app, operator, exchange.request.body)
        except SomaError as error:
            return error_reply(error, {"error": error.public_message})
        return _json_response(to_json(content), status)

    async def _handle_action(self, exchange: Exchange) -> Response:
        """Perform an operator action. Raises RequestRejected unless the caller is an operator."""
        caller = self._operator(_OPERATORS_ONLY, exchange)
        try:
            action = json.loads(exchange.request.body)
            wanted = {name: str(value) for name, value in action.items()}
            wanted |= {name: action[name] for name in ("roles", "claims") if name in action}
        except ValueError, AttributeError:
            raise RequestRejected(400, "the body must be a JSON object", closes=False) from None
        try:
            by = caller.user or OPERATOR
            if wanted["do"] in ("retry", "hurry"):
                content = await self._rerun_jobs(wanted, by)
            else:
                content = {"done": await self._apply_action(wanted, by)}
        except KeyError as error:
            raise RequestRejected(400, f"{error} is missing or unknown", closes=False) from None
        except SomaError as error:
            rule = error.broken_rule
            return error_reply(as_soma_error(error), {"violated": rule.title} if rule else None)
        self._latest = (0.0, "")
        return _json_response(to_json(content))

    async def _rerun_jobs(self, action: Json, by: str) -> Json:
        """Retry or hurry the job `key`, or the jobs of a `handler`. Raises KeyError."""
        are_dead = action["do"] == "retry"
        key, handler = ("", action["handler"]) if "handler" in action else (action["key"], "")
        ids = await rerun_jobs(self._app, are_dead, key, handler, by) if key or handler else []
        if not ids:
            done = _NOT_DEAD if are_dead else "No such job is waiting for a retry."
        elif key:
            done = "The job will be retried."
        else:
            done = f"{len(ids):,} {'job' if len(ids) == 1 else 'jobs'} will be retried."
        return {"done": done, "count": len(ids), "watched": ids[: limits.CALLS_SHOWN]}

    async def _apply_action(self, action: Json, by: str) -> str:
        """Apply an action and return a confirmation message.

        Raises KeyError for a missing field or an unknown target, and SomaError if it is rejected.
        """
        app, what = self._app, action["do"]
        if what == "drop":
            is_dropped = action["key"] and await drop(app, action["key"], by)
            return f"The job was {DROPPED}." if is_dropped else _NOT_DEAD
        cell = app.cells[action["cell"]]
        if what in ("retry run", "hurry run", "abort run", "end run", "hand over run"):
            return await self._review_run(cell, action, by)
        if what == "move":
            entity, to = action["entity"], action["to"]
            moved = await manual_transition(app, cell, action["lifecycle"], entity, to, by)
            warnings = "".join(f" Warning: {warning}." for warning in moved["warnings"])
            return f"{entity} went from {moved['from']} to {moved['to']}.{warnings}"
        if what not in ("pause", "resume"):
            raise KeyError(what)
        kind, name = action["kind"], action["what"]
        _check(app, cell, kind, name)
        await app.operator_actions.pause(cell, kind, name, by, on=what == "resume")
        return f"{name} of {cell.soma_path} {'is resumed' if what == 'resume' else 'is paused'}."

    async def _review_run(self, cell: Cell, action: Json, by: str) -> str:
        """Retry, abort, end or hand over one run of a workflow."""
        workflow, run = workflow_named(cell, action["workflow"]), action["run"]
        if workflow is None:
            raise KeyError(action["workflow"])
        if action["do"] == "abort run":
            await abort_run(self._app, cell, workflow, run, by)
            return f"{run} is being aborted. A call in progress ends first."
        if action["do"] == "hurry run":
            is_waiting = await hurry_run(self._app, workflow, run, by)
            return f"{run} is tried now." if is_waiting else f"{run} does not wait for a retry."
        if action["do"] == "end run":
            state, skips_rules = action.get("to", FAILED), action.get("skip_rules") == "True"
            await end_run(self._app, cell, workflow, run, state, by, skips_rules)
            return f"{run} has ended in {state}, without compensation."
        if action["do"] == "hand over run":
            stated = action["user"], action.get("roles"), action.get("claims")
            try:
                request = stated_request(self._app.spec, self._app.codecs, *stated, "hand_over")
            except SomaError as error:
                raise RequestRejected(400, error.message, closes=False) from None
            await hand_over_run(self._app, cell, workflow, run, Identity.of(request), by)
            return f"{run} now acts as {action['user']}."
        is_parked = await retry_run(self._app, workflow, run, by)
        return f"{run} will be retried." if is_parked else f"{run} is not parked."


def _check(app: App, cell: Cell, kind: str, name: str) -> None:
    """Raise KeyError unless the cell has the named timer or job queue."""
    timers = {info.title for info in cell.soma_timers}
    handlers = {f"{c.soma_path}.{one}" for c in app.cells.values() for one in c.soma_handlers}
    met = (
        cell.soma_path,
        name,
    ) in app.operator_actions.queues()  # an earlier build may have enqueued these jobs
    queue = cell in app.outboxes and (met or name in handlers)
    if not ((kind == TIMER and name in timers) or (kind == QUEUE and queue)):
        raise KeyError(name)


def _is_from_another_origin(request: Request) -> bool:
    """Return whether another page sent a request. One on another port has the cookies too."""
    headers = request.headers
    if (site := headers.get(b"sec-fetch-site")) is not None:
        return site not in (b"same-origin", b"none")
    origin, host = headers.get(b"origin"), headers.get(b"host", b"")
    if origin is None or origin.partition(b"://")[2] == host:
        return False
    # A proxy may have dropped the port. Another page cannot send JSON without a preflight.
    has_port = host.rpartition(b":")[2].isdigit()
    is_json = headers.get(b"content-type") == b"application/json"
    return has_port or not is_json or _SAME_HOST.is_cross_origin(request)


def _json_response(content: str, status: int = 200) -> Response:
    return Response(status, content.encode("utf-8", "replace"), headers=_NO_STORE)


def _part(text: str, last: bool = False) -> Json:
    body = text.encode("utf-8", "replace")
    return {"type": "http.response.body", "body": body, "more_body": not last}


def _current_loop() -> object:
    try:
        return trio.lowlevel.current_trio_token()
    except RuntimeError:
        return None
