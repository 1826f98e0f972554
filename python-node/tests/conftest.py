"""Puts the package on the path, so that each test file also runs on its own."""

import support  # noqa: F401
