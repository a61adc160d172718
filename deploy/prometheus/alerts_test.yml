# promtool test rules alerts_test.yml: for each alert its fault, and what must not set it off.
# Rules are evaluated every 5 s, also between scrapes, which are 15 s apart in the quiet scenes.
# In a series, "stale" is what Prometheus notes when a target does not answer, and _ no sample.
rule_files: [alerts.yml]
evaluation_interval: 5s

tests:
  - name: a healthy cluster is silent
    interval: 5s
    input_series:
      - {series: 'up{job="ottla",instance="a"}', values: "1x400"}
      - {series: 'ottla_controller_active{instance="a"}', values: "1x400"}
      - {series: 'ottla_controller_partitions_offline{instance="a"}', values: "0x400"}
      - {series: 'ottla_controller_brokers{instance="a",state="fenced"}', values: "0x400"}
      - {series: 'ottla_partitions_under_min_isr{instance="a"}', values: "0x400"}
      - {series: 'ottla_partitions_under_replicated{instance="a"}', values: "0x400"}
      - {series: 'ottla_topic_isr_shrinks_total{instance="a",topic="t"}', values: "0x100 1x300"}
      - {series: 'ottla_partition_log_end_offset{instance="a",topic="t",partition="0"}', values: "0+9x400"}
      - {series: 'ottla_log_directory_online{instance="a",directory="d"}', values: "1x400"}
      - {series: 'ottla_log_directory_full{instance="a",directory="d"}', values: "0x400"}
      - {series: 'ottla_log_directory_free_bytes{instance="a",directory="d"}', values: "9000000000-1000x400"}
      - {series: 'ottla_follower_lag_max_records{instance="a",follower="2"}', values: "99999x400"}
      - {series: 'ottla_group_lag_records{instance="a",group="g",topic="t"}', values: "90000-10x400"}
      - {series: 'ottla_event_loop_stalls_total{instance="a"}', values: "3x400"}
      - {series: 'ottla_node_ready{instance="a"}', values: "1x400"}
      - {series: 'ottla_transactions_oldest_open_seconds{instance="a"}', values: "60x400"}
      - {series: 'ottla_request_unexpected_errors_total{instance="a"}', values: "7x400"}
      - {series: 'ottla_certificate_expiry_timestamp_seconds{instance="a",purpose="nodes"}', values: "1300000x400"}
      # One program has a wrong password, and never stops trying.
      - {series: 'ottla_authentications_total{instance="a",listener="SASL_SSL",mechanism="PLAIN",result="failure"}', values: "0+11x400"}
      - {series: 'ottla_authentications_total{instance="a",listener="SASL_SSL",mechanism="PLAIN",result="success"}', values: "0+500x400"}
      - {series: 'ottla_topic_replicas{instance="a",topic="t"}', values: "1x400"}
    promql_expr_test:
      - {expr: "count(ALERTS)", eval_time: 10m, exp_samples: []}
      - {expr: "count(ALERTS)", eval_time: 30m, exp_samples: []}

  - name: a node is down, a partition has no leader, another refuses acks=all
    interval: 5s
    input_series:
      - {series: 'up{job="ottla",instance="a"}', values: "1x11 0x100"}
      - {series: 'ottla_controller_active{instance="b"}', values: "1x111"}
      - {series: 'ottla_controller_partitions_offline{instance="b"}', values: "0x11 2x100"}
      - {series: 'ottla_controller_brokers{instance="b",state="fenced"}', values: "0x11 1x100"}
      - {series: 'ottla_partitions_under_min_isr{instance="b"}', values: "0x11 1x100"}
      - {series: 'ottla_partitions_under_replicated{instance="b"}', values: "0x11 1x100"}
    promql_expr_test:
      - {expr: "count(ALERTS)", eval_time: 55s, exp_samples: []}
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 1m55s, exp_samples: []}
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 2m5s
        exp_samples:
          - {labels: '{alertname="OttlaNodeDown", severity="critical"}', value: 1}
          - {labels: '{alertname="OttlaPartitionOffline", severity="critical"}', value: 1}
          - {labels: '{alertname="OttlaPartitionUnderMinIsr", severity="critical"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing", severity="warning"})'
        eval_time: 6m5s
        exp_samples:
          - {labels: '{alertname="OttlaBrokerFenced"}', value: 1}
          - {labels: '{alertname="OttlaPartitionUnderReplicated"}', value: 1}

  - name: pods are missing, and another controller takes over the report
    interval: 1m
    input_series:
      - {series: 'up{job="ottla",instance="c"}', values: "1 stale"}
      - {series: 'ottla_quorum_voter_absent{instance="a",voter="3"}', values: "0 1x2 stale"}
      - {series: 'ottla_quorum_voter_absent{instance="b",voter="3"}', values: "_x4 1x9"}
      - {series: 'ottla_controller_broker_absent{instance="a",broker="7"}', values: "0 1x2 stale"}
      - {series: 'ottla_controller_broker_absent{instance="b",broker="7"}', values: "_x4 1x9"}
      # This one is rescheduled in time.
      - {series: 'ottla_controller_broker_absent{instance="b",broker="8"}', values: "_x4 1x3 0x5"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - expr: 'count by (alertname, voter, broker) (ALERTS{alertstate="firing"})'
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="OttlaControllerAbsent", voter="3"}', value: 1}
          - {labels: '{alertname="OttlaBrokerAbsent", broker="7"}', value: 1}

  - name: no controller is active, though all are up
    interval: 5s
    input_series:
      - {series: 'ottla_controller_active{instance="a"}', values: "1x10 0x30"}
      - {series: 'ottla_controller_active{instance="b"}', values: "0x40"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 1m50s, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples: [{labels: '{alertname="OttlaNoActiveController"}', value: 1}]

  - name: no controller answers at all
    interval: 5s
    input_series:
      - {series: 'up{job="ottla",instance="a"}', values: "1x40"}
      - {series: 'ottla_node_ready{job="ottla",instance="a"}', values: "1x40"}
      - {series: 'ottla_controller_active{job="ottla",instance="b"}', values: "1 stale"}
      # These brokers are scraped by another job than their controllers.
      - {series: 'ottla_node_ready{job="brokers",instance="c"}', values: "1x40"}
      - {series: 'ottla_controller_active{job="controllers",instance="d"}', values: "1x40"}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m30s
        exp_samples: [{labels: '{alertname="OttlaNoActiveController"}', value: 1}]

  - name: an ISR flaps
    interval: 5s
    input_series:
      - {series: 'ottla_controller_active{instance="a"}', values: "1x100"}
      - {series: 'ottla_topic_isr_shrinks_total{instance="a",topic="t"}', values: "0x10 3x10 6x10 9x60"}
      - {series: 'ottla_partition_log_end_offset{instance="a",topic="t",partition="0"}', values: "0x100"}
      - {series: 'ottla_partition_log_end_offset{instance="b",topic="t",partition="0"}', values: "0x100"}
      - {series: 'ottla_partition_log_end_offset{instance="c",topic="t",partition="0"}', values: "0x100"}
      - {series: 'ottla_topic_isr_shrinks_total{instance="a",topic="calm"}', values: "0x10 1x90"}
      - {series: 'ottla_partition_log_end_offset{instance="a",topic="calm",partition="0"}', values: "0x100"}
      - {series: 'ottla_topic_replicas{instance="a",topic="t"}', values: "1x100"}
      - {series: 'ottla_topic_replicas{instance="b",topic="t"}', values: "1x100"}
      - {series: 'ottla_topic_replicas{instance="c",topic="t"}', values: "1x100"}
      - {series: 'ottla_topic_replicas{instance="a",topic="calm"}', values: "1x100"}
    promql_expr_test:
      - {expr: "count(ALERTS)", eval_time: 50s, exp_samples: []}
      - expr: 'count by (alertname, topic) (ALERTS{alertstate="firing"})'
        eval_time: 4m
        exp_samples: [{labels: '{alertname="OttlaIsrFlapping", topic="t"}', value: 1}]

  - name: one crash is no flapping if most partitions of a topic have no series
    interval: 5s
    input_series:
      - {series: 'ottla_controller_active{instance="a"}', values: "1x100"}
      - {series: 'ottla_metrics_left_out{instance="a",kind="partitions"}', values: "99x100"}
      - {series: 'ottla_topic_isr_shrinks_total{instance="a",topic="wide"}', values: "0x10 50x90"}
      - {series: 'ottla_topic_replicas{instance="a",topic="wide"}', values: "100x100"}
      - {series: 'ottla_partition_log_end_offset{instance="a",topic="wide",partition="0"}', values: "0x100"}
      - {series: 'ottla_topic_isr_shrinks_total{instance="a",topic="t"}', values: "0x10 3x90"}
      - {series: 'ottla_topic_replicas{instance="a",topic="t"}', values: "1x100"}
    promql_expr_test:
      - expr: 'count by (alertname, topic) (ALERTS{alertstate="firing"})'
        eval_time: 4m
        exp_samples: [{labels: '{alertname="OttlaIsrFlapping", topic="t"}', value: 1}]

  - name: refusals are no alert of their own while replicas are missing
    interval: 1m
    input_series:
      - {series: 'ottla_controller_active{instance="a"}', values: "1x30"}
      - {series: 'ottla_node_problem{instance="a",kind="requests_refused"}', values: "1x30"}
      - {series: 'ottla_partitions_under_min_isr{instance="a"}', values: "1x10 0x20"}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS)'
        eval_time: 9m
        exp_samples: [{labels: '{alertname="OttlaPartitionUnderMinIsr"}', value: 1}]
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples: [{labels: '{alertname="OttlaRequestsRefused"}', value: 1}]

  - name: disks fail, are full, and fill up
    interval: 1m
    input_series:
      - {series: 'ottla_controller_active{instance="a"}', values: "1x200"}
      - {series: 'ottla_log_directory_online{instance="a",directory="x"}', values: "1 0x200"}
      - {series: 'ottla_log_directory_full{instance="a",directory="y"}', values: "0 1x200"}
      - {series: 'ottla_disk_headroom_bytes{instance="a",directory="z"}', values: "1000000000-5000000x150"}
      - {series: 'ottla_disk_accepted_bytes_total{instance="a",directory="z"}', values: "0x150"}
    promql_expr_test:
      - expr: 'count by (alertname, directory) (ALERTS{alertstate="firing"})'
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="OttlaLogDirectoryOffline", directory="x"}', value: 1}
          - {labels: '{alertname="OttlaLogDirectoryFull", directory="y"}', value: 1}
      - expr: 'count by (directory) (ALERTS{alertstate="firing", alertname="OttlaDiskFillsUp"})'
        eval_time: 2h
        exp_samples: [{labels: '{directory="z"}', value: 1}]

  # Both disks are steady for an hour, and then full within 30 minutes.
  - name: bytes and inodes run out quickly
    interval: 1m
    input_series:
      - {series: 'ottla_controller_active{instance="a"}', values: "1x90"}
      - {series: 'ottla_disk_headroom_bytes{instance="a",directory="bytes"}', values: "90000000000x59 90000000000-3000000000x30"}
      - {series: 'ottla_disk_accepted_bytes_total{instance="a",directory="bytes"}', values: "0x90"}
      - {series: 'ottla_disk_headroom_inodes{instance="a",directory="inodes"}', values: "600000x59 600000-20000x30"}
      - {series: 'ottla_node_problem{instance="a",kind="disk_low"}', values: "0x87 1x3"}
    promql_expr_test:
      - expr: 'count by (directory) (ALERTS{alertstate="firing", alertname="OttlaDiskFillsUp"})'
        eval_time: 59m
        exp_samples: []
      - expr: 'count by (directory) (ALERTS{alertstate="firing", alertname="OttlaDiskFillsUp"})'
        eval_time: 70m
        exp_samples: [{labels: '{directory="bytes"}', value: 1}, {labels: '{directory="inodes"}', value: 1}]
      - expr: 'count(ALERTS{alertstate="firing", alertname="OttlaDiskLow"})'
        eval_time: 90m
        exp_samples: [{labels: "{}", value: 1}]

  - name: moves that fit fire no alert, and they hide no other growth
    interval: 1m
    input_series:
      - {series: 'ottla_controller_active{instance="a"}', values: "1x60"}
      # One move takes 80 GB of 100 GB, at 100 MB/s.
      - {series: 'ottla_disk_headroom_bytes{instance="a",directory="one"}', values: "100000000000x9 20000000000x50"}
      - {series: 'ottla_disk_accepted_bytes_total{instance="a",directory="one"}', values: "0x9 80000000000x50"}
      - {series: 'ottla_log_directory_free_bytes{instance="a",directory="one"}', values: "100000000000x9 100000000000-6000000000x13 20000000000x36"}
      # A fill begins a move of 2 GB each minute.
      - {series: 'ottla_disk_headroom_bytes{instance="a",directory="many"}', values: "100000000000-2000000000x39 22000000000x20"}
      - {series: 'ottla_disk_accepted_bytes_total{instance="a",directory="many"}', values: "0+2000000000x39 78000000000x20"}
      # The broker restarts during a move, and learns its size again.
      - {series: 'ottla_disk_headroom_bytes{instance="a",directory="restart"}', values: "100000000000x9 20000000000x5 stale 70000000000 20000000000x42"}
      - {series: 'ottla_disk_accepted_bytes_total{instance="a",directory="restart"}', values: "0x9 80000000000x5 stale 0 50000000000x42"}
      # Producers add 1 GB each minute during a fill.
      - {series: 'ottla_disk_headroom_bytes{instance="a",directory="growing"}', values: "100000000000-2000000000x45"}
      - {series: 'ottla_disk_accepted_bytes_total{instance="a",directory="growing"}', values: "0+1000000000x45"}
      - {series: 'ottla_disk_headroom_bytes{instance="a",directory="too-large"}', values: "100000000000x9 -5000000000x50"}
      - {series: 'ottla_disk_accepted_bytes_total{instance="a",directory="too-large"}', values: "0x9 105000000000x50"}
    promql_expr_test:
      - expr: 'count by (directory) (count_over_time(ALERTS{alertstate="firing"}[1h]))'
        eval_time: 1h
        exp_samples: [{labels: '{directory="growing"}', value: 1}, {labels: '{directory="too-large"}', value: 1}]

  - name: followers and groups fall behind
    interval: 30s
    input_series:
      - {series: 'ottla_controller_active{instance="a"}', values: "1x100"}
      - {series: 'ottla_follower_lag_max_records{instance="a",follower="2"}', values: "0 200000x100"}
      - {series: 'ottla_group_lag_records{instance="a",group="g",topic="t"}', values: "9000+500x100"}
      - {series: 'ottla_group_lag_records{instance="a",group="idle",topic="t"}', values: "0x28 11000x2 22000x70"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - expr: 'count by (alertname, follower) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: [{labels: '{alertname="OttlaFollowerLags", follower="2"}', value: 1}]
      - expr: 'count by (group, topic) (ALERTS{alertstate="firing", alertname="OttlaGroupLags"})'
        eval_time: 25m
        exp_samples: [{labels: '{group="g", topic="t"}', value: 1}]

  - name: a stopped group with few records alerts, also after a failover, but a replay does not
    interval: 1m
    input_series:
      - {series: 'ottla_group_oldest_unread_seconds{instance="a",group="stopped",topic="t"}', values: "0+60x70"}
      - {series: 'ottla_group_oldest_unread_seconds{instance="a",group="idle",topic="t"}', values: "0x70"}
      - {series: 'ottla_group_oldest_unread_seconds{instance="a",group="ottla-dlt.t",topic="t"}', values: "0+60x70"}
      - {series: 'ottla_group_oldest_unread_seconds{instance="a",group="replay",topic="t"}', values: "0x10 864000-600x58"}
      - {series: 'ottla_group_oldest_unread_seconds{instance="a",group="resumed",topic="t"}', values: "0+60x25 0x44"}
      # The new coordinator has no replica, and learns the age after 15 minutes.
      - {series: 'ottla_group_oldest_unread_seconds{instance="a",group="moved",topic="t"}', values: "0+60x25 stale"}
      - {series: 'ottla_group_oldest_unread_seconds{instance="b",group="moved",topic="t"}', values: "_x41 900+60x29"}
      - {series: 'ottla_group_lag_records{instance="a",group="moved",topic="t"}', values: "3x25 stale"}
      - {series: 'ottla_group_lag_records{instance="b",group="moved",topic="t"}', values: "_x27 3x43"}
      - {series: 'ottla_group_oldest_unread_seconds{instance="a",group="deleted",topic="t"}', values: "0+60x25 stale"}
      - {series: 'ottla_group_lag_records{instance="a",group="deleted",topic="t"}', values: "3x25 stale"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", alertname="OttlaGroupStalls"})', eval_time: 20m, exp_samples: []}
      - expr: 'count by (group) (count_over_time(ALERTS{alertstate="firing", alertname="OttlaGroupStalls"}[70m]))'
        eval_time: 70m
        exp_samples:
          - {labels: '{group="stopped"}', value: 1}
          - {labels: '{group="resumed"}', value: 1}
          - {labels: '{group="moved"}', value: 1}
          - {labels: '{group="deleted"}', value: 1}
      - expr: 'count by (group) (ALERTS{alertstate="firing", alertname="OttlaGroupStalls"})'
        eval_time: 30m
        exp_samples: [{labels: '{group="stopped"}', value: 1}, {labels: '{group="moved"}', value: 1}]
      - expr: 'count by (group) (ALERTS{alertstate="firing", alertname="OttlaGroupStalls"})'
        eval_time: 43m
        exp_samples: [{labels: '{group="stopped"}', value: 1}, {labels: '{group="moved"}', value: 1}]

  - name: only a broker that stays busy and slow is saturated
    interval: 1m
    input_series:
      - {series: 'ottla_broker_utilization_ratio{instance="slow"}', values: "1x30"}
      - {series: 'ottla_event_loop_lag_seconds_sum{instance="slow"}', values: "0+10x30"}
      - {series: 'ottla_event_loop_lag_seconds_count{instance="slow"}', values: "0+500x30"}
      - {series: 'ottla_broker_utilization_ratio{instance="prompt"}', values: "1x30"}
      - {series: 'ottla_event_loop_lag_seconds_sum{instance="prompt"}', values: "0+1x30"}
      - {series: 'ottla_event_loop_lag_seconds_count{instance="prompt"}', values: "0+500x30"}
      - {series: 'ottla_broker_utilization_ratio{instance="burst"}', values: "0.2x9 1x10 0.2x9"}
      - {series: 'ottla_event_loop_lag_seconds_sum{instance="burst"}', values: "0+10x30"}
      - {series: 'ottla_event_loop_lag_seconds_count{instance="burst"}', values: "0+500x30"}
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertstate="firing", alertname="OttlaBrokerSaturated"})'
        eval_time: 20m
        exp_samples: [{labels: '{instance="slow"}', value: 1}]

  - name: a node stands still, is not ready, fails; a transaction hangs
    interval: 30s
    input_series:
      - {series: 'ottla_controller_active{instance="a"}', values: "1x100"}
      - {series: 'ottla_event_loop_stalls_total{instance="a"}', values: "3x5 4x95"}
      - {series: 'ottla_node_ready{instance="a"}', values: "1x3 0x97"}
      - {series: 'ottla_transactions_oldest_open_seconds{instance="a"}', values: "0+100x100"}
      - {series: 'ottla_request_unexpected_errors_total{instance="a"}', values: "0x5 1x95"}
      - {series: 'process_start_time_seconds{instance="a"}', values: "-9000x100"}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="OttlaEventLoopStalls"}', value: 1}
          - {labels: '{alertname="OttlaUnexpectedErrors"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="OttlaNodeNotReady"}', value: 1}
          - {labels: '{alertname="OttlaTransactionHangs"}', value: 1}

  - name: a transaction hangs in a partition, and no coordinator knows of it
    interval: 15s
    input_series:
      - {series: 'ottla_controller_active{instance="a"}', values: "1x100"}
      - {series: 'ottla_transactions_oldest_open_seconds{instance="a"}', values: "0x100"}
      - {series: 'ottla_partitions_open_transaction_silent_seconds{instance="a"}', values: "0+15x100"}
    promql_expr_test:
      - {expr: "count(ALERTS)", eval_time: 16m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 18m
        exp_samples: [{labels: '{alertname="OttlaTransactionHangs"}', value: 1}]

  - name: a node of another job is down, a target that was never a node is none of our business
    interval: 15s
    input_series:
      - {series: 'up{job="kubernetes-pods",instance="a"}', values: "1x7 0x60"}
      - {series: 'ottla_node_ready{job="kubernetes-pods",instance="a"}', values: "1x7 stale"}
      - {series: 'up{job="kubernetes-pods",instance="shop"}', values: "0x67"}
      - {series: 'up{job="streams/ottla",instance="never-began"}', values: "0x67"}
      - {series: 'ottla_controller_active{instance="b"}', values: "1x67"}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 14m
        exp_samples:
          - {labels: '{alertname="OttlaNodeDown", instance="a"}', value: 1}
          - {labels: '{alertname="OttlaNodeDown", instance="never-began"}', value: 1}

  # Each node is away for 30 s, one after the other: a from 2m, b from 3m, c from 4m. The leaders
  # report one shrink for each replica of "t", which has two partitions. All counters begin anew.
  - name: an ordinary rolling restart
    interval: 15s
    input_series:
      - {series: 'up{job="ottla",instance="a"}', values: "1x7 0 0 1x110"}
      - {series: 'up{job="ottla",instance="b"}', values: "1x11 0 0 1x106"}
      - {series: 'up{job="ottla",instance="c"}', values: "1x15 0 0 1x102"}
      - {series: 'ottla_node_ready{job="ottla",instance="a"}', values: "1x7 stale _ 0 1x109"}
      - {series: 'ottla_node_ready{job="ottla",instance="b"}', values: "1x11 stale _ 0 1x105"}
      - {series: 'ottla_node_ready{job="ottla",instance="c"}', values: "1x15 stale _ 0 1x101"}
      - {series: 'ottla_controller_active{instance="a"}', values: "1x7 stale _ 0x110"}
      - {series: 'ottla_controller_active{instance="b"}', values: "0x7 1x3 stale _ 0x106"}
      - {series: 'ottla_controller_active{instance="c"}', values: "0x11 1x3 stale _ 0x102"}
      - {series: 'ottla_controller_active{instance="d"}', values: "0x15 1x104"}
      # The restarts follow each other between two scrapes: it looks like one long fault.
      - {series: 'ottla_controller_brokers{instance="d",state="fenced"}', values: "0x7 1x11 0x100"}
      - {series: 'ottla_partitions_under_replicated{instance="a"}', values: "0x7 stale _ 2x7 0x102"}
      - {series: 'ottla_partitions_under_replicated{instance="b"}', values: "0x7 2x3 stale _ 2x3 0x102"}
      - {series: 'ottla_topic_isr_shrinks_total{instance="a",topic="t"}', values: "5x7 stale _ 0x1 1x1 2x106"}
      - {series: 'ottla_topic_isr_shrinks_total{instance="b",topic="t"}', values: "5x7 6x3 stale _ 0x1 1x104"}
      - {series: 'ottla_topic_isr_shrinks_total{instance="c",topic="t"}', values: "5x7 6x3 7x3 stale _ 0x102"}
      - {series: 'ottla_partition_log_end_offset{instance="a",topic="t",partition="0"}', values: "9x7 stale _ 9x110"}
      - {series: 'ottla_partition_log_end_offset{instance="a",topic="t",partition="1"}', values: "9x7 stale _ 9x110"}
      - {series: 'ottla_partition_log_end_offset{instance="b",topic="t",partition="0"}', values: "9x11 stale _ 9x106"}
      - {series: 'ottla_partition_log_end_offset{instance="b",topic="t",partition="1"}', values: "9x11 stale _ 9x106"}
      - {series: 'ottla_partition_log_end_offset{instance="c",topic="t",partition="0"}', values: "9x15 stale _ 9x102"}
      - {series: 'ottla_partition_log_end_offset{instance="c",topic="t",partition="1"}', values: "9x15 stale _ 9x102"}
      # This topic is led by d alone, which stays: it reports all six.
      - {series: 'ottla_topic_isr_shrinks_total{instance="d",topic="u"}', values: "5x7 7x3 9x3 11x104"}
      - {series: 'ottla_partition_log_end_offset{instance="a",topic="u",partition="0"}', values: "9x7 stale _ 9x110"}
      - {series: 'ottla_partition_log_end_offset{instance="b",topic="u",partition="0"}', values: "9x11 stale _ 9x106"}
      - {series: 'ottla_partition_log_end_offset{instance="c",topic="u",partition="0"}', values: "9x15 stale _ 9x102"}
      - {series: 'ottla_partition_log_end_offset{instance="d",topic="u",partition="0"}', values: "9x120"}
      # It stalls while it loads, before and after its first scrape.
      - {series: 'ottla_event_loop_stalls_total{job="ottla",instance="a"}', values: "4x7 stale _ 1 2x109"}
      - {series: 'process_start_time_seconds{job="ottla",instance="a"}', values: "-9000x7 stale _ 140x110"}
      - {series: 'ottla_request_unexpected_errors_total{instance="a"}', values: "3x7 stale _ 0x110"}
      - {series: 'ottla_follower_lag_max_records{instance="d",follower="1"}', values: "0x7 900000x5 0x105"}
      # Its coordinator moves, and does not know all partitions at first.
      - {series: 'ottla_group_lag_records{instance="a",group="g",topic="t"}', values: "50000x7 stale"}
      - {series: 'ottla_group_lag_records{instance="b",group="g",topic="t"}', values: "_x7 20000 50000x2 stale"}
      - {series: 'ottla_group_lag_records{instance="c",group="g",topic="t"}', values: "_x11 20000 50000x107"}
      - {series: 'ottla_log_directory_free_bytes{instance="a",directory="d"}', values: "9000000000x7 stale _ 8900000000x110"}
      - {series: 'ottla_transactions_oldest_open_seconds{instance="d"}', values: "0+15x60 0x60"}
      - {series: 'ottla_topic_replicas{instance="a",topic="t"}', values: "2x7 stale _ 2x110"}
      - {series: 'ottla_topic_replicas{instance="b",topic="t"}', values: "2x11 stale _ 2x106"}
      - {series: 'ottla_topic_replicas{instance="c",topic="t"}', values: "2x15 stale _ 2x102"}
      - {series: 'ottla_topic_replicas{instance="a",topic="u"}', values: "1x7 stale _ 1x110"}
      - {series: 'ottla_topic_replicas{instance="b",topic="u"}', values: "1x11 stale _ 1x106"}
      - {series: 'ottla_topic_replicas{instance="c",topic="u"}', values: "1x15 stale _ 1x102"}
      - {series: 'ottla_topic_replicas{instance="d",topic="u"}', values: "1x120"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 2m10s, exp_samples: []}
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 2m55s, exp_samples: []}
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 3m20s, exp_samples: []}
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 4m10s, exp_samples: []}
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 6m25s, exp_samples: []}
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 12m35s, exp_samples: []}
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[29m])', eval_time: 29m, exp_samples: []}

  - name: a new cluster, whose Prometheus was there first
    interval: 15s
    input_series:
      - {series: 'up{job="ottla",instance="a"}', values: "0x2 1x100"}
      - {series: 'ottla_node_ready{job="ottla",instance="a"}', values: "_x2 0x3 1x97"}
      - {series: 'ottla_controller_active{instance="a"}', values: "_x2 0x1 1x99"}
      - {series: 'ottla_controller_brokers{instance="a",state="fenced"}', values: "_x4 1x1 0x97"}
      - {series: 'ottla_topic_isr_shrinks_total{instance="a",topic="t"}', values: "_x6 1x96"}
      - {series: 'ottla_partition_log_end_offset{instance="a",topic="t",partition="0"}', values: "_x6 0+9000x96"}
      - {series: 'ottla_event_loop_stalls_total{job="ottla",instance="a"}', values: "_x2 1 2x99"}
      - {series: 'process_start_time_seconds{job="ottla",instance="a"}', values: "_x2 20x100"}
      - {series: 'ottla_group_lag_records{instance="a",group="g",topic="t"}', values: "_x9 90000x93"}
      - {series: 'ottla_log_directory_free_bytes{instance="a",directory="d"}', values: "_x2 9000000000 8900000000x99"}
      - {series: 'ottla_request_unexpected_errors_total{instance="a"}', values: "_x2 0x100"}
      - {series: 'ottla_topic_replicas{instance="a",topic="t"}', values: "_x6 1x96"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[24m])', eval_time: 24m, exp_samples: []}

  # Topic "t" is deleted at 2m30s, and made again with the same name at 5m.
  - name: a topic is deleted
    interval: 15s
    input_series:
      - {series: 'ottla_controller_active{instance="a"}', values: "1x100"}
      - {series: 'ottla_controller_partitions_offline{instance="a"}', values: "0x9 6 0x90"}
      - {series: 'ottla_topic_isr_shrinks_total{instance="a",topic="t"}', values: "40x9 stale _x9 0x80"}
      - {series: 'ottla_partition_log_end_offset{instance="a",topic="t",partition="0"}', values: "90x9 stale _x9 0x80"}
      - {series: 'ottla_group_lag_records{instance="a",group="g",topic="t"}', values: "90000x9 stale _x9 0x80"}
      - {series: 'ottla_follower_lag_max_records{instance="a",follower="2"}', values: "0x100"}
      - {series: 'ottla_log_directory_free_bytes{instance="a",directory="d"}', values: "1000000000x9 9000000000x90"}
      - {series: 'ottla_topic_replicas{instance="a",topic="t"}', values: "1x9 stale _x9 1x80"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[24m])', eval_time: 24m, exp_samples: []}

  # It was unregistered at 2m30s, and removed from the targets. (Until then it is a node that is down.)
  - name: a node has left for good
    interval: 15s
    input_series:
      - {series: 'up{job="ottla",instance="b"}', values: "1x9 0x1 stale"}
      - {series: 'ottla_node_ready{job="ottla",instance="b"}', values: "1x9 stale"}
      - {series: 'ottla_controller_active{instance="a"}', values: "1x200"}
      - {series: 'ottla_controller_brokers{instance="a",state="fenced"}', values: "0x9 1x1 0x189"}
      - {series: 'ottla_partition_log_end_offset{instance="a",topic="t",partition="0"}', values: "9x200"}
      - {series: 'ottla_partition_log_end_offset{instance="b",topic="t",partition="0"}', values: "9x9 stale"}
      - {series: 'ottla_topic_isr_shrinks_total{instance="a",topic="t"}', values: "0x9 1x190"}
      - {series: 'ottla_follower_lag_max_records{instance="a",follower="2"}', values: "0x9 200000x2 stale"}
      - {series: 'ottla_event_loop_stalls_total{job="ottla",instance="b"}', values: "4x9 stale"}
      - {series: 'ottla_topic_replicas{instance="a",topic="t"}', values: "1x200"}
      - {series: 'ottla_topic_replicas{instance="b",topic="t"}', values: "1x9 stale"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[49m])', eval_time: 49m, exp_samples: []}

  # The clock of a test begins at 0. After ten minutes, 14 days are left. The certificate is replaced
  # five minutes later.
  - name: a certificate expires
    interval: 15s
    input_series:
      - {series: 'ottla_certificate_expiry_timestamp_seconds{instance="a",purpose="clients"}', values: "1210200x60 9000000x40"}
      - {series: 'ottla_certificate_expiry_timestamp_seconds{instance="a",purpose="nodes"}', values: "9000000x100"}
    promql_expr_test:
      - {expr: "count(ALERTS)", eval_time: 10m, exp_samples: []}
      - expr: 'count by (alertname, severity, purpose) (ALERTS{alertstate="firing"})'
        eval_time: 10m10s
        exp_samples:
          - {labels: '{alertname="OttlaCertificateExpires", severity="warning", purpose="clients"}', value: 1}
      - {expr: "count(ALERTS)", eval_time: 16m, exp_samples: []}

  # For a minute, 25 clients per second fail. Later 30 do, until the end.
  - name: somebody guesses passwords
    interval: 15s
    input_series:
      - {series: 'ottla_authentications_total{instance="a",listener="SASL_SSL",mechanism="PLAIN",result="failure"}', values: "0x20 375 750 1125 1500x36 1500+225x40"}
      - {series: 'ottla_authentications_total{instance="a",listener="SASL_SSL",mechanism="SCRAM-SHA-512",result="failure"}', values: "0x60 0+225x40"}
      - {series: 'ottla_authentications_total{instance="b",listener="SASL_SSL",mechanism="PLAIN",result="failure"}', values: "0x100"}
    promql_expr_test:
      - {expr: "count(ALERTS)", eval_time: 7m, exp_samples: []}
      - {expr: "count(ALERTS)", eval_time: 15m, exp_samples: []}
      - expr: 'count by (alertname, severity, instance) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="OttlaAuthenticationsFail", severity="warning", instance="a"}', value: 1}

  # Each of two brokers reports a part of the lag, which alone is below the threshold.
  - name: the workers of a share group are too slow
    interval: 1m
    input_series:
      - {series: 'ottla_share_lag_records{instance="a",group="g",topic="t"}', values: "6000+50x30"}
      - {series: 'ottla_share_lag_records{instance="b",group="g",topic="t"}', values: "6000+50x30"}
      - {series: 'ottla_share_acknowledged_records_total{instance="c",group="g",topic="t"}', values: "0+9x30"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 19m, exp_samples: []}
      - expr: 'count by (alertname, group, topic) (ALERTS{alertstate="firing"})'
        eval_time: 26m
        exp_samples: [{labels: '{alertname="OttlaShareGroupLags", group="g", topic="t"}', value: 1}]

  # The workers die at 2m. The broker restarts at 10m, and has no counters afterwards.
  - name: all workers of a share group are dead, and a broker restarts
    interval: 1m
    input_series:
      - {series: 'ottla_share_lag_records{instance="a",group="g",topic="t"}', values: "3x9 stale 3x19"}
      - {series: 'ottla_share_acknowledged_records_total{instance="a",group="g",topic="t"}', values: "0 5 9x7 stale"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 15m, exp_samples: []}
      - expr: 'count by (alertname, group, topic) (ALERTS{alertstate="firing"})'
        eval_time: 18m
        exp_samples: [{labels: '{alertname="OttlaShareGroupStalls", group="g", topic="t"}', value: 1}]

  - name: an empty queue, and a long one that is worked off while brokers restart
    interval: 1m
    input_series:
      - {series: 'ottla_share_lag_records{instance="a",group="idle",topic="t"}', values: "0x40"}
      - {series: 'ottla_share_lag_records{instance="a",group="g",topic="t"}', values: "50000-10x9 stale"}
      - {series: 'ottla_share_lag_records{instance="b",group="g",topic="t"}', values: "50000x10 99000-10x29"}
      - {series: 'ottla_share_acknowledged_records_total{instance="a",group="g",topic="t"}', values: "900+10x9 stale 0+10x29"}
      - {series: 'ottla_share_delivery_limit_records_total{instance="a",group="g",topic="t"}', values: "4x9 stale 0x29"}
      - {series: 'ottla_share_dead_letter_skipped_records_total{instance="a"}', values: "2x9 stale 0x29"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[39m])', eval_time: 39m, exp_samples: []}

  - name: a record reaches the delivery limit, and its dead letter is skipped
    interval: 1m
    input_series:
      - {series: 'ottla_share_delivery_limit_records_total{instance="a",group="g",topic="t"}', values: "0x2 1x20"}
      - {series: 'ottla_share_dead_letter_skipped_records_total{instance="a"}', values: "0x2 1x20"}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="OttlaShareDeliveryLimitReached"}', value: 1}
          - {labels: '{alertname="OttlaDeadLettersSkipped"}', value: 1}
      - {expr: "count(ALERTS)", eval_time: 14m, exp_samples: []}

  - name: counters appear with their events already counted
    interval: 1m
    input_series:
      - {series: 'ottla_node_ready{instance="a"}', values: "1x30"}
      - {series: 'process_start_time_seconds{instance="a"}', values: "-9000x30"}
      - {series: 'ottla_share_delivery_limit_records_total{instance="a",group="g",topic="t"}', values: "_x15 20x15"}
      - {series: 'ottla_share_dead_letter_skipped_records_total{instance="a"}', values: "_x15 20x15"}
      - {series: 'ottla_request_unexpected_errors_total{instance="a"}', values: "_x15 1x15"}
      - {series: 'ottla_archive_errors_total{instance="a"}', values: "_x15 30x15"}
      - {series: 'ottla_authentications_total{instance="a",result="failure"}', values: "_x15 9000x15"}
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[10m]))'
        eval_time: 22m
        exp_samples:
          - {labels: '{alertname="OttlaShareDeliveryLimitReached"}', value: 1}
          - {labels: '{alertname="OttlaDeadLettersSkipped"}', value: 1}
          - {labels: '{alertname="OttlaUnexpectedErrors"}', value: 1}
          - {labels: '{alertname="OttlaArchiveErrors"}', value: 1}
          - {labels: '{alertname="OttlaAuthenticationsFail"}', value: 1}
      - {expr: "count(ALERTS)", eval_time: 27m, exp_samples: []}

  - name: a restarted node has the same counts again at its first scrape
    interval: 1m
    input_series:
      - {series: 'ottla_node_ready{instance="a"}', values: "1x30"}
      - {series: 'process_start_time_seconds{instance="a"}', values: "-9000x14 890x15"}
      - {series: 'ottla_share_delivery_limit_records_total{instance="a",group="g",topic="t"}', values: "20x30"}
      - {series: 'ottla_share_dead_letter_skipped_records_total{instance="a"}', values: "20x30"}
      - {series: 'ottla_request_unexpected_errors_total{instance="a"}', values: "1x30"}
      - {series: 'ottla_archive_errors_total{instance="a"}', values: "30x30"}
      - {series: 'ottla_authentications_total{instance="a",result="failure"}', values: "9000x30"}
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[10m]))'
        eval_time: 22m
        exp_samples:
          - {labels: '{alertname="OttlaShareDeliveryLimitReached"}', value: 1}
          - {labels: '{alertname="OttlaDeadLettersSkipped"}', value: 1}
          - {labels: '{alertname="OttlaUnexpectedErrors"}', value: 1}
          - {labels: '{alertname="OttlaArchiveErrors"}', value: 1}
          - {labels: '{alertname="OttlaAuthenticationsFail"}', value: 1}
      - {expr: "count(ALERTS)", eval_time: 27m, exp_samples: []}

  - name: old counts are silent when Prometheus starts, and after a failed scrape
    interval: 1m
    input_series:
      - {series: 'ottla_node_ready{instance="a"}', values: "1x11 stale 1x17"}
      - {series: 'process_start_time_seconds{instance="a"}', values: "-9000x11 stale -9000x17"}
      - {series: 'ottla_share_delivery_limit_records_total{instance="a",group="g",topic="t"}', values: "20x11 stale 20x17"}
      - {series: 'ottla_share_dead_letter_skipped_records_total{instance="a"}', values: "20x11 stale 20x17"}
      - {series: 'ottla_request_unexpected_errors_total{instance="a"}', values: "1x11 stale 1x17"}
      - {series: 'ottla_archive_errors_total{instance="a"}', values: "30x11 stale 30x17"}
      - {series: 'ottla_authentications_total{instance="a",result="failure"}', values: "9000x11 stale 9000x17"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS[29m])', eval_time: 29m, exp_samples: []}

  - name: the store fails from minute 10 to minute 40
    interval: 1m
    input_series:
      - {series: 'ottla_archive_restore_point_timestamp_seconds{instance="a"}', values: "0+60x10 600x28 2400+60x20"}
      - {series: 'ottla_archive_lag_max_seconds{instance="a"}', values: "60x60"}
      - {series: 'ottla_archive_errors_total{instance="a"}', values: "0x9 0+6x30 180x20"}
    promql_expr_test:
      - {expr: "count(ALERTS)", eval_time: 12m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="OttlaArchiveErrors"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OttlaArchiveErrors"}', value: 1}
          - {labels: '{alertname="OttlaRestorePointOld"}', value: 1}
      - {expr: "count(ALERTS)", eval_time: 52m, exp_samples: []}

  - name: hourly restore points, a broker that knows only an old one, and a few errors are silent
    interval: 1m
    input_series:
      - {series: 'ottla_archive_restore_point_timestamp_seconds{instance="a"}', values: "0x59 3600x59"}
      - {series: 'ottla_archive_restore_point_timestamp_seconds{instance="b"}', values: "0x119"}
      - {series: 'ottla_archive_lag_max_seconds{instance="a"}', values: "3600x119"}
      - {series: 'ottla_archive_errors_total{instance="a"}', values: "500+1x59 stale 0+1x58"}
    promql_expr_test:
      - {expr: "count_over_time(ALERTS[119m])", eval_time: 119m, exp_samples: []}

  - name: each problem of a node has its own alert
    interval: 15s
    input_series:
      - {series: 'ottla_node_problem{instance="a",kind="directory_missing"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="log_damaged"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="not_a_voter"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="certificate_refused"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="metadata_removed"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="unknown_quorum"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="no_quorum"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="controller_stuck"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="out_of_descriptors"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="duplicate_node_id"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="foreign_controller"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="broker_unreachable"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="broker_isolated"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="disk_slow"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="no_space_for_journal"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="records_damaged"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="disk_damages_data"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="scrub_overdue"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="bytes_set_aside"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="records_lost"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="compaction_waits"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="background_work_fails"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="clock_unconfirmed"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="clock_differs"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="healing_blocked"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="move_blocked"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="move_paused"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="log_set_aside"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="unknown_logs"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="undeleted_log_missing"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="memory_short"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="files_replaced"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="too_many_producers"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="too_many_idle_groups"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="requests_refused"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="internal_topic_missing"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="archive_behind"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="archive_foreign"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="archive_damaged"}', values: "0x8 1x30 0x8"}
      - {series: 'ottla_node_problem{instance="a",kind="restore_stalled"}', values: "0x8 1x30 0x8"}
    promql_expr_test:
      - {expr: "count(ALERTS)", eval_time: 2m, exp_samples: []}
      - expr: 'count by (alertname, kind) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="OttlaLogDirectoryMissing", kind="directory_missing"}', value: 1}
          - {labels: '{alertname="OttlaLogDamaged", kind="log_damaged"}', value: 1}
          - {labels: '{alertname="OttlaNotAVoter", kind="not_a_voter"}', value: 1}
          - {labels: '{alertname="OttlaCertificateRefused", kind="certificate_refused"}', value: 1}
          - {labels: '{alertname="OttlaMetadataRemoved", kind="metadata_removed"}', value: 1}
          - {labels: '{alertname="OttlaUnknownQuorum", kind="unknown_quorum"}', value: 1}
          - {labels: '{alertname="OttlaNoQuorum", kind="no_quorum"}', value: 1}
          - {labels: '{alertname="OttlaControllerStuck", kind="controller_stuck"}', value: 1}
          - {labels: '{alertname="OttlaOutOfDescriptors", kind="out_of_descriptors"}', value: 1}
          - {labels: '{alertname="OttlaDuplicateNodeId", kind="duplicate_node_id"}', value: 1}
          - {labels: '{alertname="OttlaForeignController", kind="foreign_controller"}', value: 1}
          - {labels: '{alertname="OttlaBrokerUnreachable", kind="broker_unreachable"}', value: 1}
          - {labels: '{alertname="OttlaBrokerIsolated", kind="broker_isolated"}', value: 1}
          - {labels: '{alertname="OttlaDiskSlow", kind="disk_slow"}', value: 1}
          - {labels: '{alertname="OttlaNoSpaceForJournal", kind="no_space_for_journal"}', value: 1}
          - {labels: '{alertname="OttlaRecordsDamaged", kind="records_damaged"}', value: 1}
          - {labels: '{alertname="OttlaDiskDamagesData", kind="disk_damages_data"}', value: 1}
          - {labels: '{alertname="OttlaScrubOverdue", kind="scrub_overdue"}', value: 1}
          - {labels: '{alertname="OttlaBytesSetAside", kind="bytes_set_aside"}', value: 1}
          - {labels: '{alertname="OttlaRecordsLost", kind="records_lost"}', value: 1}
          - {labels: '{alertname="OttlaCompactionWaits", kind="compaction_waits"}', value: 1}
          - {labels: '{alertname="OttlaBackgroundWorkFails", kind="background_work_fails"}', value: 1}
          - {labels: '{alertname="OttlaClockUnconfirmed", kind="clock_unconfirmed"}', value: 1}
          - {labels: '{alertname="OttlaClockDiffers", kind="clock_differs"}', value: 1}
          - {labels: '{alertname="OttlaHealingBlocked", kind="healing_blocked"}', value: 1}
          - {labels: '{alertname="OttlaMoveBlocked", kind="move_blocked"}', value: 1}
          - {labels: '{alertname="OttlaMovePaused", kind="move_paused"}', value: 1}
          - {labels: '{alertname="OttlaLogSetAside", kind="log_set_aside"}', value: 1}
          - {labels: '{alertname="OttlaUnknownLogs", kind="unknown_logs"}', value: 1}
          - {labels: '{alertname="OttlaUndeletedLogMissing", kind="undeleted_log_missing"}', value: 1}
          - {labels: '{alertname="OttlaMemoryShort", kind="memory_short"}', value: 1}
          - {labels: '{alertname="OttlaFilesReplaced", kind="files_replaced"}', value: 1}
          - {labels: '{alertname="OttlaTooManyProducers", kind="too_many_producers"}', value: 1}
          - {labels: '{alertname="OttlaTooManyIdleGroups", kind="too_many_idle_groups"}', value: 1}
          - {labels: '{alertname="OttlaRequestsRefused", kind="requests_refused"}', value: 1}
          - {labels: '{alertname="OttlaInternalTopicMissing", kind="internal_topic_missing"}', value: 1}
          - {labels: '{alertname="OttlaArchiveBehind", kind="archive_behind"}', value: 1}
          - {labels: '{alertname="OttlaArchiveForeign", kind="archive_foreign"}', value: 1}
          - {labels: '{alertname="OttlaArchiveDamaged", kind="archive_damaged"}', value: 1}
          - {labels: '{alertname="OttlaRestoreStalled", kind="restore_stalled"}', value: 1}
      - {expr: "count(ALERTS)", eval_time: 11m, exp_samples: []}

  - name: a mirror's alerts outlast a change of the broker that runs the links
    interval: 1m
    input_series:
      - {series: 'ottla_node_problem{instance="a",kind="mirror_behind"}', values: "1x2 0 1x2 0x8"}
      - {series: 'ottla_node_problem{instance="b",kind="mirror_behind"}', values: "0x6 1x3 0x4"}
      - {series: 'ottla_node_problem{instance="b",kind="mirror_stopped"}', values: "0x6 1x3 0x4"}
      - {series: 'ottla_node_problem{instance="b",kind="mirror_source_written"}', values: "0x6 1x3 0x4"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 6m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="OttlaMirrorStopped"}', value: 1}
          - {labels: '{alertname="OttlaMirrorBehind"}', value: 1}
          - {labels: '{alertname="OttlaMirrorSourceWritten"}', value: 1}
      - {expr: "count(ALERTS)", eval_time: 12m, exp_samples: []}
