"""A checkout on Windows has the same bytes as on Linux."""

import subprocess

from support import ROOT


def test_a_checkout_has_lf_line_endings_even_with_autocrlf(tmp_path):
    files = [".ci/run", "spec/v1/13-worked-example.md", "conformance/runner/src/report/html/script.js"]
    check_out = ["git", "-c", "core.autocrlf=true", "checkout-index", f"--prefix={tmp_path}/", *files]
    subprocess.run(check_out, cwd=ROOT, check=True)
    assert not [file for file in files if b"\r" in (tmp_path / file).read_bytes()]
