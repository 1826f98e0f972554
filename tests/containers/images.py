"""Build contexts for images that start from `scratch`, so that no test needs a registry."""

import re
import shutil
import sys
import sysconfig
from pathlib import Path

from support import NODE, ROOT, built, run

PYTHON = Path(sys.executable).resolve()
_ADAPTER = "import adapter, sys; adapter.PROFILES = ['core']; adapter.serve(sys.stdin.buffer, sys.stdout.buffer)"
# In the image that stands for a reader's own, the Go example is the node and the Python node supplies the adapter.
_MY_NODE = f"""#!/bin/sh
[ "$1" = adapter ] && exec {PYTHON} -c "{_ADAPTER}"
exec /minimal-node "$@"
"""
_UNUSED = shutil.ignore_patterns("site-packages", "test", "idlelib", "ensurepip", "config-*", "*.opt-?.pyc")


def go_example(context: Path) -> Path:
    """Prepares an image that has nothing but the Go example."""
    run("go", "build", "-o", context / "minimal-node", cwd=ROOT / "examples/minimal-node", CGO_ENABLED="0")
    (context / "Containerfile").write_text('FROM scratch\nCOPY minimal-node /\nENTRYPOINT ["/minimal-node"]\n')
    return context


def node_with_adapter(context: Path) -> Path:
    """Prepares an image whose entry point runs a node, or an adapter if its argument is `adapter`."""
    root = context / "root"
    run("go", "build", "-o", root / "minimal-node", cwd=ROOT / "examples/minimal-node", CGO_ENABLED="0")
    library = Path(sysconfig.get_path("stdlib")).resolve()
    shutil.copytree(library, _inside(root, library), ignore=_UNUSED)
    for binary in (Path("/bin/sh"), PYTHON):
        _copy(binary, root)
    _copy_libraries(root, Path("/bin/sh"), PYTHON, *library.glob("lib-dynload/*.so"))
    shutil.copytree(ROOT / "python-node/mumbai_gossip", root / "app/mumbai_gossip")
    shutil.copy(ROOT / "python-node/adapter.py", root / "app")
    (root / "my-node").write_text(_MY_NODE)
    (root / "my-node").chmod(0o755)
    lines = ["FROM scratch", "COPY root /", "ENV PYTHONPATH=/app", 'ENTRYPOINT ["/my-node"]']
    (context / "Containerfile").write_text("\n".join(lines))
    return context


def deployment(context: Path) -> Path:
    """Prepares deploy/Containerfile, with the checkout's glibc binary in place of the stage that compiles."""
    (context / "build/state").mkdir(parents=True)
    shutil.copy(built(NODE), context / "build/mumbai-gossip")
    _copy_libraries(context / "libraries", NODE)
    _, stage, rest = (ROOT / "deploy/Containerfile").read_text().partition("\nFROM scratch\n")
    (context / "Containerfile").write_text(f"FROM scratch AS build\nCOPY build /{stage}COPY libraries /\n{rest}")
    return context


def _copy_libraries(root: Path, *binaries: Path) -> None:
    for library in set(re.findall(r"(/\S+) \(0x", run("ldd", *binaries, status=None).stdout)):
        _copy(Path(library), root)
    # Without its cache, the loader misses libraries outside the standard directories, such as
    # those of a newer GCC.
    _copy(Path("/etc/ld.so.cache"), root)


def _copy(file: Path, root: Path) -> None:
    _inside(root, file).parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(file, _inside(root, file))


def _inside(root: Path, path: Path) -> Path:
    return root / path.relative_to("/")
