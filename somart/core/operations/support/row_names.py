"""Names rows and users in words, since their keys often mean nothing to an operator."""

from contextlib import suppress

from ...base.secret_text import MASK
from ...errors import SomaError
from ...executor.audit.slot_view import Fields
from ...txn.transaction import CURRENT
from ...values.dates import parse_datetime, parse_uuid
lazy from ...executor.app import App

_OF_USERS = ("email", "username")
_OF_ROWS = ("name", "title", "subject", "label", *_OF_USERS)
_LONGEST = 80


def row_name(fields: Fields, preferred: tuple[str, ...] = _OF_ROWS) -> str:
    """Return the start of the String that best describes a masked row, or ""."""
    values = (fields.get(name) for name in (*preferred, *fields))
    strings = (x for x in values if type(x) is str and x not in ("", MASK))
    return next((x[:_LONGEST] for x in strings if not (parse_datetime(x) or parse_uuid(x))), "")


def user_names(app: App, users: set[str]) -> dict[str, str]:
    """Return the address or the name of each user that is the key of an account."""
    names = {}
    for view in app.edit_log.views.values():
        fields = {field.name for field in view.record.fields} if view.record else set()
        if view.decl.tuple_key or fields.isdisjoint(_OF_USERS):
            continue
        if not any(word in view.decl.name for word in ("user", "account", "agent", "member")):
            continue  # another slot may have addresses under the same numbers
        for user in users:
            with suppress(SomaError):  # it is no key of this slot
                row = view.get(CURRENT.get(), view.slot.row_key(view.parse_key(user)))
                if row is not None and not row.error:
                    names[user] = row_name(view.shown(row), _OF_USERS) or user
    return names
