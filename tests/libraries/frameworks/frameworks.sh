#!/usr/bin/env bash
# Runs frameworks_test.py with its packages. Django 6 needs Python 3.12, which Debian 12 lacks. Exits with 77 if either is missing.
set -euo pipefail
cd "$(dirname "$0")/../../.."
for python in python3 python3.14 build/conda/python3.14/bin/python3.14; do
  if "$python" -c 'import sys; sys.exit(sys.version_info < (3, 12))' 2> /dev/null; then
    { "$python" -m venv build/frameworks && build/frameworks/bin/pip install -q -r tests/libraries/frameworks/requirements.txt; } || exit 77
    exec build/frameworks/bin/python -B tests/libraries/frameworks/frameworks_test.py "$@"
  fi
done
echo "Python 3.12 or later is missing; with micromamba, tools/setup.sh frameworks fetches it" >&2
exit 77
