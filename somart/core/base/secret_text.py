"""Which names are those of secrets, and how secrets are found in a message.

`values/masking.py` applies this to values (design/serving.md).
"""

import re
from collections.abc import Iterable
from functools import lru_cache

from .lazy_pattern import lazy_pattern
from .pacing import paced_matches, paced_sub

MASK = "••••••"
SECRETS: list[str] = []
"""The values of the secret settings in this process."""

SECRET_NAME_FORMS = (
    r"(?!secretar|tokeni[sz])(?:passw|secret|token|api_?key)|passphrase|passcode"
    r"|(?<![a-z])(?:pass|pwd|pin|otp|cvc|cvv)(?![a-z])",
    r"(?:^|pw|key|reset|code|link)_?(?:hash(?:es)?$|hashed)|^pw$|totp"
    r"|(?:private|signing|access|encryption)_?key|(?:recovery|backup|reset)_?code"
    r"|(?<![a-z])jwt|credential|session_?key"
    r"|api-key|^(?:proxy-)?authorization$|^(?:set-)?cookies?$",
)
"""The names of a form's secret fields, and of other credentials, in any case.

PostgreSQL evaluates these forms too, in the SQL views.
"""
CAMEL_CASE_SECRET = r"[a-z](?:Pin|Pwd|Otp|Cvc|Cvv)$"
PASSWORD_HASH_FORM = (
    r"(?:\$(?:2[abxy]|[156y]|argon2(?:id|i|d)|scrypt|pbkdf2(?:-\w{1,10})?|bcrypt-sha256)\$"
    r"|scrypt[$:][0-9]|pbkdf2[_:]sha[0-9])[^\s\"]{16,}"
)
_SECRET_FIELD = lazy_pattern(SECRET_NAME_FORMS[0], re.IGNORECASE)
_CREDENTIAL_NAME = lazy_pattern(f"{SECRET_NAME_FORMS[1]}|(?-i:{CAMEL_CASE_SECRET})", re.IGNORECASE)
PASSWORD_HASH = lazy_pattern(PASSWORD_HASH_FORM)
"""Matches the result of `hash_password`, and the hashes that `check_password` accepts."""
_NAMED_STRING = lazy_pattern(
    r'(?<![\w-])([\w-]++)("?: ?(?:String\(|List\()?\[?|\()'
    r'(?:(?<=\[)(?:String\()?"[^\]]*+|"(?>[^"\\]|\\.)*+"?)'
)
"""Matches `"name": "…"`, `name: ["…"`, and `name("…"`, also if the message ends within them."""
_PRINTED_NAME = lazy_pattern(r'(?<![\w?&#/-])([\w-]++)\\?"?(?:=|: ?+)')
"""Matches the start of `name=…`, `name: …`, `"name": {…}` and `\\"name\\": \\"…`, outside a URL."""
_PRINTED_VALUE = lazy_pattern(r'\{[^{}]*+\}|\\"[^\\]*+|[^\s"{\[,;&]++')
_URL_PASSWORD = lazy_pattern(r"(://[^\s/:@]*+:)[^\s/@]++@")


def is_secret_field(name: str) -> bool:
    """Return whether a form takes a field for a secret, and so never shows it."""
    return _SECRET_FIELD.search(name) is not None


@lru_cache(maxsize=1024)
def is_secret_name(name: str) -> bool:
    """Return whether operators must not see a field, slot, variable or parameter of this name."""
    return is_secret_field(name) or _CREDENTIAL_NAME.search(name) is not None


def without_settings(text: str) -> str:
    """Hide whole secret settings. Hiding prefixes too would let a client guess them piecemeal."""
    for secret in SECRETS:
        text = text.replace(secret, "[secret]")
    return text


def mask_text(text: str, secrets: Iterable[str] = (), may_pause: bool = False) -> str:
    """Return a message for operators, without the secrets that it quotes or the given `secrets`.

    `no field 'x' in {"password": "abc"}` becomes `no field 'x' in {"password": "••••••"}`.
    """
    text = without_settings(text)
    for secret in secrets:
        text = text.replace(secret, MASK)
    # Every log line comes by here, and most have none of these characters.
    if '"' in text and may_pause:
        text = paced_sub(_NAMED_STRING, _mask_if_secret, text)
    elif '"' in text:
        text = _NAMED_STRING.sub(_mask_if_secret, text)
    if "@" in text:
        text = _URL_PASSWORD.sub(rf"\1{MASK}@", text)
    return PASSWORD_HASH.sub(MASK, text) if "$" in text else text


def _mask_if_secret(named: re.Match[str]) -> str:
    name, separator = named.groups()
    return f'{name}{separator}"{MASK}"' if is_secret_name(name) else named[0]


def mask_printed(text: str, may_pause: bool = False) -> str:
    """Return what a program prints without the values that follow a secret's name.

    The runtime's own messages would lose words by this, as in "password: a value is required".
    """
    parts: list[str] = []
    end = 0
    matches = paced_matches(_PRINTED_NAME, text) if may_pause else _PRINTED_NAME.finditer(text)
    for named in matches:
        is_secret = named.start() >= end and is_secret_name(named[1])
        # Only now is the value read: in `a:a:a:…`, each one reaches to the end of the text.
        if is_secret and (value := _PRINTED_VALUE.match(text, named.end())):
            parts += text[end : value.start()], MASK
            end = value.end()
    return mask_text("".join([*parts, text[end:]]), (), may_pause)
