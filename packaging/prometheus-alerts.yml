# Alerts for a dqlitefs cluster. Mount the nodes with --http HOST:PORT, and configure Prometheus like this:
#
#   rule_files: [/usr/share/dqlitefs/prometheus-alerts.yml]
#   scrape_configs:
#     - job_name: dqlitefs
#       static_configs: [{targets: ["10.0.0.1:7080", "10.0.0.2:7080", "10.0.0.3:7080"]}]
#
# "critical": applications cannot write, or data is lost. "warning": the next failure could cause that, or you must act
# within days. docs/troubleshooting.md has more on each.

groups:
  - name: dqlitefs
    rules:
      - alert: DqlitefsNobodyLeads
        expr: max by (job) (dqlitefs_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader, so no application can write"
          description: A majority of the voters must run and reach each other. Run 'dqlitefs status' on each node.

      # A node that is down has no metrics. The second half also covers targets that service discovery has dropped, and jobs
      # of any name, for a day.
      - alert: DqlitefsAllNodesDown
        expr: >-
          max by (job) (up{job=~".*dqlitefs.*"}) == 0
          or (max by (job) (last_over_time(dqlitefs_leader[1d])) unless max by (job) (dqlitefs_leader))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} answers, so probably no application can read or write"
          description: Start the nodes, and read the end of their daemon logs. If they run, check the network to Prometheus.

      - alert: DqlitefsNodeDown
        expr: up{job=~".*dqlitefs.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: >-
            Read the end of its daemon log, and start it again, under systemd with 'systemctl start dqlitefs@NAME'. If the
            machine is gone for good, run 'dqlitefs member remove' on another.

      - alert: DqlitefsMemberGone
        expr: min by (job, node, address) (dqlitefs_member_connected) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.node }} at {{ $labels.address }} is not connected to another member
          description: Check that it runs and is reachable. 'dqlitefs status --check=cluster' reports whether the next failure would stop writes.

      # The maximum, because a node that was away may list the members of an earlier time.
      - alert: DqlitefsTooFewVoters
        expr: max by (job) (count by (job, instance) (dqlitefs_member_connected{role="voter"})) < 3
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has only {{ $value }} of the three voters that it needs to survive a failure"
          description: >-
            Add a machine with 'dqlitefs setup --join', or in a cluster made by hand, mount another node with --join.
            'dqlitefs member list' shows the roles.

      - alert: DqlitefsNotReady
        expr: dqlitefs_ready == 0 or dqlitefs_leader_known == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Applications cannot use {{ $labels.instance }}
          description: The node is starting, catching up, failing or without a leader. 'dqlitefs status' prints the cause and the progress.

      - alert: DqlitefsRemoved
        expr: dqlitefs_removed == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} was removed from its cluster"
          description: >-
            If setup made the node, run 'dqlitefs setup MOUNTPOINT --undo' there; 'dqlitefs setup --join' then adds it again.
            Otherwise unmount it, or mount it again with --join.

      - alert: DqlitefsMemberLags
        expr: max by (job, node, address) (dqlitefs_member_missing_entries) > 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.node }} at {{ $labels.address }} lacks {{ $value }} entries of the log
          description: Check its load, its disk and its network.

      - alert: DqlitefsDiskLow
        expr: dqlitefs_disk_free_bytes < dqlitefs_disk_size_bytes / 10 and dqlitefs_disk_free_bytes < 2 * 2^30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.instance }} has only {{ $value | humanize1024 }}B left
          description: Free some space, or enlarge the disk. The other nodes hold the same data, so check their disks too.

      - alert: DqlitefsDiskFull
        expr: dqlitefs_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.instance }} is full, and it stores no commit
          description: Free some space. The node then continues by itself.

      - alert: DqlitefsDatabaseDamaged
        expr: dqlitefs_database_damaged == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} is damaged on {{ $labels.instance }}, and no other node has a copy"
          description: Check the disk and restart the node. If the damage stays, copy the data directory before you restore a backup.

      # The second half covers damage that a node finds at its start, before its first sample.
      - alert: DqlitefsDamageFound
        expr: increase(dqlitefs_damages_total[1h]) > 0 or (dqlitefs_damages_total > 0 unless dqlitefs_damages_total offset 1h)
        labels: {severity: warning}
        annotations:
          summary: Damaged pages were found on {{ $labels.instance }}
          description: The node repairs them from another node. Replace a disk that damages files. See 'dqlitefs events --recent'.

      # A node whose load balancer has taken the requests away sees no failed call for a while.
      - alert: DqlitefsRevokedHandlesInUse
        expr: max_over_time(dqlitefs_revoked_in_use[2m]) == 1 and (dqlitefs_revoked_processes + dqlitefs_revoked_unnamed_files > 0)
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: An application on {{ $labels.instance }} keeps using revoked file handles or a previous mount, and gets errors
          description: Restart it. 'dqlitefs status' on that node names the process. Mount with --revoked=terminate to automate that.

      - alert: DqlitefsRevokedHandlesHeld
        expr: dqlitefs_revoked_process_info == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Process {{ $labels.pid }} ({{ $labels.name }}) on {{ $labels.instance }} holds revoked file handles or a previous mount
          description: Its next call on them fails. Restart it. In a shell, change to the working directory again.

      - alert: DqlitefsHeldUp
        expr: dqlitefs_database_behind > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A reader delays the replication of {{ $labels.database }} on {{ $labels.instance }}
          description: "'dqlitefs status' on that node names the process. End its transaction."

      - alert: DqlitefsWriterWaits
        expr: dqlitefs_lead_waits_seconds > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: An application on {{ $labels.instance }} cannot write
          description: The leader does not hand over. The 'follow' line of 'dqlitefs status' gives the reason.

      - alert: DqlitefsCommitsSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(dqlitefs_commit_seconds_bucket[5m]))) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: One commit in a hundred on {{ $labels.instance }} takes {{ $value | humanizeDuration }} or more
          description: A majority must write each commit to disk. Compare the disks of the nodes in the dashboard, and look at the network.

      # Only the leader's word on maintenance counts here and below. A node that is cut off may remember one that has ended.
      - alert: DqlitefsApplicationDown
        expr: >-
          max by (job) (dqlitefs_application_up) == 0
          unless max by (job) (dqlitefs_maintenance{reason="operator"} and on (job, instance) dqlitefs_leader == 1) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The application of {{ $labels.job }} runs on no node
          description: >-
            'dqlitefs status' shows its state on each node. Start 'dqlitefs run' there, or read its output. If the application
            is gone for good, run 'dqlitefs app forget MOUNTPOINT'.

      - alert: DqlitefsMaintenanceLasts
        expr: >-
          time() - max by (job) (dqlitefs_maintenance_since_seconds > 0 and on (job, instance) dqlitefs_leader == 1) > 2 * 3600
        labels: {severity: warning}
        annotations:
          summary: The application of {{ $labels.job }} has been stopped for maintenance for {{ $value | humanizeDuration }}
          description: "'dqlitefs app start MOUNTPOINT' resumes it."

      - alert: DqlitefsRestoreUnfinished
        expr: max by (job) (dqlitefs_maintenance{reason="restore"} and on (job, instance) dqlitefs_leader == 1) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A restore into {{ $labels.job }} has not finished, so the application stays stopped
          description: >-
            If it was interrupted, repeat 'dqlitefs restore --force'. 'dqlitefs app start MOUNTPOINT --force' abandons it.

      - alert: DqlitefsApplicationFails
        expr: increase(dqlitefs_application_failures_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The application has exited or become unhealthy on {{ $labels.instance }}
          description: The output of 'dqlitefs run' on that node gives the cause. A later failover may need the node.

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
          description: "'dqlitefs tls issue' creates a new one, which the node loads by itself. After the expiry, new connections fail."

      # For each node, because the same path may be another disk on each. 'dqlitefs setup' lets every server archive.
      - alert: DqlitefsArchiveBehind
        expr: dqlitefs_archive_lag_seconds - dqlitefs_archive_interval_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The archive {{ $labels.directory }} of {{ $labels.instance }} lacks the last {{ $value | humanizeDuration }} or more
          description: >-
            The archiver has stopped, or cannot write or upload. 'dqlitefs status' on that node gives the reason. If the
            archiver has moved to another node, run 'dqlitefs archive MOUNTPOINT DIR --forget' on the one that it has left.

      # Unlike the alert above, this one needs no sample from the archiver's own node.
      - alert: DqlitefsArchiverDown
        expr: max by (job, directory) (dqlitefs_archiver_up and on (job, instance) dqlitefs_leader == 1) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The archiver of {{ $labels.directory }} runs on no node of {{ $labels.job }}
          description: Start it on any node. If it is gone for good, run 'dqlitefs archive MOUNTPOINT DIR --forget' on any node.

      - alert: DqlitefsArchiveShared
        expr: dqlitefs_archive_other_lines * dqlitefs_archive_running > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Another cluster has archived to the same place as {{ $labels.job }}
          description: A restore refuses until a line is named. 'dqlitefs restore --spans' shows the lines. Give each cluster its own place.
