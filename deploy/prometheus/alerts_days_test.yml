# promtool test rules alerts_days_test.yml: the alerts that watch days, evaluated every 5 minutes.
rule_files: [alerts.yml]
evaluation_interval: 5m

tests:
  # The first three disks are full after five days.
  - name: bytes and inodes run out slowly
    interval: 5m
    input_series:
      - {series: 'ottla_controller_active{instance="a"}', values: "1x1440"}
      # 300 MB a day.
      - {series: 'ottla_disk_headroom_bytes{instance="a",directory="bytes"}', values: "1500000000-1041666x1440"}
      - {series: 'ottla_disk_accepted_bytes_total{instance="a",directory="bytes"}', values: "0x1440"}
      - {series: 'ottla_disk_headroom_inodes{instance="a",directory="inodes"}', values: "144000-100x1440"}
      # One load of half the disk.
      - {series: 'ottla_disk_headroom_bytes{instance="a",directory="load"}', values: "2000000000x499 1000000000x940"}
      - {series: 'ottla_disk_accepted_bytes_total{instance="a",directory="load"}', values: "0x1440"}
      # It grows by day, and retention frees as much by night.
      - {series: 'ottla_disk_headroom_bytes{instance="a",directory="cycle"}', values: "2000000000-5000000x143 1280000000+5000000x143 2000000000-5000000x143 1280000000+5000000x143 2000000000-5000000x143 1280000000+5000000x143 2000000000-5000000x143 1280000000+5000000x143 2000000000-5000000x143 1280000000+5000000x143"}
      - {series: 'ottla_disk_accepted_bytes_total{instance="a",directory="cycle"}', values: "0x1440"}
      # Moves add 300 MB a day.
      - {series: 'ottla_disk_headroom_bytes{instance="a",directory="moves"}', values: "2000000000-1041666x1440"}
      - {series: 'ottla_disk_accepted_bytes_total{instance="a",directory="moves"}', values: "0+1041666x1440"}
    promql_expr_test:
      - expr: 'count by (directory) (ALERTS{alertstate="firing", alertname="OttlaDiskFillsSlowly"})'
        eval_time: 1d23h
        exp_samples: []
      - expr: 'count by (directory) (count_over_time(ALERTS{alertstate="firing", alertname="OttlaDiskFillsSlowly"}[5d]))'
        eval_time: 5d
        exp_samples: [{labels: '{directory="bytes"}', value: 1}, {labels: '{directory="inodes"}', value: 1}]
      - expr: 'count by (directory) (ALERTS{alertstate="firing", alertname="OttlaDiskFillsSlowly"})'
        eval_time: 2d2h
        exp_samples: [{labels: '{directory="bytes"}', value: 1}, {labels: '{directory="inodes"}', value: 1}]
      - expr: 'count by (directory) (ALERTS{alertstate="firing", alertname="OttlaDiskFillsUp"})'
        eval_time: 4d21h
        exp_samples: [{labels: '{directory="bytes"}', value: 1}, {labels: '{directory="inodes"}', value: 1}]
