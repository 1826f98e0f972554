"""Keeps secrets out of errors, which quote the argument that caused them."""

from __future__ import annotations

import re

_HIDDEN = "<hidden>"


def hide_secrets(message: str) -> str:
    """Hides the credentials in addresses, and the words that look like generated secrets."""
    message = re.sub(r"[^\s`'\"]+", lambda word: _hide_credentials(word[0]), message)
    return re.sub(r"[A-Za-z0-9+/._-]+", lambda word: _HIDDEN if _is_generated(word[0]) else word[0], message)


def _hide_credentials(word: str) -> str:
    """Handles `SCHEME://CREDENTIALS@HOST` and `USER:PASSWORD@HOST`."""
    before, _, host = word.rpartition("@")
    scheme, separator, _ = before.partition("://")
    return f"{scheme + separator if separator else ''}{_HIDDEN}@{host}" if ":" in before else word


def _is_generated(word: str) -> bool:
    """Hexadecimal or Base64. An absolute path stays, because it may contain the id of a container."""
    return not word.startswith("/") and any(
        re.fullmatch("[0-9a-fA-F]{32,}", run) or all(re.search(kind, run) for kind in ("[0-9]", "[a-z]", "[A-Z]"))
        for run in re.findall("[A-Za-z0-9]{16,}", word)
    )
