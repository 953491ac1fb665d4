"""File bytes become text in one way, whichever editor or system wrote them."""

import pytest

from somart.core.base.text_decoding import TextDecodingError, decode_text, encode_like

TEXT = "name = Zoë\ncity = Łódź\n"
ENCODINGS = ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"]


@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ENCODINGS)
def test_encoding_and_line_ends_do_not_change_the_text(encoding, line_end):
    assert decode_text(TEXT.replace("\n", line_end).encode(encoding)) == TEXT


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
@pytest.mark.parametrize("encoding", ENCODINGS)
def test_a_rewritten_file_keeps_its_format(encoding, line_end):
    original = TEXT.replace("\n", line_end).encode(encoding)
    assert encode_like(TEXT, original) == original


def test_line_ends_can_be_kept():
    assert decode_text(b"\xef\xbb\xbfa\r\nb", keep_line_ends=True) == "a\r\nb"


def test_a_named_encoding_is_used_unless_there_is_a_byte_order_mark():
    assert decode_text(TEXT.encode("cp1250"), "windows-1250") == TEXT
    assert decode_text(TEXT.encode("utf-8-sig"), "windows-1250") == TEXT
    assert decode_text(TEXT.encode("utf-32"), "windows-1250") == TEXT


@pytest.mark.parametrize(
    ("label", "codec", "text"),
    [("Shift_JIS", "cp932", "髙橋①"), ("gb2312", "gbk", "镕"), ("ISO-8859-1", "cp1252", "“€”")],
)
def test_a_label_names_what_browsers_read(label, codec, text):
    assert decode_text(text.encode(codec), label) == text


def test_a_stray_zero_byte_does_not_make_a_file_utf16():
    assert decode_text(b"a\0") == "a\0"
    assert decode_text(b"one\0two\0three four five\n") == "one\0two\0three four five\n"


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"a\r\nb\r\nZo\xeb\r\n", "line 3: byte 0xEB is not valid UTF-8"),
        (b"\xef\xbb\xbfa\n\n\xeb\n", "line 3: byte 0xEB is not valid UTF-8"),
        ("a\nb\nc".encode("utf-16")[:-1], "line 3: byte 0x63 is not valid UTF-16"),
    ],
)
def test_a_bad_byte_is_reported_with_its_line(data, message):
    with pytest.raises(TextDecodingError) as raised:
        decode_text(data)
    assert (str(raised.value), raised.value.line) == (message, 3)


@pytest.mark.parametrize("name", ["klingon", "zlib", "punycode", "unicode_escape", "a\0"])
def test_only_character_encodings_can_be_named(name):
    with pytest.raises(TextDecodingError, match="unknown encoding"):
        decode_text(b"a", name)
