"""The HTML context of each interpolation in `markup("<p>{name}</p>")`, which selects its escaping.

The template is tokenized as browsers do (WHATWG HTML, 13.2.5). It must begin and end between tags.
It can then be embedded wherever text can, and the contexts of its interpolations do not change.
"""

import re
from collections.abc import Sequence
from typing import NamedTuple
lazy from html import unescape

from somart.core.base.lazy_pattern import lazy_pattern

from ...frontend import nodes as n
from .html_attributes import is_boolean, is_custom, is_optional

SPACE = " \t\n\r\f"
PLAIN_ELEMENTS = frozenset({"title", "textarea"})  # Their content is text without tags.
CLOSED_ELEMENTS = frozenset(
    {"script", "style", "xmp", "iframe", "noembed", "noframes", "plaintext"}
)
_ADDRESSES = """
    action background cite codebase data formaction href longdesc manifest ping poster src
    xlink:href"""
ADDRESSES = frozenset(_ADDRESSES.split())
LOADING_ELEMENTS = frozenset({"base", "embed", "link", "object", "script"})
SETTING_ELEMENTS = frozenset({"animate", "set"})  # SVG elements that set other attributes.
CODE_ATTRIBUTES = lazy_pattern(r"on|(?:data-)?hx-on|x-|v-|@|:|_$")  # DOM, htmx, Alpine, Vue
# These attributes hold data, or code after `js:`.
HTMX_DATA = lazy_pattern(r"(?:data-)?hx-(?:headers|request|trigger|vals|vars)$")
REQUESTS = re.compile(r"(?:(?:data-)?hx-(?:get|post|put|patch|delete)|(?:sse|ws)-connect)$")
_CODE_SCHEME = lazy_pattern(
    r"(?:javascript|vbscript|data(?!:image/(?:avif|gif|jpeg|png|webp)[;,])):", re.IGNORECASE
)
_PARAMETER_START = lazy_pattern(r"[^?]*\?|[^#]*#|.*&", re.DOTALL)
_FIXES_HOST = lazy_pattern(r"/[^/\\]|[^/]*[?#]|[^/]*[^/:]/|[^/]*//[^/]+[/?#]")
_BASE = lazy_pattern(r"(?:[^/]*//[^/]*)?")  # the literal text of a URL that has no path yet

PATH, PARAMETERS, VALUE = "in_path", "in_parameters", "in_query"
"""The contexts inside a URL: its path, where a parameter begins, and the rest of a parameter."""
AFTER_BASE = "after_base"
"""The context that directly follows a base or a host, where a value may be a whole path."""
_KEEPING_ESCAPES = {
    PATH: "encoded_path",
    AFTER_BASE: "encoded_path",
    PARAMETERS: "encoded_parameters",
    VALUE: "encoded_value",
}

QUOTES = "quote the attribute value"
CHOOSE = 'choose between whole tags: `if done { markup("<li class=…>") } else { … }`'
FIELD = 'pass it in the URL, `hx-post="/buy?id={id}"`, or in a hidden `<input>`'
DATA = "pass the value in a `data-name=…` attribute, and read that in the script"
UNWRITTEN = "`markup` requires a string literal, to distinguish the template from its values"


class MarkupProblem(NamedTuple):
    """An interpolation in an unsafe context, or a template that is not self-contained markup."""

    code: str
    message: str
    fix: str
    interpolation: n.Hole | None = None


class Interpolation(NamedTuple):
    """An interpolation and its `context`, which names its escaping function in `somart.std`.

    If its value decides whether an attribute is present, it includes that attribute: `opening` is
    the text up to the value, such as ` title="`, and its last character also closes the value.
    """

    hole: n.Hole
    context: str
    opening: str = ""
    is_boolean: bool = False
    is_custom: bool = False

    def escaping(self, is_encoded: bool) -> str:
        """Return the function for a value, which the program may have percent-encoded already."""
        return _KEEPING_ESCAPES[self.context] if is_encoded else self.context


