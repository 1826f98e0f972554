"""The entry point of the `mumbai-gossip-python` command. Installed scripts import it from here."""

from ._cli.main import main

__all__ = ["main"]
