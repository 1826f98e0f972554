"""The Kubernetes manifest is valid and safe. `system/test_kubernetes.py` runs it."""

import re

import yaml

from support import ROOT, require, run

MEBIBYTES = {"Mi": 1, "Gi": 1024}


def stateful_set():
    documents = yaml.safe_load_all((ROOT / "deploy/kubernetes/mumbai-gossip.yaml").read_text())
    return next(document["spec"] for document in documents if document["kind"] == "StatefulSet")


def test_the_manifest_matches_the_kubernetes_schema():
    require("kubernetes-validate")
    manifests = sorted(ROOT.glob("deploy/kubernetes/*.yaml"))
    assert manifests
    run("kubernetes-validate", "--strict", "--quiet", *manifests)


def test_no_pod_waits_for_another_pod_to_be_created():
    assert stateful_set().get("podManagementPolicy") == "Parallel"


def test_the_memory_limit_exceeds_the_manuals_figure_for_the_size_limits():
    page = (ROOT / "docs/guarantees.md").read_text()
    [peak] = re.findall(r"^\| Rust \| (\d+) MiB \|$", page, re.MULTILINE)
    [container] = stateful_set()["template"]["spec"]["containers"]
    limit = container["resources"]["limits"]["memory"]

    assert int(limit[:-2]) * MEBIBYTES[limit[-2:]] > int(peak)
