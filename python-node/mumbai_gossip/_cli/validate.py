"""`validate`: checks the settings of `run` without opening a port or changing a file."""

import json
import logging
import sys
from typing import Any

from .options import OPTIONS, PARAMETERS, gather
from .output import write_line
from .run import describe_encryption, naming_flags, prepare

_DEFAULTS = {
    "seed": [],
    "cluster": "",
    "legacy": False,
    "allow_unencrypted": False,
    "metadata": {},
    "lease_ms": 0,
    "log": "info",
    "log_format": "text",
}


def validate(options: dict[str, Any]) -> None:
    """Prints the effective settings, or raises the error with which `run` would refuse them."""
    settings = gather(options)
    node = prepare(options, settings)
    with naming_flags():
        node.check()
    logging.getLogger("mumbai_gossip").info("%s: %s", node.node_id, describe_encryption(settings))

    effective = {
        **{name: settings.get(name, _DEFAULTS.get(name)) for name in OPTIONS},
        **{flag: getattr(node.parameters, name) for flag, name in PARAMETERS.items()},
        # The values of entries may be secret.
        **{name: sorted(settings.get(name, ())) for name in ("set", "register")},
        "id": node.node_id,
        "host": node.host,
        "port": node.port,
        "plain": settings.get("plain", "refuse") if "key_file" in settings else None,
    }
    write_line(json.dumps(effective, indent=2, sort_keys=True), sys.stdout)
