"""The one worker for all jobs of a service. Their queues take turns, and its session also declares them. It runs on the IO thread."""
import asyncio
from collections.abc import Mapping
from dataclasses import dataclass

from ._administration import QueueSettings
from ._declarations import Declarer
from ._engine import Engine
from ._runtime import spawn
from ._work import StartWork
from ._workers import QueueWorker


@dataclass(frozen=True)
class JobQueue:
    settings: QueueSettings
    run_max: float | None


class JobWorker(QueueWorker):
    def __init__(self, engine: Engine, start_work: StartWork, queues: Mapping[str, JobQueue], at_once: int) -> None:
        super().__init__(engine, list(queues), start_work, name=None, at_once=at_once, ride_out=False, take_turns=True,
                         run_max={name: queue.run_max for name, queue in queues.items()})
        self._queues = queues

    async def _stay_registered(self) -> None:
        declarer = Declarer(self._engine, self._current_session)
        await declarer.declare_queues({name: queue.settings for name, queue in self._queues.items()})
        repeating = spawn(declarer.repeat())
        try:
            await super()._stay_registered()
        finally:
            repeating.cancel()
            await asyncio.wait([repeating])
