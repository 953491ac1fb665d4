"""Makes a call take effect once, by its `Idempotency-Key` or by the `_key` of its form."""

from collections.abc import Sequence
from functools import partial

from ..messages.browser_requests import may_have_key
from ..messages.message import RequestRejected
from .form_submits import FormSubmit
from .idempotency import HEADER, IdempotencyStore, identify_request
lazy from ...executor.app import App
lazy from ...executor.transaction_loop import Body
lazy from .credential_check import CredentialCheck
lazy from .exchange import Exchange

_NOT_ONE = (
    "an Idempotency-Key covers one transaction, but this handler uses `each`, which runs several:"
    " omit the header, and after an error resume from the `stored` count in the response"
)


class RequestKeys:
    """The keys of one site. Without a `store`, they are ignored.

    `secrets` are `[auth] secret`, or an empty one, and then the old secrets.
    """

    def __init__(
        self,
        app: App,
        store: IdempotencyStore | None,
        credentials: CredentialCheck,
        secrets: Sequence[bytes],
    ) -> None:
        self._app = app
        self._store = store
        self._credentials = credentials
        self._gate = credentials.gate
        self._secrets = secrets

    async def apply(self, exchange: Exchange) -> None:
        """Set `exchange.once`. Raises RequestRejected or SomaError."""
        request, info = exchange.request, exchange.handler.info
        if self._store is None or request.method == "HEAD":
            return
        if (caller := exchange.caller) is None:  # a key has an owner, whatever the handler asks
            await self._credentials.fetch_session(exchange)
            caller = self._gate.identify(info, exchange)
        status, policies = exchange.handler.status, self._app.policies
        if HEADER in request.headers:
            if info.steps:
                raise RequestRejected(400, _NOT_ONE)
            cookies = self._gate.other_cookies(request)
            identity = identify_request(request, info, caller, cookies, self._secrets)
            once = self._store.idempotent
            exchange.once = partial(once, identity=identity, status=status, policies=policies)
        elif submit := self._form_submit(exchange, caller.user):
            if submit.has_key:
                exchange.once = partial(submit.once, status=status, policies=policies)
            else:
                submit.check_user()

    def after_sign_out(self, exchange: Exchange) -> Body | None:
        """Return a body that repeats a form's response, if that may have ended its own session."""
        token = self._gate.session_token(exchange)
        if token is None or self._gate.csrf_reason(exchange.handler.info, exchange.request):
            return None
        submit = self._form_submit(exchange, token.session.user)
        return submit.after_sign_out() if submit and submit.has_key else None

    def _form_submit(self, exchange: Exchange, user: str | None) -> FormSubmit | None:
        request = exchange.request
        if self._store is None or not may_have_key(request):
            return None
        return FormSubmit(self._store, request, exchange.handler.info, user, self._secrets)
