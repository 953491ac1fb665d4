"""What a user may see of a response: no hidden row, no count of one, and users' text as text."""

import re

from tests.runtime.pages.law.inputs import HOSTILE, MARK

_ANCHOR = re.compile(r"row-(t\d+_)?(.*)", re.DOTALL)


class Violation(AssertionError):
    """The law does not hold."""


def require(condition, message):
    if not condition:
        raise Violation(message)


def is_of_tenant(row, org):
    return org is None or not isinstance(row, dict) or str(row.get("org", org)) == org


def visible_marks(slots, org):
    """Return the marks in the rows that a page of `org` may show, of those that a user can read.

    Only lookups show a row with the field `retired`, and their `where` leaves it out.
    """
    rows = (pair["right"] for pairs in slots.values() for pair in pairs)
    listed = (row for row in rows if not (isinstance(row, dict) and row.get("retired")))
    return set(MARK.findall(str([row for row in listed if is_of_tenant(row, org)])))


def check_text(shown, allowed):
    """Check that a response has only `allowed` marks, and return how many it has."""
    marks = set(MARK.findall(shown.source))
    require(marks <= allowed, f"{shown.address} shows the hidden texts {sorted(marks - allowed)}")
    if marks and shown.document.html:
        is_markup = shown.document.find("x-m") or shown.document.find(onx=True)
        require(not is_markup, f"{shown.address} turns text into markup")
        values = [control["value"] for control in shown.document.find_all(value=True)]
        text = "\n".join([shown.document.text, *values])
        rests = (text[mark.end() :].partition("\n")[0] for mark in MARK.finditer(text))
        is_intact = all(rest.startswith(HOSTILE) or not rest for rest in rests)
        require(is_intact, f"{shown.address} changes a text")
    return len(marks)


def listed_anchors(shown):
    """Return the keys of the rows on a page, by the prefix of their table."""
    anchors = {}
    for row in shown.document.find_all("tr", id=True):
        prefix, key = _ANCHOR.fullmatch(row["id"]).groups("")
        anchors.setdefault(prefix, set()).add(key)
    return anchors


def check_totals(shown):
    """Check that each total counts just the rows above it, and return how many totals there are."""
    pagers = [x for x in shown.document.find_all(class_="ui-pager") if not x.find("a")]
    for pager in pagers:
        rows = pager.find_previous_sibling().select("tbody tr")
        require(pager.text == f"Rows: {len(rows)}", f"{shown.address} counts a hidden row")
    return len(pagers)
