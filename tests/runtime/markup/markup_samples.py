"""A template, values that resemble markup, and the structure of the resulting page."""

from html.parser import HTMLParser

SEED = 22
TEMPLATE = """
<!doctype html><title>{v}</title><!-- a page -->
<ul class="{v}" data-x='{v}'><li style="width: {v}">{v}<br/></li></ul>
<a href="{v}">{v}</a><a href='/item/{v}/edit?q={v}&x=1#{v}'>{v}</a>
<textarea name=t>{v}</textarea><input value="{v}"><img src="/p/{v}" alt='{v}'>
<script>let a = "<p>"</script>{v}
"""
PIECES = [
    *"<>&\"'=/` \t\n\r\f\0:;#?%!-x{}\\é\U0001f600\u2028",
    *["<script>", "</script>", "</title>", "</textarea>", "<!--", "-->", "onload=", "javascript:"],
    *[
        "&lt;",
        "&quot",
        "&#x22;",
        "<img src=x onerror=alert(1)>",
        "]]>",
        "<?",
        "//evil.example",
        "..",
    ],
]


class Shape(HTMLParser):
    """The structure of a page, without its text and attribute values."""

    def __init__(self, text: str) -> None:
        super().__init__(convert_charrefs=True)
        self.tags: list[tuple[str, ...]] = []
        self.values: dict[str, str | None] = {}
        self.feed(text)
        self.close()

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append((tag, *(name for name, _ in attrs)))
        self.values.update({f"{tag} {name}": value for name, value in attrs})

    def handle_endtag(self, tag: str) -> None:
        self.tags.append((f"/{tag}",))

    def handle_comment(self, data: str) -> None:
        self.tags.append(("!--", data))
