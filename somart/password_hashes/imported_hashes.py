"""Verification of other systems' password hashes: those of Django, Werkzeug, passlib and Unix.

A hash states its own cost, so each format has a bound that keeps one login to a few seconds.
"""

import hashlib
import hmac
import re
from base64 import b64decode, b64encode
from collections.abc import Callable
from functools import partial

lazy import bcrypt
lazy from argon2 import PasswordHasher, exceptions

from .unix_crypt import md5_crypt, sha_crypt

BCRYPT_COST = 15
PBKDF2_ITERATIONS = 5_000_000
ARGON2_KIB = 256 * 1024
ARGON2_WORK = 8 * ARGON2_KIB
"""The largest product of memory and passes."""
ARGON2_PASSES = ARGON2_LANES = 64
SCRYPT_WORK = 2**24
"""The largest product of N, r and p: 25 times that of a new hash."""
SCRYPT_BYTES = 160 * 1024 * 1024
"""Enough for N = 2^17, the largest that OWASP recommends."""
CRYPT_ROUNDS = 2_000_000
CRYPT_PASSWORD_BYTES = 512
"""Every round of Unix crypt hashes the whole password, so a longer one matches nothing."""

_BCRYPT_BYTES = 72
_USUAL_CRYPT_ROUNDS = 5_000

Decoder = Callable[[str], bytes]


def verify_imported(password: bytes, stored: str) -> bool:
    """Return whether a password matches. Raises ValueError, which never quotes the hash."""
    for pattern, verify in _FORMATS.items():
        if fields := re.fullmatch(pattern, stored):
            return verify(password, **fields.groupdict())
    raise ValueError(
        "unknown hash format: expected a hash from hash_password, bcrypt, Argon2, PBKDF2, scrypt or"
        " Unix crypt, or () for a user without a password"
    )


def _base64(text: str) -> bytes:
    """Decode Base64, also as passlib writes it: without padding, and with `.` for `+`."""
    return b64decode(text.replace(".", "+").rstrip("=") + "==")


def _verify_bcrypt(password: bytes, variant: str, cost: str, salt: str, key: str) -> bool:
    check_cost("the bcrypt cost", int(cost), BCRYPT_COST)
    # The system that made the hash ignored the rest, which this library would reject.
    return bcrypt.checkpw(password[:_BCRYPT_BYTES], f"${variant}${cost:0>2}${salt}{key}".encode())


def _verify_django_bcrypt(password: bytes, **fields: str) -> bool:
    return _verify_bcrypt(hashlib.sha256(password).hexdigest().encode(), **fields)


def _verify_passlib_bcrypt(password: bytes, keyed: str | None, **fields: str) -> bool:
    salt = fields["salt"].encode()
    digest = hmac.digest(salt, password, "sha256") if keyed else hashlib.sha256(password).digest()
    return _verify_bcrypt(b64encode(digest), **fields)


def _verify_pbkdf2(
    read_salt: Decoder,
    read_key: Decoder,
    password: bytes,
    digest: str | None,
    cost: str,
    salt: str,
    key: str,
) -> bool:
    check_cost("the PBKDF2 iteration count", int(cost), PBKDF2_ITERATIONS)
    derived = hashlib.pbkdf2_hmac(digest or "sha1", password, read_salt(salt), int(cost))
    if len(expected := read_key(key)) != len(derived):
        raise ValueError("unknown hash format: the PBKDF2 key has the wrong length")
    return hmac.compare_digest(derived, expected)


def _verify_scrypt(read_salt: Decoder, read_key: Decoder, password: bytes, **fields: str) -> bool:
    cost = int(fields["cost"]) if "cost" in fields else 2 ** int(fields["log_cost"])
    salt, key = read_salt(fields["salt"]), read_key(fields["key"])
    return scrypt_matches(password, salt, cost, int(fields["block"]), int(fields["parallel"]), key)


def scrypt_matches(
    password: bytes, salt: bytes, cost: int, block: int, parallel: int, key: bytes
) -> bool:
    """Return whether scrypt derives `key`. Raises ValueError for invalid or costly parameters."""
    check_cost("the scrypt cost", cost * block * parallel, SCRYPT_WORK)
    try:
        derived = hashlib.scrypt(
            password, salt=salt, n=cost, r=block, p=parallel, maxmem=SCRYPT_BYTES, dklen=len(key)
        )
    except ValueError, TypeError:
        raise ValueError("the scrypt hash is invalid, or needs too much memory") from None
    return hmac.compare_digest(derived, key)


