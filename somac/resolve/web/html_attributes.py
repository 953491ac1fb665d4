"""The attributes whose presence is their meaning (WHATWG HTML, "Index")."""

_BOOLEAN = """
    allowfullscreen allowpaymentrequest alpha async autofocus autoplay checked compact controls
    credentialless declare default defer disabled disablepictureinpicture disableremoteplayback
    focusgroupstart formnovalidate hidden incremental inert ismap itemscope loop multiple muted
    nohref nomodule noshade novalidate nowrap open playsinline readonly required reversed
    selected shadowrootclonable shadowrootdelegatesfocus shadowrootserializable webkitdirectory"""
_ELEMENTS = """
    a abbr address area article aside audio b base bdi bdo blockquote body br button canvas caption
    cite code col colgroup data datalist dd del details dfn dialog div dl dt em embed fieldset
    figcaption figure footer form h1 h2 h3 h4 h5 h6 head header hgroup hr html i iframe img input
    ins kbd label legend li link main map mark menu meta meter nav noscript object ol optgroup
    option output p picture pre progress q rp rt ruby s samp script search section select slot small
    source span strong style sub summary sup svg table tbody td template textarea tfoot th thead
    time title tr track u ul var video wbr"""
_BOOLEAN_NAMES, _ELEMENT_NAMES = frozenset(_BOOLEAN.split()), frozenset(_ELEMENTS.split())

_SAFER_IF_EMPTY = {
    "sandbox": ("iframe",),  # or else it is unrestricted
    "value": ("option", "input"),  # or else it sends its label, or `on`
    "alt": ("img", "area", "input"),  # or else a URL is read out
    "download": ("a", "area"),  # or else the browser opens the file
}


def is_boolean(tag: str, attribute: str) -> bool:
    """Return whether any value turns an attribute on. The elements of XML have no such one."""
    return attribute in _BOOLEAN_NAMES and (tag in _ELEMENT_NAMES or is_custom(tag))


def is_custom(tag: str) -> bool:
    """Return whether a script defines an element, so that `selected` may also be an index."""
    return "-" in tag


def is_optional(tag: str, attribute: str) -> bool:
    """Return whether `()` leaves an attribute out, instead of making it empty."""
    return tag not in _SAFER_IF_EMPTY.get(attribute, ())
