"""What connects the state machine to the host: sockets, threads, clocks, files and the log."""
