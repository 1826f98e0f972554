"""Validators for the suite's JSON reports."""

import json
from typing import Any

from jsonschema import Draft202012Validator

from support import ROOT


def strict_validator(name: str) -> Draft202012Validator:
    """Returns a validator for a schema in `conformance/`, which also rejects each undescribed field.

    The published schemas allow such fields, so that a reader keeps working when a release adds one.
    """
    return Draft202012Validator(json.loads((ROOT / "conformance" / name).read_text(), object_hook=_closed))


def _closed(schema: dict[str, Any]) -> dict[str, Any]:
    is_described_object = schema.get("type") == "object" and "properties" in schema
    return {"additionalProperties": False, **schema} if is_described_object else schema
