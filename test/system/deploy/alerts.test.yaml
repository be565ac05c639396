# When the alerts fire, for `promtool test rules`: replica 1 is down, and b lags and has trouble. Then all are down.
rule_files:
  - ../../../deploy/alerts.yaml
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: epaxos_ready{job="e",instance="a"}
        values: 1x10
      - series: epaxos_ready{job="e",instance="b"}
        values: 1 1 0x8
      - series: epaxos_lagging{job="e",instance="a"}
        values: 0 1 0x8
      - series: epaxos_lagging{job="e",instance="b"}
        values: 0 0 1x8
      - series: epaxos_followers_max_age_seconds{job="e",instance="a"}
        values: 0.3x10
      - series: epaxos_followers_max_age_seconds{job="e",instance="b"}
        values: 0.3+60x10
      - series: epaxos_peer_up{job="e",instance="a",peer="1"}
        values: 1 0x9
      - series: epaxos_peer_up{job="e",instance="b",peer="1"}
        values: 1 0x9
      - series: epaxos_epoch{job="e",instance="a"}
        values: 0 1x9
      - series: epaxos_epoch{job="e",instance="b"}
        values: 0x10
      - series: epaxos_responses_total{job="e",instance="b",outcome="refused",code="busy"}
        values: 0+60x10
      - series: epaxos_commands_over_limit_total{job="e",instance="a",resource="work"}
        values: 0 0 1x8
      - series: epaxos_commands_over_limit_total{job="e",instance="b",resource="work"}
        values: 0+2x10
      - series: epaxos_checkpoint_failures_total{job="e",instance="b"}
        values: 0 0 1x8
      - series: epaxos_clock_offset_seconds{job="e",instance="a"}
        values: 0.1x10
      - series: epaxos_clock_offset_seconds{job="e",instance="b"}
        values: -3600x10
      - series: epaxos_memory_used_bytes{job="e",instance="a"}
        values: 79x10
      - series: epaxos_memory_used_bytes{job="e",instance="b"}
        values: 100x10
      - series: epaxos_memory_limit_bytes{job="e",instance="a"}
        values: 100x10
      - series: epaxos_memory_limit_bytes{job="e",instance="b"}
        values: 100x10
      - series: epaxos_timers_failed{job="e",instance="a"}
        values: 0 1x9
      - series: epaxos_timers_failed{job="e",instance="b"}
        values: 0 1x9
      - series: epaxos_timers_overdue_seconds{job="e",instance="a"}
        values: 0x8 900
      - series: epaxos_timers_overdue_seconds{job="e",instance="b"}
        values: 0+60x10
      - series: epaxos_memory_full{job="e",instance="b"}
        values: 0 1x9
    promql_expr_test:
      - expr: count by (alertname, instance, peer) (ALERTS{alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname, instance, peer) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - labels: '{alertname="EpaxosNotReady", instance="b"}'
            value: 1
          - labels: '{alertname="EpaxosFollowerLagging", instance="b"}'
            value: 1
          - labels: '{alertname="EpaxosMemberLagging", instance="b"}'
            value: 1
          - labels: '{alertname="EpaxosMemberDown", peer="1"}'
            value: 1
          - labels: '{alertname="EpaxosPeerUnreachable", instance="a", peer="1"}'
            value: 1
          - labels: '{alertname="EpaxosPeerUnreachable", instance="b", peer="1"}'
            value: 1
          - labels: '{alertname="EpaxosEpochLagging", instance="b"}'
            value: 1
          - labels: '{alertname="EpaxosOverloaded", instance="b"}'
            value: 1
          - labels: '{alertname="EpaxosCommandsOverLimit", instance="b"}'
            value: 1
          - labels: '{alertname="EpaxosCheckpointFailed", instance="b"}'
            value: 1
          - labels: '{alertname="EpaxosMemoryHigh", instance="b"}'
            value: 1
          - labels: '{alertname="EpaxosMemoryFull", instance="b"}'
            value: 1
          - labels: '{alertname="EpaxosTimerFailed"}'
            value: 1
          - labels: '{alertname="EpaxosTimerOverdue", instance="b"}'
            value: 1
          - labels: '{alertname="EpaxosClockSkew", instance="b"}'
            value: 1
  - interval: 1m
    input_series:
      - series: up{job="epaxos",instance="a"}
        values: 1 0x9
      - series: epaxos_ready{job="epaxos",instance="a"}
        values: 1 stale
      - series: up{job="epaxos",instance="b"}
        values: 1 0 1x8
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - labels: '{alertname="EpaxosScrapeFailed", instance="a"}'
            value: 1
  # Two shards in different epochs, each with its job. Replica 1 of the first is down, and the second has two followers.
  - interval: 1m
    input_series:
      - { series: 'epaxos_info{job="epaxos-a",instance="a0",id="0"}', values: 1x20 }
      - { series: 'epaxos_peer_up{job="epaxos-a",instance="a0",peer="1"}', values: 0x20 }
      - { series: 'epaxos_epoch{job="epaxos-a",instance="a0"}', values: 0x20 }
      - { series: 'epaxos_info{job="epaxos-b",instance="b0",id="0"}', values: 1x20 }
      - { series: 'epaxos_peer_up{job="epaxos-b",instance="b0",peer="1"}', values: 1x20 }
      - { series: 'epaxos_epoch{job="epaxos-b",instance="b0"}', values: 3x20 }
      - { series: 'epaxos_info{job="epaxos-b",instance="f0",id=""}', values: 1x20 }
      - { series: 'epaxos_info{job="epaxos-b",instance="f1",id=""}', values: 1x20 }
      - { series: 'up{job="epaxos-a",instance="a1"}', values: 0x20 }
      - { series: 'up{job="node",instance="other"}', values: 0x20 }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="EpaxosScrapeFailed", job="epaxos-a"}', value: 1 }
          - { labels: '{alertname="EpaxosMemberDown", job="epaxos-a"}', value: 1 }
          - { labels: '{alertname="EpaxosPeerUnreachable", job="epaxos-a"}', value: 1 }
  # Two healthy shards in one job.
  - interval: 1m
    input_series:
      - { series: 'epaxos_info{job="epaxos",instance="a0",id="0"}', values: 1x20 }
      - { series: 'epaxos_peer_up{job="epaxos",instance="a0",peer="1"}', values: 1x20 }
      - { series: 'epaxos_epoch{job="epaxos",instance="a0"}', values: 0x20 }
      - { series: 'epaxos_info{job="epaxos",instance="b0",id="0"}', values: 1x20 }
      - { series: 'epaxos_peer_up{job="epaxos",instance="b0",peer="1"}', values: 1x20 }
      - { series: 'epaxos_epoch{job="epaxos",instance="b0"}', values: 0x20 }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="EpaxosClustersShareJob", job="epaxos"}', value: 1 }