class Link(NamedTuple):
    """A URL that `std.joined_url` joins, since its literal start does not fix its host.

    Texts and interpolations alternate: `/{a}/{b}` has the pieces "/", a, "/", b and "".
    """

    pieces: tuple[str | Interpolation, ...]


class MarkupTemplate(NamedTuple):
    """The literal text and the interpolations of a template, in order."""

    parts: tuple[str | Interpolation | Link, ...]
    problems: tuple[MarkupProblem, ...]

    @property
    def interpolations(self) -> list[Interpolation]:
        """All interpolations in order, including those inside links."""
        groups = (part.pieces if isinstance(part, Link) else (part,) for part in self.parts)
        return [piece for group in groups for piece in group if isinstance(piece, Interpolation)]


def read_template(parts: Sequence[str | n.Hole]) -> MarkupTemplate:
    """Determine the context of each interpolation in a template."""
    texts, holes = [""], list[n.Hole]()
    for part in parts:
        if isinstance(part, str):
            texts[-1] += part
        else:
            holes.append(part)
            texts.append("")
    reader = _HtmlTokenizer()
    reader.read(texts[0])
    result: list[str | Interpolation | Link] = []
    link: list[str | Interpolation] = []  # the pieces of a link whose attribute is still open
    problems: list[MarkupProblem] = []
    before = texts[0]
    for hole, after in zip(holes, texts[1:], strict=True):
        if reader.begins_link(after):
            result.append(before.removesuffix(reader.before))
            link = [reader.before]
        attribute, context = reader.whole_attribute(after), reader.interpolation(after)
        if isinstance(context, MarkupProblem):
            problems.append(context._replace(interpolation=hole))
            reader.read("x")  # A stand-in for the value, so that the rest tokenizes correctly.
        else:
            opening = _opening(before, attribute, after[1:]) if attribute else ""
            boolean = reader.state == "quoted" and is_boolean(reader.tag, reader.attribute)
            value = Interpolation(hole, context, opening, boolean, is_custom(reader.tag))
            if link:
                literal, quote, _ = after.partition(reader.quote)
                link += value, literal
                before = after.removeprefix(literal)
                if quote:
                    result.append(Link(tuple(link)))
                    link = []
            else:
                result += before.removesuffix(opening), value
                before = after[1:] if opening else after
        reader.read(after)
    if not problems and (last := reader.end()) is not None:
        problems.append(last)
    return MarkupTemplate(tuple(filter(None, (*result, before))), tuple(problems))


def _opening(before: str, attribute: str, after: str) -> str:
    """Return `attribute` with the space before it, unless that must separate its neighbours."""
    is_separated = after[:1] in (*SPACE, ">")
    return f" {attribute}" if is_separated and before.endswith(f" {attribute}") else attribute


