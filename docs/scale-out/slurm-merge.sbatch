#!/bin/bash
# Merges the reports of slurm.sbatch, and fails if any lane failed.
#SBATCH --job-name=determinism-merge
#SBATCH --time=00:10:00
set -euo pipefail

: "${LANES:?the lane binary}" "${OUT:?the directory of the reports}"
exec "$LANES" merge "$OUT"/shard-*.json --keep "$OUT/kept" \
  --report "$OUT/report.html" --report "$OUT/junit.xml" --report "$OUT/report.json"
