# The front door. Each target does its own set-up first; a target that builds uses the preset named in docs/internals/testing.md.
SHELL := /bin/bash
JOBS ?= $(shell nproc)
export JOBS
# tools/setup.sh puts the programs of conda-forge there.
export PATH := $(PATH):$(CURDIR)/build/conda/bin
SEEDS ?= 1-60
SECONDS_SIMULATED ?= 60

ROUNDS ?= 5
REQUESTS ?= 200000
SEED ?= 1

.PHONY: help setup build package server-packages test nightly release-check interop console-test upgrade arm64-test demo compare instructions hostile sim search soak benchmarks \
  cold-demo fuzz asan tsan tidy format btrfs plain planted digests differential kubernetes control-plane helm streams links year fencing \
  frameworks npm-test endurance old-age old-tests team-manual machine pods power-cuts virtual-threads docs clean

# $(call release,PURPOSE,TARGETS): installs what tools/setup.sh lists for the purpose, and builds those targets of the release preset.
define release
@tools/setup.sh $(1)
@tools/configure.sh release
cmake --build build/release -j $(JOBS) --target $(2)
endef

help:
	@sed -n 's/^## \?//p' Makefile

## Every day:
## make build     the server and the C++ client, in build/release/; also the tests, once ./test has run there
build:
	@tools/setup.sh server
	@[ -f build/release/build.ninja ] || tools/configure.sh release -DCONCLAVE_TESTS=OFF
	cmake --build build/release -j $(JOBS)

## make test      the short tests; the same as ./test
test:
	@./test

## make demo      the main job in front of you: three servers, a lock, a leader killed; the same as ./demo
demo:
	@./demo

## make docs      the manual as a site, with search and the libraries' references, in build/docs/site/
docs:
	@tools/setup.sh docs
	@tools/docs/make_site.py

## make format    clang-format in place
format:
	@tools/setup.sh lint
	@git ls-files -co --exclude-standard '*.cc' '*.h' | xargs clang-format-19 -i

## make nightly   the nightly tests, sanitizers, planted bugs, fuzzing, upgrades, Kubernetes and more, where a change can affect them
##                FOR=1h ends in time, and ONLY=asan chooses steps; CONTRIBUTING.md says which suit a folder
nightly:
	@tools/nightly.py $(if $(FOR),--for $(FOR)) $(ONLY)

## make release-check  the nightly steps that a release needs, within six hours; it resumes, and takes FOR and ONLY too
release-check:
	@tools/nightly.py --release $(if $(FOR),--for $(FOR)) $(ONLY)

## make package   all that users install, in build/release/dist/: the server as a tarball, a .deb, an OCI image and for pip and npm, and the libraries
##                ARCH=arm64 builds into build/arm64/dist/; PROFILED=1 builds twice, for a faster server, into build/profiled/dist/
package server-packages: ARCH =
package:
	@tools/package/build_packages.sh --with-libraries $(ARCH)

##
## Now and then:
## make server-packages  the same as `make package` without the libraries, so it needs no JDK or Node.js
server-packages:
	@tools/package/build_packages.sh $(ARCH)

## make setup     install all that any target needs (packages by apt); does nothing where nothing is missing
setup:
	@tools/setup.sh

## make clean     removes build/
clean:
	rm -rf build

##
## Single checks and measurements:
## make interop   other people's clients against real servers; part of ./test --all
interop:
	@./test --all -L interop

## make console-test  the web console in headless Chromium, on real servers; part of ./test --all
console-test:
	@./test --all -L console

## make upgrade   before a release: servers of the previous release replaced by this build, and back, under load
upgrade:
	$(call release,all,conclave client_holder client_conformance_driver)
	cd clients/java && mvn --batch-mode --quiet --activate-profiles checks test-compile
	@tests/formats/upgrade/upgrade.py
	@tests/formats/upgrade/floor.py
	@tests/formats/upgrade/libraries.py
	@tests/formats/upgrade/full_disks.py
	@tests/formats/upgrade/anonymous_clients.py

## make old-tests  before a release: the last release's tests of its commands and libraries, on this build
old-tests:
	$(call release,all,conclave client_each_call)
	@tests/formats/upgrade/old_tests.py

## make arm64-test  the arm64 binary under qemu-user, alone and in one cluster with this machine's
arm64-test: build
	@tools/setup.sh test
	@tools/package/build_packages.sh arm64
	@tests/packages/arm64/arm64_test.py

## make compare   beside etcd, ZooKeeper, RabbitMQ, Redis and a bare floor on this machine: ROUNDS=5; writes build/compare.json
##                then the libraries beside their peers, which WORKLOADS=libraries runs alone
##                BESIDE="etcd current" and WORKLOADS="put-8 get" choose (tools/compare.py --help); FAILOVER=1 adds bench/failover.py
compare:
	$(call release,developer,conclave bench_floor)
	$(if $(filter libraries,$(WORKLOADS)),,@tools/compare.py --rounds $(ROUNDS) $(if $(BESIDE),--beside $(BESIDE)) $(if $(WORKLOADS),--workloads $(WORKLOADS)))
	$(if $(filter-out libraries,$(WORKLOADS) $(BESIDE)),,@tools/compare_libraries.py --rounds $(ROUNDS))
	$(if $(filter-out 0,$(FAILOVER)),@bench/failover.py --rounds $(ROUNDS))