def _verify_crypt(
    digest: str, password: bytes, salt: str, key: str, cost: str | None = None
) -> bool:
    rounds = int(cost or _USUAL_CRYPT_ROUNDS)
    check_cost("the crypt round count", rounds, CRYPT_ROUNDS)
    if len(password) > CRYPT_PASSWORD_BYTES:
        return False
    if digest == "md5":
        return hmac.compare_digest(md5_crypt(password, salt.encode()), key)
    return hmac.compare_digest(sha_crypt(digest, password, salt.encode(), rounds), key)


def _verify_argon2(password: bytes, head: str, parameters: str, tail: str) -> bool:
    named = dict(re.findall(r"(.)=([0-9]+)", parameters))  # libraries differ in their order
    memory, passes, lanes = (int(named.get(name, 0)) for name in "mtp")
    check_cost("the Argon2 memory in KiB", memory, ARGON2_KIB)
    check_cost("the Argon2 pass count", passes, min(ARGON2_PASSES, ARGON2_WORK // (memory or 1)))
    check_cost("the Argon2 parallelism", lanes, ARGON2_LANES)
    try:
        return PasswordHasher().verify(f"{head}m={memory},t={passes},p={lanes}{tail}", password)
    except exceptions.VerifyMismatchError:
        return False
    except exceptions.VerificationError as error:
        raise ValueError(f"invalid Argon2 hash: {error}") from None


def check_cost(what: str, value: int, most: int) -> None:
    """Raise ValueError if a parameter of a hash exceeds its bound."""
    if value > most:
        raise ValueError(f"{what} is {value}, above the limit of {most}: reset this password")


_B64 = "[A-Za-z0-9+./]"
_COST, _BLOCK, _PARALLEL = (f"(?P<{name}>[0-9]{{1,12}})" for name in ("cost", "block", "parallel"))
_DIGEST = "(?P<digest>sha1|sha224|sha256|sha384|sha512)"
_SALT = r"\$(?P<salt>[^$]{1,256})\$"
_BCRYPT_TAIL = rf"{_COST}\$(?P<salt>{_B64}{{22}})\$?(?P<key>{_B64}{{31}})"
_BCRYPT = rf"\$(?P<variant>2[aby])\${_BCRYPT_TAIL}"
_ROUNDS = rf"(?:\$rounds={_COST})?"

_DJANGO, _WERKZEUG, _PASSLIB = (
    (str.encode, _base64),
    (str.encode, bytes.fromhex),
    (_base64, _base64),
)
"""How each system encodes the salt and the key."""

_FORMATS: dict[str, Callable[..., bool]] = {
    rf"(?:bcrypt\$)?{_BCRYPT}": _verify_bcrypt,
    rf"bcrypt_sha256\${_BCRYPT}": _verify_django_bcrypt,
    rf"\$bcrypt-sha256\$(?P<keyed>v=2,t=)?(?P<variant>2[ab]),(?:r=)?{_BCRYPT_TAIL}": (
        _verify_passlib_bcrypt
    ),
    r"(?:argon2)?(?P<head>\$argon2(?:id|i|d)(?:\$v=1[69])?\$)"
    rf"(?P<parameters>(?:[mtp]=[0-9]{{1,10}},?){{3}})(?P<tail>(?:\${_B64}{{6,700}}){{2}})": (
        _verify_argon2
    ),
    rf"pbkdf2_{_DIGEST}\${_COST}{_SALT}(?P<key>{_B64}+==?)": partial(_verify_pbkdf2, *_DJANGO),
    rf"pbkdf2:{_DIGEST}:{_COST}{_SALT}(?P<key>[0-9a-f]+)": partial(_verify_pbkdf2, *_WERKZEUG),
    rf"\$pbkdf2(?:-{_DIGEST})?\${_COST}{_SALT}(?P<key>{_B64}+)": partial(_verify_pbkdf2, *_PASSLIB),
    rf"scrypt\${_COST}{_SALT}{_BLOCK}\${_PARALLEL}\$(?P<key>{_B64}{{86}}==)": partial(
        _verify_scrypt, *_DJANGO
    ),
    rf"scrypt:{_COST}:{_BLOCK}:{_PARALLEL}{_SALT}(?P<key>[0-9a-f]{{128}})": partial(
        _verify_scrypt, *_WERKZEUG
    ),
    rf"\$scrypt\$ln=(?P<log_cost>[0-9]{{1,2}}),r={_BLOCK},p={_PARALLEL}"
    rf"{_SALT}(?P<key>{_B64}{{43}})": partial(_verify_scrypt, *_PASSLIB),
    rf"\$1{_SALT}(?P<key>{_B64}{{22}})": partial(_verify_crypt, "md5"),
    rf"\$5{_ROUNDS}{_SALT}(?P<key>{_B64}{{43}})": partial(_verify_crypt, "sha256"),
    rf"\$6{_ROUNDS}{_SALT}(?P<key>{_B64}{{86}})": partial(_verify_crypt, "sha512"),
}
