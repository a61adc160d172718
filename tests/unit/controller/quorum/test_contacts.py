"""A leader knows when a majority last followed it."""

from controller.quorum.contacts import MajorityContactTracker
from controller.quorum.messages import (
    AppendEntries,
    AppendEntriesResponse,
    decode_message,
    encode_message,
)
from controller.quorum.voter_set import initial_voter_set
from ottla.core.addresses import Address


def voters(count):
    return initial_voter_set({one: Address("host", one) for one in range(1, count + 1)})


def append(leader, term, now_ms):
    message = AppendEntries(term, prev_log_index=0, prev_log_term=0, entries=(), leader_commit=0)
    return decode_message(encode_message(leader.with_send_timestamp(message, now_ms)))


def acknowledgement(follower, term, now_ms=0):
    message = AppendEntriesResponse(term, next_index=1, success=True)
    return decode_message(encode_message(follower.with_send_timestamp(message, now_ms)))


def exchange(leader, follower_id, term, sent_ms):
    follower = MajorityContactTracker(follower_id)
    follower.on_received(1, append(leader, term, sent_ms))
    leader.on_received(follower_id, acknowledgement(follower, term, now_ms=10**9))


def test_a_lone_voter_is_its_own_majority():
    assert MajorityContactTracker(1).last_majority_contact_ms(7, voters(1), now_ms=500) == 500


def test_a_response_that_waited_during_a_pause_counts_from_the_sending_of_its_request():
    leader = MajorityContactTracker(1)
    assert leader.last_majority_contact_ms(7, voters(3), now_ms=100) is None
    exchange(leader, 2, term=7, sent_ms=100)
    assert leader.last_majority_contact_ms(7, voters(3), now_ms=60_000) == 100


def test_the_slowest_voter_of_the_fastest_majority_counts():
    leader = MajorityContactTracker(1)
    for follower_id, sent_ms in {2: 400, 3: 100, 4: 300, 9: 450}.items():
        exchange(leader, follower_id, term=7, sent_ms=sent_ms)
    assert leader.last_majority_contact_ms(7, voters(5), now_ms=500) == 300


def test_a_voter_that_has_left_the_term_proves_nothing():
    leader, follower = MajorityContactTracker(1), MajorityContactTracker(2)
    follower.on_received(1, append(leader, 7, now_ms=100))
    leader.on_received(2, acknowledgement(follower, term=8))
    exchange(leader, 3, term=6, sent_ms=100)
    assert leader.last_majority_contact_ms(7, voters(3), now_ms=200) is None
