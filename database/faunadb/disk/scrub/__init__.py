"""The state hash by key range, and the scrub that compares the disk with it."""
