#!/usr/bin/env bash
# Installs what a purpose needs and this machine lacks. Each purpose includes those above it:
#
#   setup.sh server       building the server
#   setup.sh test         ./test
#   setup.sh all          ./test --all
#   setup.sh lint         the linters for C++
#   setup.sh [developer]  sanitizers, fuzzers and comparisons
#
# `setup.sh package [amd64|arm64]` is `server` plus what the server's packages need for that architecture.
# `setup.sh demo` is only the compiler of the quick build.
# `setup.sh docs` is only what `make docs` needs.
# `setup.sh libraries` is only what the libraries' packages need. `make package` asks for both.
# The purposes `fencing`, `frameworks`, `kubernetes`, `machine` and `pods` add the databases, control plane, qemu and kubelet of the larger tests.
#
# The time zone rules are compiled in, so each purpose also upgrades tzdata if apt knows a newer one, and `package` asks for that.
#
# It only checks the versions of g++, CMake, Python, Go, the JDK, Maven and Node.js, because apt's are too old.
# It installs the rest with apt, as root or with sudo. Where nothing is missing, it needs neither root nor a network.
# Without apt it lists what is missing and succeeds, because CMake may still find a library in a place that only CMake knows.
set -euo pipefail
cd "$(dirname "$0")/.."

usage() {
  echo "usage: tools/setup.sh [server | demo | docs | test | all | lint | developer | fencing | frameworks | kubernetes | machine | pods | libraries | package [amd64 | arm64]]" >&2
  exit 2
}

# What is missing, by Debian's names, and what the makers of each package call it.
missing=()
declare -A upstream
lacks() { # PACKAGE NAME
  [ -v "upstream[$1]" ] || missing+=("$1")
  upstream[$1]=$2
}
has_command() { command -v "$1" > /dev/null 2>&1; }
need_command() { has_command "$1" || lacks "$2" "${3:-$1}"; } # COMMAND PACKAGE [NAME]
need_file() { compgen -G "$1" > /dev/null || lacks "$2" "$3"; } # PATTERN PACKAGE NAME
# Debian's compilers and runtimes are too old, so these are only reported.
too_old=()
need_version() { # VERSION NAME COMMAND...
  local found
  found=$("${@:3}" 2> /dev/null | awk '!found && match($0, /[0-9]+(\.[0-9]+)*/) { found = substr($0, RSTART, RLENGTH) } END { print found }') || true
  printf '%s\n' "$1" "$found" | sort --check=quiet --version-sort || too_old+=("$2 $1 or later${found:+, not $found}")
}
need_python() { need_version "$(< .python-version)" Python python3 --version; }
# The compiler is asked, because each system keeps its headers in other places.
need_header() { # HEADER PACKAGE NAME
  printf '#if !__has_include(<%s>)\n#error\n#endif\n' "$1" | "${CXX:-g++}" -E -x c++ - > /dev/null 2>&1 || lacks "$2" "$3"
}

for_server() {
  need_version 16 "${CXX:-g++}" "${CXX:-g++}" -dumpversion
  need_version 4.4 CMake cmake --version
  need_command ninja ninja-build Ninja
  # A build directory looks for it only once, so it must be there before the first build.
  need_command ccache ccache "ccache (optional: it makes later builds faster)"
  need_command protoc protobuf-compiler "protoc, the compiler of Protocol Buffers"
  need_header google/protobuf/message.h libprotobuf-dev "Protocol Buffers"
  need_header fmt/format.h libfmt-dev fmt
  need_header CLI/CLI.hpp libcli11-dev CLI11
  need_header nlohmann/json.hpp nlohmann-json3-dev "nlohmann-json 3.11 or newer"
  need_header zstd.h libzstd-dev Zstandard
  need_header zlib.h zlib1g-dev zlib
  need_header asio.hpp libasio-dev "Asio, standalone"
  need_header nghttp2/nghttp2.h libnghttp2-dev nghttp2
  need_header openssl/ssl.h libssl-dev "OpenSSL 3"
  need_header crypt.h libcrypt-dev libxcrypt
  need_header spdlog/spdlog.h libspdlog-dev spdlog
  need_header toml++/toml.h libtomlplusplus-dev toml++
  need_header absl/time/time.h libabsl-dev Abseil
  need_file /usr/share/zoneinfo/tzdata.zi tzdata "the IANA time zone database, with tzdata.zi"
  need_header gperftools/tcmalloc.h libgoogle-perftools-dev "gperftools (optional: its tcmalloc makes the server faster)"
}

