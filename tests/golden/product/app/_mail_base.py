"""The specifications, queries and helper methods of `mail.py`."""

from ._somart import Cell, ScaleSpec
lazy from .program import App


class _MailBase(Cell):
    """The specifications and helper methods of cell Mail."""

    soma_name = "Mail"
    soma_loops = ("check_settings", "send", "from_address")
    soma_scale = ScaleSpec(replicas=3, consistency="strong", tolerance=1)
    soma_handler_facts = {
        "check_settings": {"responses": ("500",), "inner": True, "changes": False},
        "send": {"responses": ("200 text/html", "500"), "inner": True},
        "is_local_site": {"inner": True, "changes": False},
        "from_address": {"inner": True, "changes": False},
        "settings_problem": {"inner": True, "changes": False},
        "smtp": {"inner": True},
    }
    app: App
