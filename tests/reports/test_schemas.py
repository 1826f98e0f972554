"""Validates what the suite writes and exchanges with adapters against the JSON Schemas that it publishes."""

import json

import pytest
from jsonschema import Draft202012Validator

from support import ROOT, TARGET
from support.report_schemas import strict_validator


class Adapter:
    def __init__(self):
        schema = json.loads((ROOT / "conformance/adapter.schema.json").read_text("utf-8"))
        self.definitions = schema["$defs"]
        self.validators = {}

    def faults(self, name, value):
        if name not in self.validators:
            self.validators[name] = Draft202012Validator({"$ref": f"#/$defs/{name}", "$defs": self.definitions})
        return [f"{name}: {error.message[:200]} at {error.json_path}" for error in self.validators[name].iter_errors(value)]


@pytest.fixture
def folder():
    folder = TARGET / "tmp/schemas"
    if not folder.exists():
        pytest.skip(f"`cargo test -p conformance-self-tests --test suite` has not written {folder}")
    return folder


def test_adapter_requests_and_responses_match_their_schema(folder):
    adapter, lines = Adapter(), (folder / "adapter.jsonl").read_bytes().splitlines()
    assert lines
    assert not [fault for line in map(json.loads, lines) for fault in adapter.faults(line["definition"], line["value"])]


def test_a_report_matches_its_schema(folder):
    validator = strict_validator("report.schema.json")
    report = json.loads((folder / "report.json").read_text("utf-8"))
    validator.validate(report)
    for change in [{"verdict": "perhaps"}, {"undescribed": 1}]:
        assert not validator.is_valid({**report, "outcomes": [{**report["outcomes"][0], **change}]}), change
