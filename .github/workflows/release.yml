# Attaches the archive of the command to each release.
name: Release

on:
  release:
    types: [published]

permissions:
  contents: write

jobs:
  archive:
    # The command needs the glibc of the system that builds it, so this is an old one.
    runs-on: ubuntu-22.04
    steps:
      - uses: actions/checkout@v6
      - run: cli/pack
      - env:
          GH_TOKEN: ${{ github.token }}
          TAG: ${{ github.event.release.tag_name }}
        run: gh release upload "$TAG" target/release-archive/*
