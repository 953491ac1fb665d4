"""A row for gallery.cell that has every kind of nested value, and a long link."""

from base64 import b64encode
from pathlib import Path

from tests.support.pictures import png

GALLERY = Path(__file__).with_name("gallery.cell")
PHOTO = png(90, 150, 210)
LINK = "https://example.com/" + "0f8fad5bd9cb469f" * 6


def file(name, content_type, content):
    return {"name": name, "content_type": content_type, "content": b64encode(content).decode()}


SITE = {
    "title": LINK,
    "city": "Kiel",
    "notes": "A line of a long note.\n" * 12,
    "photos": [file("<b>'.png", "image/png", PHOTO), file("b.png", "image/png", png(200, 120, 60))],
    "manual": file("manual.pdf", "application/pdf", b"%PDF" * 400),
    "lines": [
        {"part": 41, "cost": "1234.5", "due": "2027-03-01", "receipt": file("r.txt", "x/y", b"r")},
        {"part": 2, "cost": "7"},
    ],
    "visits": {"<i>Ann</i>": "2027-01-02", "bob_b": "2027-02-03"},
}
