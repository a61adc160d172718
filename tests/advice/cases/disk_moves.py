"""Moves that a throttle of 0 has paused."""

from tests.advice.case import case


def pause_a_reassignment(site, side):
    listed = {f"{side}.replication.throttled.replicas": "*"}
    site.create_topic("large", [1], settings=listed)
    site.write("large", 0, count=40, value_bytes=100_000)
    site.ottla("config", "set", f"{side}.replication.throttled.rate=0", "--all-brokers")
    with site.admin() as admin:
        admin.alter_reassignments({("large", 0): [2]})


@case("move_paused", vary=["combined"])
def the_throttle_of_leaders_is_zero(site):
    pause_a_reassignment(site, "leader")


@case("move_paused", vary=["combined"])
def the_throttle_of_followers_is_zero(site):
    pause_a_reassignment(site, "follower")
