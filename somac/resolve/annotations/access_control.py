"""Access annotations on handlers: `[user]`, `[role(admin)]` and `[signed(github)]`."""

from __future__ import annotations

import re
from itertools import zip_longest

from somart.core.base.lazy_dataclass import Frozen

from ...frontend import nodes as n
from ...frontend.catalogue.annotations import Target, annotations_of
from ...frontend.declarations.identity_handlers import (
    AUTHENTICATE,
    identity_handlers,
    identity_kind,
)
from ...frontend.program import Program, handlers_of

USER, ROLE, SIGNED = "user", "role", "signed"
NAMED = (ROLE, SIGNED)
"""The annotations that take names as arguments."""
PUBLIC = "public"
"""The annotation that makes a handler explicitly open to everyone."""
KINDS = (USER, *NAMED, PUBLIC)
REVEALS = "reveals"
"""The annotation that names the secret fields which a handler is meant to send to clients."""
FIXED_ROLES = "fixed_roles"
"""The annotation that accepts that a session keeps the roles which its login has looked up."""
EVENTS = "events"
"""The annotation of `on ws` that names the events that its clients receive."""

_OTHER_ANNOTATIONS = frozenset({"outside", "embed", "pure", "process"})
_LOGIN_WORD = re.compile(
    r"auth(?!or$)|log(ged)?_?in|sign(ed)?_?in|jwt|token|session|api_?key|secure"
)
_ROLE_WORD = re.compile(
    r"admin|staff|owner|manager|moderator|operator|member|superuser|role|perm|priv|protect"
    r"|restrict|guard"
)


class AccessPolicy(Frozen):
    """A handler's requirements of callers. Every kind must be met, by any one of its names.

    `also` has the requirements of repeated annotations.
    """

    user: bool = False
    roles: tuple[str, ...] = ()
    signed: tuple[str, ...] = ()
    also: tuple[AccessPolicy, ...] = ()

    @property
    def needs_user(self) -> bool:
        return self.user or bool(self.roles)

    def lacks(self, other: AccessPolicy) -> str:
        """Return a rule of `other` that a caller who meets this policy may not meet, or ""."""
        for word in NAMED:
            for names in other._choices(word):
                if not any({*own} <= {*names} for own in self._choices(word)):
                    return f"{word}({', '.join(names)})"
        return USER if other.needs_user and not self.needs_user else ""

    def _choices(self, word: str) -> list[tuple[str, ...]]:
        """Return the names in each annotation of one kind."""
        choices = (rule.roles if word == ROLE else rule.signed for rule in (self, *self.also))
        return [names for names in choices if names]


def access_of(handler: n.Handler) -> AccessPolicy | None:
    """Return a handler's declared access policy, or None if it is open to everyone."""
    user = USER in handler.annotations
    groups = (dict.fromkeys(one.names for one in handler.named if one.word == w) for w in NAMED)
    pairs = list(zip_longest(*groups, fillvalue=()))
    if not pairs:
        return AccessPolicy(user) if user else None
    (roles, signed), *more = pairs
    return AccessPolicy(user, roles, signed, tuple(AccessPolicy(False, r, s) for r, s in more))


def enforced_access(program: Program, handler: n.Handler) -> AccessPolicy | None:
    """Return the declared policy, or else a role for each of `mistaken_guards`."""
    words = mistaken_guards(program, handler)
    return AccessPolicy(roles=words) if words else access_of(handler)


def mistaken_guards(program: Program, handler: n.Handler) -> tuple[str, ...]:
    """Return the unknown annotations, such as `admin`, that were evidently meant as a guard.

    Their error says how to guard the handler, because removing one would publish it.
    """
    known = (*KINDS, FIXED_ROLES, *annotations_of(Target.ROUTE))  # these only sound like guards
    words = [note for note in handler.annotations if note.isidentifier() and note not in known]
    is_decided = PUBLIC in handler.annotations or any(one.word in NAMED for one in handler.named)
    if not words or is_decided or handler.name.startswith("_") or identity_kind(program, handler):
        return ()
    handlers = (*handlers_of(cell).values() for cell in program.live)
    roles = {*names_of(one, ROLE) for one in handlers} - _OTHER_ANNOTATIONS
    patterns = (_ROLE_WORD,) if USER in handler.annotations else (_ROLE_WORD, _LOGIN_WORD)
    return tuple(w for w in words if w in roles or any(p.search(w.lower()) for p in patterns))


def names_of(handler: n.Handler, word: str) -> tuple[str, ...]:
    """Return the distinct arguments of the handler's `word` annotations."""
    found = (*note.names for note in handler.named if note.word == word)
    return tuple(dict.fromkeys(found))


def credential_source(program: Program, handler: n.Handler) -> tuple[str, str]:
    """Return the `source` and `name` of the runtime's `AuthenticatingHandler` for a handler."""
    params = program.given(handler).params
    if not params:
        return "request", "Authorization"
    for word, name in params[0].type.notes:
        usual = params[0].name.replace("_", "-") if word == "header" else params[0].name
        return word, name or usual
    return "scheme", next(iter(names_of(handler, AUTHENTICATE)), "Bearer")


def key_header(program: Program) -> tuple[str, str] | None:
    """Return the header and the prefix of a client's credential, unless `Bearer` is accepted."""
    headers = []
    for _, handler in identity_handlers(program, AUTHENTICATE):
        match credential_source(program, handler):
            case "header", name:
                headers.append((name, ""))
            case "cookie", name:
                headers.append(("Cookie", f"{name}="))
            case "scheme", name if name.lower() == "basic":
                headers.append(("Authorization", "Basic "))
            case _:
                return None
    return next(iter(headers), None)
