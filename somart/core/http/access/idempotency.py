"""Responses stored under the `Idempotency-Key` of their request, so that a retry is safe.

The record is written in the handler's transaction: either the handler has had no effect, or a retry
gets its response (draft-ietf-httpapi-idempotency-key-header). A failed handler leaves no record.

`#answers` is strong memory in programs that have any, so of two requests with one key only one
runs, on whichever nodes they arrive. Handlers that write no strong memory use the node's own
`#answers.near`, except on PostgreSQL, where any node may get the retry.

A key belongs to a user together with the claims that policies read. Its first record is stored
under the user's name alone. Namesakes get derived rows.
"""

import hmac
import json
import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from inspect import isawaitable
from typing import Any, NamedTuple

from ...backends.placement import ANSWERS, has_durable_data, strong_tables_of
from ...base.key_digest import key_digest
from ...errors import SomaError
from ...model.program_spec import HandlerInfo
from ...model.slot_properties import SlotRules, rules_of
from ...policies.claim_digests import are_alike
from ...storage.fetching import gather
from ...storage.interface import AnyStore, Store, TableHandle
from ...storage.rows import TableEntry
from ...txn.sessions import Session
from ...txn.transaction import CURRENT, SESSION, Transaction, fetched
from ...validation.forms import Form
from ...values import Value
from ...values.file_references import reference_of
from ...values.json_codec import to_json
from ..messages.browser_requests import may_have_key
from ..messages.message import JSON_TYPE, Caller, Request, RequestRejected, Response
from ..routes.response_builder import reply
from ..routes.streamed_body import StreamedResponse
from .old_data import BareKey
lazy from ...policies.registry import Policies
lazy from ...txn.program import ProgramSpec

HEADER = b"idempotency-key"
NEAR = f"{ANSWERS}.near"

RETENTION_MS = 24 * 3_600_000
"""How long a response is stored; clients give up long before."""

LONGEST_KEY = 255
MAX_RESPONSE_BYTES = 256 * 1024
"""In bytes: a response is part of a log entry, which every node stores."""

_KEY = re.compile(r"[\x21-\x7e](?:[\x20-\x7e]*[\x21-\x7e])?")
REUSED_KEY = "this Idempotency-Key was used for another request: choose a new one for each request"
_WITHHELD = "this request has been processed already, and you may no longer read its response"
_STREAMED = (
    "this request has been processed already, and its download was not stored:"
    " send a new Idempotency-Key to run it again"
)
_ROWS = "Soma-Protected-Rows"
"""A header that is only stored. Records have no room for another field that 0.9.0 would accept."""
_CLAIMS = "#claims"
"""Names the user's claims among those rows. No policy hides it, since it is no table."""
_STANDARD_CREDENTIALS = frozenset({b"authorization", b"x-api-key"})
_CREDENTIAL_NAME = re.compile(
    "auth|token|key|secret|passw|credential|sess|sid|jwt|login|user|tenant|account|client-id", re.I
)
"""Headers and cookies by which a handler that reads the request may authenticate its caller."""
_NOT_CREDENTIALS = frozenset({HEADER, b"user-agent", b"soma-token"})


class RequestIdentity(NamedTuple):
    """Where the response to a request is stored, and what a retry must have in common with it.

    `row` and `fingerprint` are HMACs under the Idempotency-Key, which is not stored, so that
    nobody can test guesses of a password against the data or a backup.
    """

    row: str
    fingerprint: str
    bare_key: BareKey = BareKey("", None, b"")
    caller: Caller | None = None
    old_fingerprints: tuple[str, ...] = ()
    """What a node with one of `[auth] old_secrets` has stored."""


def has_key(request: Request) -> bool:
    """Return whether a request has an `Idempotency-Key`, or may be a form with a `_key`."""
    return HEADER in request.headers or may_have_key(request)


