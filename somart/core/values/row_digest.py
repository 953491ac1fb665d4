"""The digest by which `soma import` compares a stored row with its source."""

from hashlib import blake2b

import msgspec

from .file_references import described_text
from .string_format import text
from .value_types import Value

DIGEST_BYTES = 8

_encode = msgspec.json.Encoder(enc_hook=described_text, order="deterministic").encode


def row_digest(key: Value, value: Value) -> bytes:
    """Return a hash of a key and a value, in which the order of fields does not count."""
    try:
        data = _encode([text(key), value])
    except ValueError:  # a lone surrogate
        data = ascii(described_text([key, value])).encode()
    return blake2b(data, digest_size=DIGEST_BYTES).digest()
