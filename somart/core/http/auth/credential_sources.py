"""Where each `[authenticate]` handler finds its credential, and how OpenAPI says so. No I/O."""

import re
from base64 import b64decode
from collections.abc import Mapping
from typing import NamedTuple

from ...model.program_spec import Exposure
from ...txn.program import ProgramSpec

SCHEME, HEADER, COOKIE, REQUEST = "scheme", "header", "cookie", "request"


class AuthenticatingHandler(NamedTuple):
    """A handler whose credential is in the Authorization scheme, header or cookie `name`.

    With the source `REQUEST`, the handler reads the request itself.
    """

    cell: str
    handler: str
    source: str
    name: str

    @property
    def is_basic(self) -> bool:
        return self.source == SCHEME and self.name.lower() == "basic"

    @property
    def takes_bearer(self) -> bool:
        """Whether `Bearer` is accepted too. It never replaces a header, which a proxy may set."""
        return self.source == SCHEME and not self.is_basic

    @property
    def header(self) -> bytes:
        """The name of the header that carries the credential."""
        name = {HEADER: self.name, COOKIE: "cookie"}.get(self.source, "authorization")
        return name.lower().encode()

    def arguments(
        self, headers: Mapping[bytes, bytes], cookies: Mapping[str, str]
    ) -> list[str] | None:
        """Return the credential as arguments, or None if it is absent. Raises ValueError."""
        if self.source == REQUEST:
            return []
        sent = headers.get(self.header, b"").decode("latin-1").strip()
        if self.source == COOKIE:
            sent = cookies.get(self.name, "")
        elif self.source == SCHEME:
            scheme, _, token = sent.partition(" ")
            accepted = [self.name.lower()]
            if self.takes_bearer:
                accepted.append("bearer")
            sent = token.strip() if scheme.lower() in accepted else ""
        if sent and self.is_basic:
            user, password = _basic_text(b64decode(sent, validate=True)).split(":", 1)
            return [user, password]
        return [sent] if sent else None

    def security_scheme(self) -> dict[str, str]:
        """Return the OpenAPI Security Scheme Object."""
        if self.source != SCHEME:
            place = COOKIE if self.source == COOKIE else HEADER
            return {"type": "apiKey", "in": place, "name": self.name}
        scheme = "basic" if self.is_basic else "bearer"
        return {"type": "http", "scheme": scheme, "description": f"Authorization: {self.name} …"}


def _basic_text(credentials: bytes) -> str:
    """Decode Basic credentials. Browsers send UTF-8, but Python's `requests` sends Latin-1."""
    try:
        return credentials.decode()
    except UnicodeDecodeError:
        return credentials.decode("latin-1")


def authenticating_handlers(exposure: Exposure) -> list[AuthenticatingHandler]:
    """Return a program's `[authenticate]` handlers, in the order in which they are tried."""
    return [AuthenticatingHandler(*fields) for fields in exposure.authenticators]


def session_cookie_name(spec: ProgramSpec) -> str:
    """Return the name of a program's session cookie, without the prefix that HTTPS adds."""
    default = f"{re.sub(r'[^A-Za-z0-9_-]', '_', spec.name)}_session"
    return str(spec.manifest.auth.get("session_cookie", default))


def handler_schemes(exposure: Exposure) -> dict[str, dict[str, str]]:
    """Return the security schemes of a program's `[authenticate]` handlers, by name."""
    return {
        f"{declared.cell}.{declared.handler}": declared.security_scheme()
        for declared in authenticating_handlers(exposure)
    }
