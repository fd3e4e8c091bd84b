"""Fuzzers for the decoders of untrusted bytes and for FQL programs."""
