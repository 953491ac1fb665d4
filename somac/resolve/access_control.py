"""Access annotations on handlers: `[user]`, `[role(admin)]` and `[signed(github)]`."""

from __future__ import annotations

from ..frontend import nodes as n
from ..frontend.lazy_dataclass import Frozen
from ..frontend.program import Program, handlers_of

USER, ROLE, SIGNED = "user", "role", "signed"
NAMED = (ROLE, SIGNED)
"""The annotations that take names as arguments."""
PUBLIC = "public"
"""The annotation that makes a handler explicitly open to everyone."""
KINDS = (USER, *NAMED, PUBLIC)


class AccessPolicy(Frozen):
    """A handler's requirements of callers. Every kind must be met, by any one of its names."""

    user: bool = False
    roles: tuple[str, ...] = ()
    signed: tuple[str, ...] = ()


def access_of(handler: n.Handler) -> AccessPolicy | None:
    """Return a handler's access policy, or None if it is open to everyone."""
    user = USER in handler.annotations
    roles, signed = names_of(handler, ROLE), names_of(handler, SIGNED)
    return AccessPolicy(user, roles, signed) if user or roles or signed else None


def names_of(handler: n.Handler, word: str) -> tuple[str, ...]:
    """Return the distinct arguments of the handler's `word` annotations."""
    found = (name for note in handler.named if note.word == word for name in note.names)
    return tuple(dict.fromkeys(found))


def uses_authentication(program: Program) -> bool:
    """Return whether any handler in the program requires authentication."""
    return any(access_of(h) for cell in program.live for h in handlers_of(cell).values())
