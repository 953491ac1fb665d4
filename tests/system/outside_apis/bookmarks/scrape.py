"""HTML parsing for the bookmark service."""

from dataclasses import dataclass

from bs4 import BeautifulSoup


@dataclass
class Metadata:
    title: str | None
    description: str | None


def metadata(page):
    soup = BeautifulSoup(page, "html.parser")
    meta = soup.find("meta", attrs={"name": "description"})
    return Metadata(soup.title and soup.title.string, meta and meta["content"])


def netscape(data):
    links = BeautifulSoup(data, "html.parser").find_all("a")
    if not links:
        raise ValueError("the file has no bookmarks")
    return [
        {"url": a["href"], "title": a.string, "tag_names": set(a.get("tags", "").split(",")) - {""}}
        for a in links
    ]
