"""Tells Schemathesis a limit of the API that JSON Schema cannot express."""

import schemathesis


def fits_doubles(value: object) -> bool:
    """Whether a double can hold each integer in the value exactly, as the agent requires."""
    if isinstance(value, dict | list):
        return all(map(fits_doubles, value.values() if isinstance(value, dict) else value))
    return not isinstance(value, int) or abs(value) <= 2**53


@schemathesis.hook
def filter_body(_context: object, body: object) -> bool:
    return fits_doubles(body)
