"""The wheel, installed into a new environment."""

import shutil
import subprocess
import sys
import tempfile
import unittest
import venv
from importlib.util import find_spec
from pathlib import Path

from support import NODE

from mumbai_gossip import __version__

PROGRAM = """
import asyncio
import importlib.metadata

from mumbai_gossip import EntryChanged, MemberStatus, Missed, ProductionGossipProtocol
from mumbai_gossip.aio import AsyncNode


async def main() -> None:
    router = ProductionGossipProtocol("router", "127.0.0.1", 0)
    async with AsyncNode(router) as a:
        changes = a.watch_keys("worker/")
        async with AsyncNode(ProductionGossipProtocol("w", "127.0.0.1", 0, [("127.0.0.1", router.port)])) as b:
            await b.register("worker/7", {"model": "llama"})
            change: EntryChanged | Missed = await asyncio.wait_for(changes.__anext__(), 20)
            members: list[MemberStatus] = await a.members()
            print(change, [member.id for member in members])


asyncio.run(main())
print(*sorted({file.parts[0] for file in importlib.metadata.files("mumbai-gossip") or ()}))
"""


def run(*command: str | Path, folder: Path | None = None) -> str:
    """Runs a command in a folder; returns its output."""
    got = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=300, check=False)
    if got.returncode:
        raise AssertionError(f"{command} failed: {got.stdout}{got.stderr}")
    return got.stdout


def install_wheel(folder: Path) -> Path:
    """Builds the wheel, and installs it into a new environment. Returns that environment's interpreter."""
    # A copy, because setuptools writes beside the source.
    ignored = shutil.ignore_patterns("build", "*.egg-info", "__pycache__")
    shutil.copytree(NODE, folder / "source", ignore=ignored)
    pip = (sys.executable, "-m", "pip", "--disable-pip-version-check", "--quiet")
    run(*pip, "wheel", "--no-deps", "--wheel-dir", folder, folder / "source")
    [wheel] = folder.glob("*.whl")

    venv.create(folder / "new")
    python = folder / "new" / ("Scripts" if sys.platform == "win32" else "bin") / "python"
    run(*pip, "--python", python, "install", "--no-deps", wheel)
    return python


@unittest.skipUnless(find_spec("pip"), "pip is not installed")
class Package(unittest.TestCase):
    def test_an_installed_wheel_has_asyncio_types_and_the_command(self) -> None:
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            python = install_wheel(folder)

            program = folder / "program.py"
            program.write_text(PROGRAM)
            self.assertEqual(
                run(python, "-I", program).splitlines(),
                [
                    "EntryChanged(key='worker/7', before=None, after={'model': 'llama'}, deleted=False) ['w']",
                    # The adapter of the conformance suite is not part of it.
                    f".. mumbai_gossip mumbai_gossip-{__version__}.dist-info",
                ],
            )

            self.assertIn("(Python)", run(python.with_name("mumbai-gossip-python"), "--version"))
            if find_spec("mypy"):
                run(sys.executable, "-m", "mypy", "--strict", "--python-executable", python, program, folder=folder)


if __name__ == "__main__":
    unittest.main()
