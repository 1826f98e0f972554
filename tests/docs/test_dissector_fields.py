"""The page of the Wireshark dissector is complete."""

import re

from support import ROOT


def test_the_page_lists_every_field_of_the_dissector():
    source = (ROOT / "spec/wireshark/mumbai-gossip.lua").read_text()
    page = (ROOT / "spec/wireshark/README.md").read_text()
    fields = re.findall(r'^  \{ "([\w.]+)", ', source, re.MULTILINE)
    assert fields
    assert [field for field in fields if f"`{field}`" not in page] == []
