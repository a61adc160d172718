"""The work of the active controller: sessions, leases, fencing, voters and the cluster's time."""
