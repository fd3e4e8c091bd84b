"""Backup, log archiving and restore, using an object store.

This code runs outside the members and reads from their admin API. `create` makes a backup,
`archiver` uploads the committed log continuously, and `restore` and `replay` turn both into a new
data directory.
"""
