"""The README's first example runs as it is and prints what its comments say."""

import re
import subprocess
import sys

from support import NODE


def test_the_two_node_example_prints_what_its_comments_say() -> None:
    example = re.findall(r"```python\n(.*?)```", (NODE / "README.md").read_text("utf-8"), re.DOTALL)[0]
    command = [sys.executable, "-c", example]
    result = subprocess.run(command, cwd=NODE, capture_output=True, text=True, timeout=120, check=True)
    assert result.stdout.splitlines() == re.findall(r"print\(.*\) +# (.*)", example)
    assert "{'cpu': 0.75}" in result.stdout
