"""Administrative operations on a member and the status models that they return."""
