"""The logs and reports that a member produces for its administrator."""
