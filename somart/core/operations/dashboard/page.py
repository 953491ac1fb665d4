"""The self-contained HTML pages at `/__soma/` and `/__soma/data`.

The program's structure is rendered here; `assets/page.js` renders the live state.
"""

import re
from base64 import b64encode
from functools import cache
from hashlib import sha256
from html import escape
from pathlib import Path

from ...base.units import format_duration
from ...executor.node_events import build_of
from ...http.messages.message import HTML_TYPE, Response
from ...http.routes.page_theme import theme_style
from ...model.slot_properties import retention_of
from ...model.step_labels import labelled
from ...model.workflow_spec import is_generated
from ...txn.cell import Cell
from ...txn.program import ProgramSpec
from .machine_diagram import machine_svg
from .proof_panels import data_block, results_panel

PARTS = Path(__file__).parent / "assets"


@cache
def _part(name: str) -> str:
    return (PARTS / name).read_text("utf-8")


def dashboard_page(
    spec: ProgramSpec, served: str, state: str, viewer: str, takes_keys: bool = True
) -> Response:
    """Return the dashboard page with its first `state` and its `viewer`, both as JSON."""
    version = spec.manifest.version
    values = {
        "title": escape(spec.name),
        "program": escape(spec.name),
        "build": escape(f"version {version}, build {build_of(spec)}"),
        "cells": "".join(_cell(spec, cell, cell.soma_name == served) for cell in spec.live),
        "state": state.replace("<", "\\u003c"),
        "viewer": viewer.replace("<", "\\u003c"),
        "login": _login(takes_keys),
        "data": labelled(data_block(spec)),
    }
    return _page("page.html", _part("page.css"), _part("page.js"), values)


def support_page(takes_keys: bool, status: int = 200) -> Response:
    """Return the support page. Until an operator signs in, it says only whether it `takes_keys`."""
    style, values = _part("page.css") + _part("support.css"), {"login": _login(takes_keys)}
    page = _page("support.html", style, _part("support.js"), values)
    page.status = status
    return page


def _login(takes_keys: bool) -> str:
    return "key" if takes_keys else "session"


def _page(template: str, style: str, script: str, values: dict[str, str]) -> Response:
    """Return a page that may use only its own script and style, and connect only to this server."""
    style, script = theme_style() + style, _part("common.js") + script
    values = {**values, "style": style, "script": script}
    content = _FIELD.sub(lambda field: values[field[1]], _part(template))
    policy = (
        f"default-src 'none'; script-src {_digest(script)}; style-src {_digest(style)}; "
        "img-src data:; connect-src 'self'; base-uri 'none'; form-action 'none'; "
        "frame-ancestors 'none'"
    )
    headers = (
        ("Content-Security-Policy", policy),
        ("Cache-Control", "no-store"),
        ("X-Content-Type-Options", "nosniff"),
        ("Referrer-Policy", "no-referrer"),
    )
    return Response(200, content.encode("utf-8", "replace"), HTML_TYPE, headers)


_FIELD = re.compile(r"\{(title|program|build|cells|state|viewer|login|data|style|script)\}")


def _digest(text: str) -> str:
    return f"'sha256-{b64encode(sha256(text.encode()).digest()).decode()}'"


def _cell(spec: ProgramSpec, cell: type[Cell], served: bool) -> str:
    note = " (served)" if served else ""
    handlers = [
        (
            f"{info.name}({', '.join(info.params)})"
            + (f" {info.route.method} {info.route.path}" if info.route else ""),
            "private" if info.private or info.unserved else str(info.access or "public"),
        )
        for info in cell.soma_handlers.values()
        if not is_generated(info.name)
    ]
    machines = [
        (
            decl.name,
            f"initial {decl.initial}; "
            + ", ".join(f"{a.source} → {a.target}" for a in decl.arrows),
        )
        for decl in cell.soma_machines.values()
    ]
    slots = [
        (
            f"{slot.name}: {slot.type_text}",
            ", ".join(_property(prop.name, prop.args) for prop in slot.props),
        )
        for slot in cell.soma_slots.values()
        if not is_generated(slot.name)
    ]
    parts = [("Handlers", handlers), ("Machines", machines), ("Slots", slots)]
    tables = "".join(_table(name, rows) for name, rows in parts)
    found = results_panel(spec, cell)
    drawn = "".join(machine_svg(machine) for machine in cell.soma_machines.values())
    return (
        f"<section><h2>cell <code>{escape(cell.soma_name)}</code>{note}</h2>"
        f"{drawn}{labelled(found)}{tables}</section>"
    )


def _property(name: str, args: tuple[object, ...]) -> str:
    if name == "versioned" and (retention := retention_of(args)):
        return f"{name}({format_duration(retention)})"
    given = ", ".join(str(arg) for arg in args)
    return f"{name}({given})" if given else name


def _table(title: str, rows: list[tuple[str, str]]) -> str:
    if not rows:
        return ""
    lines = "".join(
        f"<tr><td><code>{escape(left)}</code></td><td>{escape(right)}</td></tr>"
        for left, right in rows
    )
    return f"<h3>{title}</h3><table>{lines}</table>"
