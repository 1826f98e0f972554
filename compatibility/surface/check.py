"""Compares the public surface of each release with this checkout. Nothing here lists names by hand.

japicmp compares the Java API and griffe the Python API. The binaries are asked for their own commands, flags, test cases and routes.
"""

import json
import re
from functools import cache

import griffe

from promises import HERE, LANGUAGES, WORK, command, expect, promise, run
from releases import NEW, RELEASES, ROOT

# python-node/README.md calls all other modules internal.
PUBLIC_PYTHON_MODULES = ("aio", "events")


def expect_all(released, current, what):
    assert released, f"the release has no {what}"
    expect(sorted(set(released) - set(current)), [], f"{what} that are gone")


@cache
def japicmp_class_path():
    file = WORK / "japicmp-class-path"
    result = run(["mvn", "-q", "-B", "-f", HERE / "surface/pom.xml", "dependency:build-classpath", f"-Dmdep.outputFile={file}"], seconds=600)
    expect(result.returncode, 0, result.stdout)
    return file.read_text()


def check_java(release):
    exported = re.findall(r"exports ([\w.]+);", release.read("java-node/src/main/java/module-info.java"))
    result = run([
        "java", "-cp", japicmp_class_path(), "japicmp.JApiCmp", "--old", release.jar, "--new", NEW.jar,
        "--include", ";".join(exported), "--include-exclusively",
        "--only-incompatible", "--ignore-missing-classes", "--error-on-binary-incompatibility", "--error-on-source-incompatibility",
    ], seconds=300)
    expect(result.returncode, 0, result.stderr + result.stdout)


def load_python(release):
    """The package, with every module marked private that is not documented."""
    package = griffe.load("mumbai_gossip", search_paths=[release.python], resolve_aliases=True, allow_inspection=False)
    for name, member in package.members.items():
        if not member.is_alias and member.is_module:
            member.public = name in PUBLIC_PYTHON_MODULES
    return package


def check_python(release):
    breakages = griffe.find_breaking_changes(load_python(release), load_python(NEW))
    # griffe reports a changed initializer, such as a new `__version__`, although callers cannot depend on its source text.
    breakages = [it for it in breakages if it.kind is not griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE]
    expect([f"{it.obj.path}: {it.kind.value}" for it in breakages], [])


@cache
def help_text(release, program, *words):
    binary = [release.suite] if program == "suite" else command(program, release)
    result = run([*binary, *words, "--help"], release=release)
    return result.stdout if result.returncode == 0 else ""


def subcommands(text, words):
    """The commands in a help text of clap. In the Java and Python nodes, only `run` has a list of flags."""
    listed = re.search(r"^Commands:\n((?:  .*\n)+)", text, re.M)
    if not listed:
        return [] if words else ["run"]
    return [name for name in re.findall(r"^  ([a-z][\w-]*)", listed[1], re.M) if name != "help"]


def flags(version, program, release, words=()):
    """The flags, such as `run --port`, that a version has for the commands of a release."""
    found = {" ".join([*words, flag]) for flag in re.findall(r"^ +(?:-\w, )?(--[a-z][\w-]*)", help_text(version, program, *words), re.M)}
    for name in subcommands(help_text(release, program, *words), words):
        found |= flags(version, program, release, (*words, name))
    return found


def case_ids(release):
    return re.findall(r"^(MGP1-\S+)", run([release.suite, "list"]).stdout, re.M)


@cache
def exported_files(release):
    directory = WORK / f"exported-{release.name}"
    run([release.suite, "export", directory])
    return {str(file.relative_to(directory)) for file in directory.rglob("*") if file.is_file()}


def routes(description):
    """Every method, query parameter and response status in an OpenAPI description."""
    for path, item in json.loads(description)["paths"].items():
        for method, operation in item.items():
            if method != "parameters":
                yield from (f"{method} {path} {status}" for status in operation["responses"])
                yield from (f"{method} {path} {it.get('name') or it['$ref']}" for it in operation.get("parameters", ()))


def action_names(text):
    return re.findall(r"^  ([\w-]+):$", text, re.M)


for release in RELEASES:
    with promise(f"{release.name}: the Java API is source and binary compatible (japicmp)"):
        check_java(release)
    with promise(f"{release.name}: the Python API is compatible (griffe)"):
        check_python(release)
    for program in (*LANGUAGES, "suite"):
        with promise(f"{release.name}: {program}: every command has its flags"):
            expect_all(flags(release, program, release), flags(NEW, program, release), "flags")
    with promise(f"{release.name}: every test case keeps its id"):
        expect_all(case_ids(release), case_ids(NEW), "test cases")
    with promise(f"{release.name}: `export` writes every file"):
        expect_all(exported_files(release), exported_files(NEW), "files")
    with promise(f"{release.name}: the HTTP API has every route, parameter and status"):
        description = "rust-node/src/http/openapi.json"
        expect_all(list(routes(release.read(description))), routes((ROOT / description).read_text()), "routes")
    with promise(f"{release.name}: the GitHub action has every input and output"):
        expect_all(action_names(release.read("action.yml")), action_names((ROOT / "action.yml").read_text()), "inputs and outputs")
