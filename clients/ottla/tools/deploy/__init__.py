"""A cluster on several machines: what `ottla deploy` does.

On the administrator's machine:

    plan.py            the machines, and the settings of each node; pure
    unit.py            the systemd unit; pure
    variables.py       the file with the archive's credentials; pure
    cluster_folder.py  the folder with the authority, from which all else is written
    machine_folder.py  the folder that is copied to one machine

On each machine of the cluster:

    preflight.py       what is checked before anything changes
    checks.py          the names of the checks that can be skipped
    installing.py      the user, the folders and the files
    service.py         systemd, and the health of the node

Nothing here imports the server, or sends a file to another machine.
"""
