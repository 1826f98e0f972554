"""A reader who knows one library's README finds the same sections in the other two."""

import re

import pytest
from markdown_files import FENCED

from support import ROOT


def sections(language):
    page = (ROOT / f"{language}-node/README.md").read_text()
    return re.findall(r"^## (.+)$", FENCED.sub("", page), re.MULTILINE)


@pytest.mark.parametrize("language", ["rust", "python"])
def test_the_sections_and_their_order_are_those_of_the_java_readme(language):
    assert sections(language) == sections("java")