def identify_request(
    request: Request,
    info: HandlerInfo,
    caller: Caller,
    cookies: Mapping[str, str],
    secrets: Sequence[bytes],
) -> RequestIdentity:
    """Scope the request's key to its caller and credentials. Raises RequestRejected.

    `cookies` are those besides the session cookie; `secrets` are `[auth] secret`, or an empty one,
    and then the old secrets.
    """
    key = request.headers.get(HEADER, b"").decode("latin-1").strip()
    if len(key) > LONGEST_KEY or _KEY.fullmatch(key) is None:
        raise RequestRejected(
            400, f"Idempotency-Key: 1 to {LONGEST_KEY} printable ASCII characters"
        )
    headers = sorted(
        (name, value)
        for name, value in request.headers.items()
        if name not in caller.proof and _is_credential(name, info.reads_headers)
    )
    # Only a handler that reads the request can tell anonymous callers apart by their cookies. One
    # that is not named like a credential still must not change: a 422 neither leaks nor repeats.
    visible = sorted(cookies.items()) if info.reads_headers and caller.user is None else []
    named = [cookie for cookie in visible if _CREDENTIAL_NAME.search(cookie[0])]
    scope = ascii((caller.user, info.access.signed if info.access else (), headers, named))
    body = request.body if request.upload is None else described_form(request.upload)
    content = b"\n".join(
        [request.method.encode(), request.target.encode("utf-8", "surrogatepass"), body]
    )
    row = hmac.digest(key.encode(), scope.encode(), "sha256").hex()
    keys = [hmac.digest(secret, key.encode(), "sha256") for secret in secrets]
    compared = ascii(visible).encode() + content
    fingerprint, *old = (hmac.digest(keyed, compared, "sha256").hex() for keyed in keys)
    bare_key = BareKey(key, caller.user, content)
    return RequestIdentity(f"\t{row}", fingerprint, bare_key, caller, tuple(old))


def _is_credential(header: bytes, handler_reads_headers: bool) -> bool:
    if not handler_reads_headers:
        return header in _STANDARD_CREDENTIALS
    return header not in _NOT_CREDENTIALS and bool(
        _CREDENTIAL_NAME.search(header.decode("latin-1"))
    )


class IdempotencyStore:
    """The stored responses of a program. Create it before the engine opens its data."""

    def __init__(
        self,
        spec: ProgramSpec,
        engine: AnyStore,
        shared: bool = False,
    ) -> None:
        """With `shared`, all responses are stored in `#answers`."""
        persistent = any(map(has_durable_data, spec.all_cells))
        slots = (*cell.soma_slots.values() for cell in spec.all_cells)
        encrypted = any(rules_of(slot.props).encrypted for slot in slots)  # a response may quote it
        rules = SlotRules(persistent=persistent, encrypted=encrypted, ttl=RETENTION_MS)
        self._engine: Store = engine
        self._strong_names = strong_tables_of(spec)
        self._near = self._engine.table(ANSWERS if shared else NEAR, rules)
        self._strong: TableHandle | None = None
        if ANSWERS in self._strong_names and not shared:
            self._strong = engine.table(ANSWERS, rules)

    @property
    def tables(self) -> list[TableHandle]:
        """The tables of the stored responses."""
        return [table for table in (self._near, self._strong) if table is not None]

    def idempotent(
        self,
        body: Callable[..., Any],
        identity: RequestIdentity,
        status: int = 200,
        policies: Policies | None = None,
    ) -> Callable[..., Any]:
        """Wrap a handler so that it returns the stored Response, or stores a new one.

        `status` is the handler's success status. With `policies`, a response is withheld once a row
        that its call has used is hidden.
        """

        caller = identity.caller
        claims = policies.claims.of(caller.claims) if policies and caller and caller.user else ""
        owner = [[_CLAIMS, claims]] if claims else []

        async def run(*args: Value) -> Value:
            transaction = CURRENT.get()
            own, record, bare = await fetched(self._records, transaction, identity, claims)
            if record is not None:
                if policies and any(await fetched(policies.hidden, protected_rows(record))):
                    record = [record[0], 403, JSON_TYPE, [], to_json({"error": _WITHHELD})]
                return replay(transaction, record, identity.fingerprint, *identity.old_fingerprints)
            if bare is not None:
                return replay(transaction, bare, identity.bare_key.fingerprint())
            if policies:
                policies.track_rows()
            value = body(*args)
            value = await value if isawaitable(value) else value
            if (response := reply(value, status)).stream is not None:
                if isinstance(response, StreamedResponse) and has_effects(transaction):
                    refusal = Response(410, to_json({"error": _STREAMED}).encode())
                    self.store(transaction, own, refusal, owner)
                return value
            used = await fetched(policies.tracked_rows) if policies else []
            self.store(transaction, own, response, [*owner, *used])
            return response

        return run

    def _records(
        self, transaction: Transaction, identity: RequestIdentity, claims: str
    ) -> tuple[RequestIdentity, Sequence[Any] | None, Sequence[Any] | None]:
        """Return the identity with the row for these `claims`, its record and the bare key's."""
        rows = [identity.row, identity.bare_key.row]
        if claims:
            rows.append(f"{identity.row}.{key_digest(claims)}")
        first, bare, *derived = gather([partial(self.find, transaction, row) for row in rows])
        is_taken = first is not None and not are_alike(_claims_of(first), claims)
        if derived and (is_taken or derived[0] is not None):  # it outlives the first record
            return identity._replace(row=rows[-1]), derived[0], bare
        return identity, first, bare

    def find(self, transaction: Transaction, row: str) -> Sequence[Any] | None:
        """Return the record in a row, unless it has expired. Raises NotFetched."""
        for table in self.tables:
            transaction.assume_absent(table, row)
            entry = transaction.get(table, row)
            if entry is not None and entry.expires > self._engine.clock():
                record: Sequence[Any] = entry.value
                return record
        return None

    def store(
        self,
        transaction: Transaction,
        identity: RequestIdentity,
        response: Response,
        rows: list[list[str]],
    ) -> None:
        """Write the record of a response that shows these protected `rows`."""
        if len(response.body) > MAX_RESPONSE_BYTES:
            raise SomaError(
                f"a response of {len(response.body)} bytes is too large for an Idempotency-Key: "
                f"at most {MAX_RESPONSE_BYTES}"
            )
        record = [
            identity.fingerprint,
            response.status,
            response.content_type,
            [[name, value] for name, value in response.headers]
            + ([[_ROWS, json.dumps(rows)]] if rows else []),
            _text_or_bytes(response.body),
            *_session_change(transaction),
        ]
        now = self._engine.clock()
        table = self._table_for(transaction)
        transaction.write(table, identity.row, TableEntry(record, now, now + RETENTION_MS))

    def _table_for(self, transaction: Transaction) -> TableHandle:
        """Return the table that commits together with the handler's other writes."""
        strong, wrote = self._strong, transaction.writes
        if strong is None or (wrote and not any(t.name in self._strong_names for t in wrote)):
            return self._near
        return strong


