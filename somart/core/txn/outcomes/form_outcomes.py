"""`form?`, and the form that a rejected request shows again (design/web-pages.md)."""

from collections.abc import Iterator

from ...errors import Blame, SomaError
from ...values import Value
from ..transaction import CURRENT


class InvalidForm(SomaError):
    """The rejection by `form?`. Its `form` has all the errors already."""

    status = 422

    def __init__(self, form: Value) -> None:
        self.form, self.blamed = form, tuple(_errors_in(form["fields"], ()))
        messages = [*form["errors"], *(blame.message for blame in self.blamed)]
        self.sentence = messages[0] if messages else ""
        super().__init__(" ".join(["the form is not valid:", *messages]).removesuffix(":"))


def is_control(part: Value) -> bool:
    """Return whether a part of `form.fields` is a `FormField`. A record's `name` is no String."""
    return type(part) is dict and type(part.get("name")) is str


def _errors_in(part: Value, path: tuple[str | int, ...]) -> Iterator[Blame]:
    if not is_control(part):
        parts = enumerate(part) if type(part) is list else part.items()
        for key, inner in parts:
            yield from _errors_in(inner, (*path, key))
    elif part["error"] is not None:
        yield Blame(path, part.get("code") or "invalid", part["error"])


def valid_value(form: Value) -> Value:
    """Evaluate `form?`. Raises InvalidForm."""
    if form["value"] is None:
        raise InvalidForm(form)
    return form["value"]


def noted_binding(form: Value) -> Value:
    """Return the result of `bind_form`, and keep it for a later rejection of the transaction."""
    if (transaction := CURRENT.get(None)) is not None:
        transaction.bound_form = form
    return form
