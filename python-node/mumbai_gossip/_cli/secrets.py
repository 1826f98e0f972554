"""Keeps secrets out of errors, which quote the argument that caused them."""

import re

_HIDDEN = "<hidden>"
# Half the digits of a key or a generated token, so that a damaged copy is hidden too.
_DIGITS = "[0-9a-fA-F]{32}"


def hide_secrets(message: str) -> str:
    """Hides the credentials in addresses, and encryption keys and generated tokens outside paths."""
    message = re.sub(r"[^\s`'\"]+", lambda word: _hide_credentials(word[0]), message)
    return re.sub(r"[A-Za-z0-9/._-]+", lambda word: _HIDDEN if _has_secret(word[0]) else word[0], message)


def _hide_credentials(word: str) -> str:
    """Handles `SCHEME://CREDENTIALS@HOST` and `USER:PASSWORD@HOST`."""
    before, _, host = word.rpartition("@")
    if ":" not in before:
        return word

    scheme, separator, _ = before.partition("://")
    prefix = scheme + separator if separator else ""
    return f"{prefix}{_HIDDEN}@{host}"


def _has_secret(word: str) -> bool:
    """A path stays, because it may contain the id of a container."""
    return "/" not in word and re.search(_DIGITS, word) is not None
