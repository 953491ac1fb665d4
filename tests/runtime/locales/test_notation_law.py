"""What a page shows for a number reads back as that number, and no text is read as another one."""

import re
import unicodedata
from decimal import Decimal
from random import Random

import pytest
from babel import Locale
from babel.localedata import locale_identifiers

from somart.core.model.notation import notation_of
from somart.core.values.number_notation import NEUTRAL, NumberNotation
from tests.runtime.auth.served_programs import Served
from tests.runtime.pages.visitor import Visitor

LANGUAGES = ["", "en", "de", "fr", "es", "de-CH", "en-IN", "sv", "ar"]
CURRENCIES = ["EUR", "USD", "CHF", "SEK", "INR", "JPY", "AED"]
SIGNS = "0001234569.,.,' -\N{NO-BREAK SPACE}’\N{MINUS SIGN}٣٫e"


def random_digits(rng):
    whole = rng.randrange(10 ** rng.choice([1, 2, 3, 4, 5, 6, 7, 9, 12, 40]))
    fraction = "".join(rng.choices("0001259", k=rng.choice([0, 1, 2, 2, 3, 3, 4, 35])))
    sign = "-" if whole and rng.random() < 0.3 else ""
    return f"{sign}{whole}.{fraction}".removesuffix(".")


def as_a_form_reads(notation, currency=""):
    """Return the notation that the server gets from a control's hidden input."""
    sign = notation.currency_sign(currency) if currency else ""
    return NumberNotation.of_sample(notation.numbers._replace(currency_sign=sign).sample)


def assert_reads_back(language, rng, count):
    notation = notation_of(language)
    for _ in range(count):
        digits, currency = random_digits(rng), rng.choice(CURRENCIES)
        reader = as_a_form_reads(notation, currency)
        assert reader.read(notation.number(digits)) == digits, language
        assert reader.read(notation.numbers.written(digits)) == digits, language
        amount = notation.amount(digits, currency)
        assert Decimal(reader.read(amount) or "NaN") == Decimal(digits), amount


@pytest.mark.parametrize("language", LANGUAGES)
def test_what_is_shown_reads_back(language):
    assert_reads_back(language, Random(language), 500)


@pytest.mark.soak
def test_what_any_locale_shows_reads_back():
    for identifier in locale_identifiers():
        assert_reads_back(identifier, Random(identifier), 50)


def meaning_by_cldr(text, language):
    """Return the number that a reader of a language sees in a text. This knows no `Notation`."""
    locale = Locale.parse(language, sep="-")
    symbols, (last, others) = locale.number_symbols["latn"], locale.decimal_formats[None].grouping
    text = "".join(str(unicodedata.decimal(x, x)) for x in text).replace("٫", symbols["decimal"])
    text = text.replace("’", "'").replace("\N{MINUS SIGN}", "-")
    group, point = rf"[\s{re.escape(symbols['group'])}]", re.escape(symbols["decimal"])
    grouped = rf"[1-9]\d{{0,{others - 1}}}(?:{group}\d{{{others}}})*{group}\d{{{last}}}"
    match = re.fullmatch(rf"\s*(-?)\s*({grouped}|\d*)(?:{point}(\d*))?\s*", text)
    if match is None or not (match[2] or match[3]):
        return None
    return Decimal(f"{match[1]}0{re.sub(r'\D', '', match[2])}.{match[3] or 0}")


def mistyped(rng, text):
    for _ in range(rng.randrange(3)):
        at = rng.randrange(len(text) + 1)
        text = text[:at] + rng.choice(["", *SIGNS]) + text[at + rng.randrange(2) :]
    return text


@pytest.mark.parametrize("language", LANGUAGES[1:])
def test_any_other_text_is_its_number_or_is_rejected(language):
    rng, reader = Random(language), as_a_form_reads(notation_of(language))
    accepted = 0
    for _ in range(2000):
        habit = notation_of(rng.choice(LANGUAGES))
        text = mistyped(rng, habit.number(random_digits(rng)).replace("\N{LEFT-TO-RIGHT MARK}", ""))
        digits = reader.read(text)
        assert (digits and Decimal(digits)) == meaning_by_cldr(text, language), text
        accepted += digits is not None
    assert 200 < accepted < 1800


@pytest.mark.parametrize("sample", ["", "5", "1..5", "1,234,567,5", "x" * 10_000, "1.2.3.4.5.6,5"])
def test_a_made_up_sample_is_neutral(sample):
    assert NumberNotation.of_sample(sample) == NEUTRAL


def test_a_huge_text_is_rejected_unread():
    assert notation_of("ar").numbers.read("٣" * 1_000_000) is None


PAGES = """
cell type Draft { rent: Decimal [currency("EUR")], area: Decimal, ratio: Float, rooms: Int }
cell type Flat { id: Int, ...Draft }
cell Flats [public, frame(chosen)] {
    memory { flats: Map<Int, Flat> }
    on chosen(tag: String) -> Frame { { language: if tag == "none" { () } else { tag } } }
    on put(id: Int, draft: Draft) [PUT "/api/{id}"] { flats.set(id, { id, ...draft }) }
    on get(id: Int) -> Flat? [GET "/api/{id}"] { flats[id] }
    page listing(tag: String) [GET "/in/{tag}"] {
        button "Copy" put(2)
        table for f in flats where f.id == 1 {
            rent, area, ratio, rooms
            button "Edit" put(f.id) from f
        }
    }
}"""


@pytest.fixture(scope="module")
def visitor():
    return Visitor(Served(PAGES))


@pytest.mark.slow
@pytest.mark.parametrize("language", LANGUAGES)
def test_the_cells_of_a_page_can_be_typed_into_its_form(visitor, language):
    rng = Random(language)
    for ratio in (0.25, -1234.5, 1e-7, 1e22, 1200.0):
        row = {"rent": random_digits(rng), "area": random_digits(rng), "ratio": ratio}
        row["rooms"] = rng.randrange(-(10**7), 10**7)
        assert visitor.api("PUT", "/api/1", row).status == 200
        stored = visitor.api("GET", "/api/1").json
        page = visitor.get(f"/in/{language or 'none'}")
        cells = {name: page.column(at)[0] for at, name in enumerate(row)}
        assert page.press("Copy").press("Copy", **cells).status == 200
        copy = visitor.api("GET", "/api/2").json
        assert {x: Decimal(copy[x]) for x in row} == {x: Decimal(row[x]) for x in row}
        form = page.press("Edit")
        assert form.press(form.texts("form button")[0]).status == 200
        assert visitor.api("GET", "/api/1").json == stored
