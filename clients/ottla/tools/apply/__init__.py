"""Makes a cluster match a file, for `ottla apply` and `ottla export`. Not a public module.

    file ──reader──▶ Declaration ─┐
                                  ├──planner──▶ Plan ──execution──▶ cluster
    cluster ──observer──▶ State ──┤
                                  └──writer──▶ file

Nothing is stored between runs. Each run plans from the cluster's state, so it also finishes a run
that was interrupted.
"""
