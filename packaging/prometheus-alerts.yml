# Alerts for a dqlitefs cluster. Mount the nodes with --http HOST:PORT, and configure Prometheus like this:
#
#   rule_files: [/usr/share/dqlitefs/prometheus-alerts.yml]
#   scrape_configs:
#     - job_name: dqlitefs
#       static_configs: [{targets: ["10.0.0.1:7080", "10.0.0.2:7080", "10.0.0.3:7080"]}]
#
# The nodes judge the cluster, and export what they find as dqlitefs_condition. The alerts select from those conditions, and
# wait until they have lasted. Other metrics add the name of a database, a process or an archive, and show trends.
# docs/reference/conditions.md has more.

groups:
  - name: dqlitefs
    rules:
      # Each condition once, however many nodes report it. "instance" is the node that it is about: its target, or else its
      # address. A node that is cut off from a working leader counts only for its own conditions.
      - record: dqlitefs:condition
        expr: >-
          (dqlitefs_condition and on (job, instance, node) dqlitefs_node_info)
          or on (job, condition, node) label_replace(
            max by (job, condition, severity, scope, node, address) (
              dqlitefs_condition unless on (job, instance) (dqlitefs_leader_known == 0 and on (job) dqlitefs_leader == 1)
            ), "instance", "$1", "address", "(.*)")

      # The same, without the conditions that only follow from another one.
      - record: dqlitefs:fault
        expr: >-
          dqlitefs:condition
          unless (dqlitefs:condition{condition=~"no-leader|application-down|address-missing"}
            and on (job) max by (job) (dqlitefs_leader) == 0)
          unless (dqlitefs:condition{condition=~"no-leader|catching-up|reads-stale"}
            and on (job, node) dqlitefs:condition{condition=~"member-gone|port-closed|handshake-refused"})
          unless (dqlitefs:condition{condition="voter-unhealthy"}
            and on (job, node) dqlitefs:condition{condition=~"no-leader|catching-up|disk-full|disk-hung|request-stuck"})
          unless (dqlitefs:condition{condition="request-stuck"}
            and on (job, node) dqlitefs:condition{condition="disk-hung"})
          unless (dqlitefs:condition{condition=~"majority-at-risk|too-few-servers"}
            and on (job) dqlitefs:condition{condition=~"member-gone|port-closed|handshake-refused|voter-unhealthy"})
          unless (dqlitefs:condition{condition="no-standby"}
            and on (job) dqlitefs:condition{condition=~"majority-at-risk|too-few-voters|too-few-servers|application-down"})
          unless (dqlitefs:condition{condition=~"run-missing|address-missing"}
            and on (job) dqlitefs:condition{condition="application-down"})
          unless (dqlitefs:condition{condition=~"address-holder-missing|addresses-differ"}
            and on (job) dqlitefs:condition{condition="options-differ"})
          unless (dqlitefs:condition{condition="archiver-stopped"}
            and on (job) dqlitefs:condition{condition="archive-unattended"})

      # Every condition without an alert of its own below, also those of later releases. It has the condition's severity.
      - alert: DqlitefsCondition
        expr: >-
          max by (job, condition, severity, node, address) (dqlitefs:fault{
            condition!~"application-down|application-failed|archive-behind|archive-shared|archive-unattended",
            condition!~"archiver-failing|archiver-stopped|catching-up|certificate-expires|database-damaged|disk-full",
            condition!~"disk-low|handshake-refused|maintenance|member-gone|no-leader|port-closed|reader-delays|removed",
            condition!~"restart-pending|restore-unfinished|revoked-held|revoked-in-use|too-few-voters|voter-unhealthy",
            condition!~"writer-waits"
          })
        for: 1m
        annotations:
          summary: "{{ $labels.job }} has the condition {{ $labels.condition }}{{ with $labels.address }} on {{ . }}{{ end }}"
          description: The status page and 'dqlitefs status' give the cause and the remedy.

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
        expr: max by (job, node, address) (dqlitefs:fault{condition=~"member-gone|port-closed|handshake-refused"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.node }} at {{ $labels.address }} is not connected to another member
          description: Check that it runs and is reachable. 'dqlitefs status --check=cluster' reports whether the next failure would stop writes.

      # The maximum, because a node that was away may list the members of an earlier time.
      - alert: DqlitefsTooFewVoters
        expr: >-
          max by (job) (dqlitefs:fault{condition="too-few-voters"})
          or max by (job) (count by (job, instance) (dqlitefs_member_connected{role="voter"})) < 3
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has fewer than the three voters that it needs to survive a failure"
          description: >-
            Add a machine with 'dqlitefs setup --join', or in a cluster made by hand, mount another node with a token from 'dqlitefs member token'.
            'dqlitefs member list' shows the roles.

      - alert: DqlitefsNotReady
        expr: >-
          dqlitefs_ready == 0 or dqlitefs_leader_known == 0
          or on (job, instance) max by (job, instance) (dqlitefs:fault{condition=~"no-leader|catching-up"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Applications cannot use {{ $labels.instance }}
          description: The node is starting, catching up, failing or without a leader. 'dqlitefs status' prints the cause and the progress.

      - alert: DqlitefsRemoved
        expr: dqlitefs:fault{condition="removed"}
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} was removed from its cluster"
          description: >-
            If setup made the node, run 'dqlitefs setup MOUNTPOINT --undo' there; 'dqlitefs setup --join' then adds it again.
            Otherwise unmount it, or mount it again with --join.

      - alert: DqlitefsMemberLags
        expr: >-
          max by (job, node, address) (dqlitefs:fault{condition="voter-unhealthy"})
          or (
            max by (job, node, address) (dqlitefs_member_missing_entries and dqlitefs_member_connected == 1) > 100
            unless on (job, node) dqlitefs:condition{condition="voter-unhealthy"}
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.node }} at {{ $labels.address }} lags or does not answer
          description: Check its load, its disk and its network.

      - alert: DqlitefsDiskLow
        expr: dqlitefs:fault{condition="disk-low"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.instance }} is nearly full
          description: Free space or inodes, or enlarge the disk. The other nodes hold the same data, so check their disks too.

      - alert: DqlitefsDiskFull
        expr: dqlitefs:fault{condition="disk-full"}
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.instance }} is full, and it stores no commit
          description: Free space or inodes. The node then continues by itself.

      - alert: DqlitefsDatabaseDamaged
        expr: >-
          dqlitefs_database_damaged == 1
          or on (job, instance) dqlitefs:fault{condition="database-damaged"}
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.database `A database` }} is damaged on {{ $labels.instance }}, and no other node has a copy"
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
        expr: >-
          max_over_time(dqlitefs_revoked_in_use[2m]) == 1 and (dqlitefs_revoked_processes + dqlitefs_revoked_unnamed_files > 0)
          or on (job, instance) dqlitefs:fault{condition="revoked-in-use"}
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: An application on {{ $labels.instance }} keeps using revoked file handles or a previous mount, and gets errors
          description: Restart it. 'dqlitefs status' on that node names the process. Mount with --revoked=terminate to automate that.

      - alert: DqlitefsRevokedHandlesHeld
        expr: >-
          (dqlitefs_revoked_processes > 0 or on (job, instance) dqlitefs:fault{condition="revoked-held"})
          unless on (job, instance) dqlitefs:fault{condition="revoked-in-use"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A process on {{ $labels.instance }} holds revoked file handles or a previous mount
          description: Its next call on them fails. Restart it. 'dqlitefs status' on that node names the process. In a shell, change to the working directory again.

      - alert: DqlitefsHeldUp
        expr: >-
          dqlitefs_database_behind > 0
          or on (job, instance) dqlitefs:fault{condition="reader-delays"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A reader delays the replication of {{ or $labels.database `a database` }} on {{ $labels.instance }}
          description: "'dqlitefs status' on that node names the process. End its transaction."

      - alert: DqlitefsWriterWaits
        expr: >-
          dqlitefs_lead_waits_seconds > 10
          or on (job, instance) dqlitefs:fault{condition="writer-waits"}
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
          max by (job) (dqlitefs:fault{condition="application-down"})
          or (
            max by (job) (dqlitefs_application_up) == 0
            unless max by (job) (dqlitefs_maintenance{reason="operator"} and on (job, instance) dqlitefs_leader == 1) == 1
          )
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
        expr: >-
          max by (job) (dqlitefs:fault{condition="restore-unfinished"})
          or max by (job) (dqlitefs_maintenance{reason="restore"} and on (job, instance) dqlitefs_leader == 1) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A restore into {{ $labels.job }} has not finished, so the application stays stopped
          description: >-
            If it was interrupted, repeat 'dqlitefs restore --force'. 'dqlitefs app start MOUNTPOINT --force' abandons it.

      - alert: DqlitefsApplicationFails
        expr: >-
          increase(dqlitefs_application_failures_total[15m]) > 0
          or on (job, instance) max without (condition, severity, scope, node, address) (dqlitefs:fault{condition="application-failed"})
        labels: {severity: warning}
        annotations:
          summary: The application has exited or become unhealthy on {{ $labels.instance }}
          description: The output of 'dqlitefs run' on that node gives the cause. A later failover may need the node.

      - alert: DqlitefsRestartPending
        expr: dqlitefs:fault{condition="restart-pending"}
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs an older version than the one that is installed"
          description: Reload or restart the nodes one at a time, as 'dqlitefs status' says. Before each, wait for 'dqlitefs status --check=cluster' to pass.

      - alert: DqlitefsCertificateExpires
        expr: dqlitefs:fault{condition="certificate-expires"}
        labels: {severity: warning}
        annotations:
          summary: The certificate of {{ $labels.instance }}, or its authority, expires soon or is not valid
          description: "'dqlitefs tls issue' creates a new one, which the node loads by itself. After the expiry, new connections fail."

      # For each node, because the same path may be another disk on each. 'dqlitefs setup' lets every server archive.
      - alert: DqlitefsArchiveBehind
        expr: >-
          (dqlitefs_archive_lag_seconds - dqlitefs_archive_interval_seconds > 60
            and on (job, instance) dqlitefs:fault{condition=~"archive-behind|archiver-stopped|archiver-failing"})
          or dqlitefs_archive_lag_seconds - dqlitefs_archive_interval_seconds > 300
          or on (job, instance) max without (condition, severity, scope) (dqlitefs:fault{condition=~"archive-behind|archiver-stopped|archiver-failing"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The archive {{ $labels.directory }} of {{ $labels.instance }} is behind
          description: >-
            The archiver has stopped, or cannot write or upload. 'dqlitefs status' on that node gives the reason. If the
            archiver has moved to another node, run 'dqlitefs archive MOUNTPOINT DIR --forget' on the one that it has left.

      # Unlike the alert above, this one needs no sample from the archiver's own node.
      - alert: DqlitefsArchiverDown
        expr: >-
          max by (job, directory) (dqlitefs_archiver_up and on (job, instance) dqlitefs_leader == 1) == 0
          or on (job) dqlitefs:fault{condition="archive-unattended"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The archiver of {{ $labels.directory }} runs on no node of {{ $labels.job }}
          description: Start it on any node. If it is gone for good, run 'dqlitefs archive MOUNTPOINT DIR --forget' on any node.

      - alert: DqlitefsArchiveShared
        expr: >-
          dqlitefs_archive_other_lines * dqlitefs_archive_running > 0
          or on (job, instance) dqlitefs:fault{condition="archive-shared"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Another cluster has archived to the same place as {{ $labels.job }}
          description: A restore refuses until a line is named. 'dqlitefs restore --spans' shows the lines. Give each cluster its own place.
