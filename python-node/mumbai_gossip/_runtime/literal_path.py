"""Recognizes paths that were written for a shell."""

import re


def shell_advice(path: str) -> str:
    """The advice to append to a message about `path`. Empty unless a shell would have expanded a part of it."""
    is_for_shell = re.search(r"(^|[/\\])~|\$[A-Za-z_{(]", path)
    return "; `~` and `$` are not expanded, so write the full path" if is_for_shell else ""
