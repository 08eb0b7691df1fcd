name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

env:
  CARGO_TERM_COLOR: always

jobs:
  linux:
    runs-on: ubuntu-latest
    timeout-minutes: 75
    env:
      # A skip is a failure.
      SAMESTEP_REQUIRE: all
      # A hosted runner has no piers or histories, and refuses mounts to an ordinary user.
      SAMESTEP_OPTIONAL: piers,histories,mount,root
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install stable --profile minimal --component rustfmt,clippy && rustup default stable
      # A debugger, and the library that logs in LMDB are compared with. `.ci/run` installs packages only as root.
      - run: sudo apt-get update && sudo apt-get install --yes gdb liblmdb-dev
      # `.ci/run` installs servers and tools with it.
      - uses: mamba-org/setup-micromamba@v2
      - run: mkdir -p programs/target/servers && sudo programs/servers/install-root musl
      - run: sudo cli/tests/make-images cli/target/images busybox && sudo chown -R "$USER" cli/target
      # Other jobs run these rows.
      - run: .ci/run --except semver --except miri
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: transcripts
          path: target/determinism
          if-no-files-found: ignore

  # Every lane under ThreadSanitizer and under AddressSanitizer, those with threads first.
  sanitizers:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        mode: [--race, --asan]
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install stable --profile minimal --component rust-src && rustup default stable
      - run: cargo xtask determinism ${{ matrix.mode }} --report report${{ matrix.mode }}.html
      # The planted race and the planted use after free, each by its sanitizer.
      - run: cargo test -p samestep-lane-runner --test sanitized
        env:
          SAMESTEP_REQUIRE: all
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: report${{ matrix.mode }}
          path: |
            report${{ matrix.mode }}.html
            target/determinism

  miri:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install nightly --profile minimal --component miri,rust-src
      - run: .ci/miri

  # The public interface, against that of the last release.
  semver:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
      - run: rustup toolchain install stable --profile minimal && rustup default stable
      - run: cargo install --locked cargo-semver-checks
      - run: .ci/semver

  # Debug, release, two other settings of the code generator and another architecture, against one lock file.
  builds:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    env:
      SAMESTEP_REQUIRE: all
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install stable --profile minimal --target aarch64-unknown-linux-gnu && rustup default stable
      - run: sudo apt-get update && sudo apt-get install --yes qemu-user gcc-aarch64-linux-gnu libc6-dev-arm64-cross
      - run: cargo xtask determinism --builds

  # Polled files on kernels of Debian, in an emulator with an NVMe disk. It fails if no kernel boots.
  vm:
    runs-on: ubuntu-latest
    # The kernels are those of the machine's own mirror.
    container: rust:1-bookworm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
      - run: apt-get update && apt-get install --yes --no-install-recommends qemu-system-x86 e2fsprogs
      - run: cargo xtask vm-test

  # The guide as a book, and documentation coverage.
  docs:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install nightly --profile minimal
      - run: .ci/doc-coverage
      - run: cargo install --locked mdbook
      - run: mdbook build docs/guide
      - uses: actions/upload-artifact@v7
        with:
          name: guide
          path: target/guide

  macos:
    runs-on: macos-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install stable --profile minimal --component clippy && rustup default stable
      - run: cargo clippy --workspace --all-targets --all-features -- -D warnings
      - run: cargo test --workspace
      - run: cargo xtask determinism

  # Each crate as a user gets it from the registry: packaged, unpacked and built, in dependency order.
  publish:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install stable --profile minimal && rustup default stable
      - run: cargo publish --workspace --dry-run

  # The minimum supported Rust version, read from the manifest.
  msrv:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
      - name: Read rust-version
        id: msrv
        run: echo "version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)" >> "$GITHUB_OUTPUT"
      - run: rustup toolchain install ${{ steps.msrv.outputs.version }} --profile minimal
      - run: cargo +${{ steps.msrv.outputs.version }} check --workspace --all-targets --all-features

  deny:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          arguments: --all-features
