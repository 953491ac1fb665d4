"""Reports the password hashes and stored secrets that reach clients.

on team() [GET "/team"] { users.values }                        sends each `password_hash`
on key(req: Request) [GET "/key"] { users[req.user]?.api_key }  sends it to its owner
"""

import re
from collections.abc import Iterable, Iterator
from functools import cache, partial
from http import HTTPStatus
from typing import NamedTuple

from somart.core.base.secret_text import is_secret_name

from ...flow.builtin_terms import narrowed
from ...flow.origins import OriginFinder, Role
from ...flow.term_graph import term_graph
from ...flow.terms import QUOTING, Choice, Origin, Path, Step, Term
from ...flow.texts import CONTENT
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import BUILTINS, Effect, builtins_marked
from ...frontend.diagnostics import Diagnostic
from ...frontend.expansion.wire_notes import NOT_SECRET, note_of
from ...frontend.program import Program
from ...resolve.annotations.access_control import REVEALS, names_of
from ...resolve.annotations.routes import is_redraw_handler
from ...resolve.code.bodies import Body
from ...resolve.code.jobs import job_calls
from ...resolve.web.event_offers import may_stream
from ...resolve.web.served_handlers import is_served
from ..context import CheckContext, diagnose
lazy from ..access.row_owners import is_for_owner

HASH_PASSWORD = "hash_password"

_PASSWORD = re.compile(r"passw|passphrase|(?<![a-z])pwd?(?![a-z])", re.IGNORECASE)
_ABOUT_A_SECRET = re.compile(
    r"(?:^|_)(?:id|name|label|type|kind|prefix|hint|question|scopes?|status|url|endpoint"
    r"|at|expires|expiry|last_?(?:4|four))$"
)
"""Matches a field that only describes a secret, such as `token_type`."""
_TEXTS = ("String", "Bytes", "UUID", "Any")
_NUMBERS = ("Int", "Float", "Decimal", "Bool")
_OUTPUTS = Effect.NETWORK | Effect.CHANGES | Effect.PRINT
"""The effects of the builtins whose arguments go elsewhere than into their result."""
_CLEANERS = frozenset(
    {
        *builtins_marked("one-way"),
        *builtins_marked("pathless"),
        *builtins_marked("picks"),
        *(name for name, builtin in BUILTINS.items() if builtin.effects & _OUTPUTS),
        # These might quote a secret, but nearly never do.
        *(QUOTING, "Python code"),
    }
)


class _Secret(NamedTuple):
    """A stored field or, without a slot, a result of `hash_password`."""

    name: str
    slot: n.Slot | None
    origin: Origin