for_demo() { need_command clang++-19 clang-19 "clang 19 (optional: ./demo builds twice as fast with it)"; }

for_test() {
  for_server
  need_header gtest/gtest.h libgtest-dev GoogleTest
  need_python
  need_command make make
  need_command git git
  need_command ld.mold mold "mold (optional: it links the tests faster)"
  need_command etcdctl etcd-client
  need_command curl curl
  need_command openssl openssl
  need_command ip iproute2 iproute2
  need_command ps procps procps
  need_command script bsdutils "script, of util-linux"
  need_command shellcheck shellcheck ShellCheck
  # The shells whose completion is tested, and the reader of the man page.
  need_command zsh zsh
  need_command fish fish
  need_command man man-db
}

for_libraries() {
  need_python
  need_version 25 "a JDK" javac --version
  need_version 3.10 Maven mvn --version
  need_version 26 Node.js node --version
}

for_docs() {
  for_libraries
  need_version 1.27 Go go version
}

for_all() {
  for_test
  for_docs
  need_command spin spin "the model checker Spin"
  need_command mkfs.btrfs btrfs-progs
  need_file '/usr/lib/*/faketime/libfaketimeMT.so.1' libfaketime libfaketime
  # The client library as others find it, and a resource of its examples.
  need_command pkg-config pkgconf
  need_command sqlite3 sqlite3
  # Other people's clients, for tests/etcd/interop.
  need_file /usr/lib/go/bin/go golang-go Go
  need_file /usr/share/gocode/src/go.etcd.io/etcd golang-etcd-server-dev "the sources of etcd's Go client"
  need_file /usr/lib/python3/dist-packages/etcd3/client.py python3-etcd3 python-etcd3
  need_header grpcpp/grpcpp.h libgrpc++-dev "gRPC for C++"
  need_command grpc_cpp_plugin protobuf-compiler-grpc
  need_command chromium chromium Chromium
  # What checks the packages, in tests/packages/artifacts. Installing systemd starts nothing and does not make it the init system.
  need_command lintian lintian
  need_command skopeo skopeo
  need_command strace strace
  need_command systemd-analyze systemd
  need_command deb-systemd-helper init-system-helpers
}

for_lint() {
  for_all
  need_command clang-format-19 clang-format-19
  need_command clang++-19 clang-19
  need_command clang-tidy-22 clang-tidy-22
}

for_developer() {
  for_lint
  # One planted bug is found by a power cut.
  for_machine
  need_command ld.lld-19 lld-19
  need_file '/usr/lib/llvm-19/lib/clang/19/lib/*/libclang_rt.asan*.a' libclang-rt-19-dev "compiler-rt 19"
  need_file /usr/lib/llvm-19/bin/llvm-symbolizer llvm-19 "llvm-symbolizer 19"
  # For `make nightly ONLY=instructions`.
  need_command valgrind valgrind
  # For `make compare`.
  need_command redis-benchmark redis-tools
  # These hold only jars. ZooKeeper's server is among them, and no service.
  need_file /usr/share/java/zookeeper.jar libzookeeper-java ZooKeeper
  need_file /usr/share/java/amqp-client.jar librabbitmq-client-java "RabbitMQ's Java client"
}

for_fencing() { for_test; }
for_frameworks() { for_test; }
for_kubernetes() { for_all; }

for_machine() {
  for_test
  need_command qemu-system-x86_64 qemu-system-x86 QEMU
  need_command qemu-img qemu-utils
  need_command mmdebstrap mmdebstrap
  need_command mke2fs e2fsprogs
  need_command mkfs.xfs xfsprogs
  need_command ssh openssh-client OpenSSH
}

for_pods() { for_machine; }

for_package() { # [ARCHITECTURE]
  local processor
  case ${1:-} in
    "") processor=$(uname -m) ;;
    amd64) processor=x86_64 ;;
    arm64) processor=aarch64 ;;
    *) usage ;;
  esac
  for_server
  need_python
  if [ "$processor" != "$(uname -m)" ]; then
    need_command "$processor-linux-gnu-g++" "g++-${processor/_/-}-linux-gnu"
    # The binary itself writes its man page and its completion scripts.
    need_command "qemu-$processor" qemu-user
  fi
}

