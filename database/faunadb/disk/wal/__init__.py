"""The write-ahead log (WAL): its file format, writer, reader and recovery scan."""
