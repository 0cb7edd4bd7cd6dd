#!/usr/bin/env bash
# Installs what is missing on Debian 12, as root or with sudo: `setup.sh server` for building the server, `setup.sh package`
# for packaging it, `setup.sh test` for building and running the tests, `setup.sh` for those and the checks of developers. Looks
# for each command and header first; where nothing is missing it does nothing, and needs neither root nor network.
set -euo pipefail
cd "$(dirname "$0")/.."
purpose=${1:-developer}
case $purpose in server | package) with_tests=false ;; *) with_tests=true ;; esac

missing=()
need_command() { command -v "$1" > /dev/null 2>&1 || missing+=("$2"); }
need_file() { [ -e "$1" ] || missing+=("$2"); }

need_command g++ g++
need_command cmake cmake
need_command ninja ninja-build
need_command protoc protobuf-compiler
need_file /usr/include/fmt/format.h libfmt-dev
need_file /usr/include/CLI/CLI.hpp libcli11-dev
need_file /usr/include/google/protobuf/message.h libprotobuf-dev
need_file /usr/include/zstd.h libzstd-dev
need_file /usr/include/zlib.h zlib1g-dev
need_file /usr/include/asio.hpp libasio-dev
need_file /usr/include/nghttp2/nghttp2.h libnghttp2-dev
need_file /usr/include/openssl/ssl.h libssl-dev
need_file /usr/include/crypt.h libcrypt-dev
need_file /usr/include/spdlog/spdlog.h libspdlog-dev
need_file /usr/include/toml++/toml.h libtomlplusplus-dev
need_file /usr/include/gperftools/tcmalloc.h libgoogle-perftools-dev

if [ "$purpose" != server ]; then
  # The standard library, which python3-minimal lacks.
  /usr/bin/python3 -c 'import tarfile' 2> /dev/null || missing+=(python3)
fi

if $with_tests; then
  need_command make make
  need_command git git
  need_command ccache ccache
  need_file /usr/include/gtest/gtest.h libgtest-dev
  need_file /usr/include/benchmark/benchmark.h libbenchmark-dev
  # The client library as others find it, and a resource of its examples.
  need_command pkg-config pkgconf
  need_command sqlite3 sqlite3
  # Other people's clients, for tests/interop; bench_rpc compares itself with gRPC's.
  need_command etcdctl etcd-client
  need_file /usr/lib/go/bin/go golang-go
  need_file /usr/share/gocode/src/go.etcd.io/etcd/clientv3/client.go golang-etcd-server-dev
  need_file /usr/lib/python3/dist-packages/etcd3/client.py python3-etcd3
  need_file /usr/include/grpcpp/grpcpp.h libgrpc++-dev
  need_command grpc_cpp_plugin protobuf-compiler-grpc
  need_command node nodejs
  need_command npm npm
  need_command javac default-jdk-headless
  need_command mvn maven
  # Clients of the web, and hosts of the tests' own.
  need_command curl curl
  need_command chromium chromium
  need_command ip iproute2
  # What checks the packages, in tests/packages. Installing systemd starts nothing and does not make it the init system.
  need_command lintian lintian
  need_command skopeo skopeo
  need_command strace strace
  need_command systemd-analyze systemd
  need_command deb-systemd-helper init-system-helpers
  need_command openssl openssl
  need_file /usr/lib/python3/dist-packages/yaml/__init__.py python3-yaml
  # The shells whose completion is tested, and the reader of the man page.
  need_command zsh zsh
  need_command fish fish
  need_command man man-db
  # The linters.
  need_command shellcheck shellcheck
  /usr/bin/python3 -c 'import ensurepip' 2> /dev/null || missing+=(python3-venv)
fi

if [ "$purpose" = developer ]; then
  need_command clang++-19 clang-19
  need_command ld.lld-19 lld-19
  need_command clang-tidy-19 clang-tidy-19
  need_command clang-format-19 clang-format-19
  need_file /usr/lib/llvm-19/lib/clang/19/lib/linux/libclang_rt.asan-x86_64.a libclang-rt-19-dev
  need_file /usr/lib/llvm-19/bin/llvm-symbolizer llvm-19
  # For `make compare`.
  need_command redis-benchmark redis-tools
fi

# Servers of others that tests start: unpacked below build/ and not installed, since their packages would start a service.
# Without one its test is skipped, so a failure here is told and no more; it is tried once, and leaves a marker, so that a
# machine without a network is not kept waiting by every build.
unpack() { # PACKAGE PROGRAM
  local place=build/$2
  if command -v "$2" > /dev/null 2>&1 || [ -x "$place/usr/bin/$2" ] || [ -e "$place/not-fetched" ]; then return 0; fi
  echo "setup: fetches $1 into $place"
  mkdir -p "$place"
  (cd "$place" && apt-get download -qq "$1" > /dev/null 2>&1 && dpkg -x "$1"_*.deb . && rm "$1"_*.deb) || {
    touch "$place/not-fetched"
    echo "setup: $1 cannot be fetched; its tests are skipped. To try again: rm $place/not-fetched" >&2
  }
}

# Kubernetes' schemas, from PyPI. Like the servers above, it is tried once and its test is skipped without it.
install_kubernetes_validate() {
  local place=build/kubernetes-validate wanted=tests/packages/requirements.txt
  if cmp -s $wanted $place/installed.txt || [ -e $place/not-fetched ]; then return 0; fi
  echo "setup: fetches kubernetes-validate into $place"
  mkdir -p $place
  if { /usr/bin/python3 -m venv $place && $place/bin/pip install -q -r $wanted; } > $place/install.log 2>&1; then
    cp $wanted $place/installed.txt
  else
    touch $place/not-fetched
    echo "setup: kubernetes-validate cannot be installed (see $place/install.log); its test is skipped. To try again: rm -r $place" >&2
  fi
}

install_missing() {
  local as_root=() uris count megabytes log
  if ! command -v apt-get > /dev/null 2>&1; then
    echo "setup: this is not Debian or one of its kind; install what these packages of Debian 12 hold: ${missing[*]}" >&2
    return 1
  fi
  if [ "$(id -u)" -ne 0 ]; then
    command -v sudo > /dev/null 2>&1 || { echo "setup: run this as root, or install sudo. Missing: ${missing[*]}" >&2; return 1; }
    as_root=(sudo)
  fi
  echo "setup: ${missing[*]} will be installed"
  "${as_root[@]}" apt-get update -qq
  uris=$(apt-get install -qq --no-install-recommends --print-uris "${missing[@]}")
  count=$(wc -l <<< "$uris")
  megabytes=$(awk '{bytes += $3} END {printf "%d", bytes / 1000000 + 1}' <<< "$uris")
  echo "setup: with all they need $count packages, $megabytes MB to fetch; some $((1 + count / 150)) minutes"
  log=$(mktemp)
  if ! "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends "${missing[@]}" 2>&1 |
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

if [ ${#missing[@]} -gt 0 ]; then install_missing; fi
if $with_tests; then
  unpack etcd-server etcd
  unpack prometheus prometheus
  unpack kubernetes-client kubectl
  install_kubernetes_validate
fi
