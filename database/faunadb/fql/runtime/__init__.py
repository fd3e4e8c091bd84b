"""Run-time support for FQL programs: state, calls, operators, errors and authorization."""
