# Tests of the alert rules, for `promtool test rules`. Each instance has the name of its fault; `well` and `new` have none.
rule_files: [../../packaging/helm/shoal/files/alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{instance="well"}', values: 1+0x20}
      - {series: 'redis_up{instance="well"}', values: 1+0x20}
      - {series: 'redis_cluster_state{instance="well"}', values: 1+0x20}
      - {series: 'redis_cluster_slots_fail{instance="well"}', values: 0+0x20}
      - {series: 'redis_cluster_goal_info{instance="well",state="reached"}', values: 1+0x20}
      - {series: 'redis_master_link_up{instance="well",master_host="a"}', values: 1+0x20}
      - {series: 'redis_durability_info{instance="well",state="ok"}', values: 1+0x20}
      - {series: 'redis_durability_members{instance="well"}', values: 3+0x20}
      - {series: 'redis_durability_members_in_step{instance="well"}', values: 3+0x20}
      - {series: 'redis_rdb_last_bgsave_status{instance="well"}', values: 1+0x20}
      - {series: 'redis_memory_used_bytes{instance="well"}', values: 95+0x20}
      - {series: 'redis_memory_max_bytes{instance="well"}', values: 0+0x20}
      - {series: 'redis_instance_info{instance="well",maxmemory_policy="noeviction"}', values: 1+0x20}
      - {series: 'redis_rejected_connections_total{instance="well"}', values: 5+0x20}
      - {series: 'redis_uptime_in_seconds{instance="well"}', values: 900 0+60x19}
      - {series: 'redis_cluster_state{instance="new"}', values: 0+0x20}
      - {series: 'redis_cluster_goal_placed{instance="new"}', values: 0+0x20}
      - {series: 'up{instance="another-program"}', values: 0+0x20}
      - {series: 'redis_memory_used_bytes{instance="cache"}', values: 99+0x20}
      - {series: 'redis_memory_max_bytes{instance="cache"}', values: 100+0x20}
      - {series: 'redis_instance_info{instance="cache",maxmemory_policy="allkeys-lru"}', values: 1+0x20}

      - {series: 'redis_up{instance="hanging"}', values: 0+0x20}
      - {series: 'up{instance="lost"}', values: 1 0+0x19}
      - {series: 'redis_up{instance="lost"}', values: 1 stale}
      - {series: 'redis_cluster_state{instance="alone"}', values: 0+0x20}
      - {series: 'redis_cluster_slots_fail{instance="uncovered"}', values: 5461+0x20}
      - {series: 'redis_cluster_goal_info{instance="stuck",state="waiting"}', values: 1+0x9 stale}
      - {series: 'redis_cluster_goal_info{instance="stuck",state="working"}', values: _x10 1+0x10}
      - {series: 'redis_master_link_up{instance="unlinked",master_host="a"}', values: 0+0x20}
      - {series: 'redis_durability_info{instance="minority",state="no_majority"}', values: 1+0x20}
      - {series: 'redis_durability_members{instance="two"}', values: 3+0x20}
      - {series: 'redis_durability_members_in_step{instance="two"}', values: 2+0x20}
      - {series: 'redis_aof_last_write_status{instance="disk"}', values: 0+0x20}
      - {series: 'redis_memory_used_bytes{instance="full"}', values: 95+0x20}
      - {series: 'redis_memory_max_bytes{instance="full"}', values: 100+0x20}
      - {series: 'redis_instance_info{instance="full",maxmemory_policy="noeviction"}', values: 1+0x20}
      - {series: 'redis_rejected_connections_total{instance="crowded"}', values: 0+1x20}
      - {series: 'redis_uptime_in_seconds{instance="crashing"}', values: 9 0 9 0 9 0+60x15}
      - {series: 'redis_unresolved_losses{instance="well"}', values: 0+0x17 1 0+0x1}
      - {series: 'redis_unresolved_losses{instance="emptied"}', values: 0 1+0x19}
      - {series: 'redis_set_aside_files{instance="emptied"}', values: _ 1+0x19}
      - {series: 'redis_unresolved_losses{instance="shrunk"}', values: 0+0x20}
      - {series: 'redis_set_aside_files{instance="shrunk"}', values: _ 1+0x19}
      - {series: 'shoal_backup_age_seconds{instance="well"}', values: 2+0x20}
      - {series: 'shoal_backup_age_seconds{instance="unsaved"}', values: 2+60x20}
      - {series: 'redis_copy_is_complete{instance="well"}', values: 0+0x10 1+0x10}
      - {series: 'redis_copy_lag_milliseconds{instance="well"}', values: 0+60000x10 100+0x10}
      - {series: 'redis_copy_is_complete{instance="standby"}', values: 1+0x20}
      - {series: 'redis_copy_lag_milliseconds{instance="standby"}', values: 100+60000x20}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples:
          - {value: 1, labels: '{alertname="ShoalNodeDown",instance="hanging"}'}
          - {value: 1, labels: '{alertname="ShoalNodeDown",instance="lost"}'}
          - {value: 1, labels: '{alertname="ShoalLossUnresolved",instance="emptied"}'}
          - {value: 1, labels: '{alertname="ShoalDataSetAside",instance="shrunk"}'}
          - {value: 1, labels: '{alertname="ShoalClusterDown",instance="alone"}'}
          - {value: 1, labels: '{alertname="ShoalSlotsUnserved",instance="uncovered"}'}
          - {value: 1, labels: '{alertname="ShoalGoalNotReached",instance="stuck"}'}
          - {value: 1, labels: '{alertname="ShoalReplicaDisconnected",instance="unlinked"}'}
          - {value: 1, labels: '{alertname="ShoalWritesNotConfirmed",instance="minority"}'}
          - {value: 1, labels: '{alertname="ShoalMemberMissing",instance="two"}'}
          - {value: 1, labels: '{alertname="ShoalPersistenceFails",instance="disk"}'}
          - {value: 1, labels: '{alertname="ShoalMemoryNearlyFull",instance="full"}'}
          - {value: 1, labels: '{alertname="ShoalConnectionsRejected",instance="crowded"}'}
          - {value: 1, labels: '{alertname="ShoalNodeRestarts",instance="crashing"}'}
          - {value: 1, labels: '{alertname="ShoalBackupBehind",instance="unsaved"}'}
          - {value: 1, labels: '{alertname="ShoalCopyBehind",instance="standby"}'}

  # Faults that last longer than each range in the rules.
  - interval: 1m
    input_series:
      - {series: 'up{job="cache",instance="lost"}', values: 1 0+0x200}
      - {series: 'redis_up{job="cache",instance="lost"}', values: 1 stale}
      - {series: 'up{job="cache",instance="lost-backup"}', values: 1 0+0x200}
      - {series: 'shoal_backup_age_seconds{job="cache",instance="lost-backup"}', values: 1 stale}
      - {series: 'up{job="a/b-shoal",instance="never-started",container="shoal"}', values: 0+0x200}
      - {series: 'up{job="a/b-shoal",instance="wrong-key",container="backup"}', values: 0+0x200}
      - {series: 'up{job="cache",instance="restarting"}', values: 1+0x200}
      - {series: 'shoal_backup_age_seconds{job="cache",instance="restarting"}', values: 60+0x200}
      - {series: 'shoal_backup_newest_timestamp_seconds{job="cache",instance="restarting"}', values: 0+0x200}
      - {series: 'redis_copy_is_complete{job="cache",instance="unfinished"}', values: 0+0x200}
      - {series: 'redis_set_aside_files{job="cache",instance="second-file"}', values: 1+0x160 2+0x39}

      - {series: 'up{job="a/b-shoal",instance="returned",container="shoal"}', values: 0+0x170 1+0x29}
      - {series: 'up{job="cache",instance="removed"}', values: 1 0+0x170 stale}
      - {series: 'redis_up{job="cache",instance="removed"}', values: 1 stale}
      - {series: 'up{job="cache",instance="first-snapshot"}', values: _x172 1+0x20}
      - {series: 'shoal_backup_newest_timestamp_seconds{job="cache",instance="first-snapshot"}', values: _x172 0+0x20}
      - {series: 'up{job="shoal/another-program",instance="other",container="backup"}', values: 0+0x200}
      - {series: 'redis_set_aside_files{job="cache",instance="old-file"}', values: 1+0x100 stale _x30 1+0x68}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 180m
        exp_samples:
          - {value: 1, labels: '{alertname="ShoalNodeDown",instance="lost"}'}
          - {value: 1, labels: '{alertname="ShoalNodeDown",instance="never-started"}'}
          - {value: 1, labels: '{alertname="ShoalBackupBehind",instance="lost-backup"}'}
          - {value: 1, labels: '{alertname="ShoalBackupBehind",instance="wrong-key"}'}
          - {value: 1, labels: '{alertname="ShoalBackupBehind",instance="restarting"}'}
          - {value: 1, labels: '{alertname="ShoalCopyIncomplete",instance="unfinished"}'}
          - {value: 1, labels: '{alertname="ShoalDataSetAside",instance="second-file"}'}

  # Pods that are pending.
  - interval: 1m
    input_series:
      - {series: 'shoal:pods:wanted{job="well",container="shoal"}', values: 1+0x20}
      - {series: 'up{job="well",instance="a",container="shoal"}', values: 1+0x20}
      - {series: 'shoal:pods:wanted{job="pending",container="shoal"}', values: 2+0x20}
      - {series: 'up{job="pending",instance="a",container="shoal"}', values: 1+0x20}
      - {series: 'shoal:pods:wanted{job="pending",container="backup"}', values: 1+0x20}
    promql_expr_test:
      - expr: count by (alertname, job, container) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples:
          - {value: 1, labels: '{alertname="ShoalPodsMissing",job="pending",container="shoal"}'}
          - {value: 1, labels: '{alertname="ShoalPodsMissing",job="pending",container="backup"}'}
