name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
concurrency: nightly
jobs:
  nightly:
    timeout-minutes: 360
    runs-on: ubuntu-24.04
    container:
      image: buildpack-deps:bookworm-scm
      # Tests mount small disks and make network namespaces.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v4
        with:
          # The linters and the upgrade test compare with earlier commits.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --system --add safe.directory "$PWD"
      # Debian's Go is too old to build a current etcd, and its Node.js too old for the console's tools.
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - uses: actions/cache/restore@v4
        with:
          path: |
            build/nightly
            ~/.cache/ccache
          key: nightly-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: nightly-
      - run: tools/setup.sh && make nightly
        # This leaves time to save the state, from which the next night goes on.
        timeout-minutes: 330
      - uses: actions/cache/save@v4
        if: always()
        with:
          path: |
            build/nightly
            ~/.cache/ccache
          key: nightly-${{ github.run_id }}-${{ github.run_attempt }}
