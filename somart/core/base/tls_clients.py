"""The TLS context of every connection to another service (design/jobs.md)."""

lazy import ssl

AUTHORITY_VARIABLES = ("SSL_CERT_FILE", "SSL_CERT_DIR")
"""The variables in which OpenSSL looks for the authorities that an operator trusts."""


def client_context(authority: str | None = None) -> ssl.SSLContext:
    """Return a new context that verifies a server's name, dates and chain. Raises OSError.

    It trusts the file `authority`, or else those of the system and of `AUTHORITY_VARIABLES`.
    Loading them takes milliseconds. A context cannot serve several protocols, since HTTP
    libraries write theirs into it.
    """
    context = ssl.create_default_context(cafile=authority)
    # Python adds the strict profile of RFC 5280, which rejects an authority from the usual
    # `openssl req -x509` because it has no `keyUsage`. curl and browsers accept it.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
