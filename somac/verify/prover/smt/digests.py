"""Digests of data and formulas, which are the same in every process."""

import hashlib
from dataclasses import fields
from typing import Any

from .terms import Term


def digest_of(*parts: object) -> str:
    """Return a digest of data whose `repr` is complete and has no set."""
    return hashlib.sha256(repr(parts).encode("utf-8", "surrogatepass")).hexdigest()


def term_digest(term: Term) -> str:
    """Return a digest of the whole structure of a term."""
    if not term.digest:
        term.digest = digest_of(term.op, term.sort, term.data, *map(term_digest, term.args))
    return term.digest


def fields_digest(instance: Any, **replaced: object) -> str:
    """Return a digest of all fields of a dataclass. Those without a stable `repr` are given."""
    return digest_of({x.name: getattr(instance, x.name) for x in fields(instance)} | replaced)
