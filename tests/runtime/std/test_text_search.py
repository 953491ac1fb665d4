"""What `text_search` finds and how it ranks, and the order of `collation_key`."""

import hashlib
import sys
from random import Random

import pytest

from somart import SomaError, std
from somart.core.values.search_words import TextSearch, indexed_words
from somart.core.values.text_folding import folded_words


def titles(query, *texts):
    rows = std.text_search([{"title": text} for text in texts], query, "title")
    return [row["title"] for row in rows]


@pytest.mark.parametrize(
    ("query", "text"),
    [
        ("invo", "Wrong INVOICE!"),
        ("invoice wro", "Wrong invoice"),
        ("cafe", "Café"),
        ("CAFÉ", "cafe\u0301"),
        ("strasse", "Straße"),
        ("lodz", "Łódź"),
        ("oystein", "Øystein"),
        ("istanbul", "İSTANBUL"),
        ("ecole", "l\u2019école"),
        ("οδος", "ΟΔΌΣ"),
        ("елка", "Ёлка"),
        ("example.com", "ann@example.com"),
        ("abc123", "\uff21\uff22\uff23\uff11\uff12\uff13"),
        ("東京", "私は東京都に住んでいます"),
        ("都", "私は東京都"),
        ("ぷりんた", "新しいプリンター"),
        ("プリンタ", "ﾌﾟﾘﾝﾀｰ"),
        ("iphone", "新しいiPhoneです"),
        ("서울", "서울에서 만나요"),
        ("ไทย", "ภาษาไทยง่าย"),
        ("محمد", "مُحَمَّد"),
        ("thanks", "🙏thanks"),
        ("山田太郎", "山田 太郎"),
        ("山田 太郎", "山田太郎"),
        ("ジョンスミス", "ジョン・スミス"),
        ("obrien", "O'Brien"),
        ("brien", "O\u2019Brien"),
        ("wifi down", "Wi-Fi is down"),
        ('" OR 1=1 -- *', "or 1=1"),
        ("2027-03-04", "due 2027-03-04."),
        ("2027-03-0", "due 2027/03/04"),
        ("XR-2040 pump", "Pump xr 2040"),
        ("sales.eu@exa", "to sales.eu@example.org"),
        ("obrien@example.org", "o'brien@example.org"),
        ("3月4日", "2027年3月4日まで"),
        ("PDF変換", "PDFに変換"),
        ("新型iPhoneケース", "新型のiPhone用ケース"),
        ("北京\uff0c上海", "北京和上海"),
        ("Müller,Hans", "Hans Müller"),
        ("obrien@my-firm.de", "o'brien@my-firm.de"),
        ("予算2027", "2027年度予算"),
        ("Windows 11設定", "Windows 11の設定"),
        ("会議3月", "3月の会議"),
        ("2027예산", "2027년 예산"),
        ("東京・大阪", "東京と大阪"),
        ("《三体》刘慈欣", "刘慈欣的《三体》"),
        ("2027/3/4", "2027年3月4日"),
        ("2027예", "2027년 예산"),
        ("ABC-123型", "型番ABC-123"),
        ("1-2-3", "1丁目2番3号"),
        ("أحمد،محمد", "محمد أحمد"),
        ("5 €", "5€"),
        ("5€", "for 5 €"),
        ("🎉", "Shipped🎉!"),
        ("party🎉", "🎉 Party"),
        ("🎉!", "🎉"),
        ("\u2764\ufe0f", "I \u2764 tea"),
        ("👍", "👍🏽"),
        ("c++", "Learning C++17"),
        ("C++入門", "新しい\uff23\uff0b\uff0bの入門"),
        ("C#", "(C#)"),
        ("100%", "100\u00a0% done"),
        ("a+b", "a + b"),
        ("#rel", "#Release"),
        (".net", "ASP.NET"),
        ("?", "why?"),
        ("->", "a -> b"),
        ("Hello, world!", "hello world"),
        ("what?", "What now"),
        ('"salt & pepper"', "salt and pepper"),
    ],
)
def test_a_text_is_found(query, text):
    assert titles(query, text, "something else") == [text]


