# Attaches the archive, the wheel and the npm package of the command to each release.
name: Release

on:
  release:
    types: [published]

permissions:
  contents: write

jobs:
  archive:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
      # The command needs the glibc of the system that builds it, so the runner's Rust works in an old container.
      - run: |
          docker run --rm --user "$(id -u)" --volume "$PWD:/source" --workdir /source \
            --volume "$(rustc --print sysroot):/rust:ro" --env PATH=/rust/bin:/usr/bin:/bin --env CARGO_HOME=/tmp/cargo \
            buildpack-deps:22.04 cli/pack
      - env:
          GH_TOKEN: ${{ github.token }}
          TAG: ${{ github.event.release.tag_name }}
        run: gh release upload "$TAG" target/release-archive/*
