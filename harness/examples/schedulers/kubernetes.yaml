# A hunt as a Kubernetes indexed Job, for Kubernetes 1.29 or later.
#
# Build an image from .ci/Containerfile that also has your system and its target file, and name it below. After
# `kubectl apply -f kubernetes.yaml` and the end of the Job, run `squall merge --results /results` where the volume is
# mounted.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: squall-results
spec:
  accessModes: [ReadWriteMany]
  resources:
    requests:
      storage: 10Gi
---
apiVersion: batch/v1
kind: Job
metadata:
  name: squall-hunt
spec:
  completionMode: Indexed
  # The same number as in `--shard auto/4`.
  completions: 4
  parallelism: 4
  # A pod that is evicted or killed starts again, and resumes its shard.
  backoffLimitPerIndex: 2
  podFailurePolicy:
    rules:
      # The first rule that matches applies. An evicted pod exits with 1 if it has a finding, and must still resume.
      - action: Ignore
        onPodConditions:
          - type: DisruptionTarget
            status: "True"
      # These codes are results: another attempt would not change them. A shard that is inconclusive by itself fails its
      # index too, so take the verdict from `squall merge`, not from the status of the Job.
      - action: FailIndex
        onExitCodes:
          operator: In
          values: [1, 2, 3, 4, 254]
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      containers:
        - name: squall
          image: my-db-with-squall:1.0
          command: [squall]
          args: [hunt, --shard, auto/4, --resume, --keep-going]
          env:
            - name: SQUALL_TARGET
              value: my-db.toml
            - name: SQUALL_FOR
              value: 1h
            - name: SQUALL_RESULTS
              value: /results
            # Keeps `squall merge` from mixing the shards of different Jobs.
            - name: SQUALL_JOB_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['batch.kubernetes.io/controller-uid']
          # The nodes of a run are namespaces, and power failures need /dev/fuse. MACHINES.md lists narrower rights.
          securityContext:
            privileged: true
          resources:
            requests: {cpu: "2", memory: 4Gi}
            limits: {cpu: "2", memory: 4Gi}
          volumeMounts:
            - name: results
              mountPath: /results
      volumes:
        - name: results
          persistentVolumeClaim:
            claimName: squall-results
