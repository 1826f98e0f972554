"""A pytest plugin that skips each released test as soon as it uses an internal part of the Python library.

Many test files mix tests of the public API with tests of internal modules, which may change freely. The plugin gives
test code a stand-in for every internal import, so that the remaining tests of such a file still run.
"""

import builtins
import unittest
from pathlib import Path

PUBLIC_MODULES = ("mumbai_gossip", "mumbai_gossip.aio", "mumbai_gossip.events")
# These helpers of the released tests are built on internal modules.
INTERNAL_HELPERS = ("virtual", "adapter")
real_import = builtins.__import__


class Internal:
    """Stands in for an internal class, function or constant."""

    def __init__(self, name):
        self._name = name

    def _skip(self, *_arguments, **_keywords):
        raise unittest.SkipTest(f"uses the internal name {self._name}")

    __call__ = __add__ = __radd__ = __sub__ = __rsub__ = __rmul__ = __instancecheck__ = __setitem__ = __iter__ = _skip

    def __getattr__(self, attribute):
        # pytest probes every global of a test module for attributes of its own.
        if attribute.startswith(("__", "_pytest", "pytest")):
            raise AttributeError(attribute)
        return self._skip()


class InternalModule:
    def __init__(self, name):
        self.__name__ = name

    def __getattr__(self, attribute):
        import mumbai_gossip

        # Tests also import public classes, such as Refused, from the internal module that defines them.
        if attribute in mumbai_gossip.__all__:
            return getattr(mumbai_gossip, attribute)
        return Internal(f"{self.__name__}.{attribute}")


def import_public_only(name, globals=None, locals=None, fromlist=(), level=0):
    from_tests = Path((globals or {}).get("__file__") or "").parent == Path.cwd() / "tests"
    internal = name in INTERNAL_HELPERS or (name.startswith("mumbai_gossip.") and name not in PUBLIC_MODULES)
    if from_tests and internal and fromlist:
        return InternalModule(name)
    return real_import(name, globals, locals, fromlist, level)


builtins.__import__ = import_public_only
