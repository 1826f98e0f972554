"""The file with the keys of a node, which can change while the node runs (chapter 15)."""

import codecs
import os
import re
import stat
from collections.abc import Callable

from .._wire.sealed import Keyring, require_cryptography
from ..parameters import ConfigError
from . import text_file
from .literal_path import shell_advice

# The key with which a line starts. A key that directly follows `#` was commented out on purpose.
_LEADING_KEY = re.compile(r"^[# \t]*[0-9a-fA-F]{64}(?![0-9a-fA-F])")
_KEY = re.compile("[0-9a-fA-F]{64}")
# A key file that starts with one of these is invalid (chapter 15).
_BYTE_ORDER_MARKS = (codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


class KeyFile:
    """A keyring that follows its file."""

    def __init__(self, path: str, plain: str, warn: Callable[[str], None]) -> None:
        """Reads the file; raises ConfigError, or OSError if it exists but cannot be read.

        `warn` gets one line for each later problem.
        """
        require_cryptography()
        if re.search("[0-9a-fA-F]{32}", os.path.basename(path)) and not os.path.exists(path):
            # The message must not show the key.
            raise ConfigError("the key file's path looks like a key; save the key in a file, and pass that file's path")

        self._path = path
        self._warn = warn
        self._is_open_to_all = False
        # The text of the keys in use, and the text that the last read found.
        self._used = self._last = self._read()
        self.keyring = Keyring(self._used, plain, path)
        self._check_comments()

    def check(self) -> bool:
        """Reads the file again; returns whether the keys changed.

        Calls must be at least a second apart. Only a text that two calls in a row found is used,
        because the file could be half written (MGP1-SEA-013).
        """
        last = self._last
        try:
            self._last = self._read()
            if self._last != last or last == self._used:
                return False
            self.keyring.replace(last)
        except (ConfigError, OSError) as why:
            self._warn(f"{why}; keeping the current keys")
            return False

        self._used = last
        self._check_comments()
        return True

    def _check_comments(self) -> None:
        """Warns about a key that follows other text, as happens after appending to a file with no final line feed."""
        for number, line in enumerate(self._used.split("\n"), 1):
            if _KEY.search(_LEADING_KEY.sub("", line)):
                self._warn(
                    f"{self._path}: line {number} has a key in its comment, so that key is not used; "
                    "move it to a line of its own, or delete it if it is retired"
                )
                return

    def _read(self) -> str:
        try:
            data = text_file.read(self._path)
            self._check_access(os.stat(self._path).st_mode)
        except OSError as why:
            error = OSError if text_file.is_transient_error(why) else ConfigError
            advice = shell_advice(self._path) or "; check that the key file exists and is readable"
            raise error(f"{self._path}: {why.strerror}{advice}") from why

        if data.startswith(_BYTE_ORDER_MARKS):
            raise ConfigError(
                f"{self._path}: the file is UTF-16 or starts with a byte-order mark; save it as plain UTF-8"
            )
        return data.decode(errors="replace")

    def _check_access(self, mode: int) -> None:
        was_open = self._is_open_to_all
        self._is_open_to_all = os.name == "posix" and mode & (stat.S_IROTH | stat.S_IWOTH) != 0
        # This is only a warning, because secrets in containers often have this mode.
        if self._is_open_to_all and not was_open:
            self._warn(
                f"{self._path}: every user on this host can read or write the encryption keys; "
                f"run `chmod o= {self._path}`"
            )
