"""The source code of the released tests: adapted to today's wording, and compared between versions."""

import re
import shutil
from functools import cache
from itertools import chain, takewhile

from differences import differing_tests, replacements
from support.releases import CHECKOUT, RELEASES

DIRECTORIES = {"python": "python-node/tests", "java": "java-node/src/test/java", "rust": "rust-node/tests"}
# The line that starts a function or a constant, with its indentation and its name.
DEFINITIONS = {
    "python": r"( *)(?:(?:async )?def (\w+)\(|([A-Z_]+)(?::.*)? = )",
    "java": r"( {4})(?!class |record |enum )(?:[\w.<>\[\]@?,]+ )+(?:(\w+)\(|([A-Z_]+) =)",
    "rust": r"( *)(?:pub\S* )?(?:(?:async )?fn (\w+)|const ([A-Z_]+):)",
}
# Code that runs without being named by a test: set-up, clean-up, constructors and fixtures for all tests.
IMPLICIT = re.compile(r"def (setUp|tearDown|__)|autouse|@(Before|After)(Each|All)|void close\(|fn drop\(")
TEST = re.compile(r"def test_|@\w*Test\b|#\[(tokio::)?test")
# A string without a placeholder, whose words therefore name no helper.
STRING = re.compile(r'(?<=[( ])"[^"{]*"(?=[,;)\]])')
SUFFIXES = {"python": ".py", "java": ".java", "rust": ".rs"}


def adapted_files(release, language):
    """Returns the text of each file that differences.py changes, by its path among the release's tests."""
    directory = release.source / DIRECTORIES[language]
    texts = {}
    for name, old, new in replacements(release):
        if name.endswith(SUFFIXES[language]):
            [file] = directory.rglob(name)
            path = file.relative_to(directory)
            text = texts.get(path) or file.read_text()
            assert old in text, f"differences.py replaces {old!r}, but {name} of {release} does not have that text"
            texts[path] = text.replace(old, new)
    return texts


def copy_tests(release, language, destination):
    """Copies a release's tests in their adapted form. Unchanged files keep their times, so nothing is rebuilt."""
    directory, adapted = release.source / DIRECTORIES[language], adapted_files(release, language)
    for file in directory.rglob(f"*{SUFFIXES[language]}"):
        path = file.relative_to(directory)
        (destination / path).parent.mkdir(parents=True, exist_ok=True)
        if path in adapted:
            write_if_changed(destination / path, adapted[path])
        else:
            shutil.copy2(file, destination / path)
    return destination


def write_if_changed(file, text):
    if not file.exists() or file.read_text() != text:
        file.write_text(text)
    return file


def _blocks(text, language):
    """Yields the name and the code of each definition. The sources are formatted, so indentation delimits them."""
    lines = [line for line in text.splitlines() if not re.match(r"\s*(//|/?\*|# |$)", line)]
    for number, line in enumerate(lines):
        if match := re.match(DEFINITIONS[language], line):
            inside = re.compile(rf"{match[1]}[ )\]}}]")
            annotation = re.compile(rf"{match[1]}(@|#\[|\}}?\))|{match[1]} (?!.*;$)")
            before = list(takewhile(annotation.match, reversed(lines[:number])))
            while before and not before[-1].lstrip().startswith(("@", "#[")):
                before.pop()
            code = "".join([*reversed(before), line, *takewhile(inside.match, lines[number + 1 :])])
            yield match[2] or match[3], code


@cache
def _definitions(release, language):
    """Returns the code of all definitions in a release's tests, by file and name."""
    directory, adapted = release.source / DIRECTORIES[language], adapted_files(release, language)
    files = {}
    for file in directory.rglob(f"*{SUFFIXES[language]}"):
        path = file.relative_to(directory)
        for name, code in _blocks(adapted.get(path) or file.read_text(), language):
            files.setdefault(path, {}).setdefault(name, []).append(code)
    return files


@cache
def _code(version, language, test):
    """Returns the code of a test and of the helpers that it uses, without comments and layout."""
    files = _definitions(version, language)
    helper_files = {path for path, named in files.items() if not any(map(TEST.search, chain(*named.values())))}

    def definitions_of(name, user):
        """Names are not resolved exactly. Too many definitions only make a test run more often."""
        paths = {path for path, named in files.items() if name in named}
        return {(path, name) for path in paths & {user, *helper_files} or paths}

    code, seen, pending = set(), set(), definitions_of(re.split("::|#", test)[-1], None)
    while pending:
        seen.add(definition := pending.pop())
        path, name = definition
        implicit = [it for it, blocks in files[path].items() if any(map(IMPLICIT.search, blocks))]
        code |= {re.sub(r"\s|,(?=\s*[)\]}])", "", block) for block in files[path][name]}
        for word in {*implicit, *re.findall(r"\w+", STRING.sub("", " ".join(files[path][name])))}:
            pending |= definitions_of(word, path) - seen
    return code


def runs_elsewhere(release, language, test):
    """Returns whether the checkout or an earlier release has the same test with the same helpers.

    A test of a README depends on more than its code, so it always runs.
    """
    code = _code(release, language, test)
    return (
        bool(code)
        and not any("README" in block for block in code)
        and any(
            test not in differing_tests(other, language) and code <= _code(other, language, test)
            for other in (CHECKOUT, *RELEASES[: RELEASES.index(release)])
        )
    )


def rust_targets_to_run(release):
    """Returns the names of the release's test binaries that have a test which runs nowhere else."""
    return {
        path.parts[0].removesuffix(".rs")
        for path, named in _definitions(release, "rust").items()
        for name, blocks in named.items()
        if any(map(TEST.search, blocks)) and not runs_elsewhere(release, "rust", name)
    }
