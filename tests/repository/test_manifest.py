"""The Kubernetes manifest is valid. `system/test_kubernetes.py` runs it."""

from support import ROOT, require, run


def test_the_manifest_matches_the_kubernetes_schema():
    require("kubernetes-validate")
    manifests = sorted(ROOT.glob("deploy/kubernetes/*.yaml"))
    assert manifests
    run("kubernetes-validate", "--strict", "--quiet", *manifests)
