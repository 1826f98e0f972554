"""Compiles the Rust programs of all releases against the checkout's library, as targets of one package."""

import fcntl
import json
import shutil
import tomllib
from hashlib import sha256
from pathlib import Path

from released_sources import copy_tests, rust_targets_to_run, write_if_changed
from support import NODE, ROOT, TARGET, run
from support.releases import RELEASES

PACKAGE = TARGET / "compatibility"
ROUTER = "examples/fleet/router/src"
MANIFEST = """
[workspace]

[package]
name = "released-programs"
version = "{version}"
edition = "2024"

# Programs may leave out the default features, so no released item may come to depend on them.
[dependencies]
mumbai-gossip = {{ path = {library}, default-features = false }}
axum = {{ version = "0.8", default-features = false, features = ["http1", "tokio"] }}
clap = {{ version = "4", features = ["derive"] }}
flate2 = {{ version = "1", default-features = false }}
futures-core = "0.3"
hyper = {{ version = "1", features = ["client", "http1", "server"] }}
hyper-util = {{ version = "0.1", features = ["service", "tokio"] }}
proptest = {{ version = "1", default-features = false, features = ["std"] }}
rand = "0.10"
rustix = {{ version = "1", features = ["fs", "process"] }}
serde = "1"
serde_json = "1"
simple-dns = "0.13"
socket2 = "0.6"
tempfile = "3"
tokio = "1"
tracing = {{ version = "0.1", default-features = false }}
tracing-subscriber = {{ version = "0.3", default-features = false, features = ["fmt", "std"] }}

[profile.dev]
debug = false
incremental = false
debug-assertions = false

# The released tests of clusters in virtual time spend most of their time in these packages.
[profile.dev.package.mumbai-gossip-proto]
opt-level = 1

[profile.dev.package.serde_json]
opt-level = 1

[profile.dev.package.zlib-rs]
opt-level = 1

[profile.dev.package.sha2]
opt-level = 1
"""


def router_target(release):
    """Returns the name of a release's router. Releases with the same sources share a target."""
    return "router-" + run("git", "rev-parse", f"{release}:{ROUTER}", cwd=ROOT).stdout[:12]


def readme_example(release):
    """Returns the first example, which is the only complete program."""
    return release.code_blocks("rust-node/README.md", "rust")[0]


def readme_target(release):
    """Returns the name of a release's README example. Releases with the same text share a target."""
    return "readme-" + sha256(readme_example(release).encode()).hexdigest()[:12]


def released_targets():
    """Yields the kind, name and source file of every distinct program of the releases."""
    for release in RELEASES:
        tests = copy_tests(release, "rust", PACKAGE / release.name)
        for name in rust_targets_to_run(release):
            file = tests / f"{name}.rs"
            yield "test", f"{name}-{release}", file if file.exists() else tests / name / "main.rs"
    for name, release in {router_target(it): it for it in RELEASES}.items():
        yield "bin", name, release.source / ROUTER / "main.rs"
    for name, release in {readme_target(it): it for it in RELEASES}.items():
        yield "bin", name, write_if_changed(PACKAGE / f"{name}.rs", readme_example(release))


def compile_all():
    """Returns the executables by target name. If several processes call this, one compiles and the rest wait."""
    PACKAGE.mkdir(parents=True, exist_ok=True)
    with (PACKAGE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
        manifest = MANIFEST.format(version=version, library=json.dumps(str(ROOT / "rust-node")))
        for kind, name, file in sorted(released_targets()):
            manifest += f'\n[[{kind}]]\nname = "{name}"\npath = {json.dumps(str(file))}\n'
            manifest += "test = false\n" if kind == "bin" else ""
        write_if_changed(PACKAGE / "Cargo.toml", manifest)
        shutil.copy(ROOT / "Cargo.lock", PACKAGE)
        # The released tests of the command line start the binary that this variable names at compile time.
        binary = {"CARGO_BIN_EXE_mumbai-gossip": str(NODE)}
        output = run(
            "cargo", "build", "--quiet", "--bins", "--tests", "--target-dir", PACKAGE / "target",
            "--message-format=json-render-diagnostics", cwd=PACKAGE, **binary,
        ).stdout  # fmt: skip
    messages = map(json.loads, output.splitlines())
    return {it["target"]["name"]: Path(it["executable"]) for it in messages if it.get("executable")}


if __name__ == "__main__":
    compile_all()
