"""Clients that send requests at a fixed rate while a test disturbs the agents."""

import json
import random
import threading
import time
from collections import Counter, deque
from http.client import HTTPException

from support import get
from support.site import Site

RATE = 25


class Caller(threading.Thread):
    """Sends requests at a fixed rate, and counts the answers and the failures."""

    def __init__(self, name: str, url: str) -> None:
        super().__init__(name=name, daemon=True)
        self.url = url
        self.answers: Counter[str] = Counter()
        self.failures: list[str] = []
        self.phase = ""
        self.is_running = True

    def end(self) -> None:
        """Ends, and prints what failed."""
        self.is_running = False
        self.join()
        answers = ", ".join(f"{language} {count}" for language, count in sorted(self.answers.items()))
        print(f"{self.name}: {len(self.failures)} of {self.sent()} requests failed ({answers})")
        for failure, count in Counter(self.failures).most_common(10):
            print(f"  {count} x {failure}")

    def sent(self) -> int:
        return self.answers.total() + len(self.failures)

    def call(self) -> str:
        return get(self.url)

    def is_answered(self) -> bool:
        return bool(self.call())

    def run(self) -> None:
        due = time.monotonic()
        while self.is_running:
            try:
                self.answers[self.call()] += 1
            except (OSError, ValueError, IndexError, HTTPException) as why:
                self.failures.append(f"{self.phase}: {why}")
            due += 1 / RATE
            time.sleep(max(0.0, due - time.monotonic()))


class DirectCaller(Caller):
    """Calls the services that an agent lists, only once: proxies hide a service that is gone."""

    def __init__(self, site: Site, agent: int) -> None:
        super().__init__("without a proxy", site.url(agent, "/targets?prefix=api/"))
        self._listed: deque[list[str]] = deque(maxlen=RATE // 5)

    def call(self) -> str:
        self._listed.append([service["targets"][0] for service in json.loads(get(self.url))])
        # Like any caller, it learns of a change a little later.
        return get(f"http://{random.choice(self._listed[0])}/")
