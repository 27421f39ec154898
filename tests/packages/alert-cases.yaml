# The alerts at their real durations, for "promtool test rules". A sample stands for a minute. Each fault begins
# at minute 1. Its alert must be silent just before its time, fire then, and end with the repair.
rule_files: [../../packaging/prometheus/alerts.yaml]
evaluation_interval: 30s
tests:
  - name: the last server dies
    interval: 1m
    input_series:
      - {series: 'up{job="j",instance="a",muster="server"}', values: 1 1 1 0x12 1}
      - {series: 'consul_server_isLeader{job="j",instance="a",muster="server"}', values: 1 0 0 stale _x12 1}
    promql_expr_test:
      - expr: &the-last-server-dies count(ALERTS{alertname="MusterNoLeader", alertstate="firing", severity="critical"})
        eval_time: 1m
      - {expr: *the-last-server-dies, eval_time: 1m30s, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *the-last-server-dies, eval_time: 3m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *the-last-server-dies, eval_time: 15m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *the-last-server-dies, eval_time: 16m}

  - name: servers never answer
    interval: 1m
    input_series:
      - {series: 'up{job="j",instance="a",muster="server"}', values: _ 0x14 1}
      - {series: 'consul_server_isLeader{job="j",instance="a",muster="server"}', values: _x16 1}
    promql_expr_test:
      - expr: &servers-never-answer count(ALERTS{alertname="MusterNoLeader", alertstate="firing", severity="critical"})
        eval_time: 1m
      - {expr: *servers-never-answer, eval_time: 1m30s, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *servers-never-answer, eval_time: 15m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *servers-never-answer, eval_time: 16m}

  - name: unlabelled servers die
    interval: 1m
    input_series:
      - {series: 'up{job="j",instance="a"}', values: 1 0x14 1}
      - {series: 'consul_server_isLeader{job="j",instance="a"}', values: 1 stale _x14 1}
    promql_expr_test:
      - expr: &unlabelled-servers-die count(ALERTS{alertname="MusterNoLeader", alertstate="firing", severity="critical"})
        eval_time: 1m
      - {expr: *unlabelled-servers-die, eval_time: 1m30s, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *unlabelled-servers-die, eval_time: 15m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *unlabelled-servers-die, eval_time: 16m}

  - name: agent down
    interval: 1m
    input_series:
      - {series: 'up{job="j",instance="a",muster="client"}', values: 1 0x14 1}
    promql_expr_test:
      - expr: &agent-down count(ALERTS{alertname="MusterAgentDown", alertstate="firing", severity="warning"})
        eval_time: 2m30s
      - {expr: *agent-down, eval_time: 3m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *agent-down, eval_time: 16m}

  - name: service down
    interval: 1m
    input_series:
      - {series: 'muster_doctor_findings{job="j",instance="a",code="services-down",level="failure"}', values: 0 1x14 0}
    promql_expr_test:
      - expr: &service-down count(ALERTS{alertname="MusterDoctorFailure", alertstate="firing", severity="critical"})
        eval_time: 5m30s
      - {expr: *service-down, eval_time: 6m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *service-down, eval_time: 16m}

  - name: reload
    interval: 1m
    input_series:
      - {series: 'muster_problems{job="j",instance="a",task="reload",level="failure"}', values: 0 1x14 0}
    promql_expr_test:
      - expr: &reload count(ALERTS{alertname="MusterTaskFailing", alertstate="firing", severity="critical"})
        eval_time: 5m30s
      - {expr: *reload, eval_time: 6m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *reload, eval_time: 16m}

  - name: agents, through an election
    interval: 1m
    input_series:
      - {series: 'muster_agent_problems{job="j",instance="a",task="data-dir",level="failure"}', values: 0 9x2 0x20}
      - {series: 'muster_agent_problems{job="j",instance="b",task="data-dir",level="failure"}', values: 0x4 9x9 0x9}
    promql_expr_test:
      - expr: &agents count(ALERTS{alertname="MusterAgentsHaveProblems", alertstate="firing", severity="critical"})
        eval_time: 5m30s
      - {expr: *agents, eval_time: 6m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *agents, eval_time: 18m}

  - name: watch
    interval: 1m
    input_series:
      - {series: 'muster_problems{job="j",instance="a",task="watch",level="warning"}', values: 0 1x14 0}
    promql_expr_test:
      - expr: &watch count(ALERTS{alertname="MusterTaskFailing", alertstate="firing", severity="warning"})
        eval_time: 5m30s
      - {expr: *watch, eval_time: 6m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *watch, eval_time: 16m}

  - name: unhealthy
    interval: 1m
    input_series:
      - {series: 'consul_autopilot_healthy{job="j",instance="a"}', values: 1 0x14 1}
    promql_expr_test:
      - expr: &unhealthy count(ALERTS{alertname="MusterServerUnhealthy", alertstate="firing", severity="warning"})
        eval_time: 2m30s
      - {expr: *unhealthy, eval_time: 3m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *unhealthy, eval_time: 16m}

  - name: no tolerance
    interval: 1m
    input_series:
      - {series: 'consul_autopilot_failure_tolerance{job="j",instance="a"}', values: 1 0x14 1}
      - {series: 'consul_members_servers{job="j",instance="a"}', values: 3 2x14 3}
    promql_expr_test:
      - expr: &no-tolerance count(ALERTS{alertname="MusterNoServerCanFail", alertstate="firing", severity="critical"})
        eval_time: 10m30s
      - {expr: *no-tolerance, eval_time: 11m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *no-tolerance, eval_time: 16m}

  - name: slow disk
    interval: 1m
    input_series:
      - {series: 'muster_raft_log_commit_seconds{job="j",instance="a",quantile="0.99"}', values: 0 1x14 0}
    promql_expr_test:
      - expr: &slow-disk count(ALERTS{alertname="MusterDiskSlow", alertstate="firing", severity="warning"})
        eval_time: 5m30s
      - {expr: *slow-disk, eval_time: 6m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *slow-disk, eval_time: 16m}

  - name: full disk
    interval: 1m
    input_series:
      - {series: 'muster_raft_disk_free_bytes{job="j",instance="a"}', values: 2e9 0x14 2e9}
    promql_expr_test:
      - expr: &full-disk count(ALERTS{alertname="MusterDiskFull", alertstate="firing", severity="critical"})
        eval_time: 1m30s
      - {expr: *full-disk, eval_time: 2m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *full-disk, eval_time: 16m}

  - name: failed member
    interval: 1m
    input_series:
      - {series: 'consul_memberlist_node_instances{job="j",instance="a",node_state="failed"}', values: 0 1x14 0}
    promql_expr_test:
      - expr: &failed-member count(ALERTS{alertname="MusterMembersFailed", alertstate="firing", severity="warning"})
        eval_time: 10m30s
      - {expr: *failed-member, eval_time: 11m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *failed-member, eval_time: 16m}

  - name: outage
    interval: 1m
    input_series:
      - {series: 'muster_peers_mode{job="j",instance="a"}', values: 0 1x14 0}
    promql_expr_test:
      - expr: &outage count(ALERTS{alertname="MusterAgentWithoutServers", alertstate="firing", severity="warning"})
        eval_time: 5m30s
      - {expr: *outage, eval_time: 6m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *outage, eval_time: 16m}

  - name: open files
    interval: 1m
    input_series:
      - {series: 'process_open_fds{job="j",instance="a"}', values: 0 1x14 0}
      - {series: 'process_max_fds{job="j",instance="a"}', values: 1x16}
      - {series: 'consul_version{job="j",instance="a"}', values: 1x16}
    promql_expr_test:
      - expr: &open-files count(ALERTS{alertname="MusterFilesExhausted", alertstate="firing", severity="warning"})
        eval_time: 5m30s
      - {expr: *open-files, eval_time: 6m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *open-files, eval_time: 16m}

  - name: expiring
    interval: 1m
    input_series:
      - {series: 'muster_tls_certificates_expiring{job="j",instance="a"}', values: 0 1x14 0}
    promql_expr_test:
      - expr: &expiring count(ALERTS{alertname="MusterCertificateExpiresSoon", alertstate="firing", severity="warning"})
        eval_time: 10m30s
      - {expr: *expiring, eval_time: 11m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *expiring, eval_time: 16m}

  - name: expired
    interval: 1m
    input_series:
      - {series: 'consul_agent_tls_cert_expiry{job="j",instance="a"}', values: 1 0x14 1}
    promql_expr_test:
      - expr: &expired count(ALERTS{alertname="MusterCertificateExpired", alertstate="firing", severity="critical"})
        eval_time: 0m30s
      - {expr: *expired, eval_time: 1m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *expired, eval_time: 16m}

  - name: no snapshots
    interval: 1m
    input_series:
      - {series: 'muster_snapshot_schedule_failing{job="j",instance="a"}', values: 0 1x14 0}
    promql_expr_test:
      - expr: &no-snapshots count(ALERTS{alertname="MusterSnapshotsFailing", alertstate="firing", severity="critical"})
        eval_time: 5m30s
      - {expr: *no-snapshots, eval_time: 6m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *no-snapshots, eval_time: 16m}

  - name: old snapshot
    interval: 1m
    input_series:
      - {series: 'muster_snapshot_age_seconds{job="j",instance="a"}', values: 0 9x14 0}
      - {series: 'muster_snapshot_interval_seconds{job="j",instance="a"}', values: 1x16}
    promql_expr_test:
      - expr: &old-snapshot count(ALERTS{alertname="MusterSnapshotOld", alertstate="firing", severity="critical"})
        eval_time: 5m30s
      - {expr: *old-snapshot, eval_time: 6m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *old-snapshot, eval_time: 16m}

  - name: master key
    interval: 1m
    input_series:
      - {series: 'muster_appconfig_unavailable_keys{job="j",instance="a"}', values: 0 1x14 0}
    promql_expr_test:
      - expr: &master-key count(ALERTS{alertname="MusterMasterKeyMissing", alertstate="firing", severity="critical"})
        eval_time: 5m30s
      - {expr: *master-key, eval_time: 6m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *master-key, eval_time: 16m}

  - name: sync
    interval: 1m
    input_series:
      - {series: 'muster_sync_failing{job="j",instance="a"}', values: 0 1x14 0}
    promql_expr_test:
      - expr: &sync count(ALERTS{alertname="MusterSyncFailing", alertstate="firing", severity="warning"})
        eval_time: 5m30s
      - {expr: *sync, eval_time: 6m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *sync, eval_time: 16m}

  - name: overload
    interval: 1m
    input_series:
      - {series: 'muster_rpc_refused{job="j",instance="a"}', values: 0+20x9 180x9}
    promql_expr_test:
      - expr: &overload count(ALERTS{alertname="MusterRequestsRefused", alertstate="firing", severity="warning"})
        eval_time: 5m30s
      - {expr: *overload, eval_time: 6m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *overload, eval_time: 16m}

  - name: slow requests
    interval: 1m
    input_series:
      - {series: 'muster_http_slow{job="j",instance="a"}', values: 0+20x9 180x9}
    promql_expr_test:
      - expr: &slow-requests count(ALERTS{alertname="MusterRequestsSlow", alertstate="firing", severity="warning"})
        eval_time: 5m30s
      - {expr: *slow-requests, eval_time: 6m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *slow-requests, eval_time: 16m}

  - name: elections
    interval: 1m
    input_series:
      - {series: 'consul_raft_state_leader{job="j",instance="a"}', values: 0 4x20}
    promql_expr_test:
      - expr: &elections count(ALERTS{alertname="MusterLeaderChangesOften", alertstate="firing", severity="warning"})
        eval_time: 0m30s
      - {expr: *elections, eval_time: 1m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *elections, eval_time: 17m}

  - name: defect
    interval: 1m
    input_series:
      - {series: 'consul_http_panics{job="j",instance="a"}', values: 0 1x65}
    promql_expr_test:
      - expr: &defect count(ALERTS{alertname="MusterDefect", alertstate="firing", severity="warning"})
        eval_time: 0m30s
      - {expr: *defect, eval_time: 1m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *defect, eval_time: 62m}

  - name: a service loses most of its instances, another one all, and a third one half
    interval: 1m
    input_series:
      - {series: 'muster_service_instances{job="j",instance="a",ns="default",service_name="most",status="passing"}', values: 3 1x13 3}
      - {series: 'muster_service_instances{job="j",instance="a",ns="default",service_name="most",status="maintenance"}', values: 0 2x13 0}
      - {series: 'muster_service_instances{job="j",instance="a",ns="default",service_name="gone",status="passing"}', values: 1 0x13 1}
      - {series: 'muster_service_instances{job="j",instance="a",ns="default",service_name="half",status="warning"}', values: 2 1x13 2}
      - {series: 'muster_service_instances{job="j",instance="a",ns="default",service_name="half",status="critical"}', values: 0 1x13 0}
    promql_expr_test:
      - expr: &too-few count by (service_name) (ALERTS{alertname="MusterTooFewHealthyInstances", alertstate="firing"})
        eval_time: 2m30s
      - expr: *too-few
        eval_time: 3m
        exp_samples: [{labels: '{service_name="most"}', value: 1}, {labels: '{service_name="gone"}', value: 1}]
      - {expr: *too-few, eval_time: 15m}