class _HtmlTokenizer:
    """An incremental HTML tokenizer. `state` names the method for the next character."""

    def __init__(self) -> None:
        self.state = "text"
        self.tag = ""
        self.closing = False
        self.attribute = ""
        self.quote = ""
        self.written = ""  # the current attribute as it is written, up to the quote of its value
        self.before = ""  # text read so far of the current value, comment or element content
        self.interpolations = 0  # interpolations so far in the current attribute value
        self.has_literal_start = False  # whether the text before the first decides a URL's scheme
        self.has_base = False  # whether the current URL begins with an interpolation

    def read(self, part: str) -> None:
        for char in part:
            if self.state in ("attribute", "named", "value"):
                self.written += char
            getattr(self, f"_{self.state}")(char)

    # --- Text and tags ----------------------------------------------------------------------------

    def _text(self, char: str) -> None:
        if char == "<":
            self.state = "open"

    def _open(self, char: str) -> None:
        """Handle the character after `<`."""
        self.closing = char == "/"
        if char == "/":
            self.state = "close"
        elif char in "!?":
            self.state, self.before = "declaration", "" if char == "!" else "?"
        else:
            self._name_or(char, "text")

    def _close(self, char: str) -> None:
        """Handle the character after `</`."""
        self._name_or(char, "declaration")

    def _name_or(self, char: str, other: str) -> None:
        if char.isascii() and char.isalpha():
            self.state, self.tag = "tag", char.lower()
        else:
            self.state, self.before = other, "?"
            getattr(self, f"_{other}")(char)

    def _declaration(self, char: str) -> None:
        """Handle a character of a doctype or bogus comment, which ends at the next `>`."""
        self.before += char
        if self.before == "--":
            self.state = "comment"
        elif char == ">":
            self.state = "text"

    def _comment(self, char: str) -> None:
        before, self.before = self.before, (self.before + char)[-5:]
        if char == ">" and (before.endswith("--") or (before.endswith("--!") and len(before) > 4)):
            self.state = "text"

    def _tag(self, char: str) -> None:
        """Handle a character of a tag name."""
        if char in SPACE or char in "/>":
            self.state = "between"
            self._between(char)
        else:
            self.tag += char.lower()

    def _content(self, char: str) -> None:
        """Handle a character of an element whose content has no tags, up to its end tag."""
        end = f"</{self.tag}"
        if self.before == end and (char in SPACE or char in "/>"):
            self.state, self.closing = "between", True
            self._between(char)
        else:
            self.before = (self.before + char.lower())[-len(end) :]

    # --- Attributes -------------------------------------------------------------------------------

    def _between(self, char: str) -> None:
        """Handle a character before or after an attribute."""
        if char == ">":
            inside = not self.closing and self.tag in PLAIN_ELEMENTS | CLOSED_ELEMENTS
            self.state, self.before = "content" if inside else "text", ""
        elif char not in SPACE and char != "/":
            self.state, self.attribute, self.written = "attribute", char.lower(), char

    def _attribute(self, char: str) -> None:
        """Handle a character of an attribute name."""
        if char == "=":
            self.state = "value"
        elif char in SPACE:
            self.state = "named"
        elif char in "/>":
            self._ended(char)
        else:
            self.attribute += char.lower()

    def _named(self, char: str) -> None:
        """Handle a character after an attribute name and whitespace."""
        if char == "=":
            self.state = "value"
        elif char not in SPACE:
            self._ended(char)

    def _value(self, char: str) -> None:
        """Handle a character after `=`."""
        self.before, self.interpolations = "", 0
        if char in "\"'":
            self.state, self.quote = "quoted", char
        elif char == ">":
            self._ended(char)
        elif char not in SPACE:
            self.state = "bare"

    def _quoted(self, char: str) -> None:
        if char == self.quote:
            self.state = "between"
        else:
            self.before += char

    def _bare(self, char: str) -> None:
        """Handle a character of an unquoted value."""
        if char in SPACE or char == ">":
            self._ended(char)

    def _ended(self, char: str) -> None:
        self.state = "between"
        self._between(char)

    # --- Interpolations ---------------------------------------------------------------------------

    def whole_attribute(self, after: str) -> str:
        """Return the `written` attribute if an interpolation here may leave it out, or else "".

        `after` is the text that follows. An `=` there would give the previous attribute a value.
        """
        is_first = self.state == "quoted" and not (self.before or self.interpolations)
        is_whole = is_first and after.startswith(self.quote)
        is_removable = is_whole and not after[1:].lstrip(SPACE).startswith("=")
        return self.written if is_removable and is_optional(self.tag, self.attribute) else ""

    def begins_link(self, after: str) -> bool:
        """Return whether an interpolation here is the first of a `Link`."""
        if self.state != "quoted" or self.interpolations or not self._is_address():
            return False
        is_whole = not self.before and after.startswith(self.quote)
        return not (is_whole or _FIXES_HOST.match(self._url()))

    def interpolation(self, after: str) -> str | MarkupProblem:
        """Return the context of an interpolation before the text `after`, or why it is unsafe."""
        if self.state == "text":
            return "in_text"
        if self.state == "content":
            return self._in_content()
        if self.state == "quoted":
            context = self._in_value(after)
            self.interpolations += 1
            return context
        if self.state in ("value", "bare"):
            return _misplaced(f"the value of `{self.attribute}` is not quoted", QUOTES)
        if self.state in ("comment", "declaration"):
            return _misplaced("it is inside a comment", "move it out of the comment")
        return _misplaced("tag and attribute names must be literal", CHOOSE)

    def _in_content(self) -> str | MarkupProblem:
        if self.tag in PLAIN_ELEMENTS:
            return "in_attribute"
        return _code(f"it is inside `<{self.tag}>`", DATA)

    def _in_value(self, after: str) -> str | MarkupProblem:
        name = self.attribute
        if CODE_ATTRIBUTES.match(name):
            return _code(f"`{name}` contains code", DATA)
        if HTMX_DATA.match(name):
            return _code(f"htmx may evaluate `{name}` as code", FIELD)
        if self.tag in SETTING_ELEMENTS:
            return _code(f"`<{self.tag}>` may write it into a link", DATA)
        if name == "srcdoc":
            return _code(
                "`srcdoc` contains an HTML document",
                "serve it from a handler, and put its URL in `src`",
            )
        if name == "style":
            return "in_style"
        if self._is_address():
            return self._in_address(after)
        return "in_attribute"

    def _is_address(self) -> bool:
        return self.attribute in ADDRESSES or REQUESTS.match(self.attribute) is not None

    def _url(self) -> str:
        """Return the literal text of the current value so far, as browsers read a URL."""
        return re.sub(r"[\t\n\r]", "", unescape(self.before)).lstrip()

    def _in_address(self, after: str) -> str | MarkupProblem:
        """Return the context within a URL, based on how much of it has been read."""
        before = self._url()
        if _CODE_SCHEME.match(before):
            return _code(f"`{before.partition(':')[0]}:` is followed by code", DATA)
        if not self.interpolations:
            self.has_literal_start = re.search(r"[:/?#]", before) is not None
            self.has_base = not before
        elif not self.has_literal_start and re.match(r"[^/?#]*:", before):
            return _code(
                "the URL scheme is also interpolated", "use a literal scheme: `https://{host}`"
            )
        if before or self.interpolations:
            return self._in_url_part(before, after)
        if self.tag in LOADING_ELEMENTS or REQUESTS.match(self.attribute):
            start = "start the URL with a literal prefix, such as `/static/`"
            return _code(f"`<{self.tag} {self.attribute}=…>` loads the resource at this URL", start)
        return "in_address"

    def _in_url_part(self, before: str, after: str) -> str:
        # In `{base}&q={q}`, the base has begun the query.
        if "?" in before or "#" in before or (self.has_base and "&" in before):
            is_name = after.startswith("=")
            return PARAMETERS if _PARAMETER_START.fullmatch(before) and not is_name else VALUE
        is_host = before.endswith("//") and not self.interpolations
        # A slash in the value must not cut off a domain that follows.
        ends_segment = after.startswith((self.quote, "/", "?", "#"))
        return AFTER_BASE if _BASE.fullmatch(before) and ends_segment and not is_host else PATH

    def end(self) -> MarkupProblem | None:
        """Return the problem with ending the template at the current position, if any."""
        if self.state == "text":
            return None
        inside = {
            "content": f"`<{self.tag}>`",
            "comment": "a comment",
            "declaration": "a comment",
        }.get(self.state, "a tag")
        return MarkupProblem(
            "E243",
            f"this markup ends inside {inside}, which would extend into the following content",
            "close it in the same string",
        )


def _misplaced(why: str, fix: str) -> MarkupProblem:
    return MarkupProblem("E241", f"interpolation is not allowed here: {why}", fix)


def _code(why: str, fix: str) -> MarkupProblem:
    return MarkupProblem("E242", f"a value here could run code: {why}", fix)
