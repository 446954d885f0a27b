# A nightly job that runs once, even if Kubernetes starts it twice, or several clusters with one Redis each start it.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: nightly-report
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 600
  jobTemplate:
    spec:
      # A retry within the hour would be skipped, and so would report a failed job as a success.
      backoffLimit: 0
      template:
        spec:
          restartPolicy: Never
          # The time that the command needs to stop, plus --grace (10 s) for its children, plus 2 s for the release.
          terminationGracePeriodSeconds: 30
          containers:
            - name: report
              image: service # the image of the Dockerfile, in your registry
              # A run waits up to 2 minutes, to outlast a short outage. The period has to exceed that plus the time between two starts.
              command: ["portalock", "run", "--once-per", "1h", "nightly-report", "--"]
              args: ["echo", "writing the report"]
              env:
                - name: PORTALOCK_URL
                  valueFrom:
                    secretKeyRef:
                      name: redis
                      key: url
