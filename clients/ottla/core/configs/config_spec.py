"""The specification of one setting of a topic, a group or a broker: name, type, default, bounds,
meaning.

The tables of these specifications (topic_configs.py, group_configs.py, broker_configs.py) are the
only source. The controller validates with them, DescribeConfigs shows them, and the code that
applies a setting takes its default from them. Values are passed as strings, and only the code that
applies a setting parses them. A *fault* is the error message for an invalid value.

A value is stored and reported in its canonical form, which is that of Kafka's DescribeConfigs:
without blanks, booleans in lower case, numbers as Java writes them.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal
from enum import Enum
from typing import Final

INT_MAX: Final = 2**31 - 1
LONG_MAX: Final = 2**63 - 1
VALUE_CHARACTERS_MAX: Final = 32_767
"""Maximum length of a value, as in Kafka (KAFKA-18907). Longer values that are already stored are
still read."""
_SHOWN_CHARACTERS_MAX: Final = 80


class ConfigType(Enum):
    """The types of settings, with the numbers of DescribeConfigs
    (org.apache.kafka.clients.admin.ConfigEntry)."""

    BOOLEAN = 1
    STRING = 2
    INT = 3
    LONG = 5
    DOUBLE = 6
    LIST = 7


@dataclass(frozen=True, slots=True)
class ConfigSpec:
    """The specification of one setting.

    `default` is a string in Kafka's notation. `broker_setting` is the name of the broker setting
    that overrides this default, or None.
    """

    name: str
    config_type: ConfigType
    default: str
    documentation: str
    broker_setting: str | None
    allowed: str
    """A description of the allowed values, for error messages and the manual."""
    find_fault: Callable[[str], str | None]
    """A function that returns why a value is invalid, or None if it is valid."""
    minimum: int | None = None
    maximum: int | None = None
    """The inclusive upper bound of a whole number, as `minimum` is the lower one.

    If a bound is None, only the bound of the type applies.
    """

    def fault(self, value: str) -> str | None:
        """Return why `value` is not allowed, or None if it is allowed.

        The sentence names the allowed values. It begins as Kafka's does, because programs match
        that text.
        """
        if (reason := self.find_fault(value)) is None:
            return None
        return (
            f"Invalid value {shown(value)} for configuration {self.name}: {reason}; allowed is "
            f"{self.allowed}"
        )

    def canonical(self, value: str) -> str:
        """Return `value` in the form in which it is stored and reported.

        A value that is not allowed in any form is returned unchanged.
        """
        try:
            text = _CANONICALIZERS[self.config_type](value)
        except ValueError:
            return value
        return value if self.find_fault(text) else text


def length_fault(name: str, value: str) -> str | None:
    """Return why `value` is too long for a setting, or None if it is not."""
    if len(value) <= VALUE_CHARACTERS_MAX:
        return None
    return (
        f"the value of {shown(name)} has {len(value)} characters; "
        f"at most {VALUE_CHARACTERS_MAX} are allowed"
    )


def shown(text: str) -> str:
    """Return `text` as messages quote it, shortened if it is long."""
    if len(text) <= _SHOWN_CHARACTERS_MAX:
        return text
    return f"{text[:_SHOWN_CHARACTERS_MAX]}… ({len(text)} characters)"


def _canonical_boolean(value: str) -> str:
    return value.strip().lower()


def _canonical_integer(value: str) -> str:
    """Normalize a whole number. Java accepts the digits of all scripts, but no underscores."""
    if "_" in value:
        raise ValueError(value)
    return str(int(value.strip()))


def _canonical_double(value: str) -> str:
    """Return the number as Java's Double.toString writes it. Java also accepts a suffix f or d."""
    text = value.strip()
    if "_" in text:
        raise ValueError(value)
    number = float(text[:-1] if text[-1:] in tuple("fFdD") else text)
    if not math.isfinite(number):
        raise ValueError(value)
    if number == 0 or 1e-3 <= abs(number) < 1e7:
        return repr(number)
    sign, digits, _ = Decimal(repr(number)).normalize().as_tuple()
    mantissa = f"{digits[0]}.{''.join(map(str, digits[1:])) or '0'}"
    return f"{'-' if sign else ''}{mantissa}E{Decimal(repr(number)).adjusted()}"


def _canonical_list(value: str) -> str:
    """Return the list without duplicate entries."""
    entries = split_list(value)
    if value.strip() and not entries:
        raise ValueError(value)
    return ",".join(dict.fromkeys(entries))


