"""The model of a FaunaRoleChange, which its own controller and the cluster controller share."""
