"""`python -m mumbai_gossip`."""

import sys

from ._cli.main import main

if __name__ == "__main__":
    sys.exit(main())
