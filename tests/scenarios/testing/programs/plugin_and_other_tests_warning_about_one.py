import confluent_kafka

from ottla.testing import isolation

isolation.COMMIT_SECONDS_MAX = 0.1
kept = []


def test_leaves_a_transaction(ottla_cluster):
    settings = ottla_cluster.client_config | {"transactional.id": "a"}
    kept.append(confluent_kafka.Producer(settings))
    kept[0].init_transactions()
    kept[0].begin_transaction()
    kept[0].produce("orders", "one")
    kept[0].flush()


def test_unit():
    pass
