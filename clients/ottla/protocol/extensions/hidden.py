"""How a client learns whether its ACLs hide a part of a list.

Kafka's lists silently omit what a user may not describe. A command that acts on "all" must know
whether it has seen all. It sends DescribeConfigs for the broker with the reserved name `HIDDEN`,
with one key ``LISTING:SUBJECT``. LISTING is a `Listing`, and SUBJECT is the group id or producer id
that the list is about. The value is "true" if entries are hidden, and otherwise "false". It never
reveals a name.
"""

from enum import StrEnum
from typing import Final

HIDDEN: Final = "/hidden/"


class Listing(StrEnum):
    TOPICS = "topics"
    """The list of all topics. This listing takes no subject."""
    OFFSETS = "offsets"
    """The topics in which a group has committed offsets. Only the group's coordinator knows them.
    """
    SHARE_OFFSETS = "share-offsets"
    """The topics in which a share group has offsets. Only the group's coordinator knows them."""
    TRANSACTIONS = "transactions"
    """The transactional ids that have a producer id, among those that the broker coordinates."""
