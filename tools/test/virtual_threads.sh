#!/usr/bin/env bash
# virtual_threads.sh CONCLAVE: runs all of the Java client's JUnit tests on JDK 21, and those of virtual threads on JDK 25 too, where
# `synchronized` no longer pins. JDK21 and JDK25 may name the JDKs' homes. Otherwise they come from conda-forge.
set -euo pipefail
CONCLAVE_BINARY=$(realpath "$1")
export CONCLAVE_BINARY
cd "$(dirname "$0")/../.."

test_on() { # VERSION [ARGUMENT OF MAVEN...]
  local variable=JDK$1 fetched=$PWD/build/conda/jdk$1
  if [ -z "${!variable:-}" ] && [ ! -x "$fetched/bin/java" ]; then
    micromamba create --quiet --yes --prefix "$fetched" --channel conda-forge "openjdk=$1" ||
      { echo "skipped: set $variable to the home of a JDK $1, or install micromamba" >&2; exit 77; }
  fi
  mvn --file clients/java --batch-mode --no-transfer-progress --activate-profiles checks test "-Djvm=${!variable:-$fetched}/bin/java" "${@:2}"
}

test_on 21
test_on 25 -Dtest=VirtualThreadsTest -Dsurefire.failIfNoSpecifiedTests=false
