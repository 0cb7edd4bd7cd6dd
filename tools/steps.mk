# The commands of the nightly steps. `make nightly ONLY=helm` runs a step if it is due, and `make -f tools/steps.mk helm` in any case.
include Makefile
export PYTHONPATH := $(CURDIR)/tests
REQUESTS ?= 200000
SEED ?= 1

.PHONY: upgrade old-tests arm64-test instructions hostile search cold-demo fuzz asan tsan tidy btrfs plain planted digests \
  differential kubernetes control-plane helm streams links year endurance old-age team-manual fencing frameworks \
  npm-test node spring-boot machine power-cuts pods setup

# upgrade: before a release: servers of the previous release replaced by this build, and back, under load
upgrade:
	$(call release,all,conclave client_holder client_conformance_driver)
	cd clients/java && mvn --batch-mode --quiet --activate-profiles checks test-compile
	@tests/formats/upgrade/upgrade.py
	@tests/formats/upgrade/upgrade.py --peer-tls
	@tests/formats/upgrade/floor.py
	@tests/formats/upgrade/names.py
	@tests/formats/upgrade/libraries.py
	@tests/formats/upgrade/full_disks.py
	@tests/formats/upgrade/anonymous_clients.py
	@tests/formats/upgrade/workloads.py

# old-tests: before a release: the last release's tests of its commands and libraries, on this build
old-tests:
	$(call release,all,conclave client_each_call)
	@tests/formats/upgrade/old_tests.py

# arm64-test: the arm64 binary under qemu-user, alone and in one cluster with this machine's
arm64-test: build
	@tools/setup.sh test
	@tools/package/build_packages.sh arm64
	@tests/packages/arm64/arm64_test.py

# instructions: the instructions of a task, a lock and a put; fails if one has grown by over 3 %, unless RECORD=1
instructions:
	$(call release,developer,bench_instructions)
	@bench/instructions.py $(if $(RECORD),--record)

# hostile: heavy loads and attacks on real servers, and what they cost who does nothing wrong
hostile:
	$(call release,test,conclave hostile)
	@tests/server/hostile/loads.py
	@tests/server/hostile/teams.py
	@tests/server/hostile/hostile.py --rounds 9 --json

# search: a guided search of Raft's schedules on fresh seeds, for this many minutes of CPU time: MINUTES=20
search:
	$(call release,test,raft_search)
	build/release/raft_search --minutes $(or $(MINUTES),20)

# cold-demo: ./demo in a fresh clone, without a compiler cache
cold-demo:
	rm -rf build/cold-demo && git clone --quiet . build/cold-demo
	time CCACHE_DISABLE=1 build/cold-demo/demo
	rm -rf build/cold-demo

# fuzz: each fuzz target for 60 s, or one: ONLY=fuzz_access
fuzz: setup
	@tools/configure.sh fuzz
	cmake --build build/fuzz -j $(JOBS) --target $(or $(ONLY),fuzzers)
	@tools/test/fuzz.sh $(ONLY)

# asan tsan: the tests under address and undefined, and under thread sanitizer; those of one folder: FOLDER=src/raft
asan tsan: TARGETS = $(if $(FOLDER),$(FOLDER)/all,all) $(if $(filter-out tests,$(FOLDER)),,conclave long_test_programs nightly_test_programs)
asan tsan: setup
	@tools/configure.sh $@
	cmake --build build/$@ -j $(JOBS) --target $(TARGETS)
	cd build/$@/$(FOLDER) && CONCLAVE_KEYSPACE_STEPS=50000 CONCLAVE_WAL_DAMAGES=2000 CONCLAVE_NODE_CRASH_STRIDE=10 \
	  "$(CURDIR)/tools/sanitized.sh" ctest --output-on-failure --no-tests=error -j $(JOBS) $(CTEST)

# tidy: clang-format and clang-tidy on the C++ files that were added after commit 207e9a1, or after BASE=COMMIT
tidy:
	$(call release,lint,conclave_proto conclave_ranges_proto)
	@tools/lint_cpp.py $(if $(BASE),--since $(BASE))

# btrfs: a server on a full btrfs disk; needs root, loop devices and a kernel with btrfs
btrfs:
	$(call release,all,conclave)
	@tests/server/operations/btrfs_test.py

# plain: builds all without precompiled headers and batches, which shows that each file includes what it uses
plain: setup
	@tools/configure.sh tidy
	cmake --build build/tidy -j $(JOBS) --target all long_test_programs nightly_test_programs benchmarks

# planted: plants each known bug in a copy of the tree; each must be found. One group: ONLY=raft
planted: setup
	@tools/planted.py --jobs $(JOBS) $(if $(ONLY),--only $(ONLY))

# digests: the same digests by g++ and clang, -O0 and -O2
digests: setup
	@tools/test/digests.sh