def check_sent_secrets(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each response, event and error that may contain a secret."""
    program, graph = context.program, term_graph(context.program)
    search = _Search(context)
    for body in search.holders():
        revealed = names_of(body.handler, REVEALS) if body.handler else ()
        if any(map(_PASSWORD.search, revealed)):
            revealed += (HASH_PASSWORD,)
        sent = [
            (what, node, search.in_term(graph.term(body, node)))
            for what, node in _messages(context, body)
        ]
        if body.handler and _responds(program, body.handler):
            secrets = _of_others(program, body, search.in_response(body))
            sent.append((f"the response of '{body.name}'", body.handler, secrets))
        for what, node, secrets in sent:
            if unmeant := [secret for secret in secrets if secret.name not in revealed]:
                yield _leak(what, node, unmeant)


def _responds(program: Program, handler: n.Handler) -> bool:
    if handler.page_role == n.BUTTON_POST:  # it only passes on the response of its route
        return False
    return is_served(program, handler) or is_redraw_handler(program, handler)


def _messages(context: CheckContext, body: Body) -> Iterator[tuple[str, n.Node]]:
    """Yield the payloads of the events and errors that a body sends to clients."""
    for use in context.effects.own(body, Effect.EMIT | Effect.PUBLISH | Effect.WRITE_STREAM):
        payload = use.args[1:]
        if isinstance(use.node, n.Emit):
            payload = use.node.args if may_stream(context.program, use.node.name) else ()
        yield from (("this event", part) for part in payload)
    for node in context.resolution.nodes(body):
        if isinstance(node, n.Refusal):
            yield "this error", node.value


class _Search:
    """Follows values back to `hash_password`, and to the reads of secret fields."""

    def __init__(self, context: CheckContext) -> None:
        self._context = context
        self._graph = term_graph(context.program)
        self._fields = cache(partial(_secret_fields, context.program))
        finder = partial(OriginFinder, follows_operations=True, cleaners=_CLEANERS)
        self._whole = finder(self._role)
        self._up_to_responses = finder(lambda x: Role.SOURCE if _is_success(x) else self._role(x))

    def holders(self) -> list[Body]:
        """Return the bodies that may have a secret. Searching from all others would take long."""
        bodies, effects = self._graph.bodies, self._context.effects
        makers = [
            use.body
            for use in effects.in_bodies(bodies)
            if use.name == HASH_PASSWORD or (use.slot and self._fields(use.slot[1]))
        ]
        reached = {id(body.root) for body in effects.graph.reachable(makers, self._receivers)}
        return [body for body in bodies if id(body.root) in reached]

    def _receivers(self, body: Body) -> Iterator[Body]:
        """Yield the bodies to which one passes a secret: by its result, an argument or a slot."""
        effects, jobs = self._context.effects, job_calls(self._context.program)

        def has_secret(nodes: Iterable[n.Node]) -> bool:
            return any(self.in_term(self._graph.term(body, node)) for node in nodes)

        if any(map(self._secrets, self._in_result(self._whole, body))):
            yield from (edge.caller for edge in effects.graph.callers(body))
            own = (job for job in jobs if job.callee and job.callee.root is body.root)
            yield from (job.done for job in own if job.done)
        yield from (edge.callee for edge in effects.graph.steps(body) if has_secret(edge.args))
        for job in jobs:
            if job.caller.root is body.root and has_secret(job.node.args):
                yield from filter(None, (job.callee, job.done, job.failed))
        for write in effects.own(body, Effect.WRITE_SLOT):
            if write.slot and not self._fields(write.slot[1]) and has_secret(write.args):
                yield from (use.body for use in effects.on_slot(write.slot[1]))

    def _in_result(self, finder: OriginFinder, body: Body) -> list[Origin]:
        """Ignore the arguments: what another handler passes to a body, that one gets back."""
        texts = finder.texts(self._graph.function(body).result, CONTENT, is_closed=False)
        return [piece for (piece,) in texts if isinstance(piece, Origin)]

    def in_term(self, term: Term) -> list[_Secret]:
        return [*self._secrets(origin) for origin in self._whole.origins(term, CONTENT)]

    def in_response(self, route: Body) -> list[_Secret]:
        declared = route.handler.returns if route.handler else None
        secrets = []
        for origin in self._in_result(self._up_to_responses if declared else self._whole, route):
            secrets += self._secrets(origin)
            if declared and isinstance(call := origin.mark.node, n.Call) and _is_success(origin):
                content, *headers = (self._graph.term(origin.mark.body, x) for x in call.args[1:])
                kept = narrowed(self._context.program, content, declared)
                secrets += self.in_term(Choice([kept, *headers]))
        return secrets

    def _secrets(self, origin: Origin) -> list[_Secret]:
        slot = origin.mark.slot
        if slot is None:
            is_hash = origin.mark.builtin == HASH_PASSWORD
            return [_Secret(HASH_PASSWORD, None, origin)] if is_hash else []
        fields = self._fields(slot)
        return [_Secret(name, slot, origin) for path, name in fields if origin.overlaps(path)]

    def _role(self, origin: Origin) -> Role:
        mark = origin.mark
        if self._secrets(origin):
            # A whole row may also have a secret under a harmless name.
            return Role.SOURCE | Role.PASSAGE if mark.slot else Role.SOURCE
        kind = "" if mark.slot else self._context.types.of(mark.node).kind
        is_excerpt = mark.builtin == "slice" and kind != "List"  # such as a key's last characters
        return Role.CLEAN if is_excerpt or kind in _NUMBERS else Role.PASSAGE


def _is_success(origin: Origin) -> bool:
    """Return whether this is a `response` to whose body a route's result type applies."""
    call = origin.mark.node
    if origin.mark.builtin != "response" or not isinstance(call, n.Call) or len(call.args) < 2:
        return False
    return not isinstance(status := call.args[0], n.Int) or status.value < HTTPStatus.BAD_REQUEST


def _secret_fields(program: Program, slot: n.Slot) -> list[tuple[Path, str]]:
    """Return the path and the name of each field of a slot's rows that has a secret's name."""

    def within(
        declared: n.TypeRef, name: str, path: Path, outer: tuple[str, ...]
    ) -> Iterator[tuple[Path, str]]:
        record = program.records.get(declared.name)
        if declared.args:
            yield from within(declared.args[-1], name, (*path, Step.ANY), outer)
        elif record and declared.name not in outer:
            for field in (x for x in record.fields if note_of(x.type, NOT_SECRET) is None):
                inner = (*path, field.name)
                yield from within(field.type, field.name, inner, (*outer, declared.name))
        elif declared.name in program.sums and declared.name not in outer:
            for variant in program.sums[declared.name].values():
                for label, kind in variant.fields:
                    yield from within(kind, label, (*path, label), (*outer, declared.name))
        elif declared.name in _TEXTS and is_secret_name(name) and not _ABOUT_A_SECRET.search(name):
            yield path, name

    return [] if program.is_generated(slot.name) else list(within(slot.type, "", (), ()))


def _of_others(program: Program, route: Body, secrets: list[_Secret]) -> list[_Secret]:
    """Omit the tokens that a route sends only to their owner. Nobody needs a password's hash."""
    return [
        secret
        for secret in secrets
        if secret.slot is None
        or _PASSWORD.search(secret.name)
        or not is_for_owner(program, route, secret.slot, secret.origin.mark.node, secret.name)
    ]


def _leak(what: str, node: n.Node, secrets: list[_Secret]) -> Diagnostic:
    slots = {secret.name: secret.slot for secret in secrets}
    if any(slot and _PASSWORD.search(name) for name, slot in slots.items()):
        slots.pop(HASH_PASSWORD, None)
    shown = [f"`{name}` of '{x.name}'" if x else "a password hash" for name, x in slots.items()]
    fix = (
        "send a record of only the other fields, or declare a result type without the secret; if"
        f" clients are meant to receive it, add `{REVEALS}({', '.join(slots)})` to the handler"
    )
    if not any(map(_PASSWORD.search, slots)):
        fix += f"; if it is no secret, mark the field `[{NOT_SECRET}]`"
    return diagnose("E651", f"{what} may contain {' and '.join(shown)}", node, fix)
