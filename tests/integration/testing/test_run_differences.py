"""The warnings of `Run` about results that the app's own calls would not have."""

from __future__ import annotations

from typing import Annotated

import pytest

from ottla.app import App, Avro, SendError
from ottla.app.testing import DifferenceWarning
from ottla.testing import Cluster
from tests.support.app.registry_app import Order


@pytest.mark.filterwarnings("error::ottla.app.testing.DifferenceWarning")
def test_a_run_warns_only_where_the_app_would_act_differently(monkeypatch) -> None:
    monkeypatch.delenv("OTTLA_SCHEMA_REGISTRY", raising=False)
    app = App("shop", config={"partitioner": "fnv1a", "message.max.bytes": 2000})

    @app.listener("orders", to="seen", when={"type": "json"})
    def plain(order: Order) -> Order:
        return order

    @app.listener("orders", to="seen", when={"type": "avro"})
    def framed(order: Annotated[Order, Avro()]) -> Order:
        return order

    @app.listener("seen")
    def see(order: Order) -> None:
        pass

    with Cluster(1) as cluster, app.on(cluster) as run:
        run.send("orders", Order(1), headers={"type": "json"})
        run.send("orders", Order(2), headers={"type": "avro"}, format=Avro())
        with pytest.warns(DifferenceWarning, match=r"framed.*format=Avro\(\)") as caught:
            run.send("orders", Order(3), headers={"type": "avro"})
        assert caught[0].filename == __file__
        assert {run.next("seen", timeout=60).value.id for _ in range(3)} == {1, 2, 3}

        run.send("seen", None)
        with pytest.warns(DifferenceWarning, match="dead letter.*tombstone"):
            assert run.next("seen", timeout=60).value is None

        with pytest.warns(DifferenceWarning, match="partition=-1"):
            run.send("seen", Order(4), partition=-1)
        with pytest.warns(DifferenceWarning, match="timestamp_ms=0"):
            run.send("seen", Order(4), timestamp_ms=0)
        with pytest.warns(DifferenceWarning, match="fnv1a"):
            run.send("seen", Order(4), key="alice")
        with pytest.warns(DifferenceWarning, match=r"message\.max\.bytes"):
            run.send("seen", b" " * 3000)
        with pytest.raises(SendError, match="not a topic name"):
            run.send("no topic", Order(4))
