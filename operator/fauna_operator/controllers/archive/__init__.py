"""The controller for a cluster's log archiver and backup client certificate."""
