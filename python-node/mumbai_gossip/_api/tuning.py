"""A node's parameters, and `node.config`, the published class's way to read and set a few of them."""

from ..parameters import RANGES, ConfigError, Parameters

# The items of `config`, and the factor that converts each to the unit of its parameter.
_FACTORS = {
    "gossip_interval": 1000,
    "suspect_timeout": 1000,
    "failure_timeout": 1000,
    "fanout": 1,
    "compression_threshold": 1,
    "max_packet_size": 1,
}
# The published class has this item too, but this protocol keeps no history of messages.
_WITHOUT_EFFECT = "max_message_history"


class Tuning:
    """The constructor's parameters, and the dict whose items override them.

    A dict subclass could check each assignment at once, but serializers such as `yaml.safe_dump` refuse subclasses.
    """

    def __init__(self, parameters: Parameters) -> None:
        """Raises ConfigError for invalid parameters, which `_replace` can create."""
        self.given = Parameters(*parameters)
        self.config = _as_config(self.given)

    def parameters(self) -> Parameters:
        """Returns the parameters with the assignments to `config`. Raises ConfigError."""
        initial = _as_config(self.given)
        values = self.given._asdict()
        for name, value in self.config.copy().items():
            if name != _WITHOUT_EFFECT and _checked(name, value) != initial[name]:
                values[name] = round(value * _FACTORS[name])

        # `config` has no items for the intervals that must be at least `gossip_interval`, so they follow it.
        for name, (minimum, _, _) in RANGES.items():
            if minimum == "gossip_interval":
                values[name] = max(values[name], values["gossip_interval"])

        try:
            return Parameters(**values)
        except ConfigError as why:
            raise ConfigError(f"invalid config, with times converted from seconds to milliseconds: {why}") from None


def _as_config(parameters: Parameters) -> dict[str, float]:
    values = parameters._asdict()
    return {name: values[name] if factor == 1 else values[name] / factor for name, factor in _FACTORS.items()}


def _checked(name: str, value: object) -> float:
    """Returns the value of an item of `config`. Raises ConfigError."""
    if name not in _FACTORS:
        raise ConfigError(f"there is no config[{name!r}]; the items are {', '.join(_FACTORS)}")
    if isinstance(value, bool) or not isinstance(value, (int, float)) or not 0 <= value < 2**53:
        raise ConfigError(f"config[{name!r}] must be a number from 0 to 2**53, not {value!r}")
    if _FACTORS[name] == 1 and value != round(value):
        raise ConfigError(f"config[{name!r}] must be a whole number, not {value!r}")
    return value
