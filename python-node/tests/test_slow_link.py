"""The initial sync over a link of limited rate, in virtual time."""

import unittest
from importlib.util import find_spec

from virtual import Cluster

from mumbai_gossip._wire.sealed import Keyring

KEY = "00" * 32
ENTRIES = 1_000


@unittest.skipUnless(find_spec("cryptography"), "the package cryptography is not installed")
class SlowLink(unittest.TestCase):
    def test_repeated_requests_do_not_clog_a_slow_link(self) -> None:
        cluster = Cluster(0)
        peer = cluster.add(0, keyring=Keyring(KEY))
        for number in range(ENTRIES):
            cluster.write(0, f"k/{number}", "x" * 500)

        # The restart empties the broadcast queue, so that only the sync delivers the entries.
        cluster.add(0, earlier=peer.snapshot(), keyring=Keyring(KEY))

        cluster.bits_per_second = 1_000_000
        reader = cluster.add(1, keyring=Keyring(KEY))
        # The link needs about 12 seconds to carry each request and response once.
        cluster.run(14_000, lambda: reader.is_loaded)
        self.assertTrue(reader.is_loaded)
        self.assertEqual(reader.count_visible(), ENTRIES)


if __name__ == "__main__":
    unittest.main()
