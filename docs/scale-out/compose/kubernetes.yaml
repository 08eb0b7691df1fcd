# A search as an indexed Job, with one shard per pod, and a Job that merges. Neither needs a privilege.
# This file has not run on Kubernetes. Only the scripts of its containers were tried, in a shell.
#
# Build the image with cli/Dockerfile. All pods must be able to write to the volume (ReadWriteMany). Each night, run
# `save-images`, and replace two directories of the volume: `samestep-inputs`, and `project` with a copy of the project without
# its sim-failures/. The results appear in `project`, so a copy of the volume has all that a replay needs.
#
# A finished Job remains, and `apply` would not start it again. So begin by deleting both:
#
#   kubectl delete -f kubernetes.yaml --ignore-not-found --cascade=foreground
#   kubectl apply -f kubernetes.yaml -l step=search
#   kubectl wait job/search --for=jsonpath='{.status.conditions[0].status}'=True --timeout=2h
#   kubectl apply -f kubernetes.yaml -l step=merge
#   kubectl wait job/merge --for=jsonpath='{.status.conditions[0].status}'=True --timeout=10m
#   kubectl logs job/merge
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
              ln -s /night/samestep-inputs .
              mkdir project
              cd project
              find /night/project -mindepth 1 -maxdepth 1 ! -name sim-failures -exec cp -R -t . {} +
              COMPOSE_FILE=$(cat ../samestep-inputs/compose-files)
              export COMPOSE_FILE
              # With `exec`, an evicted pod keeps its finds.
              exec samestep test --time "$TIME" --shard "$number/$SHARDS" \
                --output /night/project/sim-failures --report "/night/project/sim-failures/shard-$number.json"
          resources:
            limits: {cpu: "4", memory: 8Gi}
          volumeMounts: [{name: night, mountPath: /night}]
      volumes: [{name: night, persistentVolumeClaim: {claimName: search}}]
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
          workingDir: /night/project
          command:
            - sh
            - -uc
            - |
              # Each report counts once, so an old one cannot stand in for a shard that never started.
              trap 'for report in sim-failures/shard-*.json; do mv "$report" "$report.merged"; done' EXIT
              samestep merge sim-failures/shard-*.json --strict --report sim-failures/index.html
          volumeMounts: [{name: night, mountPath: /night}]
      volumes: [{name: night, persistentVolumeClaim: {claimName: search}}]
