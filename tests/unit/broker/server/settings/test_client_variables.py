from __future__ import annotations

from broker.server.settings.loading import load_node_settings


def test_a_node_does_not_warn_of_the_variables_that_choose_a_cluster_for_commands():
    exported = dict.fromkeys(("OTTLA_CLUSTER", "OTTLA_CLUSTERS_FILE", "OTTLA_BOOTSTRAP"), "a")
    required = {"OTTLA_NODE_ID": "1", "OTTLA_CLUSTER_ID": "A" * 22}
    loaded = load_node_settings("", required | exported | {"OTTLA_TLS": "true"})
    assert (loaded.settings.remarks, loaded.unknown_variables) == ((), ("OTTLA_TLS",))
