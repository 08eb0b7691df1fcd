"""Sends mail in the background. `flush` has a race, which `samestep flaky -- python3 -m unittest` finds."""

import queue
import threading
import time
from pathlib import Path


class Mailer:
    def __init__(self, spool: Path) -> None:
        self.spool = spool
        self.pending: queue.Queue[str] = queue.Queue()
        threading.Thread(target=self.work, daemon=True).start()

    def send(self, recipient: str) -> None:
        self.pending.put(recipient)

    def flush(self) -> None:
        """Returns when all mail is in the spool."""
        while not self.pending.empty():
            time.sleep(0.01)

    def work(self) -> None:
        while True:
            (self.spool / self.pending.get()).write_text("Welcome!")
            self.pending.task_done()
