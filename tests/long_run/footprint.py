"""Samples the memory and the files of a node, and decides whether they were flat."""

import re
import statistics
import threading
import time
from contextlib import suppress
from pathlib import Path

INTERVAL = 5
# Compactions and repairs come and go, so the medians of two periods may differ by this factor.
GROWTH_MAX = 1.15
# Shorter periods end before the caches are full and the first changes have expired.
JUDGED_SECONDS_MIN = 20 * 60
# These files are larger than the tables, and would hide their growth.
PREALLOCATED = ("commitlog", "spare")


def mebibytes_of_files(directory: Path) -> tuple[float, float]:
    """Returns the sizes of the preallocated files and of the others. Counts the hard links of a snapshot once."""
    preallocated: dict[int, int] = {}
    others: dict[int, int] = {}
    for parent, _, names in directory.walk():
        for name in names:
            with suppress(FileNotFoundError):
                path = parent / name
                blocks = preallocated if path.relative_to(directory).parts[0] in PREALLOCATED else others
                status = path.stat()
                blocks[status.st_ino] = status.st_blocks
    return sum(preallocated.values()) / 2048, sum(others.values()) / 2048


class Footprint(threading.Thread):
    def __init__(self, pid: int, directory: Path) -> None:
        super().__init__(daemon=True)
        self.pid = pid
        self.directory = directory
        self.samples: list[tuple[float, float, float, float]] = []
        self.stopping = threading.Event()

    def run(self) -> None:
        while not self.stopping.wait(INTERVAL):
            [kibibytes] = re.findall(r"RssAnon:\s*(\d+)", Path(f"/proc/{self.pid}/status").read_text())
            self.samples.append((time.monotonic(), int(kibibytes) / 1024, *mebibytes_of_files(self.directory)))

    def stop(self) -> None:
        self.stopping.set()
        self.join()

    def check(self, since: float) -> None:
        """Compares the two halves of the samples after `since`."""
        times, *series = zip(*(sample for sample in self.samples if sample[0] >= since), strict=True)
        is_judged = times[-1] - times[0] >= JUDGED_SECONDS_MIN
        growth = []
        for name, values in zip(("memory", "preallocated files", "other files"), series, strict=True):
            middle = len(values) // 2
            earlier, later = statistics.median(values[:middle]), statistics.median(values[middle:])
            print(f"{name}: {earlier:.0f} MiB, then {later:.0f} MiB; at most {max(values):.0f} MiB")
            growth.append(later / earlier)
        if not is_judged:
            print("the run was too short to decide whether they are flat")
        assert not is_judged or max(growth) <= GROWTH_MAX, "the node has grown in the second half of the run"
