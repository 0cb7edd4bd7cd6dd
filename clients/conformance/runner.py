#!/usr/bin/env python3
"""Tests a client library against real servers under faults. README.md describes the driver.

runner.py --driver 'COMMAND' [--conclave BINARY] [--old-conclave BINARY] [--only-http1 | --nginx defaults|shipped] [--long-links]
          [unittest's arguments]
"""
import os
import sys

from addresses import Addresses
from balancer import CONFIGURATIONS
from causes import Causes
from deploys import Deploys, Workloads
from families import Families
from faults import CutOffServer, Faults
from histories import Choice, Histories
from inner_locks import InnerLocks
from keys import Keys, Watches
from limits import Limits
from links import Links, LongLinks
from logins import Logins
from obstacles import Obstacles
from operators import Operators, Upgrade
from outages import Outages
from prefetch import Prefetch
from primitives import Primitives
from refusals import Refusals
from renewals import Renewals
from results import Headers, Results
from saved_settings import Settings
from scenario import Judge
from schedules import Schedules
from sickness import Sickness
from streams import Path, Streams
from surroundings import Names, Proxies
from throughput import Throughput
from tls import Tls
from zones import SlowServer, Zones

from harness import SKIPPED, suite

__all__ = ["Addresses", "Causes", "Choice", "CutOffServer", "Deploys", "Families", "Faults", "Headers", "Histories", "InnerLocks", "Judge",
           "Keys", "Limits", "Links", "Logins", "LongLinks", "Names", "Obstacles", "Operators", "Outages", "Path", "Prefetch", "Primitives",
           "Proxies", "Refusals", "Renewals", "Results", "Schedules", "Settings", "Sickness", "SlowServer", "Streams", "Throughput",
           "Tls", "Upgrade", "Watches", "Workloads", "Zones"]


def main():
    parser = suite.parser()
    parser.add_argument("--driver", required=True, help="the command that starts the library's driver")
    parser.add_argument("--old-conclave", help="the binary from which the rolling upgrade starts; by default the same as --conclave")
    parser.add_argument("--only-http1", action="store_true", help="puts a proxy that passes no HTTP/2 before each endpoint")
    parser.add_argument("--nginx", choices=CONFIGURATIONS, help="puts nginx before each endpoint, with its defaults or the manual's file")
    parser.add_argument("--long-links", action="store_true", help="adds LongLinks, and has Links break at 50 offsets")
    parser.add_argument("--skip-without", metavar="FILE", help="exits with 77 if this file was not built, as on a machine without Go")
    suite.parse(parser)
    if suite.OPTIONS.skip_without and not os.path.exists(suite.OPTIONS.skip_without):
        print("the driver was not built")
        sys.exit(SKIPPED)
    Sickness.leave_out_what_the_language_cannot_have()
    Logins.leave_out_what_does_not_apply()
    for scenario in Deploys, Families, InnerLocks, LongLinks, Outages, Path, Prefetch, Proxies, Refusals, Streams, Throughput:
        scenario.leave_out_unless_it_applies()
    if suite.OPTIONS.nginx:
        # These are about the servers' own certificates, names and addresses, which nginx hides.
        hidden = [Addresses, Names, Renewals, Settings, Tls, Workloads]
        # These send the largest requests, and by default nginx refuses a body above 1 MiB.
        too_large = [Links, LongLinks] if suite.OPTIONS.nginx == "defaults" else []
        for scenario in hidden + too_large:
            for name in [name for name in vars(scenario) if name.startswith("test_")]:
                delattr(scenario, name)
    suite.main(parser)


if __name__ == "__main__":
    main()
