"""The checksums of MD5-crypt and SHA-crypt, which Python's standard library no longer has."""

import hashlib

_ALPHABET = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
_MD5_ROUNDS = 1_000
_BYTE_GROUPS = {
    "md5": [(0, 6, 12), (1, 7, 13), (2, 8, 14), (3, 9, 15), (4, 10, 5), (11,)],
    "sha256": [*(tuple((21 * i + 10 * j) % 30 for j in range(3)) for i in range(10)), (31, 30)],
    "sha512": [*(tuple((22 * i + 21 * j) % 63 for j in range(3)) for i in range(21)), (63,)],
}
"""The order in which each format writes the bytes of its digest."""


def md5_crypt(password: bytes, salt: bytes) -> str:
    """Return the last field of a `$1$` hash."""
    filler = _repeated(hashlib.md5(password + salt + password).digest(), len(password))
    seed = password + b"$1$" + salt + filler + _by_bits(len(password), password[:1], b"\0")
    return _stretched("md5", seed, password, salt, _MD5_ROUNDS)


def sha_crypt(algorithm: str, password: bytes, salt: bytes, rounds: int) -> str:
    """Return the last field of a `$5$` (sha256) or `$6$` (sha512) hash."""

    def digest(data: bytes) -> bytes:
        return hashlib.new(algorithm, data).digest()

    size, alternate = len(password), digest(password + salt + password)
    seed = password + salt + _repeated(alternate, size) + _by_bits(size, password, alternate)
    hashed_salt = _repeated(digest(salt * (16 + digest(seed)[0])), len(salt))
    return _stretched(
        algorithm, seed, _repeated(digest(password * size), size), hashed_salt, rounds
    )


def _repeated(data: bytes, size: int) -> bytes:
    return (data * (size // len(data) + 1))[:size]


def _by_bits(number: int, for_zero: bytes, for_one: bytes) -> bytes:
    return b"".join(
        for_one if number >> bit & 1 else for_zero for bit in range(number.bit_length())
    )


def _stretched(algorithm: str, seed: bytes, password: bytes, salt: bytes, rounds: int) -> str:
    new_hash = getattr(hashlib, algorithm)
    digest = new_hash(seed).digest()
    for number in range(rounds):
        middle = (salt if number % 3 else b"") + (password if number % 7 else b"")
        data = password + middle + digest if number % 2 else digest + middle + password
        digest = new_hash(data).digest()
    return "".join(
        _ALPHABET[int.from_bytes(bytes(digest[at] for at in group)) >> 6 * place & 63]
        for group in _BYTE_GROUPS[algorithm]
        for place in range(len(group) + 1)
    )