# Servers of others that tests start: unpacked below build/ and not installed, since their packages would start a service.
# Without one its test is skipped, so a failure here is told and no more; it is tried once, and leaves a marker, so that a
# machine without a network is not kept waiting by every build.
unpack() { # PACKAGE PROGRAM [PACKAGE THAT IT NEEDS...]
  local place=build/$2
  if has_command "$2" || compgen -G "$place/usr/*bin/$2" > /dev/null || [ -e "$place/not-fetched" ]; then return 0; fi
  echo "setup: fetches $1 into $place"
  mkdir -p "$place"
  (
    cd "$place" && apt-get download -qq "${@:3}" "$1" > /dev/null 2>&1 || exit 1
    for package in "${@:3}" "$1"; do dpkg -x "$package"_*.deb . && rm "$package"_*.deb || exit 1; done
  ) || {
    touch "$place/not-fetched"
    echo "setup: $1 cannot be fetched; its tests are skipped. To try again: rm $place/not-fetched" >&2
  }
}

# Kubernetes' schemas, from PyPI. Like the servers above, it is tried once and its test is skipped without it.
install_kubernetes_validate() {
  local place=build/kubernetes-validate wanted=tests/packages/artifacts/requirements.txt
  if cmp -s $wanted $place/installed.txt || [ -e $place/not-fetched ]; then return 0; fi
  echo "setup: fetches kubernetes-validate into $place"
  mkdir -p $place
  if { python3 -m venv $place && $place/bin/pip install -q -r $wanted; } > $place/install.log 2>&1; then
    cp $wanted $place/installed.txt
  else
    touch $place/not-fetched
    echo "setup: kubernetes-validate cannot be installed (see $place/install.log); its test is skipped. To try again: rm -r $place" >&2
  fi
}

# Programs that Debian lacks come from conda-forge, if micromamba is there. The Makefile adds their links in build/conda/bin to PATH.
# A test that misses a program says so, and is skipped.
from_conda_forge() { # PACKAGE PROGRAM...
  local place=$PWD/build/conda/$2 program
  if has_command "$2" || [ -x "build/conda/bin/$2" ] || ! has_command micromamba; then return 0; fi
  echo "setup: fetches $1 into build/conda"
  micromamba create --quiet --yes --prefix "$place" --channel conda-forge "$1" || { echo "setup: $1 cannot be fetched" >&2; return 0; }
  mkdir -p build/conda/bin
  for program in "${@:2}"; do ln -sf "$place/bin/$program" build/conda/bin; done
}

list_missing() {
  local package
  echo "setup: there is no apt here. Install these with your system's package manager, the libraries with their headers:"
  for package in "${missing[@]}"; do echo "  ${upstream[$package]}"; done
}

# Sorts the missing packages into `offered` and `unknown`, since apt-get installs nothing if it does not know one name.
# Fails if apt has no lists of packages.
ask_apt() {
  local names package
  names=$(apt-cache madison dpkg "${missing[@]}" 2> /dev/null | awk '/Packages$/ {print $1}')
  offered=() unknown=()
  for package in "${missing[@]}"; do
    if grep -qxF -- "$package" <<< "$names"; then offered+=("$package"); else unknown+=("$package"); fi
  done
  grep -qx dpkg <<< "$names"
}

