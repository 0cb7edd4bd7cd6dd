"""Decides from the fate of a worker's items whether its service may be ready. Any thread may read, and the IO thread writes."""
import contextlib
from collections.abc import Iterator

from ._log import log

# This many different items must have failed. The servers probe a worker only after as many, so with fewer it might never recover.
FAILED_ITEMS_MIN = 3
# An item has lasted once its function has run for this many seconds.
LASTING_TIME = 10.0


class ItemRecord:
    def __init__(self, pool: str) -> None:
        self._pool = pool
        self._failed: set[str] = set()
        self._has_lasted = False
        self._trouble = ""
        self._preparing = 0
        self._has_prepared = False

    @property
    def awaited(self) -> str:
        """What the service waits for, or empty if the items do not keep it from being ready."""
        # An owned item has no prepare timeout, so a release that hangs would otherwise replace every replica that keeps its items.
        if self._preparing and not self._has_prepared and not self._trouble:
            return f"its first item of the pool {self._pool!r} to be prepared"
        return self._trouble

    @contextlib.contextmanager
    def preparing_owned_item(self) -> Iterator[None]:
        self._preparing += 1
        try:
            yield
        finally:
            self._preparing -= 1

    def on_prepared(self) -> None:
        self._has_prepared = True

    def on_failed(self, item: str, error: str) -> None:
        # After an item has lasted, the cause is hardly the release, and would take all copies out of their load balancer at once.
        if self._has_lasted:
            return
        self._failed.add(item)
        if len(self._failed) >= FAILED_ITEMS_MIN:
            was_ready = not self._trouble
            self._trouble = f"an item of the pool {self._pool!r} to last ({len(self._failed)} failed, most recently {item!r}: {error})"
            if was_ready:
                log.warning("Conclave: the service is not ready, and waits for %s", self._trouble)

    def on_lasted(self) -> None:
        if self._trouble:
            log.info("Conclave: an item of the pool %r has lasted, so its failures no longer keep the service from being ready", self._pool)
        self._has_lasted, self._trouble = True, ""
        self._failed.clear()
