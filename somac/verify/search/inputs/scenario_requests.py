"""Turns the `send_request` of a test into a handler call, with the server's own routing.

Credentials only name the caller and are not verified, since the search calls as any user anyway.
"""

import json
import re
from base64 import urlsafe_b64decode
from collections.abc import Callable, Sequence
from typing import Any
from urllib.parse import quote, unquote

from somart.cell_tests.scenario_client import Browser
from somart.core.errors import SomaError
from somart.core.executor.app import App
from somart.core.http.messages.message import Request, RequestRejected, Response
from somart.core.http.routes.response_builder import error_reply, reply
from somart.core.http.routes.result_encoding import encoding_result
from somart.core.http.routes.routing import HandlerRoute
from somart.core.http.routes.site_routing import make_route_table, make_router
from somart.core.txn.cell import Cell
from somart.core.validation.dispatcher import Dispatcher
from somart.core.validation.handler_signature import ValidationError
from somart.core.validation.request_type import request_value, with_request
from somart.core.values.each_steps import Steps

from ..model.actions import VIA

CallAs = Callable[[str | None, Cell, str, Sequence[object]], Any]
"""Calls a handler as a user, and returns its result."""
_SESSION = re.compile(r"\bmodel_session=([^;]+)")


def session_cookie(user: str) -> str:
    """Return the `Set-Cookie` header of a session, which a test may send back."""
    return f"model_session={quote(user, safe='')}; Path=/"


class ModelServer:
    """Responds to the requests of one test. `run` calls a function in a transaction."""

    def __init__(self, app: App, call_as: CallAs, run: Callable[..., Any]) -> None:
        dispatcher = Dispatcher(app.spec, codecs=app.codecs)
        routes = make_route_table(dispatcher.handlers, dispatcher.contracts)
        self._app = app
        self._call_as = call_as
        self._run = run
        self._router = make_router(dispatcher, routes)
        self._browser = Browser(app.spec)

    def send(self, user: str | None, method: object, path: object, options: object) -> object:
        """Return the response. `user` is the caller, unless a credential names another."""
        outgoing = self._browser.prepare(method, path, options)
        user = _subject(outgoing.headers.get("authorization", "")) or user
        if session := _SESSION.search(outgoing.headers.get("cookie", "")):
            user = unquote(session[1])
        try:
            response = self._respond(self._browser.as_received(outgoing), user)
        except RequestRejected as rejection:
            response = Response(rejection.status)
        except ValidationError:
            response = Response(422)
        except SomaError as error:
            response = error_reply(error)
        return self._browser.receive(outgoing, response)

    def _respond(self, request: Request, user: str | None) -> Response:
        """Route a request, and call its handler as `user`. Only sign-in is checked."""
        route = self._router.route(request)
        if not isinstance(route, HandlerRoute):
            return Response(404)
        args = route.bind(request)
        cell = self._app.cells[route.cell]
        info = cell.soma_handlers[route.handler]
        if info.access and (info.access.user or info.access.roles) and not user:
            return Response(401)
        if info.requests:
            args = with_request(info, args, request_value(VIA, {"user": user}))
        result = self._call_as(user, cell, info.name, args)
        if type(result) is Steps:  # The result after an `each` is not recorded.
            return Response(200)
        encoded = self._run(encoding_result(lambda: result, info, self._app.codecs))
        return reply(encoded, info.route.status if info.route else 200)


def _subject(authorization: str) -> str | None:
    """Return the user that a bearer JSON Web Token names, or None if the header has none."""
    try:
        return str(json.loads(urlsafe_b64decode(authorization.split(".")[1] + "=="))["sub"])
    except LookupError, TypeError, ValueError:
        return None
