"""The checkout keeps the names that the previous release documents."""

import json
import re

import pytest
import yaml

from support import LANGUAGES, SUITE, run
from support.releases import CHECKOUT, PREVIOUS

# A flag at the start of a line of help, unless a placeholder shows that the line is part of an example.
FLAG = r"^ +(?:-\w, )?(--[a-z][\w-]*)(?![\w-]| \{)"


def missing(previous, current):
    """Returns the previous names that are gone. There must be previous names, or the comparison would prove nothing."""
    previous = set(previous)
    assert previous
    return previous - set(current)


def unannounced(names):
    """Leaves out the names that the newest section of the changelog quotes."""
    newest_section = CHECKOUT.read("CHANGELOG.md").split("\n## ")[1]
    return {name for name in names if f"`{name}`" not in newest_section}


def help_text(*command):
    return run(*command, "--help", NO_COLOR="1", PYTHON_COLORS="0").stdout


def flags(*command):
    return re.findall(FLAG, help_text(*command), re.MULTILINE)


@pytest.mark.parametrize("language", LANGUAGES)
def test_the_commands_of_a_node_keep_their_flags(language):
    # In the Java and Python nodes, only `run` has a list of flags.
    commands = ["run"]
    if language == "rust":
        listed = re.findall(r"^  ([a-z][\w-]*)  ", help_text(PREVIOUS.node), re.MULTILINE)
        commands = set(listed) - {"help"}

    assert "run" in commands
    for command in commands:
        previous, current = (flags(*version.command(language), command) for version in (PREVIOUS, CHECKOUT))
        assert not unannounced(missing(previous, current)), command


def suite_options_in_manual(version):
    """Returns the options that the manual's examples pass to each command of the suite."""
    manual = "".join(page.read_text() for page in version.source.glob("docs/*.md")).replace("\\\n", " ")
    options = {}
    for command, rest in re.findall(r"mumbai-conformance ([a-z]+(?: [a-z-]+(?= --))?) ([^\n`|&]*)", manual):
        # Quoted words, and those after `--`, belong to the node's command.
        own = re.sub(r"'[^']*'|\"[^\"]*\"", "", rest).split(" -- ")[0]
        options.setdefault(command, set()).update(re.findall(r"(?<!\S)--[a-z][\w-]*", own))
    return {command: used for command, used in options.items() if used}


def test_the_commands_of_the_suite_keep_their_options():
    options = suite_options_in_manual(PREVIOUS)
    assert "--json" in options["run"]

    for command, previous in options.items():
        assert not unannounced(missing(previous, flags(SUITE, *command.split()))), command


def routes(version):
    """Yields each route with each of its parameters, and each field of a response."""
    (description,) = version.source.glob("rust-node/src/**/openapi.json")
    api = json.loads(description.read_text())
    for path, item in api["paths"].items():
        for method in item.keys() - {"parameters"}:
            yield f"{method.upper()} {path}"
            for parameter in item[method].get("parameters", ()):
                yield f"{method.upper()} {path}?{parameter.get('name') or parameter['$ref'].split('/')[-1]}"

    for name, schema in api["components"]["schemas"].items():
        yield from (f"{name}.{field}" for field in schema.get("properties", ()))


def metrics(version):
    return re.findall(r"`(mumbai_gossip_\w+)", version.read("docs/metrics.md"))


def action_inputs_and_outputs(version):
    action = yaml.safe_load(version.read("action.yml"))
    return [*action["inputs"], *action.get("outputs", ())]


@pytest.mark.parametrize("names", [routes, metrics, action_inputs_and_outputs])
def test_an_interface_keeps_its_names(names):
    assert not unannounced(missing(names(PREVIOUS), names(CHECKOUT)))


def case_ids(*files):
    return [found for file in files for found in re.findall(r"MGP1-[A-Z]+-\d+/[\w./-]*\w", file.read_text())]


def test_every_vector_keeps_its_id():
    previous, current = (case_ids(*version.source.glob("fixtures/v1/**/*.json")) for version in (PREVIOUS, CHECKOUT))
    assert not missing(previous, current)


def test_every_case_that_detects_a_planted_fault_keeps_its_id():
    """The previous suite is never built, so the audit's table stands in for its list of test cases."""
    previous = case_ids(PREVIOUS.source / "conformance/audit/detection.tsv")
    assert not missing(previous, run(SUITE, "list").stdout.split())


def test_every_requirement_keeps_its_wording():
    """Nodes are written from these sentences. To change a rule, add a requirement in a new profile."""

    def requirements(version):
        lines = [line for chapter in version.source.glob("spec/v1/*.md") for line in chapter.read_text().splitlines()]
        return [line for line in lines if line.startswith("- **MGP1-")]

    assert not missing(requirements(PREVIOUS), requirements(CHECKOUT))
