"""The names by which the compiler and the runtime recognize the secrets of a form."""

from __future__ import annotations

import re

from .log_escaping import SECRET

_SECRET_NAME = re.compile(
    rf"(?!secretar|tokeni[sz])(?:{SECRET})|passphrase|passcode"
    r"|(?<![a-z])(?:pass|pwd|pin|otp|cvc|cvv)(?![a-z])",
    re.IGNORECASE,
)


def is_secret_field(name: str) -> bool:
    return _SECRET_NAME.search(name) is not None
