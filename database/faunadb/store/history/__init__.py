"""The history of documents: the changes that feeds report, and the removal of old versions."""
