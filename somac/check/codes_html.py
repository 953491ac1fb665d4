"""Diagnostic codes for values interpolated into HTML."""

from __future__ import annotations

from ..frontend.codes import CodeInfo

CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E240",
        "Argument of `markup` is not a string literal",
        "`markup` treats the literal parts of its argument as HTML and escapes the interpolated"
        " values. In a string built elsewhere it cannot tell the two apart, so pass a string"
        " literal. To insert trusted HTML without escaping, write `{html(text)}`.",
        'cell A { on page(name: String) { let p = "<p>{name}</p>" markup(p) } }',
        'cell A { on page(name: String) { markup("<p>{name}</p>") } }',
    ),
    CodeInfo(
        "E241",
        "Interpolation in an unsafe HTML position",
        "Values can be interpolated between tags and in quoted attribute values. They cannot form"
        " a tag name or an attribute name, or end a comment, because that would allow HTML"
        " injection. Move the value, or put the attribute value in quotes.",
        'cell A { on page(kind: String) { markup("<p class={kind}>hello</p>") } }',
        'cell A { on page(kind: String) { markup("<p class=\\"{kind}\\">hello</p>") } }',
    ),
    CodeInfo(
        "E242",
        "Interpolation in a script or style context",
        "A value cannot be escaped safely inside `<script>` or `<style>`, in an attribute that"
        " contains code (`onclick`, `hx-on`), or in a URL from which code is loaded. Pass the"
        " value in a data attribute and read it from there.",
        "cell A { on page(name: String) {"
        ' markup("<button onclick=\\"greet(\'{name}\')\\">Hi</button>") } }',
        "cell A { on page(name: String) {"
        ' markup("<button data-name=\\"{name}\\"'
        ' onclick=\\"greet(this.dataset.name)\\">Hi</button>") } }',
    ),
    CodeInfo(
        "E243",
        "Incomplete markup",
        "Markup is inserted into other markup unchanged, so it must end between tags, not inside a"
        " tag, a comment or a script. Complete the last of these. Elements may remain open: one"
        " handler can return `<ul>` and another `</ul>`.",
        'cell A { on top() { markup("<p class=\\"big") } }',
        'cell A { on top() { markup("<p class=\\"big\\">") } }',
    ),
    CodeInfo(
        "A320",
        "Unescaped value in HTML",
        "`html` does not escape interpolated values. Client input, from this request or an earlier"
        " one, may contain a script that then runs in the browser of anyone who views the page"
        " (cross-site scripting). Use `markup`, which escapes every value, or `escape_html` for a"
        " single value.",
        'cell A { on page(name: String) { html("<p>{name}</p>") } }',
        'cell A { on page(name: String) { markup("<p>{name}</p>") } }',
    ),
)
