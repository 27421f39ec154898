# Alerts for Prometheus. docs/operating/troubleshooting.md says what to do about most of them.
#
# docs/operating/monitoring.md has the settings. Each datacenter needs its own label "job", and each
# target the label "muster", with the value "server" or "client".
groups:
  - name: muster
    rules:
      # Dead servers have no series except "up". Targets without the label "muster" are remembered for a day.
      - alert: MusterNoLeader
        expr: >-
          count by (job) (up{muster="server"} or up and on (job, instance) last_over_time(consul_server_isLeader[1d]))
          unless sum by (job) (consul_server_isLeader) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The servers of {{ $labels.job }} have no leader that Prometheus can reach. Writes may fail.
          description: A majority of the servers must run and reach each other. Their logs name the missing servers.

      - alert: MusterAgentDown
        expr: up{muster=~"server|client"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Prometheus gets no metrics from {{ $labels.instance }}.
          description: Start the agent. If it runs, the list of targets in Prometheus has the error.

      - alert: MusterDoctorFailure
        expr: max by (job, code) (muster_doctor_findings{level="failure"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.job }} has the failure {{ $labels.code }}.'
          description: '"muster doctor" has the details and the remedy.'

      # Only the leader has these counts. A service without instances has them for an hour.
      - alert: MusterTooFewHealthyInstances
        expr: >-
          sum by (job, ns, service_name) (max without (instance, muster) (muster_service_instances{status=~"passing|warning"}))
          < clamp_min(sum by (job, ns, service_name) (max without (instance, muster) (muster_service_instances)) / 2, 0.5)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The service {{ $labels.service_name }} in {{ $labels.job }} has too few healthy instances: {{ $value }}.'
          description: '"muster catalog history -namespace={{ $labels.ns }} {{ $labels.service_name }}" says what has happened.'

      - alert: MusterTaskFailing
        expr: muster_problems > 0
        for: 5m
        labels:
          severity: '{{ if eq $labels.level "failure" }}critical{{ else }}warning{{ end }}'
        annotations:
          summary: The task {{ $labels.task }} fails on {{ $labels.instance }}.
          description: '"muster doctor" at that agent has the error and the remedy.'

      # Only the leader has these counts, so the alert must not depend on the instance.
      - alert: MusterAgentsHaveProblems
        expr: max by (job, task, level) (max_over_time(muster_agent_problems[2m])) > 0
        for: 5m
        labels:
          severity: '{{ if eq $labels.level "failure" }}critical{{ else }}warning{{ end }}'
        annotations:
          summary: The task {{ $labels.task }} fails on {{ $value }} agents of {{ $labels.job }}.
          description: '"muster doctor" names the nodes and the remedy.'

      - alert: MusterServerUnhealthy
        expr: max by (job) (consul_autopilot_healthy) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A server of {{ $labels.job }} is not healthy.
          description: '"muster operator autopilot state" shows which one.'

      - alert: MusterNoServerCanFail
        expr: max by (job) (consul_autopilot_failure_tolerance) == 0 and max by (job) (consul_members_servers) > 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: If another server of {{ $labels.job }} fails, all writes stop.

      - alert: MusterLeaderChangesOften
        expr: sum by (job) (increase(consul_raft_state_leader[15m])) > 3
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} had {{ $value | printf "%.0f" }} leaders in 15 minutes.'
          description: Check the network between the servers, and the speed of their disks.

      - alert: MusterDiskSlow
        expr: muster_raft_log_commit_seconds{quantile="0.99"} > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.instance }} needs {{ $value | humanizeDuration }} for a commit.
          description: Each write waits until a majority of the servers has saved it.

      - alert: MusterDiskFull
        expr: muster_raft_disk_free_bytes < 1e9
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has only {{ $value | humanize1024 }}B of free disk space.'
          description: Writes are refused when less than limits.disk_reserve is free.

      - alert: MusterMembersFailed
        expr: max by (job) (consul_memberlist_node_instances{node_state="failed", network!="wan"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value | printf "%.0f" }} members of {{ $labels.job }} have failed.'
          description: '"muster members -status=failed" lists them. "muster force-leave" removes a machine that will not return.'

      - alert: MusterAgentWithoutServers
        expr: increase(muster_last_known_answers[5m]) > 0 or muster_peers_mode == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} reaches no leader, and answers from its peers and the last known data.'

      - alert: MusterRequestsRefused
        expr: sum by (job, instance, class) (increase(muster_rpc_refused[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} is overloaded and refuses requests ({{ $labels.class }}).'

      - alert: MusterRequestsSlow
        expr: sum by (job, instance) (increase(muster_http_slow[5m])) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} had {{ $value | printf "%.0f" }} HTTP requests of more than a second in 5 minutes.'

      - alert: MusterFilesExhausted
        expr: process_open_fds / process_max_fds > 0.6 and on (job, instance) consul_version
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its open files.'
          description: New HTTP connections are refused at five eighths. Raise LimitNOFILE of the service.

      - alert: MusterCertificateExpiresSoon
        expr: muster_tls_certificates_expiring > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A certificate of {{ $labels.instance }}, or its authority, must be replaced soon.
          description: The log of this agent names the file and the date. Replace the file, and run "systemctl reload muster".

      - alert: MusterCertificateExpired
        expr: consul_agent_tls_cert_expiry <= 0 or muster_tls_authority_expiry_seconds <= 0
        labels: {severity: critical}
        annotations:
          summary: A certificate of {{ $labels.instance }}, or its authority, has expired. New connections may fail.
          description: The log of this agent names the file. Replace it, and run "systemctl reload muster".

      - alert: MusterSnapshotsFailing
        expr: muster_snapshot_schedule_failing > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} cannot save scheduled snapshots.'
          description: '"muster doctor" has the reason.'

      # Each server reports the newest snapshot in its own folder. "> 0" and ">= 0" leave out NaN.
      - alert: MusterSnapshotOld
        expr: min by (job) (muster_snapshot_age_seconds >= 0) > 2 * max by (job) (muster_snapshot_interval_seconds > 0)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The last scheduled snapshot of {{ $labels.job }} is {{ $value | humanizeDuration }} old.
          description: '"muster doctor" has the reason.'

      - alert: MusterMasterKeyMissing
        expr: muster_appconfig_unavailable_keys > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} lacks a master key, and cannot read some secret files.'
          description: '"muster doctor" names the key. Add it to the file of master keys, and run "systemctl reload muster".'

      - alert: MusterSyncFailing
        expr: muster_sync_failing > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A sync at {{ $labels.instance }} has not fully succeeded for 5 minutes.
          description: '"muster sync status" has the reason, and the age of its last success.'

      - alert: MusterDefect
        expr: increase(consul_http_panics[1h]) > 0 or increase(muster_rpc_connection_panics[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: A request failed on {{ $labels.instance }} because of a defect in Muster.
          description: Please report the defect, with the log of this agent.
