"""The tenants controller: the limits, the ownership and the revocation of a cluster's tenants.

It starts from the records in the cluster's data, and reads no FaunaDatabase. It therefore also
works after a namespace is gone, and after a restore has brought revoked keys back.
"""
