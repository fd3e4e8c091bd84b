"""The buffered writes and the read set of one query, and the effects that they become."""
