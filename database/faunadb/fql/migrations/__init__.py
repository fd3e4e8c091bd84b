"""Planning and validation of the `migrations` blocks of collections."""
