"""Decides whether a secret that makes or verifies signatures is too short."""

SHORTEST = 16
"""The least number of bytes. One signature lets anybody try all shorter secrets offline."""

ACCEPTED = "SOMA_ALLOW_SHORT_SECRETS"
"""The variable that lists the short secrets which another party dictates."""

GENERATE = "try: head -c 32 /dev/urandom | base64"


def shortness(name: str, secret: bytes, accepted: str) -> str:
    """Return why a shared secret must not be used, or "". `accepted` is the value of ACCEPTED."""
    if len(secret) >= SHORTEST or name in map(str.strip, accepted.split(",")):
        return ""
    return (
        f"has {len(secret)} bytes, so its signatures can be forged: use at least {SHORTEST}"
        f" ({GENERATE}), or if another party dictates it, set {ACCEPTED}={name}"
    )
