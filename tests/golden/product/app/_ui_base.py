"""The specifications, queries and helper methods of `ui.py`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ._somart import Cell, ScaleSpec

if TYPE_CHECKING:
    from .program import App


class _UiBase(Cell):
    """The specifications and helper methods of cell Ui."""

    soma_name = "Ui"
    soma_loops = (
        "view",
        "word",
        "_translation",
        "page",
        "_header",
        "_address_of",
        "error_page",
        "notice",
        "_errors",
        "show",
        "filters",
        "table",
        "_column",
        "pager",
        "_page_link",
        "earlier_page",
        "control",
        "_parts",
        "_control",
        "_error_id",
        "_field",
        "_input_element",
        "_selection",
        "lookup",
        "_with_labelled_conflict",
        "rows",
        "form",
        "button",
        "post_button",
        "_target",
        "address",
        "place",
        "back",
        "_anchored",
    )
    soma_scale = ScaleSpec(replicas=3, consistency="strong", tolerance=1)
    soma_handler_facts = {
        "view": {"requests": ("req",), "inner": True, "changes": False},
        "word": {"inner": True, "changes": False},
        "_translation": {"inner": True, "changes": False},
        "page": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "_header": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "_address_of": {"inner": True, "changes": False},
        "heading": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "text": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "error_page": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "notice": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "_errors": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "show": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "filters": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "_hidden": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "table": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "_is_number": {"inner": True, "changes": False},
        "_column": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "_cell": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "pager": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "_page_link": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "_at_page": {"inner": True, "changes": False},
        "earlier_page": {
            "returns": "Map",
            "inferred": True,
            "responses": ("303",),
            "inner": True,
            "changes": False,
        },
        "control": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "_parts": {
            "returns": "List",
            "inferred": True,
            "responses": ("200 text/html",),
            "inner": True,
            "changes": False,
        },
        "_control": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "_is_search": {"inner": True, "changes": False},
        "_label": {"inner": True, "changes": False},
        "_invalid": {"inner": True, "changes": False},
        "_error_id": {"inner": True, "changes": False},
        "_field": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "_fieldset": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "_box": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "_input_element": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "_autocomplete": {"inner": True, "changes": False},
        "_selection": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "lookup": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "search_words": {"inner": True, "changes": False},
        "keys_in": {"inner": True, "changes": False},
        "_their_keys": {"inner": True, "changes": False},
        "_with_labelled_conflict": {"inner": True, "changes": False},
        "group": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "rows": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "form": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "fragment_check": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "button": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "post_button": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "digest": {"inner": True, "changes": False},
        "shown_digest": {"requests": ("req",), "inner": True, "changes": False},
        "has_changed": {"requests": ("req",), "inner": True, "changes": False},
        "_disabled": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "_target": {"inner": True, "changes": False},
        "address": {"inner": True, "changes": False},
        "_address": {"inner": True, "changes": False},
        "link": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "place": {"inner": True, "changes": False},
        "back": {
            "returns": "Map",
            "inferred": True,
            "responses": ("303",),
            "requests": ("req",),
            "inner": True,
            "changes": False,
        },
        "_carried": {"requests": ("req",), "inner": True, "changes": False},
        "_anchored": {"inner": True, "changes": False},
    }
    if TYPE_CHECKING:
        app: App
