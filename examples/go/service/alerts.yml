# Alert rules for Prometheus. Add this file to its rule_files.
groups:
  - name: service
    rules:
      - alert: NoLeader
        # Without "or vector(0)", the alert would stay silent when all instances are down.
        expr: (sum(service_leader) or vector(0)) == 0
        # Longer than it takes to replace a leader whose host has died.
        for: 1m
        annotations:
          summary: No instance is the leader, so the background work is not running.
      - alert: LockServerUnavailable
        expr: portalock_stalled > 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} cannot use Redis."
      - alert: LockLost
        expr: increase(portalock_losses_total[10m]) > 0
        annotations:
          summary: "{{ $labels.instance }} has lost a lock while it was working."
