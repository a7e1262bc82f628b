"""Fails if a page in a folder of HTML has a broken link, anchor or image. Usage: links.py FOLDER"""
import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    def __init__(self, file):
        super().__init__()
        self.anchors, self.links = {""}, set()
        self.feed(file.read_text(encoding="utf-8"))

    def handle_starttag(self, tag, attributes):
        for name, value in attributes:
            if name == "id":
                self.anchors.add(value)
            elif name in ("href", "src") and tag != "base":
                self.links.add(value)


def is_broken(file, link):
    url = urlsplit(link)
    if url.scheme or url.netloc:
        return False
    target = (file.parent / unquote(url.path)).resolve() if url.path else file
    if target in pages:
        return unquote(url.fragment) not in pages[target].anchors
    return not (target.is_file() and target.is_relative_to(book))


book = Path(sys.argv[1]).resolve()
pages = {file: Page(file) for file in sorted(book.rglob("*.html"))}
broken = [(file, link) for file, page in pages.items() for link in sorted(page.links) if is_broken(file, link)]
for file, link in broken:
    print(f"{file.relative_to(book)}: {link} is not in the book")
print(f"pages: {len(pages)}, broken links: {len(broken)}")
sys.exit(1 if broken or not pages else 0)
