"""The broker's side of the control plane: its copy of the cluster metadata, and its connection to
the active controller.
"""
