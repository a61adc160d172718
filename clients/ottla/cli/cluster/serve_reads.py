"""`ottla broker serve-reads`: let clients read from a broker that cannot reach the other nodes.

An isolated broker cannot tell whether another broker has replaced it as leader, so it withholds
responses that could be stale. With this command, an operator declares that the nodes that do not
respond (the *silent* ones) are really down.
"""

from __future__ import annotations

from ottla.cli.moves.broker_moves import BrokerArgument
from ottla.cli.options import common, safeguards
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.safeguards import (
    DryRunOption,
    ExecuteOption,
    YesOption,
    is_executed,
    must_ask,
)
from ottla.cli.terminal.output import print_json, say
from ottla.client.settings.target import find_target
lazy from ottla.client.administration import isolation
lazy from ottla.tools.local.isolation import check_others_are_down


def serve_reads(
    broker_id: BrokerArgument,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    yes: YesOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Let clients read from a broker while the controllers and other replicas are down.

    The broker then also reports end offsets and committed offsets that a silent replica would have
    to confirm. If the others are only cut off, the broker may lack their newer records, and its
    clients get no error. The effect ends when one of those nodes responds again. The command needs
    no controller, but the broker's address must be among the bootstrap addresses.

    Example:

      ottla broker serve-reads 1 --bootstrap kafka-1:9092
    """
    executed = is_executed(dry_run, execute, by_default=True)
    target = find_target(bootstrap)
    options = common.client_options(security=target.security)
    risk = (
        f"If other brokers still run, broker {broker_id} may lack their newer records, offsets and "
        "rights, and its clients get no error."
    )
    address = isolation.serve_reads(target.bootstrap, options, broker_id, validate_only=True)
    check_others_are_down(address, target.bootstrap, target.security)
    if executed:
        if must_ask(yes):
            safeguards.confirm([risk], "Declare the silent brokers dead")
        isolation.serve_reads(address, options, broker_id, validate_only=False)
    if json_output:
        print_json({"broker": broker_id, "address": address, "executed": executed})
        return
    say(
        f"Broker {broker_id} at {address} {'serves' if executed else 'would serve'} reads of the "
        "partitions that it leads. This ends when a silent node responds again."
    )
    say(risk)