_CANONICALIZERS: Final[dict[ConfigType, Callable[[str], str]]] = {
    ConfigType.BOOLEAN: _canonical_boolean,
    ConfigType.STRING: str.strip,
    ConfigType.INT: _canonical_integer,
    ConfigType.LONG: _canonical_integer,
    ConfigType.DOUBLE: _canonical_double,
    ConfigType.LIST: _canonical_list,
}


def number_fault(
    parse: Callable[[str], float], minimum: float | None, maximum: float | None
) -> Callable[[str], str | None]:
    """Return a validator for a number between two inclusive bounds.

    The validator returns an error message, or None for a valid number.
    """

    def find(value: str) -> str | None:
        try:
            number = parse(value.strip())
        except ValueError:
            return f"'{shown(value)}' is not a number of the right kind"
        # The comparisons are negated so that NaN, which fails every comparison, is rejected too.
        if not (minimum is None or number >= minimum) or not (maximum is None or number <= maximum):
            return f"{shown(value)} is out of range"
        return None

    return find


def parse_int(value: str) -> int:
    """Parse a number like Java: without underscores, and only ASCII digits."""
    digits = value[1:] if value[:1] in ("-", "+") else value
    if not (digits.isascii() and digits.isdigit()):
        raise ValueError(value)
    return int(value)


def int_config(
    name: str,
    default: int,
    documentation: str,
    *,
    minimum: int | None = None,
    maximum: int = INT_MAX,
    broker_setting: str | None = None,
    config_type: ConfigType = ConfigType.INT,
) -> ConfigSpec:
    allowed = (
        f"a whole number from {minimum} to {maximum}"
        if maximum != LONG_MAX
        else f"a whole number of at least {minimum}"
    )
    find_fault = number_fault(parse_int, minimum, maximum)
    return ConfigSpec(
        name,
        config_type,
        str(default),
        documentation,
        broker_setting,
        allowed,
        find_fault,
        minimum,
        None if maximum in (INT_MAX, LONG_MAX) else maximum,
    )


def long_config(
    name: str,
    default: int,
    documentation: str,
    *,
    minimum: int,
    broker_setting: str | None = None,
) -> ConfigSpec:
    return int_config(
        name,
        default,
        documentation,
        minimum=minimum,
        maximum=LONG_MAX,
        broker_setting=broker_setting,
        config_type=ConfigType.LONG,
    )


def choice_config(
    name: str,
    default: str,
    documentation: str,
    choices: tuple[str, ...],
    *,
    broker_setting: str | None = None,
) -> ConfigSpec:
    def find(value: str) -> str | None:
        return None if value in choices else f"'{shown(value)}' is not known"

    allowed = "one of " + ", ".join(choices)
    return ConfigSpec(
        name, ConfigType.STRING, default, documentation, broker_setting, allowed, find
    )


def boolean_config(
    name: str, documentation: str, *, default: str = "false", broker_setting: str | None = None
) -> ConfigSpec:
    def find(value: str) -> str | None:
        is_boolean = value.strip().lower() in ("true", "false")
        return None if is_boolean else f"'{shown(value)}' is neither true nor false"

    return ConfigSpec(
        name, ConfigType.BOOLEAN, default, documentation, broker_setting, "true or false", find
    )


def default_only_config(
    name: str, config_type: ConfigType, default: str, documentation: str
) -> ConfigSpec:
    """Declare a setting of a feature that Ottla lacks.

    The only allowed value is Kafka's default, because that value works without the feature.
    """

    def find(value: str) -> str | None:
        return None if value.strip() == default else f"'{shown(value)}' has no effect here"

    allowed = f"Kafka's default, '{default}'"
    return ConfigSpec(name, config_type, default, documentation, None, allowed, find)


def list_config(
    name: str,
    default: str,
    documentation: str,
    allowed: str,
    find_fault: Callable[[list[str]], str | None],
    *,
    broker_setting: str | None = None,
) -> ConfigSpec:
    def find(value: str) -> str | None:
        return find_fault(split_list(value))

    return ConfigSpec(name, ConfigType.LIST, default, documentation, broker_setting, allowed, find)


def split_list(value: str) -> list[str]:
    """Return the entries of a list setting. Empty text has no entries."""
    return [entry.strip() for entry in value.split(",") if entry.strip()]
