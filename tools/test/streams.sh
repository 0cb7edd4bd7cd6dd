#!/usr/bin/env bash
# The tests of the libraries' streams that take too long for each commit. `make nightly ONLY=streams` builds what they need.
set -euo pipefail
cd "$(dirname "$0")/../.."

go test -C clients/go -run '^$' -fuzz FuzzDecode -fuzztime 60s ./internal/wire
go test -C clients/go -run '^$' -fuzz FuzzFrames -fuzztime 30s ./internal/transport
(cd clients/java && mvn --batch-mode --quiet --projects client surefire:test -Dtest=FuzzTest -Dfuzz.inputs=1000000 -Dfuzz.seed=$RANDOM)

go build -C clients/go -o "$PWD/build/release/driver-go" ./internal/driver
for driver in build/release/driver-go "clients/java/tests/run.sh Driver"; do
  clients/conformance/runner.py --only-http1 --driver "$driver"
done

tests/libraries/under_faults/balancers_test.py
for balancer in haproxy nginx; do
  tests/libraries/under_faults/languages_test.py --without c++ --build build/release --through $balancer
done

tests/libraries/node/build.py build/node/package
for configuration in defaults shipped; do
  clients/conformance/runner.py --nginx $configuration --driver "node build/node/package/test/driver.mjs"
  clients/conformance/runner.py --nginx $configuration --driver build/release/client_conformance_driver -k than_a_proxy
done
