"""The source code of the released tests: adapted to today's wording, and compared between releases."""

import re
import shutil
from functools import cache
from itertools import takewhile

from differences import differing_tests, replacements
from support.releases import RELEASES

DIRECTORIES = {"python": "python-node/tests", "java": "java-node/src/test/java", "rust": "rust-node/tests"}
# The line that starts a function or a constant, with its indentation and its name.
DEFINITIONS = {
    "python": r"( *)(?:(?:async )?def (\w+)\(|([A-Z_]+)(?::.*)? = )",
    "java": r"( {4})(?!class |record |enum )(?:[\w.<>\[\]@?,]+ )+(?:(\w+)\(|([A-Z_]+) =)",
    "rust": r"( *)(?:pub\S* )?(?:(?:async )?fn (\w+)|const ([A-Z_]+):)",
}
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


def _code(release, language, test):
    """Returns the code of a test and of what it uses in its own file, without comments and layout."""
    name = re.split("::|#", test)[-1]
    code = set()
    for definitions in _definitions(release, language).values():
        pending, seen = {name}, set()
        while pending := pending & definitions.keys() - seen:
            seen |= pending
            blocks = [block for it in pending for block in definitions[it]]
            code |= {re.sub(r"\s|,(?=\s*[)\]}])", "", block) for block in blocks}
            pending = set(re.findall(r"\w+", " ".join(blocks)))
    return code


def runs_in_an_earlier_release(release, language, test):
    """Returns whether an earlier release has the same test. A test of a README depends on more than its code."""
    code = _code(release, language, test)
    return (
        bool(code)
        and not any("README" in block for block in code)
        and any(
            test not in differing_tests(earlier, language) and _code(earlier, language, test) == code
            for earlier in RELEASES[: RELEASES.index(release)]
        )
    )