## make instructions  the instructions of a task, a lock and a put; fails if one has grown by over 3 %, unless RECORD=1
instructions:
	$(call release,developer,bench_instructions)
	@bench/instructions.py $(if $(RECORD),--record)

## make hostile   heavy loads and attacks on real servers, and what they cost who does nothing wrong
hostile:
	$(call release,test,conclave hostile)
	@tests/server/hostile/loads.py
	@tests/server/hostile/teams.py
	@tests/server/hostile/hostile.py --rounds 9 --json

## make sim       simulated seeds: make sim SEEDS=1-300 SECONDS_SIMULATED=120
sim:
	$(call release,test,simulate)
	build/release/simulate --seeds $(SEEDS) --seconds $(SECONDS_SIMULATED) --jobs $(JOBS)
	build/release/simulate layers --seeds $(SEEDS) --seconds $(SECONDS_SIMULATED) --jobs $(JOBS)
	build/release/simulate access --seeds $(SEEDS) --seconds $(SECONDS_SIMULATED) --jobs $(JOBS)

## make search    a guided search of Raft's schedules on fresh seeds, for this many minutes of CPU time: MINUTES=20
search:
	$(call release,test,raft_search)
	build/release/raft_search --minutes $(or $(MINUTES),20)

## make soak      a million damaged logs, tens of millions of keyspace steps, then fresh seeds of every suite: make soak FOR=45m
soak:
	$(call release,test,simulate wal_damage_test keyspace_model_test)
	@seed=$$(date +%s); echo "wal_damage_test: CONCLAVE_WAL_SEED=$$seed"; \
	  CONCLAVE_WAL_DAMAGES=1000000 CONCLAVE_WAL_SEED=$$seed build/release/wal_damage_test --gtest_brief=1
	CONCLAVE_KEYSPACE_STEPS=5000000 build/release/keyspace_model_test --gtest_brief=1
	@tools/soak.py --for $(or $(FOR),45m) --jobs $(JOBS)

## make benchmarks  builds the programs build/release/bench_*
benchmarks:
	$(call release,all,conclave benchmarks)

## make cold-demo  ./demo in a fresh clone, without a compiler cache
cold-demo:
	rm -rf build/cold-demo && git clone --quiet . build/cold-demo
	time CCACHE_DISABLE=1 build/cold-demo/demo
	rm -rf build/cold-demo

## make fuzz      each fuzz target for 60 s, or one: ONLY=fuzz_access
fuzz: setup
	@tools/configure.sh fuzz
	cmake --build build/fuzz -j $(JOBS) --target $(or $(ONLY),fuzzers)
	@tools/test/fuzz.sh $(ONLY)

## make asan tsan the tests under address and undefined, and under thread sanitizer; those of one folder: FOLDER=src/raft
asan tsan: TARGETS = $(if $(FOLDER),$(FOLDER)/all,all) $(if $(filter-out tests,$(FOLDER)),,conclave long_test_programs nightly_test_programs)
asan tsan: setup
	@tools/configure.sh $@
	cmake --build build/$@ -j $(JOBS) --target $(TARGETS)
	cd build/$@/$(FOLDER) && CONCLAVE_KEYSPACE_STEPS=50000 CONCLAVE_WAL_DAMAGES=2000 CONCLAVE_NODE_CRASH_STRIDE=10 \
	  "$(CURDIR)/tools/sanitized.sh" ctest --output-on-failure --no-tests=error -j $(JOBS) $(CTEST)

## make tidy      clang-format and clang-tidy on the C++ files that were added after commit 207e9a1, or after BASE=COMMIT
tidy:
	$(call release,lint,conclave_proto conclave_ranges_proto)
	@tools/lint_cpp.py $(if $(BASE),--since $(BASE))

## make btrfs     a server on a full btrfs disk; needs root, loop devices and a kernel with btrfs
btrfs:
	$(call release,all,conclave)
	@tests/server/operations/btrfs_test.py

## make plain     builds all without precompiled headers and batches, which shows that each file includes what it uses
plain: setup
	@tools/configure.sh tidy
	cmake --build build/tidy -j $(JOBS) --target all long_test_programs nightly_test_programs benchmarks

## make planted   plants each known bug in a copy of the tree; each must be found. One group: ONLY=raft
planted: setup
	@tools/planted.py --jobs $(JOBS) $(if $(ONLY),--only $(ONLY))

## make digests   the same digests by g++ and clang, -O0 and -O2
digests: setup
	@tools/test/digests.sh

