"""The usual names of dead letter topics, and the name under which retries are remembered."""

_SUFFIXES = (".dlt", ".DLT", "-dlt")  # ottla.app, older Spring, Spring
_SHARE_PREFIX = "dlq."


def source_topic(dead_letter_topic: str) -> str | None:
    """The topic whose dead letters this name suggests. None: the name is not a usual one."""
    for suffix in _SUFFIXES:
        if dead_letter_topic.endswith(suffix):
            return dead_letter_topic.removesuffix(suffix) or None
    if dead_letter_topic.startswith(_SHARE_PREFIX):
        return dead_letter_topic.removeprefix(_SHARE_PREFIX) or None
    return None


def retry_group(dead_letter_topic: str) -> str:
    """The group whose committed offsets mark the retried letters; also the transactional id."""
    return f"ottla-dlt.{dead_letter_topic}"
