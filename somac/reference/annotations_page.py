"""Generator of docs/reference/annotations.md."""

from ..frontend.catalogue.annotations import Target, annotations_of
from .manual import pages

_HEAD = """\
# Annotations

Annotations stand in brackets after a declaration, as in `on add(note: Note) [POST "/notes", user]`.
`soma explain rate_limit` prints the section on one. `python -m somac.reference` generates the page.
"""


def annotations_page() -> str:
    """Return the page, which has a table for each target."""
    lines = [_HEAD]
    for target in Target:
        lines += [f"## On {target.value}\n", "| Annotation | Meaning |", "|---|---|"]
        for info in annotations_of(target).values():
            page, _, anchor = info.section.partition("#")
            summary = info.summary[0].upper() + info.summary[1:]
            link = f"../{pages()[page].path}#{anchor}"
            lines.append(f"| [`{info.example}`]({link}) | {summary} |")
        lines.append("")
    return "\n".join(lines)
