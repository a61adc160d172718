"""A test reads the events of the app's outbox, and the log does not quote records."""

from dataclasses import dataclass
from typing import Annotated

import pytest
import sqlalchemy as sql

from ottla.app import App, Avro, JsonSchema
from ottla.app.sqlalchemy import Outbox
from ottla.testing import Cluster

CARD = "4111111111111111"


@dataclass
class Placed:
    card: str


@dataclass
class Paid:
    card: int


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1, topics=["events"]) as cluster:
        yield cluster


def test_next_decodes_each_outbox_event_with_the_type_and_format_of_its_send(cluster, tmp_path):
    app, metadata = App("shop"), sql.MetaData()
    engine = sql.create_engine(f"sqlite:///{tmp_path / 'shop.db'}")
    outbox = Outbox(app, engine, metadata)
    metadata.create_all(engine)

    @app.listener("orders")
    def place(card: str) -> None:
        with engine.begin() as connection:
            outbox.send(connection, "events", Placed(card), key="k", format=Avro())
            outbox.send(connection, "events", Paid(1), key="k", format=JsonSchema(subject="paid"))
            outbox.send(connection, "events", Paid(2), key="k")
            outbox.send(connection, "events", Placed(card), key="k", format=Avro())

    with app.on(cluster) as run:
        run.send("orders", "a")
        values = [run.next("events", timeout=60).value for _ in range(3)]
        assert values == [Placed("a"), Paid(1), b'{"card":2}']
        assert run.next("events", bytes, timeout=60).value.startswith(b"\0")
    engine.dispose()


@pytest.mark.filterwarnings("ignore::ottla.app.testing.run.DifferenceWarning")
def test_the_log_names_the_field_of_an_avro_value_and_quotes_no_record(cluster, caplog):
    app = App("payments")

    @app.listener("payments")
    def charge(paid: Annotated[Paid, Avro()]) -> None:
        pass

    with app.on(cluster) as run:
        run.send("payments", Placed(CARD), key=CARD, format=Avro())
        letter = run.dead_letter("payments", timeout=60)
    assert (letter.key, CARD.encode() in letter.value) == (CARD, True)
    assert "topic payments, partition" in caplog.text
    assert "Paid in Avro: Expected `int`, got `str` - at `$.card`" in caplog.text
    assert CARD not in caplog.text
