#!/usr/bin/env bash
# The tests of the libraries on bad links that take too long for each commit. `make nightly ONLY=links` builds what they need.
set -euo pipefail
cd "$(dirname "$0")/../.."

conform() { clients/conformance/runner.py --long-links --driver "$@" Links LongLinks Choice Histories; }

go build -C clients/go -o "$PWD/build/release/driver-go" ./internal/driver
conform build/release/client_conformance_driver
for interface in threads asyncio; do
  conform "env PYTHONPATH=clients/python/src python3 clients/python/tests/driver.py $interface"
done
for driver in build/release/driver-go "clients/java/tests/run.sh Driver"; do
  conform "$driver"
  conform "$driver" --only-http1
done

tests/libraries/under_faults/languages_test.py --native build/release/fleet_languages_worker --build build/release --bad-links --seconds 600
