from broker.api.security import guesses
from broker.api.security.guesses import DELAY_MS_MAX, PasswordGuessLimiter


def attempt(seen, host, user, *, is_right=False, now_ms=0):
    return seen.delay_ms(host, user, is_right=is_right, now_ms=now_ms, base_ms=100)


def test_the_delay_doubles_up_to_its_limit_and_ends_with_time():
    seen = PasswordGuessLimiter()
    delays = [attempt(seen, "10.0.0.1", "alice") for _ in range(1_000)]
    assert delays[:10] == [0, 0, 0, 0, 0, 200, 400, 800, 1_600, DELAY_MS_MAX]
    assert max(delays) == DELAY_MS_MAX
    assert attempt(seen, "10.0.0.1", "alice", is_right=True, now_ms=300_000) == 0


def test_the_delay_does_not_reveal_a_right_password_and_a_login_does_not_reset_it():
    seen = PasswordGuessLimiter()
    for _ in range(6):
        attempt(seen, "10.0.0.1", "alice")
    assert attempt(seen, "10.0.0.1", "alice", is_right=True) == 400
    assert attempt(seen, "10.0.0.1", "alice") == 400


def test_guesses_from_many_addresses_spare_the_owner_at_a_known_one():
    seen = PasswordGuessLimiter()
    attempt(seen, "10.0.0.1", "alice", is_right=True)
    delays = [attempt(seen, f"10.1.0.{n}", "alice") for n in range(40)]
    assert delays[-1] == DELAY_MS_MAX
    assert attempt(seen, "10.0.0.1", "alice", is_right=True) == 0


def test_guesses_for_many_names_spare_known_users_behind_the_same_address():
    seen = PasswordGuessLimiter()
    attempt(seen, "10.0.0.1", "alice", is_right=True)
    delays = [attempt(seen, "10.0.0.1", f"user-{n}") for n in range(40)]
    assert delays[-1] == DELAY_MS_MAX
    assert attempt(seen, "10.0.0.1", "alice", is_right=True) == 0
    assert attempt(seen, "10.0.0.2", "bob", is_right=True) == 0


def test_an_ipv6_network_counts_as_one_address_and_mapped_addresses_as_their_own():
    seen = PasswordGuessLimiter()
    assert [attempt(seen, f"2001:db8::{n}", "alice") for n in range(6)][-1] == 200
    assert [attempt(seen, f"::ffff:10.0.0.{n}", "bob") for n in range(6)][-1] == 0


def test_many_names_do_not_push_out_the_count_of_their_address(monkeypatch):
    monkeypatch.setattr(guesses, "KEYS_MAX", 5)
    seen = PasswordGuessLimiter()
    for n in range(50):
        attempt(seen, "10.0.0.1", f"user-{n}")
    assert len(seen._by_pair._zero_ms) == 5
    assert attempt(seen, "10.0.0.1", "user-0") == DELAY_MS_MAX


def test_a_program_with_an_old_password_delays_its_neighbours_by_at_most_a_second() -> None:
    limiter = PasswordGuessLimiter()

    def log_in(*, is_right: bool, now_ms: int = 0) -> int:
        return limiter.delay_ms("10.0.0.1", "shop", is_right=is_right, now_ms=now_ms, base_ms=100)

    for _ in range(100):
        log_in(is_right=False)
    assert log_in(is_right=True) == 3_000
    assert log_in(is_right=True) == log_in(is_right=False) == 1_000
    assert log_in(is_right=True, now_ms=80_000) == 0
