"""The member as an operating system process: its log, exit codes, clock and resource limits."""
