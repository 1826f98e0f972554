"""The protocol as a state machine. It has no I/O, threads, clock or random source of its own."""
