"""Diagnostic codes for values interpolated into HTML."""

from __future__ import annotations

from ..frontend.codes import CodeInfo

CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E240",
        "Markup that is not written out",
        "`markup` takes a text in quotes. What is written there is markup, and what its holes hold"
        " is text: of a text that comes from elsewhere nobody could tell. A text that is markup"
        " already, on your word, goes in as `{html(text)}`.",
        'cell A { on page(name: String) { let p = "<p>{name}</p>" markup(p) } }',
        'cell A { on page(name: String) { markup("<p>{name}</p>") } }',
    ),
    CodeInfo(
        "E241",
        "A value where markup has no place for one",
        "Values stand between tags and in quoted attributes. They name no tags and no attributes,"
        " and end no comment: there a value could add what the program has not written.",
        'cell A { on page(kind: String) { markup("<p class={kind}>hello</p>") } }',
        'cell A { on page(kind: String) { markup("<p class=\\"{kind}\\">hello</p>") } }',
    ),
    CodeInfo(
        "E242",
        "A value where code stands",
        "Inside of `<script>` and `<style>`, in attributes that hold code (`onclick`, `hx-on`) and"
        " in addresses from which code is loaded, no way of writing a value keeps it a value. Hand"
        " it over in an attribute, and read it from there.",
        "cell A { on page(name: String) {"
        ' markup("<button onclick=\\"greet(\'{name}\')\\">Hi</button>") } }',
        "cell A { on page(name: String) {"
        ' markup("<button data-name=\\"{name}\\"'
        ' onclick=\\"greet(this.dataset.name)\\">Hi</button>") } }',
    ),
    CodeInfo(
        "E243",
        "Markup that ends in the midst",
        "Markup goes into other markup as it is. So it ends where it began: between tags, not"
        " inside of a tag, a comment or a script. Elements may stay open: one handler can answer"
        " with `<ul>` and another with `</ul>`.",
        'cell A { on top() { markup("<p class=\\"big") } }',
        'cell A { on top() { markup("<p class=\\"big\\">") } }',
    ),
    CodeInfo(
        "A320",
        "Data as markup",
        "`html` puts values into a page as they are. What a client has sent, now or earlier, may"
        " hold tags, and a script in it runs in the browser of whoever sees the page. `markup`"
        " writes values as text. `escape_html` does so for one.",
        'cell A { on page(name: String) { html("<p>{name}</p>") } }',
        'cell A { on page(name: String) { markup("<p>{name}</p>") } }',
    ),
)
