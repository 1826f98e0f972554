"""The checkout keeps the public names and signatures of the last release."""

import json
import re
import tomllib
import zipfile
from collections import defaultdict
from functools import cache
from pathlib import Path

import griffe
import pytest
import yaml

from support import JAR, LANGUAGES, run
from support.releases import CHECKOUT, LAST, java

# Each release has passed this comparison with the release before it.
pytestmark = pytest.mark.parametrize("release", [LAST], ids=str)

# python-node/README.md calls all other modules internal.
PUBLIC_PYTHON_MODULES = ("aio", "events")
# A flag at the start of a line, unless a placeholder shows that the line is part of an example.
OPTION = r"^ +(?:-\w, )?(--[a-z][\w-]*)(?![\w-]| \{)"


def assert_kept(names_of, release):
    released = set(names_of(release))
    assert released
    assert released - set(names_of(CHECKOUT)) == set()


def exported_packages(version):
    return re.findall(r"exports ([\w.]+);", version.read("java-node/src/main/java/module-info.java"))


@pytest.fixture(scope="session")
def japicmp(tmp_path_factory):
    file = tmp_path_factory.mktemp("japicmp") / "class-path"
    pom = Path(__file__).with_name("pom.xml")
    run("mvn", "-q", "-B", "-f", pom, "dependency:build-classpath", f"-Dmdep.outputFile={file}")
    return [*java(), "-cp", file.read_text(), "japicmp.JApiCmp"]


def test_the_java_api_is_source_and_binary_compatible(release, japicmp):
    assert_kept(exported_packages, release)
    run(
        *japicmp, "--old", release.jar, "--new", JAR, "--include", ";".join(exported_packages(release)),
        "--include-exclusively", "--only-incompatible", "--ignore-missing-classes",
        "--error-on-binary-incompatibility", "--error-on-source-incompatibility",
    )  # fmt: skip


@cache
def java_methods(version):
    """Returns the declarations of each public or protected method and constructor, by class and name."""
    with zipfile.ZipFile(version.jar) as jar:
        classes = [it.removesuffix(".class").replace("/", ".") for it in jar.namelist() if it.endswith(".class")]
    packages = exported_packages(version)
    exported = [name for name in classes if name.rpartition(".")[0] in packages]
    methods, public_class = defaultdict(list), None
    for line in run("javap", "-protected", "-cp", version.jar, *exported).stdout.splitlines():
        if header := re.match(r"(?:\w+ )*?(?:class|interface) ([\w.$]+)", line):
            public_class = header[1].rpartition(".")[2] if line.startswith("public ") else None
        elif public_class and (method := re.search(r"([\w$]+)\(", line)):
            methods[f"{public_class}.{method[1]}"].append(line.strip())
    return methods


def test_no_released_java_method_gets_its_first_overload(release):
    """A method reference is exact only while its name has one method, and inexact references can be ambiguous."""
    single = {name for name, declarations in java_methods(release).items() if len(declarations) == 1}
    assert "MumbaiGossipProtocol.start" in single
    overloaded = {name for name in single if len(java_methods(CHECKOUT)[name]) > 1}
    assert overloaded == set(), "give the new method a name of its own"


def test_the_java_library_keeps_its_coordinates_and_runs_on_the_same_jdk(release):
    def identity(version):
        with zipfile.ZipFile(version.jar) as jar:
            class_file_version = jar.read("mumbai/gossip/MumbaiGossipProtocol.class")[6:8]
            [main_class] = re.findall(rb"^Main-Class: (\S+)", jar.read("META-INF/MANIFEST.MF"), re.MULTILINE)
        coordinates = re.findall(r"^  <(?:groupId|artifactId)>(.*)<", version.read("java-node/pom.xml"), re.MULTILINE)
        module = re.findall(r"^module (\S+)", version.read("java-node/src/main/java/module-info.java"), re.MULTILINE)
        return [class_file_version, main_class, *coordinates, *module]

    assert identity(CHECKOUT) == identity(release)


def python_package(version):
    """Returns the package, with every undocumented module marked private."""
    paths = [version.source / "python-node"]
    package = griffe.load("mumbai_gossip", search_paths=paths, resolve_aliases=True, allow_inspection=False)
    for name, member in package.members.items():
        if not member.is_alias and member.is_module:
            member.public = name in PUBLIC_PYTHON_MODULES
    return package


def test_the_python_api_is_compatible(release):
    breakages = griffe.find_breaking_changes(python_package(release), python_package(CHECKOUT))
    # griffe reports a changed initializer, such as a new `__version__`, although callers cannot depend on its source.
    breakages = [it for it in breakages if it.kind is not griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE]
    assert [f"{it.obj.path}: {it.kind.value}" for it in breakages] == []