@pytest.mark.parametrize(
    ("query", "text"),
    [
        ("voice", "Wrong invoice"),
        ("wro invoice", "Wrong invoice"),
        ("wrong bill", "Wrong invoice"),
        ("2027-03-04", "2027-04-03"),
        ("2027-03-04", ["2027-03", "04"]),
        ("10.0.0.1 down", "10.0.0.12 is down for 1 hour"),
        ("sales.eu@example.org", "sales.us@example.org, help.eu@example.com"),
        ("down.wifi", "Wi-Fi is down"),
        ("3月4日", "4月3日"),
        ("3월4일", "4월3일"),
        ("1,200", "200 for 1"),
        ("XR-2040型", "2040型 XR"),
        ("2027/3/4", "2027年4月3日"),
        ("3/4", "3 à 4 été"),
        ("1\uff0c200", "200 for 1"),
        ("€", "5 euros"),
        ("5 €", "5 euros"),
        ("🎉", "🎂"),
        ("party 🎉", "party"),
        ("🇩🇪", "🇪🇸 🇩🇰"),
        ("C++", "Coffee"),
        ("C++", "C, and abc++"),
        ("C#", "Plan C #1"),
        ("100%", "100 of 1100%"),
        ("$5", "5 for $6"),
        (".NET", "Network"),
        ("->", "a > b - c"),
        ("京東", "東京"),
        ("東京都", "東京 京都"),
        ("かき", "がき"),
        ("мой", "мои"),
        ("कल", "काल"),
    ],
)
def test_a_text_is_not_found(query, text):
    assert titles(query, text) == []


@pytest.mark.parametrize("query", ["", "  ", None])
def test_a_blank_query_keeps_all_rows_in_their_order(query):
    assert titles(query, "b", "a") == ["b", "a"]


def test_earlier_fields_and_closer_matches_come_first():
    ranked = [
        {"title": "Paper jam", "body": None},
        {"title": "A paper jam again", "body": None},
        {"title": "Paper jammed", "body": None},
        {"title": "Jam on paper", "body": None},
        {"title": "Paper", "body": ["jam"]},
        {"title": "Printer", "body": "Paper jam"},
    ]
    assert std.text_search(ranked[::-1], "paper jam", "title", "body") == ranked


def test_a_symbol_in_an_earlier_field_comes_first():
    ranked = [{"title": "🎉", "body": None}, {"title": "Party", "body": "🎉"}]
    assert std.text_search(ranked[::-1], "🎉", "title", "body") == ranked


def test_bad_arguments_are_rejected_even_without_rows():
    for query, message in ("x" * 257, "at most 256 characters"), (7, "expects a String"):
        with pytest.raises(SomaError, match=message) as failure:
            std.text_search([], query, "title")
        assert failure.value.status == 422
    with pytest.raises(SomaError, match=r"cannot search 1\.5"):
        titles("1", 1.5)


def test_the_index_has_what_each_matching_row_is_looked_up_by():
    rng, alphabet, matches = Random(0), "ab É東京タ -1+🎉", 0
    for _ in range(4000):
        fields = ["".join(rng.choices(alphabet, k=rng.randrange(12))) for _ in range(2)]
        search = TextSearch("".join(rng.choices(alphabet, k=rng.randrange(1, 5))))
        items = indexed_words(*fields)
        has_prefixes = all(any(x.startswith(start) for x in items) for start in search.prefixes)
        is_candidate = has_prefixes and {*search.items} <= {*items}
        if search.matches(fields):
            matches += not search.is_blank
            assert is_candidate
        elif search.is_exact:
            assert not is_candidate
    assert matches > 300


@pytest.mark.parametrize(
    "names",
    [
        "adam|Ærø|Åsa|de la Cruz|Dean|Đorđe|Əli|Émile|Eva|Łukasz|Lulu",
        "Nyman|O\u2019Brien|Oakes|Øystein|Zoë",
        "Галина|Ґонта|Ева|Ёж|Євген|Жанна|Игорь|Іван|Йосип|Јован|Карл|Яна",
        "Άννα|βασίλης|Γιώργος|Ωρίων",
        "あい|カキ|さし",
    ],
)
def test_names_sort_as_people_expect(names):
    names = names.split("|")
    assert sorted(Random(0).sample(names, len(names)), key=std.collation_key) == names


@pytest.mark.slow
def test_folding_is_the_same_in_every_version():
    """Indexes store its results. If this must change, raise `index_expressions.REVISION`."""
    characters = (chr(code) for code in range(sys.maxunicode + 1) if not 0xD800 <= code < 0xE000)
    folded = " ".join(folded_words(" ".join(characters)))
    assert hashlib.sha256(folded.encode()).hexdigest()[:16] == "c49072565a00a2ae"
