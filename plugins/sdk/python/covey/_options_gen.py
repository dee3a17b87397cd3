# Code generated from wire.CallOptions by make generate. DO NOT EDIT.

MAX_GROUP = 256
MAX_KEY = 4096
MAX_DELAY_MILLIS = 31622400000
MAX_VERSION_DELAY_MILLIS = 604800000
MAX_CALLS = 256
MAX_BODY = 32768
MAX_BYTES = 262144
PACKED_TYPE = "application/vnd.covey.submissions"
PRIORITIES = ["high", "normal", "low"]
STATES = ["waiting", "running", "succeeded", "failed", "cancelled"]
# Each option of a host call has a field in JSON, a header unless it applies only in a function, and a type.
OPTIONS: dict[str, tuple[str, str, type]] = {
    "covey-group": ("group", "X-Covey-Group", str),
    "covey-no-group": ("no_group", "", bool),
    "covey-priority": ("priority", "X-Covey-Priority", str),
    "covey-key": ("order_key", "X-Covey-Order-Key", str),
    "covey-dedup": ("dedup", "Idempotency-Key", str),
    "covey-replace": ("replace", "X-Covey-Replace", bool),
    "covey-unique": ("unique", "X-Covey-Unique", str),
    "covey-after": ("after", "X-Covey-After", str),
    "covey-delay": ("delay_ms", "X-Covey-Delay-Ms", int),
}
