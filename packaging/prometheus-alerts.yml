# Alerts for a cluster of dqlitefs, whose nodes Prometheus asks like this (mount them with --http HOST:PORT):
#
#   rule_files: [/usr/share/dqlitefs/prometheus-alerts.yml]
#   scrape_configs:
#     - job_name: dqlitefs
#       static_configs: [{targets: ["10.0.0.1:7070", "10.0.0.2:7070", "10.0.0.3:7070"]}]
#
# "critical": programs cannot write, or data is lost. "warning": the next failure would do that, or somebody has to act in
# the next days. docs/troubleshooting.md has more on each.

groups:
  - name: dqlitefs
    rules:
      - alert: DqlitefsNobodyLeads
        expr: max by (job) (dqlitefs_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: No node of {{ $labels.job }} leads, and nobody can write
          description: A majority of the voters has to run, and to reach each other. See 'dqlitefs status' on each node.

      - alert: DqlitefsNodeDown
        expr: up{job=~".*dqlitefs.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: Start it again, or take it out of the cluster with 'dqlitefs member remove'. See the end of its log.

      - alert: DqlitefsMemberGone
        expr: min by (job, node, address) (dqlitefs_member_connected) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.node }} at {{ $labels.address }} is not connected to another one
          description: See that it runs, and that both reach each other. A cluster of three stands the loss of one.

      - alert: DqlitefsNotReady
        expr: dqlitefs_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Databases cannot be opened on {{ $labels.instance }}
          description: It catches up, or gets the databases from the leader. 'dqlitefs status' says how far it is.

      - alert: DqlitefsRemoved
        expr: dqlitefs_removed == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is no member of its cluster any more"
          description: Unmount it, or mount it again with --join.

      - alert: DqlitefsMemberLags
        expr: max by (job, node, address) (dqlitefs_member_missing_entries) > 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.node }} at {{ $labels.address }} lacks {{ $value }} entries of the log
          description: See its load, its disk and its network. When it has caught up the cluster stands a failure again.

      - alert: DqlitefsDiskFull
        expr: dqlitefs_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.instance }} is full, and it stores no commit
          description: Make room. It goes on by itself.

      - alert: DqlitefsDatabaseDamaged
        expr: dqlitefs_database_damaged == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} is damaged on {{ $labels.instance }}, and no other node has a copy"
          description: Restore it from a backup, over the damaged one.

      - alert: DqlitefsDamageFound
        expr: increase(dqlitefs_damages_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: Damaged pages were found on {{ $labels.instance }}
          description: They are repaired from another node, but a disk that damages files is to be replaced. See 'dqlitefs events --recent'.

      - alert: DqlitefsHeldUp
        expr: dqlitefs_database_behind > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A reader keeps what others have written out of {{ $labels.database }} on {{ $labels.instance }}
          description: "'dqlitefs status' there names the program: end its transaction."

      - alert: DqlitefsWriterWaits
        expr: dqlitefs_lead_waits_seconds > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A program on {{ $labels.instance }} cannot write
          description: The lead is elsewhere, and does not come. 'follow' in 'dqlitefs status' says why.

      - alert: DqlitefsCommitsSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(dqlitefs_commit_seconds_bucket[5m]))) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: One commit in a hundred on {{ $labels.instance }} takes {{ $value | humanizeDuration }} or more
          description: A majority has to write each to its disk. Compare the disks of the nodes in the dashboard, and look at the network.

      - alert: DqlitefsRestartPending
        expr: dqlitefs_installed_is_newer == 1
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs an older version than the one that is installed"
          description: Restart the nodes one at a time. Wait for 'dqlitefs status --check=cluster' to pass before each restart.

      - alert: DqlitefsCertificateExpires
        expr: (dqlitefs_certificate_expires_seconds - time()) and (dqlitefs_certificate_warn_from_seconds < time())
        labels: {severity: warning}
        annotations:
          summary: The certificate of {{ $labels.instance }}, or its authority, expires in {{ $value | humanizeDuration }}
          description: "'dqlitefs tls issue' makes a new one, which the node reads by itself. Without it no connection can be made anew."
