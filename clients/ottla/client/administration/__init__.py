"""The requests that administer a cluster, by subject. `Admin` is their interface."""
