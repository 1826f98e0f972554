"""The uploads of the GitHub action. The suite's self-tests run the action's other scripts."""

import pytest
import yaml

from support import ROOT, run

STEPS = yaml.safe_load((ROOT / "action.yml").read_text())["runs"]["steps"]
UPLOADS = [step for step in STEPS if step.get("uses", "").startswith("actions/upload-artifact@")]


def prepare_upload(temporary, *, artifact="report", command="run", reports="out", matrix_suffix=""):
    """Runs the step before an upload, and returns its outputs."""
    output = temporary / "output"
    output.write_text("")
    run(
        "bash", ROOT / ".github/action/artifact.sh",
        RUNNER_TEMP=str(temporary), GITHUB_JOB="job", GITHUB_OUTPUT=str(output),
        MUMBAI_ACTION_ARTIFACT=artifact, MUMBAI_ACTION_COMMAND=command, MUMBAI_ACTION_REPORTS=reports,
        MUMBAI_ACTION_MATRIX_SUFFIX=matrix_suffix,
    )  # fmt: skip
    return dict(line.split("=", 1) for line in output.read_text().splitlines())


def test_no_step_after_the_suite_can_fail_the_job():
    position = [step.get("id") for step in STEPS].index("run")
    assert UPLOADS
    assert [step["name"] for step in STEPS[position + 1 :] if not step.get("continue-on-error")] == []


def test_uploads_include_a_hidden_directory_but_not_its_hidden_files():
    for upload in UPLOADS:
        assert upload["with"].get("include-hidden-files")
        directory, exclusion = upload["with"]["path"].splitlines()
        assert exclusion == f"!{directory}/**/.*"


@pytest.mark.parametrize("suffix", ["", "-2"])
def test_each_upload_of_a_job_gets_another_name(tmp_path, suffix):
    commands = ["run", "interop", "run", "run", "run"]
    names = [prepare_upload(tmp_path, command=command, matrix_suffix=suffix)["name"] for command in commands]

    assert names == [
        f"report{suffix}",
        f"report-interop-job{suffix}",
        f"report-run-job{suffix}",
        f"report-run-job{suffix}.2",
        f"report-run-job{suffix}.3",
    ]
    assert prepare_upload(tmp_path, artifact="other", matrix_suffix=suffix)["name"] == f"other{suffix}"


@pytest.mark.parametrize(
    ("reports", "pattern"),
    [("", "conformance-report"), (".reports", ".reports"), ("out[1]*?", "out[[]1][*][?]"), ("#out", "./#out")],
)
def test_the_upload_takes_the_directory_that_the_suite_wrote(tmp_path, reports, pattern):
    assert prepare_upload(tmp_path, reports=reports)["directory"] == pattern