def test_python_named_tuples_keep_their_fields_because_programs_unpack_them(release):
    script = """
import mumbai_gossip, mumbai_gossip.events
public = {name: getattr(mumbai_gossip, name) for name in mumbai_gossip.__all__} | vars(mumbai_gossip.events)
for name, item in public.items():
    if hasattr(item, "_fields") and name != "Parameters":
        print(name, item._fields)
print(mumbai_gossip.Parameters()[:19])
"""
    assert_kept(lambda version: run(*version.python(), "-c", script).stdout.splitlines(), release)


def test_packages_keep_their_names_features_and_commands(release):
    def names(version):
        rust = tomllib.loads(version.read("rust-node/Cargo.toml"))
        yield from (
            rust["package"]["name"],
            *rust["features"],
            *(f"default {it}" for it in rust["features"]["default"]),
        )
        python = tomllib.loads(version.read("python-node/pyproject.toml"))["project"]
        yield from (python["requires-python"], *python["scripts"].items(), *python["optional-dependencies"])
        for directory in ("python-node", "conformance"):
            if (file := version.source / directory / "pyproject.toml").exists():
                yield directory, tomllib.loads(file.read_text())["project"]["name"]

    assert_kept(names, release)


@cache
def help_text(version, program, *words):
    binary = [version.suite] if program == "suite" else version.command(program)
    result = run(*binary, *words, "--help", status=None, NO_COLOR="1", PYTHON_COLORS="0")
    return result.stdout if result.returncode == 0 else ""


def subcommands(text, words):
    """Returns the commands in a help text of clap. In the Java and Python nodes, only `run` has a list of flags."""
    listed = "".join(re.findall(r"^(?:Advanced c|C)ommands:\n((?:  .*\n)+)", text, re.MULTILINE))
    if not listed:
        return [] if words else ["run"]
    return [name for name in re.findall(r"^  ([a-z][\w-]*)", listed, re.MULTILINE) if name != "help"]


@pytest.mark.parametrize("program", [*LANGUAGES, "suite"])
def test_every_command_keeps_its_flags(release, program):
    def flags(version, *words):
        text = help_text(version, program, *words)
        # A command must stay listed, or its flags would go unchecked after the next release.
        for name in (*re.findall(OPTION, text, re.MULTILINE), *subcommands(text, words)):
            yield " ".join([*words, name])
        for name in subcommands(help_text(release, program, *words), words):
            yield from flags(version, *words, name)

    assert any("--" in name for name in flags(release)), "found no flag in the help text; correct OPTION"
    assert_kept(flags, release)


def test_every_case_keeps_its_id(release):
    assert_kept(lambda version: re.findall(r"^MGP1-\S+", run(version.suite, "list").stdout, re.MULTILINE), release)


def test_export_writes_every_released_file(release, tmp_path):
    def files(version):
        directory = tmp_path / version.name
        run(version.suite, "export", directory)
        return (file.relative_to(directory) for file in directory.rglob("*"))

    assert_kept(files, release)


def openapi(version):
    return json.loads(version.read("rust-node/src/http/openapi.json"))


def test_the_http_api_keeps_every_route_parameter_and_status(release):
    def routes(version):
        for path, item in openapi(version)["paths"].items():
            for method in item.keys() - {"parameters"}:
                yield from ((method, path, status) for status in item[method]["responses"])
                yield from ((method, path, it.get("name") or it["$ref"]) for it in item[method].get("parameters", ()))

    assert_kept(routes, release)


def test_generated_http_clients_find_every_field_that_they_know(release):
    def fields(version):
        for name, schema in openapi(version)["components"]["schemas"].items():
            yield from ((name, field, "required") for field in schema.get("required", ()))
            yield from ((name, field, str(it.get("type"))) for field, it in schema.get("properties", {}).items())

    assert_kept(fields, release)


def test_the_action_keeps_its_inputs_and_outputs(release):
    def names(version):
        action = yaml.safe_load(version.read("action.yml"))
        return [(kind, name) for kind in ("inputs", "outputs") for name in action.get(kind, ())]

    assert_kept(names, release)


def test_every_requirement_keeps_its_wording(release):
    """Nodes are written from these sentences. To change a rule, add a requirement in a new profile."""

    def requirements(version):
        lines = [line for chapter in version.source.glob("spec/v1/*.md") for line in chapter.read_text().splitlines()]
        return [line for line in lines if line.startswith("- **MGP1-")]

    assert_kept(requirements, release)
