"""A credit window that follows the rate of its consumer (NC-FLW-015)."""

MAX_WINDOW = 8 * 1024 * 1024
_GROW_WITHIN, _SHRINK_BEYOND = 2, 8  # round trips; the distance between them keeps the size from swinging


class Window:
    """The number of bytes that the node may send beyond those that are consumed."""

    def __init__(self, initial: int, limit: int = MAX_WINDOW) -> None:
        self.initial = self.size = initial
        self._limit = limit
        self._since: tuple[float, int] | None = None  # the time and the total at a measurement's start

    def adapt(self, consumed: int, round_trip: float, now: float) -> None:
        if self._since and consumed > 0:
            took, windows = now - self._since[0], (consumed - self._since[1]) / self.size
            if took > _SHRINK_BEYOND * round_trip:
                self.size = max(self.size // 2, self.initial)
            elif windows < 1:
                return
            elif took / windows < _GROW_WITHIN * round_trip:
                self.size = min(2 * self.size, self._limit)
        self._since = now, consumed
