"""A preprocessor for mdBook. Adds a page for each file or folder outside `docs` to which the book links.

The repository has no public address, so those links would otherwise lead nowhere.
"""
import json
import os
import re
import sys
from pathlib import Path

DOCS = Path(__file__).resolve().parent
ROOT = DOCS.parent
# Code is matched first, so that nothing in it counts as a link.
CODE_OR_LINK = re.compile(r"(`+).*?\1|(?<=\]\()(?P<link>[^\s:#)]+)(?=[#)])", re.DOTALL)


def chapter(name, path, content):
    return {"name": name, "path": path, "source_path": path, "content": content, "sub_items": [], "parent_names": []}


def chapters(items):
    for item in items:
        if "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def page_of(file):
    name = file.relative_to(ROOT).as_posix()
    if file.is_dir():
        text = "\n".join(sorted(it.name + "/" * it.is_dir() for it in file.iterdir()))
    else:
        text = file.read_text(encoding="utf-8")
    if file.suffix == ".md":
        return chapter(name, f"repository/{name}", text)
    return chapter(name, f"repository/{name}.md", f"# `{name}`\n\n`````{file.suffix[1:] or 'text'}\n{text}\n`````\n")


def relink(page, source, added):
    """Points the links of a page into the book, and puts the pages that they need into `added`."""

    def replace(match):
        if not match["link"]:
            return match[0]
        file = (source.parent / match["link"]).resolve()
        # mdBook makes the sidebar of SUMMARY.md, but no page.
        if file == DOCS / "SUMMARY.md" or (file.exists() and not file.is_relative_to(DOCS)):
            if file not in added:
                added[file] = page_of(file)
                relink(added[file], file, added)
            file = DOCS / added[file]["path"]
        return Path(os.path.relpath(file, (DOCS / page["path"]).parent)).as_posix()

    page["content"] = CODE_OR_LINK.sub(replace, page["content"])


def main():
    _, book = json.load(sys.stdin.buffer)
    added = {}
    for page in chapters(book["items"]):
        relink(page, DOCS / page["path"], added)
    title = "Files of the repository"
    appendix = chapter(title, "repository/index.md", f"# {title}\n\nThe manual links to these files and folders.\n\n")
    # mdBook nests the sidebar by these numbers.
    appendix["number"] = [1]
    for number, (_, page) in enumerate(sorted(added.items()), 1):
        appendix["content"] += f"* [{page['name']}](../{page['path']})\n"
        appendix["sub_items"].append({"Chapter": {**page, "number": [1, number]}})
    book["items"] += ["Separator", {"Chapter": appendix}]
    json.dump(book, sys.stdout)


# mdBook first calls this with `supports RENDERER`, and reads only the exit status.
if len(sys.argv) == 1:
    main()
