"""The JSON Schema of the adapter protocol is valid and strict. `reports/test_schemas.py` gives it real messages."""

import json

import pytest
from jsonschema import Draft202012Validator

from support import ROOT

SCHEMA = json.loads((ROOT / "conformance/adapter.schema.json").read_text())
MALFORMED = [
    ("ok.decode", {"verdict": "rejected"}),
    ("ok.tick", {"sent": [], "events": []}),
    ("ok.encode", {"datagram": "7B7D"}),
    ("request.decode", {"op": "decode"}),
]


def test_the_adapter_schema_is_valid():
    Draft202012Validator.check_schema(SCHEMA)


@pytest.mark.parametrize(("name", "value"), MALFORMED)
def test_the_adapter_schema_refuses_malformed_messages(name, value):
    assert not Draft202012Validator({"$ref": f"#/$defs/{name}", "$defs": SCHEMA["$defs"]}).is_valid(value)
