# One determinism check as an indexed Job of Kubernetes, with one shard per pod.
# This file has not run on Kubernetes. Only the container's script was tried, by try-kubernetes.
#
# The image must contain `sh`, the lane binary at /samestep-lanes and `determinism.lock` in /work. All pods must be
# able to write to the volume (ReadWriteMany). When the Job has ended, merge the reports where the volume is mounted:
#
#   samestep-lanes merge /out/shard-*.json --report /out/report.html --report /out/junit.xml
apiVersion: batch/v1
kind: Job
metadata:
  name: determinism
spec:
  completionMode: Indexed
  completions: 4
  parallelism: 4
  # An evicted pod is restarted once, while the other shards continue. A shard that finds a difference exits with 0,
  # so a restart cannot hide it. Needs Kubernetes 1.29 or later.
  backoffLimitPerIndex: 1
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: shard
          image: registry.example/samestep-lanes:latest
          workingDir: /work
          env:
            # The same number as `completions`, because pods cannot read it.
            - name: SHARDS
              value: "4"
          command:
            - sh
            - -euc
            - |
              number=$((JOB_COMPLETION_INDEX + 1))
              /samestep-lanes --shard "$number/$SHARDS" --report "/out/shard-$number.json" --keep /out/kept ${ARGS:-} || code=$?
              # Exit code 1 means that a lane failed. The report is complete, and the merge shows the result.
              test "${code:-0}" -le 1
          resources:
            requests:
              cpu: "2"
              memory: 1Gi
          volumeMounts:
            - name: out
              mountPath: /out
      volumes:
        - name: out
          persistentVolumeClaim:
            claimName: determinism
