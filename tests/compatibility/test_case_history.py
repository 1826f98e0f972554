"""The case history agrees with what the releases really had."""

import json

from support.case_history import HISTORY, case_kinds, revision_of, revisions
from support.releases import CHECKOUT, RELEASES


def listed_since(release, field):
    """Returns a test for whether the history lists a case, its requirement or its kind after a release."""
    later = [it for it in revisions(CHECKOUT) if it["revision"] > revision_of(release)]
    ids = {id for revision in later for id in revision.get(field, ())}
    kinds = {kind for revision in later for kind in revision.get(f"{field}_kinds", ())}
    ids |= {case for case, kind in case_kinds(CHECKOUT).items() if kind in kinds}
    return lambda case: bool({case, case.partition("/")[0]} & ids)


def test_the_history_lists_exactly_the_cases_that_a_release_lacks(release):
    cases = set(case_kinds(CHECKOUT))
    added = set(filter(listed_since(release, "added"), cases))
    assert added == cases - set(case_kinds(release)), f"update {HISTORY}"


def test_the_history_lists_every_vector_that_changed_since_the_last_release():
    def vectors(version):
        files = [json.loads(file.read_text()) for file in version.source.glob("fixtures/v1/*/*.json")]
        return {vector["id"]: vector for file in files for vector in file["vectors"]}

    old, new = vectors(RELEASES[-1]), vectors(CHECKOUT)
    is_listed = listed_since(RELEASES[-1], "changed")
    assert old
    assert [id for id in old if old[id] != new[id] and not is_listed(id)] == [], f"update {HISTORY}"
