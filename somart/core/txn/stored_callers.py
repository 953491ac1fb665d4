"""Translates the claims that jobs and runs store, as `translation.py` does for rows."""

from collections.abc import Mapping

from ..model.stored_types import StoredTypes, parse_type
from ..values import Value
from .translation import RowTranslation

Caller = Mapping[str, Value]
"""A request, or only its `user`, `roles` and `claims`."""


class StoredCallers:
    """The translation for a program whose claims have the record type `name`, or none."""

    def __init__(self, types: StoredTypes, name: str) -> None:
        self.claims = RowTranslation(types, parse_type(name))
        fields = types.records[name].fields if name else ()
        self.claim_names = [field.name for field in fields] if name else None
        """None if the program declares no type for its claims."""
        self._requires_claims = not all(x.declared.optional or x.default for x in fields)

    def stored(self, caller: Caller | None) -> Caller | None:
        """Return a caller with the stored names of its claims. None is the system."""
        return caller and {**caller, "claims": self.claims.store(caller.get("claims"))}

    def read(self, caller: Caller | None) -> Caller | None:
        """Return a stored caller with the claims that this version would have given it."""
        if not caller or caller.get("user") is None:
            return caller
        if self._requires_claims and not caller.get("claims"):  # an API key gets no defaults
            return caller
        return {**caller, "claims": self.claims.read(caller.get("claims"))}
