# Prometheus alert rules for skep monitor. See docs/reference/formats.md.
groups:
  - name: skep
    rules:
      - alert: SwarmProblem
        # The rule, cause and severity of a failing service change over time, so
        # they are dropped to keep one alert open.
        expr: max by (cluster, stack, object) (skep_problem)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.object }} in {{ $labels.cluster }} has a problem"
          description: Run skep check to see the cause.
      - alert: SwarmCriticalProblem
        expr: max by (cluster, stack, object) (skep_problem{severity="critical"})
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.object }} in {{ $labels.cluster }} has a critical problem"
          description: Run skep check to see the cause.
      - alert: SwarmTasksRestarting
        expr: increase(skep_task_restarts_total[10m]) > 3
        labels:
          severity: warning
        annotations:
          summary: "Tasks of {{ $labels.display_name }} in {{ $labels.cluster }} keep failing"
      - alert: SwarmUnreadable
        expr: swarm_exporter_health == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "skep has no current data for {{ $labels.cluster }}"
      - alert: SkepMonitorDown
        expr: absent(skep_series_dropped)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Prometheus can't scrape skep monitor
      - alert: SkepNotificationsStuck
        expr: skep_notifications_queued > 0 and increase(skep_notification_errors_total[15m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "skep can't deliver notifications to {{ $labels.target }}"
      - alert: SkepNotificationsDropped
        expr: increase(skep_notifications_dropped_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "skep has dropped notifications for {{ $labels.target }}"
