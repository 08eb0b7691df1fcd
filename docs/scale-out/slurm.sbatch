#!/bin/bash
# One determinism check as a Slurm array, with one shard per task:
#
#   cargo build --release --package samestep-lanes
#   export LANES=$PWD/target/release/samestep-lanes OUT=$PWD/shards
#   array=$(sbatch --parsable docs/scale-out/slurm.sbatch)
#   sbatch --dependency="afterany:${array%%;*}" docs/scale-out/slurm-merge.sbatch
#
# On a system with several clusters, `--parsable` prints the job number, a semicolon and the name of the cluster.
# Submit the array in the directory of `determinism.lock`. $OUT must be on a file system that all nodes can write. To
# change the size of the array, use `sbatch --array=1-16`: the tasks read it.
# This script and its merge were tried only with Slurm on one machine, by try-slurm.
#SBATCH --job-name=determinism
#SBATCH --array=1-4
#SBATCH --cpus-per-task=1
#SBATCH --time=00:30:00
set -euo pipefail

: "${LANES:?the lane binary}" "${OUT:?a directory for the reports}"
mkdir -p "$OUT"
shard=$SLURM_ARRAY_TASK_ID/$SLURM_ARRAY_TASK_COUNT
echo "shard $shard on $(hostname)"
exec "$LANES" --shard "$shard" --report "$OUT/shard-$SLURM_ARRAY_TASK_ID.json" --keep "$OUT/kept" ${ARGS:-}
