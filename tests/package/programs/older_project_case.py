import fastapi
import grpc
import pydantic
from confluent_kafka import Consumer

from ottla.schemas.client import RegistryClient


class Order(pydantic.BaseModel):
    id: int


def test_a_record_survives_its_leader(ottla_cluster):
    assert fastapi.FastAPI().openapi()
    assert ottla_cluster.running == [1, 2, 3]
    topic = ottla_cluster.fresh_topic()
    sent = ottla_cluster.send(topic, Order(id=1))
    leader = ottla_cluster.leader(topic, sent.partition)
    ottla_cluster.kill(leader)
    settings = {"group.id": "billing", "auto.offset.reset": "earliest"}
    consumer = Consumer(ottla_cluster.client_config | settings)
    consumer.subscribe([topic])
    assert consumer.poll(90).value() == b'{"id":1}'
    consumer.close()
    ottla_cluster.start(leader)


def test_the_helpers_speak_protobuf_without_the_projects_library(ottla_cluster):
    schema = {"schemaType": "PROTOBUF", "schema": 'syntax = "proto3"; message A { int32 id = 1; }'}
    registry = RegistryClient(ottla_cluster.schema_registry_url)
    registry.call("POST", "subjects", "visits-value", "versions", body=schema)
    ottla_cluster.send("visits", {"id": 7}, subject="visits-value")
    assert ottla_cluster.wait_for_record("visits").value == {"id": 7}
