"""Every freedom and every SHOULD has a permitted variant in the audit, or an exemption that says why it cannot."""

import re
import tomllib
from collections.abc import Iterator
from typing import NamedTuple

from support import ROOT

VARIANTS = ROOT / "conformance/audit/variants"
# These chapters are informative from start to end.
INFORMATIVE = ("12-security", "13-worked-example", "14-advice", "19-pseudocode", "20-references")
PAGES = [*sorted((ROOT / "spec/v1").glob("*.md")), ROOT / "conformance/ADAPTER.md"]

# The words with which the specification leaves a choice, a tolerance or a range to the node.
FREEDOM = re.compile(
    r"\b(may|need not|needs no|needs only|either|optional|should|allows|lets it|can wait|is enough|in any order"
    r"|any of their|can be any|within|at least|at most|up to)\b|±",
    re.IGNORECASE,
)
SHOULD = re.compile(r"\*\*(MGP1-[A-Z]+-\d+)\*\* .*\bSHOULD\b")


class Block(NamedTuple):
    """A paragraph, a list item or a table row, without line wrapping."""

    page: str
    text: str
    is_informative: bool


def unwrap(text: str) -> str:
    return " ".join(text.split())


def blocks_of(page: str, markdown: str) -> Iterator[Block]:
    prose = re.sub(r"^```.*?^```", "", markdown, flags=re.MULTILINE | re.DOTALL)
    is_aside = False
    for text in re.split(r"\n\n|\n(?=- |\|)", prose):
        # A rationale or an example continues until the next heading, requirement or Details.
        if text.lstrip().startswith(("**Rationale", "**Example")):
            is_aside = True
        elif text.lstrip().startswith(("#", "**Details", "- **MGP1-")):
            is_aside = False
        yield Block(page, unwrap(text), is_aside or page in INFORMATIVE)


def unquoted(block: Block, quotations: list[str]) -> Iterator[str]:
    """Yields each sentence that leaves the node a choice, unless quotations include all such words in it."""
    spans = [range(at, at + len(it)) for it in quotations if (at := block.text.find(it)) >= 0]
    for sentence in re.finditer(r"\S.*?(?:\.(?= [^a-z])|$)", block.text):
        if words := [sentence.start() + word.start() for word in FREEDOM.finditer(sentence[0])]:
            if not all(any(word in span for span in spans) for word in words):
                yield sentence[0]
        # A recommendation repeats a choice that another sentence of its block offers.
        elif "recommended" in sentence[0] and not spans:
            yield sentence[0]


BLOCKS = [block for page in PAGES for block in blocks_of(page.stem, page.read_text())]
FILES = [tomllib.loads(file.read_text()) for file in sorted(VARIANTS.glob("*.toml"))]
LISTED = [variant for file in FILES for variant in file.get("variant", ())]
EXEMPTIONS = [exemption for file in FILES for exemption in file.get("exemption", ())]
ALLOWING = [unwrap(quotation) for variant in LISTED for quotation in variant["allowed_by"]]
EXEMPT = [unwrap(exemption["quote"]) for exemption in EXEMPTIONS]


def assert_none(problem: str, found: list[str]) -> None:
    assert not found, "\n".join([f"{len(found)} {problem}:", *found])


def test_every_freedom_has_a_variant_or_an_exemption() -> None:
    normative = [block for block in BLOCKS if not block.is_informative]
    missing = [f"{block.page}: {it}" for block in normative for it in unquoted(block, ALLOWING + EXEMPT)]
    assert_none("sentences need a variant or an exemption; see conformance/audit/README.md", missing)


def test_every_should_is_ignored_by_a_variant_or_has_an_exemption() -> None:
    ignored = {requirement for variant in LISTED for requirement in variant.get("ignores", ())}
    shoulds = {found[1]: block.text for block in BLOCKS if (found := SHOULD.search(block.text))}
    assert "MGP1-FRM-003" in shoulds
    exempt = {name for name, text in shoulds.items() if any("SHOULD" in it and it in text for it in EXEMPT)}
    assert_none("SHOULDs are in the `ignores` of no variant", sorted(shoulds.keys() - ignored - exempt))


def test_every_quotation_occurs_in_the_specification_or_the_adapter_protocol() -> None:
    stale = [it for it in ALLOWING + EXEMPT if not it or not any(it in block.text for block in BLOCKS)]
    assert_none("quotations do not occur within one paragraph, list item or table row", stale)


def test_every_variant_has_a_quotation_and_every_exemption_a_reason() -> None:
    assert_none("variants quote nothing", [it["name"] for it in LISTED if not it["allowed_by"]])
    wrong = [it["quote"] for it in EXEMPTIONS if it.keys() != {"quote", "reason"} or not it["reason"].strip()]
    assert_none("exemptions do not consist of a quote and a reason", wrong)


def test_a_new_freedom_is_noticed_even_beside_a_quoted_one_but_not_in_a_rationale() -> None:
    page = "**Details.** A node may wait. It need not\nanswer. Answering is recommended.\n\n**Rationale.** It may rain."
    details, rationale = blocks_of("new", page)
    assert list(unquoted(details, ["A node may wait."])) == ["It need not answer."]
    assert (details.is_informative, rationale.is_informative) == (False, True)
