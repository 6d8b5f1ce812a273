"""A black-box test of node/docs/guarantees.md: random days at a company whose wallet is a quorum of three processes.

The company's books are compared with the chain and mempool of the bitcoind that KEYLESS_BITCOIND names.
A seed fixes the random choices, but not keys, coin selection or races.
"""

import argparse
import os
import shutil
import sys
import tempfile
import time
import traceback
from collections import defaultdict
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from random import Random

# The launcher and the chain are those of the differential test.
sys.path.insert(1, str(Path(__file__).resolve().parent.parent / "differential"))

import damage
import days
import fallback
import moving_day
import progress
import statements
from books import FIRST, NAMES
from company import Company
from process import Failure
from quorum import Programs
from themes import THEMES
from verdicts import Violation

BROKEN = "the run broke off"
# Whether the first wallet and its successor have a fallback key, by seed. A wallet with one signs no ECDSA.
FALLBACKS = ((True, False), (True, True), (True, False), (False, True))


def live_through(company: Company, options: argparse.Namespace, seed: int, day: int) -> None:
    """Day 0 is the move to a fresh key. The day after the last one has only the damage."""
    if not company.quorum.wallets:
        first, successor = FALLBACKS[seed % len(FALLBACKS)]
        company.quorum.create_wallet(NAMES[0], FIRST, successor if day else first)
    if day == 1 and not progress.names_obstacles(company):
        company.story.report(Violation(11, "no-obstacle-field", "listpaymentrequests documents no obstacle"))
    if day > options.days:
        company.random = Random(f"{seed}/damage")
        days.open_last_day(company)
        damage.damage(company)
        return
    if day == 0:
        moving_day.live(company, seed, FALLBACKS[seed % len(FALLBACKS)][1])
    else:
        days.live(company, seed, day, options.themes)
    statements.check(company)
    fallback.check_no_false_alarm(company)


def run(programs: Programs, options: argparse.Namespace, seed: int) -> list[str]:
    """Returns the names of the violations."""
    directory, began = Path(tempfile.mkdtemp(prefix=f"keyless-guarantees-{seed}-")), time.monotonic()
    found: list[str] = []
    with ExitStack() as cleanup:
        company = Company(programs, directory, cleanup, options.patience)
        story = company.story
        for day in range(options.days + 2) if options.day is None else [options.day]:
            story.clear()
            try:
                live_through(company, options, seed, day)
            except Exception as error:  # noqa: BLE001 (the report needs the story, whatever has failed)
                story.lines.append(f"! {BROKEN}: {error if isinstance(error, Failure) else traceback.format_exc()}")
                found.append(BROKEN)
            found += [violation.name for violation in story.violations]
            if story.violations or BROKEN in found or options.verbose:
                print(
                    "\n".join([f"seed {seed} (replay with --from {seed} --seeds 1 --day {day}):", *story.lines]),
                    flush=True,
                )
            if BROKEN in found or found and not options.keep_going:
                break
    seconds = time.monotonic() - began
    if found:
        print(f"seed {seed} FAILED after {seconds:.0f} s. The nodes are in {directory}", flush=True)
    else:
        shutil.rmtree(directory)
        paid = sum(invoice.is_made for invoice in company.invoices)
        print(f"seed {seed} passed: {len(company.invoices)} invoices, {paid} paid, {seconds:.0f} s", flush=True)
    return found


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the folder that holds keylessd")
    parser.add_argument("--seeds", type=int, default=1, help="how many seeds to run (default: 1)")
    parser.add_argument("--from", type=int, default=0, dest="first", help="the first seed (default: 0)")
    parser.add_argument("--jobs", type=int, default=3, help="runs at a time (default: 3)")
    parser.add_argument("--days", type=int, default=3, help="days between the move and the damage (default: 3)")
    parser.add_argument("--day", type=int, help="run only this day, on a new wallet; 0 is the move")
    parser.add_argument("--themes", nargs="+", choices=THEMES, metavar="THEME", help="give every day these themes")
    parser.add_argument("--patience", type=float, default=25, help="seconds that a payment may wait without a reason")
    parser.add_argument("--keep-going", action="store_true", help="go on to the next day after a violation")
    parser.add_argument("--verbose", action="store_true", help="also print the days without a violation")
    options = parser.parse_args()
    if not (bitcoind := os.environ.get("KEYLESS_BITCOIND")):
        parser.error("set KEYLESS_BITCOIND to a bitcoind, such as the one that contrib/core builds")
    programs = Programs(options.programs.resolve() / "keylessd", Path(bitcoind))

    seeds = range(options.first, options.first + options.seeds)
    with ProcessPoolExecutor(options.jobs) as pool:
        results = list(pool.map(partial(run, programs, options), seeds))
    kinds: dict[str, set[int]] = defaultdict(set)
    for seed, names in zip(seeds, results, strict=True):
        for name in names:
            kinds[name].add(seed)
    for name, where in sorted(kinds.items()):
        print(f"{name}: seeds {sorted(where)}")
    print(f"{results.count([])} of {len(results)} seeds passed")
    return 1 if kinds else 0


if __name__ == "__main__":
    sys.exit(main())
