# A nightly search on four machines. Copy it to .github/workflows/search.yml, and `save-images` to the repository's root.
# Set the repository's variable SAMESTEP_ARCHIVE to the URL of an archive that `cli/pack` has made.
#
# Four shards of one hour take 7,200 minutes in a month, which is more than most plans include for a private repository.
# The images count as storage for a week. Lower --time, the number of shards or `retention-days` to fit your plan.
name: Search

on:
  schedule:
    - cron: '17 3 * * *'
  workflow_dispatch:

permissions:
  contents: read

# All other files stay beside the checkout, because a service that mounts the project would see them.
defaults:
  run:
    shell: bash
    working-directory: project

jobs:
  build:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
        with:
          path: project
      - run: sh save-images
      - env:
          ARCHIVE: ${{ vars.SAMESTEP_ARCHIVE }}
        run: curl -fsSL "$ARCHIVE" | tar -xz -C ../samestep-inputs --strip-components 1 --wildcards '*/samestep'
      # A replay needs this directory beside the checkout, and the artifact `result`.
      - uses: actions/upload-artifact@v7
        with:
          name: inputs
          path: samestep-inputs
          retention-days: 7

  shard:
    needs: build
    runs-on: ubuntu-latest
    strategy:
      fail-fast: false
      matrix:
        number: [1, 2, 3, 4]
    steps:
      - uses: actions/checkout@v6
        with:
          path: project
      - uses: actions/download-artifact@v8
        with:
          name: inputs
          path: samestep-inputs
      # Only the merge has a verdict. With `exec`, a cancelled job keeps its finds.
      - continue-on-error: true
        run: |
          chmod +x ../samestep-inputs/samestep
          COMPOSE_FILE=$(cat ../samestep-inputs/compose-files) exec ../samestep-inputs/samestep test --time 1h \
            --shard "${{ matrix.number }}/${{ strategy.job-total }}" --report "sim-failures/shard-${{ matrix.number }}.json"
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: shard-${{ matrix.number }}
          path: project/sim-failures
          retention-days: 1

  merge:
    needs: shard
    if: always()
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
        with:
          path: project
      - uses: actions/download-artifact@v8
        with:
          name: inputs
          path: samestep-inputs
      - uses: actions/download-artifact@v8
        with:
          pattern: shard-*
          merge-multiple: true
          path: project/sim-failures
      - run: |
          chmod +x ../samestep-inputs/samestep
          ../samestep-inputs/samestep merge sim-failures/shard-*.json --strict --report sim-failures/index.html --report ../summary.md
      - if: always()
        run: cat ../summary.md >>"$GITHUB_STEP_SUMMARY"
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: result
          path: |
            project/sim-failures
            project/sim-regressions
          retention-days: 7
