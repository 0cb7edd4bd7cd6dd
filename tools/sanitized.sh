#!/usr/bin/env bash
# Runs a command, and fails if any process that it starts writes a sanitizer's report: sanitized.sh COMMAND ...
# A test that kills and restarts servers reads neither their logs nor their exit codes, so it would miss the report.
set -euo pipefail
reports=$(mktemp -d)
trap 'rm -rf "$reports"' EXIT
# Some tests run a server as another user.
chmod 1777 "$reports"
options=log_path=$reports/report:log_exe_name=1
export ASAN_OPTIONS=${ASAN_OPTIONS:-}:$options TSAN_OPTIONS=${TSAN_OPTIONS:-}:$options
export UBSAN_OPTIONS=${UBSAN_OPTIONS:-}:$options:print_stacktrace=1

code=0
"$@" || code=$?
# The files also hold harmless notices, such as that of a leak check whose process was killed.
while read -r report; do
  printf '\n== %s\n' "$(basename "$report")"
  cat "$report"
  code=1
done < <(grep -rlE '(ERROR|WARNING): [A-Za-z]+Sanitizer:|runtime error:' "$reports")
exit $code
