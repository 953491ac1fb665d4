"""Replaces the secrets in a value, before an operator sees, searches or sorts it."""

import re
from collections.abc import Container, Iterable
from hashlib import sha256
from itertools import islice

from ..base import limits
from ..base.lazy_pattern import lazy_pattern
from ..base.secret_text import MASK, PASSWORD_HASH, is_secret_name, mask_text
from ..base.url_credentials import without_secret_parameters
from .file_references import described, reference_of
from .json_codec import looks_like_json, to_json
from .value_types import Value, Variant

SECRET_NUMBER_FORM = r"(?:^|_)(?:pin|otp|cvc|cvv|passcode|password|secret|token)$"
"""Other numbers with a secret's name, such as `max_tokens`, are counts."""
SECRET_NUMBER = lazy_pattern(SECRET_NUMBER_FORM, re.IGNORECASE)
_PINS = range(1_000, 10**18)
"""A shorter number in a message is more likely a status."""


def mask(
    value: Value, name: str = "", not_secret: Container[str] = (), in_secret: bool = False
) -> Value:
    """Return a value without secrets, and with a description in place of Bytes and files.

    `name` is that of its slot, field, variable or parameter. A secret's name masks all Strings and
    Bytes below it. The fields in `not_secret` are exempt from the test of their names.
    """
    kind, is_secret = type(value), in_secret or is_secret_name(name)
    if kind is dict:
        return {
            field: mask(item, "" if field in not_secret else field, (), is_secret)
            for field, item in value.items()
        }
    if kind is list:
        return [mask(item, name, (), is_secret) for item in value]
    if kind is Variant and not reference_of(value):
        return value.with_payload(mask(value.payload, "", (), is_secret))
    if is_secret and (
        kind in (str, bytes, Variant) or (kind is int and SECRET_NUMBER.search(name))
    ):
        return MASK
    if kind is bytes:
        is_hash = PASSWORD_HASH.match(value[:200].decode("latin-1"))
        return MASK if is_hash else f"<{len(value)} bytes, sha256:{sha256(value).hexdigest()}>"
    if kind is Variant:
        return described(value)
    return _mask_string(value) if kind is str and value else value


def _mask_string(string: str) -> str:
    parsed = looks_like_json(string)  # older programs store their records as JSON
    if type(parsed) in (dict, list):
        hidden = mask(parsed)
        return string if hidden == parsed else to_json(hidden)
    if PASSWORD_HASH.search(string):
        return MASK
    as_query = without_secret_parameters(f"?{string}", MASK)  # it may be an encoded form
    return mask_text(as_query[1:])


def secrets_in(variables: Iterable[tuple[str, Value]], are_secret: bool = False) -> list[str]:
    """Return the texts of the secrets among variables, so that a message can be rid of them.

    Their names decide, unless they all `are_secret`, because they may come from an encrypted slot.
    """
    secrets = []
    pending = [(name, are_secret or is_secret_name(name), value) for name, value in variables]
    for name, is_secret, value in islice(pending, limits.SECRET_SEARCH_VALUES):  # it grows
        parts = value.payload if type(value) is Variant else value
        if type(parts) is dict:
            fields = islice(parts.items(), limits.SECRET_SEARCH_VALUES)
            pending += [(str(key), is_secret or is_secret_name(str(key)), x) for key, x in fields]
        elif type(parts) is list:
            pending += [(name, is_secret, item) for item in parts[: limits.SECRET_SEARCH_VALUES]]
        elif is_secret and type(value) is str and len(value) >= limits.SHORTEST_SECRET:
            secrets.append(value)
        elif type(value) is int and value in _PINS and SECRET_NUMBER.search(name):
            secrets.append(str(value))
    return sorted(secrets, key=len, reverse=True)  # one may contain another
