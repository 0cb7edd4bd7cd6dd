name: Commit
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: commit-${{ github.head_ref || github.sha }}
  cancel-in-progress: true
jobs:
  test:
    timeout-minutes: 120
    runs-on: ubuntu-24.04
    container:
      image: buildpack-deps:bookworm-scm
      # Tests mount small disks and make network namespaces.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v7
        with:
          # The linters and the upgrade test compare with earlier commits.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --system --add safe.directory "$PWD"
      # Debian's Go is too old to build a current etcd, and its Node.js too old for the console's tools.
      - uses: actions/setup-go@v7
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-node@v7
        with:
          node-version: 20
      - uses: actions/cache@v6
        with:
          path: ~/.cache/ccache
          key: commit-${{ github.sha }}
          restore-keys: commit-
      - run: .ci/run
