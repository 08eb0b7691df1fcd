# A nightly search on four machines. Copy it to .github/workflows/search.yml, and `save-images` to the repository's root.
# Set the repository's variable SAMESTEP_ARCHIVE to the URL of an archive that `cli/pack` has made.
name: Search

on:
  schedule:
    - cron: '17 3 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
      - env:
          ARCHIVE: ${{ vars.SAMESTEP_ARCHIVE }}
        run: curl -fsSL "$ARCHIVE" | tar -xz --strip-components 1 --wildcards '*/samestep'
      - run: sh save-images
      # A replay needs these files, and the artifact `result`.
      - uses: actions/upload-artifact@v7
        with:
          name: inputs
          path: |
            samestep
            images.tar
            images.yaml

  shard:
    needs: build
    runs-on: ubuntu-latest
    strategy:
      fail-fast: false
      matrix:
        number: [1, 2, 3, 4]
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v8
        with:
          name: inputs
      # Only the merge has a verdict. With `exec`, a cancelled job keeps its finds.
      - continue-on-error: true
        run: |
          chmod +x samestep
          exec ./samestep test -f compose.yaml -f images.yaml --time 1h \
            --shard "${{ matrix.number }}/${{ strategy.job-total }}" --report "sim-failures/shard-${{ matrix.number }}.json"
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: shard-${{ matrix.number }}
          path: sim-failures

  merge:
    needs: shard
    if: always()
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v8
        with:
          name: inputs
      - uses: actions/download-artifact@v8
        with:
          pattern: shard-*
          merge-multiple: true
          path: sim-failures
      - run: |
          chmod +x samestep
          ./samestep merge sim-failures/shard-*.json --strict --report sim-failures/index.html --report summary.md
      - if: always()
        run: cat summary.md >>"$GITHUB_STEP_SUMMARY"
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: result
          path: |
            sim-failures
            sim-regressions
