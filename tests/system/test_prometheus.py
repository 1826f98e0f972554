"""Tests the shipped alerts, and lets Prometheus discover agents through `GET /targets` and through `follow`."""

import json
import subprocess
import urllib.request

from support import ROOT, free_port, get, require, wait_until
from support.site import Site


def write(site: Site, agent: int, method: str) -> None:
    """Registers an agent as a service, or deletes it."""
    # The other fields would redirect or break the scrape if they became labels under their own names.
    value = {"address": f"127.0.0.1:{site.agents[agent][1]}", "__address__": "127.0.0.1:1", "job": "other", "2fa": "on"}
    body = json.dumps(value).encode() if method == "PUT" else None
    request = urllib.request.Request(site.url(0, f"/keys/api/agent-{agent}"), body, method=method)
    urllib.request.urlopen(request, timeout=10).close()


def configuration(site: Site) -> str:
    """What docs/services.md shows, and the same with the file that `follow` writes."""
    page = (ROOT / "docs/services.md").read_text()
    asked = page.split("```yaml\nhttp_sd_configs")[1].split("```")[0].replace("\n", "\n    ")
    # By default, it asks once a minute.
    asked = asked.replace("- url", "- refresh_interval: 1s\n        url")
    return f"""
global: {{scrape_interval: 200ms, scrape_timeout: 200ms}}
scrape_configs:
  - job_name: asked
    http_sd_configs{asked.replace("localhost:7100", f"127.0.0.1:{site.agents[2][1]}")}
  - job_name: written
    file_sd_configs: [{{files: [targets.json]}}]
"""


def test_the_alerts_fire_as_their_unit_tests_expect() -> None:
    require("promtool")
    subprocess.run(["promtool", "test", "rules", ROOT / "deploy/prometheus/alerts_test.yml"], check=True)


def test_prometheus_discovers_agents_and_forgets_a_deleted_one(site: Site) -> None:
    require("prometheus")
    for agent in (0, 1):
        site.start_agent(agent)
    (site.directory / "http.token").write_text("a" * 64)
    (site.directory / "read.token").write_text(f"{'b' * 64} also-accept={'c' * 64} # during a rotation\n")
    site.start_agent(2, "--http-token-file=http.token", "--http-read-token-file=read.token")
    wait_until("agents are ready", lambda: all(site.keys(agent) == {} for agent in (0, 1)))
    for agent in (0, 1):
        write(site, agent, "PUT")
    site.follow("follow-prometheus", "prometheus.json", "targets.json", "true")
    (site.directory / "prometheus.yml").write_text(configuration(site))
    port = free_port()
    listen = f"--web.listen-address=127.0.0.1:{port}"
    site.start("prometheus", "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", listen)

    def read() -> set[tuple[str, str]]:
        """The agents that Prometheus reads, each with the job that found it."""
        targets = json.loads(get(f"http://127.0.0.1:{port}/api/v1/targets?state=active"))["data"]["activeTargets"]
        healthy = [target["labels"] for target in targets if target["health"] == "up"]
        return {(labels["job"], labels.get("gossip_key") or labels["key"]) for labels in healthy}

    agents = ["api/agent-0", "api/agent-1"]
    expected = {(job, key) for job in ("asked", "written") for key in agents}
    wait_until("Prometheus reads both", lambda: read() == expected)
    write(site, 1, "DELETE")
    wait_until("it forgets one", lambda: {key for _, key in read()} == {agents[0]})