## make differential  200,000 random requests over gRPC, and as JSON, to us and to etcd, Debian's and a current one: REQUESTS=200000 SEED=1
differential:
	$(call release,all,conclave differential)
	@for etcd in debian current; do for over in grpc json; do \
	  tests/etcd/differential/differential.py --conclave build/release/conclave --driver build/release/differential \
	    --etcd $$etcd --over $$over --requests $(REQUESTS) --seed $(SEED) || [ $$? = 77 ] || exit 1; done; done

## make kubernetes  Kubernetes' own storage tests and client-go's elections, on our servers; needs a current Go and its module proxy
kubernetes:
	$(call release,all,conclave)
	@tests/etcd/kubernetes/kubernetes.py --conclave build/release/conclave
	@tests/libraries/go/adapters_test.py --conclave build/release/conclave ClientGo

## make control-plane  a real Kubernetes control plane through killed leaders, a restore and an import; needs micromamba
control-plane:
	$(call release,kubernetes,conclave)
	@tests/etcd/kubernetes/control_plane_test.py -v

## make helm      the Helm chart, installed, upgraded and restored on a real API server; needs micromamba
helm:
	$(call release,kubernetes,conclave)
	@tests/etcd/kubernetes/helm_test.py -v
	@tests/etcd/kubernetes/restore_test.py -v

## make streams   Go and Java through HAProxy and nginx, and on their fall-back; fuzzing of their readers
streams:
	$(call release,developer,conclave)
	cd clients/java && mvn --batch-mode --quiet --activate-profiles checks test-compile
	@tools/test/streams.sh

## make virtual-threads  the Java client's tests on JDK 21, and with virtual threads on 21 and 25; needs micromamba
virtual-threads:
	$(call release,all,conclave)
	@tools/test/virtual_threads.sh build/release/conclave

## make links     the libraries on links that are slow, stall and break
links:
	$(call release,developer,conclave client_conformance_driver fleet_languages_worker)
	cd clients/java && mvn --batch-mode --quiet --activate-profiles checks test-compile
	@tools/test/links.sh

## make year      a year in twenty minutes: renewed certificates, dead machines and reboots, under all libraries; YEAR_SECONDS=1200
year:
	$(call release,all,conclave fleet_languages_worker)
	cd clients/java && mvn --batch-mode --quiet --activate-profiles checks test-compile
	@tests/libraries/under_faults/year_test.py $(if $(YEAR_SECONDS),--seconds $(YEAR_SECONDS))

## make endurance  an hour of load and faults under all libraries, in which nothing may leak; ENDURANCE_SECONDS=3600
endurance:
	$(call release,all,conclave fleet_languages_worker)
	cd clients/java && mvn --batch-mode --quiet --activate-profiles checks test-compile
	@tests/libraries/under_faults/endurance_test.py $(if $(ENDURANCE_SECONDS),--seconds $(ENDURANCE_SECONDS))

## make old-age   quiet servers with the default sizes live through a year, and must stay small; needs root
old-age:
	$(call release,all,conclave stepped_clock)
	@STEPPED_CLOCK=$(CURDIR)/build/release/tests/server/operations/libstepped_clock.so tests/server/operations/old_age_test.py

## make team-manual   the commands of docs/use with access control, as two users of one namespace
team-manual:
	$(call release,all,conclave)
	@tests/manual/team_test.py

## make fencing   the recipes of docs/use/fencing.md on real servers; needs micromamba
fencing:
	$(call release,fencing,conclave)
	@tools/python_tool.sh python -B tests/libraries/fencing/postgresql_test.py -v
	@tools/python_tool.sh python -B tests/libraries/fencing/s3_test.py -v

## make frameworks  the Python library in Django with PostgreSQL, and in FastAPI; needs micromamba
frameworks:
	$(call release,frameworks,conclave)
	@tests/libraries/frameworks/frameworks.sh -v

## make npm-test  the two tarballs for npm with esbuild, TypeScript, Vitest and Fastify; needs root
npm-test:
	@tools/setup.sh all
	@tools/package/build_packages.sh
	@tests/packages/artifacts/npm_test.py --version $$(build/release/conclave --version | cut -d ' ' -f 2) -v WithOthers

## make machine   the Debian package under systemd in qemu: installed, upgraded, rebooted and removed; needs root
machine:
	$(call release,machine,conclave)
	@tools/package/build_packages.sh
	@tests/packages/machine/systemd_test.py

## make power-cuts  a loaded server loses power under ext4 and XFS in qemu; needs root
power-cuts:
	$(call release,machine,conclave power_cut_small_segments)
	@tests/packages/machine/power_cut_test.py

## make pods      the Helm chart under a kubelet in qemu; needs root and micromamba. One test: ONLY=upgrade_and_restore
pods:
	$(call release,pods,conclave)
	@tools/package/build_packages.sh
	@tests/packages/machine/pods_test.py $(if $(ONLY),-k $(ONLY))