# differential: 200,000 random requests over gRPC, and as JSON, to us and to etcd, Debian's and a current one: REQUESTS=200000 SEED=1
differential:
	$(call release,all,conclave differential)
	@for etcd in debian current; do for over in grpc json; do \
	  tests/etcd/differential/differential.py --conclave build/release/conclave --driver build/release/differential \
	    --etcd $$etcd --over $$over --requests $(REQUESTS) --seed $(SEED) || [ $$? = 77 ] || exit 1; done; done

# kubernetes: Kubernetes' own storage tests and client-go's elections, on our servers; needs a current Go and its module proxy
kubernetes:
	$(call release,all,conclave)
	@tests/etcd/kubernetes/kubernetes.py --conclave build/release/conclave
	@tests/libraries/go/adapters_test.py --conclave build/release/conclave ClientGo

# control-plane: a real Kubernetes control plane through killed leaders, a restore and an import; needs micromamba
control-plane:
	$(call release,kubernetes,conclave)
	@tests/etcd/kubernetes/control_plane_test.py -v

# helm: the Helm chart, installed, upgraded and restored on a real API server; needs micromamba
helm:
	$(call release,kubernetes,conclave)
	@tests/etcd/kubernetes/helm_test.py -v
	@tests/etcd/kubernetes/restore_test.py -v

# streams: the libraries through HAProxy and nginx; Go and Java on their fall-back, and fuzzing of their readers
streams:
	$(call release,developer,conclave client_conformance_driver)
	cd clients/java && mvn --batch-mode --quiet --activate-profiles checks test-compile
	@tools/test/streams.sh

# links: the libraries on links that are slow, stall and break
links:
	$(call release,developer,conclave client_conformance_driver fleet_languages_worker)
	cd clients/java && mvn --batch-mode --quiet --activate-profiles checks test-compile
	@tools/test/links.sh

# year: a year in twenty minutes: renewed certificates, dead machines and reboots, under all libraries; YEAR_SECONDS=1200
year:
	$(call release,all,conclave fleet_languages_worker)
	cd clients/java && mvn --batch-mode --quiet --activate-profiles checks test-compile
	@tests/libraries/under_faults/year_test.py $(if $(YEAR_SECONDS),--seconds $(YEAR_SECONDS))

# endurance: an hour of load and faults under all libraries, in which nothing may leak; ENDURANCE_SECONDS=3600
endurance:
	$(call release,all,conclave fleet_languages_worker)
	cd clients/java && mvn --batch-mode --quiet --activate-profiles checks test-compile
	@tests/libraries/under_faults/endurance_test.py $(if $(ENDURANCE_SECONDS),--seconds $(ENDURANCE_SECONDS))

# old-age: quiet servers with the default sizes live through a year, and must stay small; needs root
old-age:
	$(call release,all,conclave stepped_clock)
	@STEPPED_CLOCK=$(CURDIR)/build/release/tests/server/operations/libstepped_clock.so tests/server/operations/old_age_test.py

# team-manual: the commands of docs/use with access control, as two users of one namespace
team-manual:
	$(call release,all,conclave)
	@tests/manual/team_test.py

# fencing: the recipes of docs/use/fencing.md on real servers; needs micromamba
fencing:
	$(call release,fencing,conclave)
	@python3 -B tests/libraries/fencing/postgresql_test.py -v
	@python3 -B tests/libraries/fencing/s3_test.py -v

# frameworks: the Python library in Django with PostgreSQL, and in FastAPI; needs micromamba
frameworks:
	$(call release,frameworks,conclave)
	@tests/libraries/frameworks/frameworks.sh -v

# npm-test: the two tarballs for npm with esbuild, TypeScript, Vitest and Fastify; needs root
npm-test:
	@tools/setup.sh all
	@tools/package/build_packages.sh
	@tests/packages/artifacts/npm_test.py --version $$(build/release/conclave --version | cut -d ' ' -f 2) -v WithOthers

# node: the Node.js library in a real build of Next.js
node:
	$(call release,libraries,conclave)
	@tools/test/node.sh build/release/conclave

# spring-boot: the service of docs/clients/java.md under Spring Boot 3 and 4
spring-boot:
	$(call release,libraries,conclave)
	@for version in 3.5.16 4.2.0; do tests/libraries/java/outside_test.py --spring-boot $$version -k spring_boot || exit 1; done

# machine: the Debian package under systemd in qemu: installed, upgraded, rebooted and removed; needs root
machine:
	$(call release,machine,conclave)
	@tools/package/build_packages.sh
	@tests/packages/machine/systemd_test.py

# power-cuts: a loaded server loses power under ext4 and XFS in qemu; needs root
power-cuts:
	$(call release,machine,conclave power_cut_small_segments)
	@tests/packages/machine/power_cut_test.py

# pods: the Helm chart under a kubelet in qemu; needs root and micromamba. One test: ONLY=upgrade_and_restore
pods:
	$(call release,pods,conclave)
	@tools/package/build_packages.sh
	@tests/packages/machine/pods_test.py $(if $(ONLY),-k $(ONLY))

# setup: install all that any target needs (packages by apt); does nothing where nothing is missing
setup:
	@tools/setup.sh
