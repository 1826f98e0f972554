"""The README's first example and the docstrings' examples run as they are, and print what they show."""

import doctest
import re
import subprocess
import sys

from support import NODE

import mumbai_gossip


def test_the_two_node_example_prints_what_its_comments_say() -> None:
    example = re.findall(r"```python\n(.*?)```", (NODE / "README.md").read_text("utf-8"), re.DOTALL)[0]
    command = [sys.executable, "-c", example]
    result = subprocess.run(command, cwd=NODE, capture_output=True, text=True, timeout=120, check=True)
    assert result.stdout.splitlines() == re.findall(r"print\(.*\) +# (.*)", example)
    assert "{'cpu': 0.75}" in result.stdout


def test_the_examples_of_the_package_and_its_main_class_print_what_they_show() -> None:
    for documented in (mumbai_gossip, mumbai_gossip.ProductionGossipProtocol):
        [example] = doctest.DocTestFinder(recurse=False).find(documented)
        assert example.examples
        assert doctest.DocTestRunner().run(example).failed == 0