install_missing() {
  local as_root=() offered unknown package
  # A package that this system does not offer stays missing, and must not make every run ask for root and the network.
  if ! ask_apt || [ ${#offered[@]} -gt 0 ]; then
    if [ "$(id -u)" -ne 0 ]; then
      has_command sudo || { echo "setup: run this as root, or install sudo. Missing: ${missing[*]}" >&2; return 1; }
      as_root=(sudo)
    fi
    # One source that cannot be reached need not be one that has our packages.
    "${as_root[@]}" apt-get update -qq || echo "setup: apt-get update has failed; going on with the lists that apt has" >&2
    ask_apt || { echo "setup: apt has no list of packages. Check the network and apt's sources. Missing: ${missing[*]}" >&2; return 1; }
  fi
  for package in "${unknown[@]}"; do
    echo "setup: apt has no package $package. Install it in another way: ${upstream[$package]}" >&2
  done
  if [ ${#offered[@]} -gt 0 ]; then install_packages "${offered[@]}"; fi
}

has_old_zone_rules() {
  LC_ALL=C apt-cache policy tzdata 2> /dev/null |
    awk '$1 == "Installed:" {have = $2} $1 == "Candidate:" {offered = $2} END {exit have == offered}'
}

# A developer can go on with old rules, but a package must not carry them to users.
update_zone_rules() {
  local as_root=()
  [ "$purpose" = package ] || has_old_zone_rules || return 0
  [ "$(id -u)" -eq 0 ] || as_root=(sudo)
  if has_command "${as_root[0]:-apt-get}"; then
    "${as_root[@]}" apt-get update -qq || echo "setup: apt-get update has failed, so there may be newer time zone rules" >&2
    if has_old_zone_rules; then install_packages tzdata || true; fi
  fi
  has_old_zone_rules || return 0
  echo "setup: the time zone rules are out of date, so schedules may run an hour off. As root: apt-get install tzdata" >&2
  [ "$purpose" != package ]
}

install_packages() {
  local uris count megabytes log
  echo "setup: $* will be installed"
  uris=$(apt-get install -qq --no-install-recommends --print-uris "$@")
  count=$(wc -l <<< "$uris")
  megabytes=$(awk '{bytes += $3} END {printf "%d", bytes / 1000000 + 1}' <<< "$uris")
  echo "setup: with all they need $count packages, $megabytes MB to fetch; some $((1 + count / 150)) minutes"
  log=$(mktemp)
  if ! "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends "$@" 2>&1 |
    tee "$log" | show_progress "$count"; then
    tail -n 20 "$log" >&2
    echo "setup: apt-get has failed; its whole output is in $log" >&2
    return 1
  fi
  rm "$log"
}

# Of apt-get's lines: one that is written over in a terminal, and some ten elsewhere.
show_progress() {
  local terminal=0
  [ -t 1 ] && terminal=1
  awk -v total="$1" -v terminal="$terminal" '
    function tell() {
      if (terminal) {
        printf "\rsetup: %d of %d fetched, %d installed ", fetched, total, installed
      } else if (int(10 * (fetched + installed) / total) > told) {
        told = int(10 * (fetched + installed) / total)
        printf "setup: %d of %d fetched, %d installed\n", fetched, total, installed
      }
      fflush()
    }
    /^Get:/ { ++fetched; tell() }
    /^Setting up / { ++installed; tell() }
    END { if (terminal) printf "\n" }'
}

purpose=${1:-developer}
case $purpose:$# in
  server:1 | demo:1 | docs:1 | test:1 | all:1 | lint:1 | developer:[01] | fencing:1 | frameworks:1 | kubernetes:1 | machine:1 | pods:1 | libraries:1 | package:[12])
    "for_$purpose" "${@:2}"
    ;;
  *) usage ;;
esac
if [ ${#too_old[@]} -gt 0 ]; then
  echo "setup: put these on PATH first. Their makers and conda-forge have them:" >&2
  printf '  %s\n' "${too_old[@]}" | sort --unique >&2
  exit 1
fi
if [ ${#missing[@]} -gt 0 ]; then
  if has_command apt-get; then install_missing; else list_missing >&2; fi
fi
if has_command apt-get; then update_zone_rules; fi
case $purpose in
  server | demo | docs | libraries | package) ;;
  *) tools/python_tool.sh python -c '' ;;
esac
case $purpose in
  all | lint | developer | kubernetes)
    unpack etcd-server etcd
    unpack prometheus prometheus
    unpack kubernetes-client kubectl
    install_kubernetes_validate
    # The libraries that HAProxy needs differ between Debian's releases.
    mapfile -t libraries < <(apt-cache depends haproxy libopentracing-c-wrapper0 2> /dev/null |
      awk '$1 == "Depends:" && $2 ~ /^lib(lua|opentracing|jemalloc)/ {print $2}')
    unpack haproxy haproxy "${libraries[@]}"
    unpack nginx nginx
    ;;
  fencing | frameworks)
    # Debian's package of PostgreSQL would start a service.
    compgen -G '/usr/lib/postgresql/*/bin/postgres' > /dev/null || from_conda_forge postgresql postgres
    if [ "$purpose" = fencing ]; then from_conda_forge seaweedfs=4.18 weed; fi
    ;;
  pods)
    from_conda_forge kubernetes-node=1.34.3 kubelet kube-proxy
    from_conda_forge kubernetes-client=1.34.3 kubectl
    from_conda_forge coredns coredns
    ;;
esac
if [ "$purpose" = kubernetes ] || [ "$purpose" = pods ]; then
  from_conda_forge kubernetes-server=1.34.3 kube-apiserver kube-controller-manager kube-scheduler
  from_conda_forge kubernetes-helm=3.19 helm
fi
if [ "$purpose" = developer ]; then
  # For `make compare`. Erlang is unpacked too, because its package starts epmd.
  unpack rabbitmq-server rabbitmq-server \
    erlang-{asn1,base,crypto,eldap,inets,mnesia,os-mon,parsetools,public-key,runtime-tools,ssl,syntax-tools,tools,xmerl}
fi