def purged_record(record: Sequence[Any]) -> list[Any]:
    """Return a record without its response, which still keeps a retry from running again."""
    error = "this request has been processed already, and its response was purged"
    claims = _claims_of(record)
    headers = [[_ROWS, json.dumps([[_CLAIMS, claims]])]] if claims else []
    return [record[0], 410, JSON_TYPE, headers, to_json({"error": error})]


def changes_session(record: Sequence[Any]) -> bool:
    """Return whether the request of a record has signed its caller in or out."""
    return bool(record[5:])


def has_effects(transaction: Transaction) -> bool:
    return bool(
        transaction.writes or transaction.events or transaction.final or transaction.session
    )


def protected_rows(record: Sequence[Any]) -> list[list[str]]:
    return [*json.loads(value) for name, value in record[3] if name == _ROWS]


def _claims_of(record: Sequence[Any]) -> str:
    return next((claims for table, claims in protected_rows(record) if table == _CLAIMS), "")


def _text_or_bytes(body: bytes) -> str | bytes:
    """Store text as a string, which is shorter."""
    try:
        return body.decode("utf-8")
    except UnicodeDecodeError:
        return body


def _session_change(transaction: Transaction) -> list[Any]:
    """Return the session that the response starts, or None for a logout; never the signed token.

    A replay sets a cookie for the same session, so it cannot undo a revocation.
    """
    if transaction.session is None or SESSION not in transaction.session.data:
        return []
    entry = transaction.session.data[SESSION]
    if entry is None:
        return [None]
    user, roles, *fields, claims = entry.value
    return [[user, list(roles), *fields, *filter(None, [claims])]]


def replay(transaction: Transaction, record: Sequence[Any], *fingerprints: str) -> Response:
    """Return the stored response and repeat its sign-in, or return `REUSED_KEY`."""
    stored, status, content_type, headers, body, *signed = record
    if not any(hmac.compare_digest(stored, fingerprint) for fingerprint in fingerprints):
        error = to_json(REUSED_KEY)
        return Response(422, f'{{"error": {error}, "definite": true}}'.encode(), error=REUSED_KEY)
    for session in signed:
        if session is None:
            transaction.sign(None)
        else:
            user, roles, *fields = session
            transaction.sign(TableEntry(Session(user, tuple(roles), *fields)))
    named = tuple((name, value) for name, value in headers if name != _ROWS)
    content = body if isinstance(body, bytes) else body.encode()
    return Response(status, content, content_type, (*named, ("Idempotent-Replayed", "true")))


def described_form(upload: Form) -> bytes:
    """Return what identifies a streamed form. A retry has the same files under other ids."""

    def without_id(value: Value) -> Value:
        reference = reference_of(value.get("content")) if type(value) is dict else None
        return value if reference is None else {**value, "content": reference.digest}

    return ascii({name: [*map(without_id, values)] for name, values in upload.items()}).encode()
