# Prometheus alert rules for fnd. Scrape /metrics of every node with the job name "fnd".
# Except at the admin address, the job needs a token from `fnd tokens create prometheus --role read`:
#   authorization: { credentials_file: /etc/prometheus/fnd.token }
# fnd_warnings counts the warnings of `fnd status`, which shows their details and remedies.
groups:
  - name: fnd
    rules:
      - alert: FndUnreachable
        expr: up{job="fnd"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not respond to scrapes"
      - alert: FndFunctionsCannotStart
        expr: fnd_warnings{code=~"functions-cannot-start|docker-unreachable"} > 0
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "Functions cannot start on {{ $labels.instance }}"
      # Every node reports the state in the whole cluster, so this gives one alert.
      - alert: FndServiceDown
        expr: max without (instance) (fnd_service_down) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.type }} of {{ $labels.app }}/{{ $labels.fn }} does not run as it should"
      - alert: FndNoQuorum
        expr: fnd_warnings{code=~"no-quorum|no-leader"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no leader, so it accepts no changes"
      - alert: FndNodeDown
        expr: fnd_warnings{code=~"voter-down|node-down"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot reach another node"
      - alert: FndFilesUnderReplicated
        expr: fnd_files_under_replicated > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} bundles or bodies have too few copies"
      - alert: FndDiskFull
        expr: fnd_warnings{code="disk-full"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The data disk of {{ $labels.instance }} is full"
      - alert: FndDiskLow
        expr: fnd_warnings{code="disk-low"} > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The data disk of {{ $labels.instance }} is nearly full"
      - alert: FndCertificateExpired
        expr: fnd_warnings{code="certificate-expired"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} serves an expired certificate"
      - alert: FndCertificateExpiring
        expr: fnd_warnings{code="certificate-expiring"} > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires soon"
      - alert: FndCertificateNotIssued
        expr: fnd_warnings{code=~"certificate-not-issued|certificate-unusable"} > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot obtain or load a certificate"
      - alert: FndMixedVersions
        expr: fnd_warnings{code="mixed-versions"} > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} sees nodes with different versions of fnd"
      - alert: FndClockSkew
        expr: fnd_warnings{code="clock-skew"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} sees clocks that differ by more than 2 s"
      - alert: FndIsolationMissing
        expr: fnd_warnings{code="isolation-missing"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} runs functions without the required isolation"
      - alert: FndOffsiteOverdue
        expr: time() > max without (instance) (fnd_offsite_deadline_timestamp_seconds)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The off-site backup is overdue"
      # Every other warning, including those that later versions add.
      - alert: FndWarning
        expr: |
          fnd_warnings{
            code!~"functions-cannot-start|docker-unreachable|no-quorum|no-leader|voter-down|node-down",
            code!~"files-under-replicated|disk-.*|certificate-.*",
            code!~"service-down|process-crashing|process-unplaced",
            code!~"mixed-versions|clock-skew|isolation-missing|offsite-overdue"
          } > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "fnd status on {{ $labels.instance }} warns of {{ $labels.code }}"
