"""Fencing: the reading and writing of the record that names the primary among several sites."""
