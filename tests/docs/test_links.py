"""Every relative link in the Markdown files points to a file, and to a heading, that exists."""

import re
from urllib.parse import unquote

import pytest
from markdown_files import FENCED, pages

from support import ROOT, SUITE, built, run


def anchors(text):
    """The anchors that GitHub generates for the headings of a page."""
    found = []
    for heading in re.findall(r"^#+ (.+)$", FENCED.sub("", text), re.MULTILINE):
        title = re.sub(r"\[([^]]*)\]\([^)]*\)", r"\1", heading)
        found.append(re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-"))
    repeats = [found[:index].count(anchor) for index, anchor in enumerate(found)]
    return {f"{anchor}-{repeat}" if repeat else anchor for anchor, repeat in zip(found, repeats, strict=True)}


def broken_links(page):
    prose = re.sub(r"`[^`\n]*`", "", FENCED.sub("", page.read_text()))
    for link in re.findall(r"\]\(([^)\s]+)\)", prose):
        if re.match(r"[a-z]+:", link):
            continue
        path, _, anchor = unquote(link).partition("#")
        target = page.parent / path if path else page
        if not target.exists():
            yield f"{link}: no such file"
        elif anchor and target.suffix == ".md" and anchor not in anchors(target.read_text()):
            yield f"{link}: no such heading"


@pytest.mark.parametrize("page", pages())
def test_links_and_anchors_exist(page):
    assert list(broken_links(ROOT / page)) == []


@pytest.mark.binaries
def test_links_and_anchors_exist_in_the_exported_pages(tmp_path):
    run(built(SUITE), "export", tmp_path)
    exported = sorted(tmp_path.rglob("*.md"))
    assert tmp_path / "docs/suite-commands.md" in exported
    assert [f"{page.relative_to(tmp_path)}: {link}" for page in exported for link in broken_links(page)] == []


def test_missing_files_and_headings_are_found(tmp_path):
    page = tmp_path / "page.md"
    page.write_text("# The `run` field\n```\n# code\n```\n[a](#the-run-field) [`b`](gone.md) [c](page.md#code)\n")
    assert list(broken_links(page)) == ["gone.md: no such file", "page.md#code: no such heading"]


def test_the_index_lists_every_page_of_the_manual():
    index = (ROOT / "docs/README.md").read_text()
    manual = [page.removeprefix("docs/") for page in pages() if page.startswith("docs/") and page != "docs/README.md"]
    assert [page for page in manual if f"]({page})" not in index] == []
