"""The wire format: datagrams, messages, entries and canonical JSON. No I/O."""
