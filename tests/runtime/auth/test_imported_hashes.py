"""`check_password` on the hashes of other systems."""

import hashlib
from base64 import b64encode
from pathlib import Path

import argon2
import bcrypt
import pytest

from somart.password_hashes.verification import verify_password

PASSWORD = "cafe\u0301 " * 12  # not normalized, and longer than bcrypt reads
RAW = PASSWORD.encode()
BCRYPT = bcrypt.hashpw(RAW[:72], bcrypt.gensalt(4)).decode()
PREHASHED = bcrypt.hashpw(hashlib.sha256(RAW).hexdigest().encode(), bcrypt.gensalt(4)).decode()
ARGON2 = [argon2.PasswordHasher(1, 8, 1, type=one).hash(PASSWORD) for one in argon2.Type]
PBKDF2 = [
    f"pbkdf2_{name}$10$salt${b64encode(hashlib.pbkdf2_hmac(name, RAW, b'salt', 10)).decode()}"
    for name in ("sha256", "sha1")
]


def test_imported_hashes_match_only_their_password():
    for stored in (
        *(prefix + BCRYPT[3:] for prefix in ("$2a", "$2b", "$2y", "bcrypt$$2b")),
        *(f"bcrypt_sha256${PREHASHED}", *PBKDF2, *ARGON2, f"argon2{ARGON2[0]}"),
        ARGON2[0].replace("t=1,p=1", "p=1,t=1"),
    ):
        assert verify_password(PASSWORD, stored), stored
        assert not any(verify_password(wrong, stored) for wrong in ("tea", "", "\0"))


def test_unknown_damaged_and_costly_hashes_are_errors():
    for stored, message in [
        *((one, "unknown hash format") for one in ("tea", "md5$a$b", BCRYPT[:-1], PBKDF2[0][:-9])),
        (BCRYPT.replace("$04$", "$31$"), "above the limit"),
        (PBKDF2[0].replace("$10$", "$999999999$"), "above the limit"),
        *((ARGON2[0].replace(f"{name}=", f"{name}=99999"), "above the limit") for name in "mtp"),
        (ARGON2[0].replace("t=1", "t=0"), "invalid Argon2 hash"),
    ]:
        with pytest.raises(ValueError, match=message):
            verify_password(PASSWORD, stored)


def test_the_hashes_that_other_libraries_have_written():
    lines = Path(__file__).with_name("imported_hashes.txt").read_text().splitlines()
    for stored in (line for line in lines if not line.startswith("#")):
        assert verify_password(PASSWORD, stored), stored
        assert not any(verify_password(wrong, stored) for wrong in (PASSWORD[:-1], ""))
        with pytest.raises(ValueError, match="unknown hash format"):
            verify_password(PASSWORD, stored[:-4])
        if "1024" in stored:
            with pytest.raises(ValueError, match="above the limit"):
                verify_password(PASSWORD, stored.replace("1024", str(2**30), 1))
