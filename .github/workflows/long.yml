# Checks that take too long for each change: exhaustive tests, lanes and benches. Run it by hand before a release.
name: Long

on:
  schedule:
    - cron: '0 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

env:
  CARGO_TERM_COLOR: always
  SAMESTEP_LONG: 1
  # A skip is a failure.
  SAMESTEP_REQUIRE: all

jobs:
  # All of `.ci/run`, with nothing left out.
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    env:
      # A hosted runner has no piers or histories, and refuses mounts to an ordinary user.
      SAMESTEP_OPTIONAL: piers,histories,mount,root
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install stable --profile minimal --component rustfmt,clippy,rust-src && rustup default stable
      - run: sudo apt-get update && sudo apt-get install --yes gdb liblmdb-dev qemu-user gcc-aarch64-linux-gnu libc6-dev-arm64-cross
      # `.ci/run` installs servers and tools with it.
      - uses: mamba-org/setup-micromamba@v2
      - run: mkdir -p programs/target/servers && sudo programs/servers/install-root
      - run: sudo cli/tests/make-images cli/target/images && sudo chown -R "$USER" cli/target
      # Other jobs run these rows.
      - run: .ci/run --except semver --except miri --except doc-coverage --except race
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: transcripts
          path: |
            target/determinism
            programs/fuzz/artifacts
          if-no-files-found: ignore

  # The long lanes in other builds: under both sanitizers, and with several compiler settings.
  lanes:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        mode: [--race, --asan, --builds]
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install stable --profile minimal --target aarch64-unknown-linux-gnu && rustup default stable
      - run: rustup toolchain install nightly --profile minimal --component rust-src
      - run: sudo apt-get update && sudo apt-get install --yes qemu-user gcc-aarch64-linux-gnu libc6-dev-arm64-cross
      - run: cargo xtask determinism ${{ matrix.mode }}

  # New seeds for the lanes whose behaviour depends on the seed.
  soak:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install stable --profile minimal && rustup default stable
      - run: cargo xtask soak --for 30m
