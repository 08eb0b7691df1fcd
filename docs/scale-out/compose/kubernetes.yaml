# A search as an indexed Job, with one shard per pod, and a Job that merges. Neither needs a privilege.
#
# Build the image with cli/Dockerfile. Run `save-images`, and copy the project without its sim-failures/ to the volume, which
# all pods must be able to write (ReadWriteMany). The results appear there, so a copy of the volume has all that a replay needs.
#
#   kubectl apply -f kubernetes.yaml -l step=search
#   kubectl wait job/search --for=jsonpath='{.status.conditions[0].status}'=True --timeout=2h
#   kubectl apply -f kubernetes.yaml -l step=merge
apiVersion: batch/v1
kind: Job
metadata: {name: search, labels: {step: search}}
spec:
  completionMode: Indexed
  completions: 4
  parallelism: 4
  # A second attempt would replace the finds of the first. The other shards go on. Needs Kubernetes 1.29 or later.
  backoffLimitPerIndex: 0
  template:
    spec:
      restartPolicy: Never
      securityContext: {runAsUser: 1000, fsGroup: 1000, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: shard
          image: registry.example/samestep:latest
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          env:
            # The same number as `completions`, because pods cannot read it.
            - {name: SHARDS, value: "4"}
            - {name: TIME, value: 1h}
          command:
            - sh
            - -euc
            - |
              number=$((JOB_COMPLETION_INDEX + 1))
              # Each shard adds lines to its regression file, so it needs a checkout of its own.
              cd "$(mktemp -d)"
              find /project -mindepth 1 -maxdepth 1 ! -name sim-failures ! -name lost+found -exec cp -R -t . {} +
              # With `exec`, an evicted pod keeps its finds.
              exec samestep test -f compose.yaml -f images.yaml --time "$TIME" --shard "$number/$SHARDS" \
                --output /project/sim-failures --report "/project/sim-failures/shard-$number.json"
          resources:
            limits: {cpu: "4", memory: 8Gi}
          volumeMounts: [{name: project, mountPath: /project}]
      volumes: [{name: project, persistentVolumeClaim: {claimName: search}}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: merge, labels: {step: merge}}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      securityContext: {runAsUser: 1000, fsGroup: 1000, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: merge
          image: registry.example/samestep:latest
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          command: [sh, -c, "samestep merge sim-failures/shard-*.json --strict --report sim-failures/index.html"]
          volumeMounts: [{name: project, mountPath: /project}]
      volumes: [{name: project, persistentVolumeClaim: {claimName: search}}]
