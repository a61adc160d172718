from broker.api.discovery.metadata_responses import MetadataResponseCache
from tests.support.in_loop import in_loop


def test_a_response_lives_as_long_as_the_metadata() -> None:
    responses = MetadataResponseCache()
    responses.put(1, "key", b"body")
    assert responses.get(1, "key") == b"body"
    assert responses.get(1, "other") is None
    assert responses.get(2, "key") is None
    assert responses.get(1, "key") is None  # not even when the offset came back
    assert len(responses) == 0


def test_a_response_of_newer_metadata_drops_the_older_ones() -> None:
    responses = MetadataResponseCache()
    responses.put(1, "old", b"body")
    responses.put(2, "new", b"body")
    assert len(responses) == 1


def test_the_number_and_the_bytes_are_bounded() -> None:
    responses = MetadataResponseCache(entries_max=2, bytes_max=10)
    responses.put(1, "a", b"1234")
    responses.put(1, "b", b"1234")
    assert len(responses) == 2
    responses.put(1, "c", b"1")
    assert len(responses) == 1
    responses.put(1, "d", b"1234567890")
    assert len(responses) == 1
    responses.put(1, "e", b"12345678901")
    assert responses.get(1, "e") is None


@in_loop
async def test_clients_that_ask_while_a_response_is_made_wait_for_it() -> None:
    responses, others = MetadataResponseCache(), []

    def make() -> bytes:
        others.append(responses.shared(1, "key", lambda: b"again"))
        others.append(responses.shared(2, "key", lambda: b"newer"))
        return b"first"

    assert responses.shared(1, "key", make) == b"first"
    assert (await others[0], others[1], responses.get(2, "key")) == (b"first", b"newer", b"newer")
