"""Who may call a handler from outside: `[user]`, `[role(admin)]`, `[signed(github)]`."""

from __future__ import annotations

from ..frontend import nodes as n
from ..frontend.lazy_dataclass import Frozen
from ..frontend.program import Program, handlers_of

USER, ROLE, SIGNED = "user", "role", "signed"
NAMED = (ROLE, SIGNED)
"""Those that take names."""
PUBLIC = "public"
"""Everybody, on purpose."""
KINDS = (USER, *NAMED, PUBLIC)


class AccessPolicy(Frozen):
    """What a handler asks of its callers. Each kind must hold; of several names one suffices."""

    user: bool = False
    roles: tuple[str, ...] = ()
    signed: tuple[str, ...] = ()


def access_of(handler: n.Handler) -> AccessPolicy | None:
    """What a handler asks of its callers; None when it is open to everybody."""
    user = USER in handler.annotations
    roles, signed = names_of(handler, ROLE), names_of(handler, SIGNED)
    return AccessPolicy(user, roles, signed) if user or roles or signed else None


def names_of(handler: n.Handler, word: str) -> tuple[str, ...]:
    """The names behind a word, each once."""
    found = (name for note in handler.named if note.word == word for name in note.names)
    return tuple(dict.fromkeys(found))


def uses_authentication(program: Program) -> bool:
    """Whether any handler of a program asks who calls."""
    return any(access_of(h) for cell in program.live for h in handlers_of(cell).values())
