"""Access to object stores (S3, GCS, Azure and folders), and the encryption of their objects."""
