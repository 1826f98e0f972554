"""The flat module names of released versions still work."""

from __future__ import annotations

import pickle
import subprocess
import sys
import unittest
from importlib import import_module
from importlib.util import find_spec

from support import NODE

import mumbai_gossip
from mumbai_gossip._moved import NEW_NAMES


class MovedModules(unittest.TestCase):
    def test_an_old_name_is_the_same_module_as_the_new_name(self) -> None:
        for old, new in NEW_NAMES.items():
            if old in ("sealed", "key_file") and not find_spec("cryptography"):
                continue
            with self.subTest(old):
                module = import_module(f"mumbai_gossip.{new}")
                self.assertIs(import_module(f"mumbai_gossip.{old}"), module)
                self.assertEqual(module.__name__, f"mumbai_gossip.{new}")

    def test_an_old_name_is_an_attribute_without_an_import_of_its_own(self) -> None:
        program = "import mumbai_gossip as m; assert m.production.StartError is m.StartError"
        subprocess.run([sys.executable, "-c", program], cwd=NODE, check=True, timeout=60)

    def test_other_names_are_still_missing(self) -> None:
        self.assertFalse(hasattr(mumbai_gossip, "missing"))
        self.assertIsNone(find_spec("mumbai_gossip.missing"))

    def test_a_pickle_of_a_released_version_loads(self) -> None:
        stored = b"cmumbai_gossip.status\nEntryStatus\n(I7\nI1000\nVa\nI00\ntR."
        self.assertEqual(pickle.loads(stored), mumbai_gossip.EntryStatus(7, 1000, "a", False))


if __name__ == "__main__":
    unittest.main()
