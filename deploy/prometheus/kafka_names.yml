# Optional. Records Ottla's metrics under the usual names of Kafka's exporters, so that existing
# alerts keep working. docs/operate/monitoring.md lists the differences and the missing names.
#
# Rules aggregate with `without`, never with `by`: the targets' labels stay, and clusters do not mix.
# Counters are never summed: rate() would mistake a deleted topic for a restart.
groups:
  # The JMX exporter with lowercaseOutputName. Each series belongs to one node.
  - name: ottla-as-jmx-exporter
    rules:
      - record: kafka_controller_kafkacontroller_activecontrollercount
        expr: ottla_controller_active
      - record: kafka_controller_kafkacontroller_offlinepartitionscount
        expr: ottla_controller_known_partitions_offline
      - record: kafka_controller_kafkacontroller_preferredreplicaimbalancecount
        expr: ottla_controller_known_partitions_led_elsewhere
      - record: kafka_controller_kafkacontroller_globaltopiccount
        expr: ottla_controller_known_topics
      - record: kafka_controller_kafkacontroller_globalpartitioncount
        expr: ottla_controller_known_partitions
      - record: kafka_controller_kafkacontroller_activebrokercount
        expr: ottla_controller_known_unfenced_brokers
      - record: kafka_controller_kafkacontroller_fencedbrokercount
        expr: ottla_controller_known_fenced_brokers

      - record: kafka_server_replicamanager_underreplicatedpartitions
        expr: ottla_partitions_below_replication_factor
      - record: kafka_server_replicamanager_underminisrpartitioncount
        expr: ottla_partitions_under_min_isr
      # A target may have a label `role` too. Adding 0 restores it.
      - record: kafka_server_replicamanager_partitioncount
        expr: sum without (role) (ottla_partitions) + ignoring (role) group_right () 0 * ottla_partitions_under_min_isr
      - record: kafka_server_replicamanager_leadercount
        expr: sum without (role) (ottla_partitions{role="leader"}) + ignoring (role) group_right () 0 * ottla_partitions_under_min_isr
      - record: kafka_server_replicamanager_offlinereplicacount
        expr: sum without (role) (ottla_partitions{role="offline"}) + ignoring (role) group_right () 0 * ottla_partitions_under_min_isr
      - record: kafka_server_replicamanager_isrshrinks_total
        expr: ottla_broker_isr_proposed_shrinks_total
      - record: kafka_server_replicamanager_isrexpands_total
        expr: ottla_broker_isr_expands_total

      # Kafka has a series for each topic, and one without `topic` for the broker's total.
      - record: kafka_server_brokertopicmetrics_messagesin_total
        expr: ottla_topic_received_records_total or ottla_broker_received_records_total
      - record: kafka_server_brokertopicmetrics_bytesin_total
        expr: ottla_topic_received_bytes_total or ottla_broker_received_bytes_total
      - record: kafka_server_brokertopicmetrics_bytesout_total
        expr: ottla_topic_sent_bytes_total or ottla_broker_sent_bytes_total
      - record: kafka_server_brokertopicmetrics_replicationbytesin_total
        expr: ottla_broker_replication_received_bytes_total
      - record: kafka_server_brokertopicmetrics_replicationbytesout_total
        expr: ottla_broker_replication_sent_bytes_total

      # Followers report 0.
      - record: kafka_cluster_partition_replicascount
        expr: ottla_partition_replication_factor or 0 * ottla_partition_size_bytes
      - record: kafka_cluster_partition_insyncreplicascount
        expr: ottla_partition_in_sync_replicas or 0 * ottla_partition_size_bytes
      - record: kafka_cluster_partition_underreplicated
        expr: (ottla_partition_in_sync_replicas < bool ottla_partition_replication_factor) or 0 * ottla_partition_size_bytes

      - record: kafka_log_logmanager_offlinelogdirectorycount
        expr: sum without (directory) (1 - ottla_log_directory_online)
      - record: kafka_log_log_size
        expr: ottla_partition_size_bytes
      - record: kafka_log_log_logstartoffset
        expr: ottla_partition_log_start_offset
      - record: kafka_log_log_logendoffset
        expr: ottla_partition_log_end_offset

      # Kafka counts a consumer's fetch twice: as Fetch and as FetchConsumer.
      - record: kafka_network_requestmetrics_requests_total
        expr: >-
          max without (api) (
            label_replace(ottla_requests_total, "request", "$1", "api", "(.*)")
            or label_replace(ottla_requests_total{api="Fetch"}, "request", "FetchConsumer", "api", ".*")
          )
      - record: kafka_network_requestmetrics_errors_total
        expr: max without (api) (label_replace(ottla_request_errors_total, "request", "$1", "api", "(.*)"))

      # One event loop does the work of both of Kafka's thread pools.
      - record: kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent
        expr: 1 - ottla_broker_utilization_ratio
      - record: kafka_network_socketserver_networkprocessoravgidle_percent
        expr: 1 - ottla_broker_utilization_ratio

  # kafka_exporter. Each series belongs to the cluster, so its rule removes the labels in which the
  # nodes of the shipped scrape configurations differ: instance, machine, role, pod, container.
  #
  # Nodes are scraped at different times. When a leader or a coordinator changes, no node may report
  # a series for a moment, which would reset the `for` of an alert. last_over_time bridges that gap.
  - name: ottla-as-kafka-exporter
    rules:
      - record: kafka_brokers
        expr: >-
          max without (instance, machine, role, pod, container) (
            ottla_controller_known_unfenced_brokers and ottla_controller_active == 1
          )
          or max without (instance, machine, role, pod, container) (ottla_controller_known_unfenced_brokers)
      # The leaders are counted for the topics beyond the controllers' cap on series.
      - record: kafka_topic_partitions
        expr: >-
          max without (instance, machine, role, pod, container) (ottla_controller_known_topic_partitions)
          or count without (partition) (
            max without (instance, machine, role, pod, container) (last_over_time(ottla_partition_replicas[2m]))
          )
      - record: kafka_topic_partition_replicas
        expr: >-
          max without (instance, machine, role, pod, container) (ottla_partition_replicas or ottla_controller_offline_replicas)
          or max without (instance, machine, role, pod, container) (last_over_time(ottla_partition_replicas[2m]))
      - record: kafka_topic_partition_in_sync_replica
        expr: >-
          min without (instance, machine, role, pod, container) (
            ottla_partition_in_sync_replicas or ottla_controller_offline_in_sync_replicas
          )
          or min without (instance, machine, role, pod, container) (last_over_time(ottla_partition_in_sync_replicas[2m]))
      # Unlike the broker's metric of this name, it is 1 while a move copies a new replica.
      - record: kafka_topic_partition_under_replicated_partition
        expr: >-
          max without (instance, machine, role, pod, container) (
            (ottla_partition_in_sync_replicas < bool ottla_partition_replicas)
            or (ottla_controller_offline_in_sync_replicas < bool ottla_controller_offline_replicas)
          )
          or max without (instance, machine, role, pod, container) (
            last_over_time(ottla_partition_in_sync_replicas[2m]) < bool last_over_time(ottla_partition_replicas[2m])
          )
      # Only a leader reports ottla_partition_replicas. A partition without a leader has no offsets.
      - record: kafka_topic_partition_current_offset
        expr: >-
          max without (instance, machine, role, pod, container) (ottla_partition_high_watermark and ottla_partition_replicas)
          or max without (instance, machine, role, pod, container) (
            last_over_time(ottla_partition_high_watermark[2m]) and last_over_time(ottla_partition_replicas[2m])
          )
          unless max without (instance, machine, role, pod, container) (ottla_controller_offline_replicas)
      - record: kafka_topic_partition_oldest_offset
        expr: >-
          max without (instance, machine, role, pod, container) (ottla_partition_log_start_offset and ottla_partition_replicas)
          or max without (instance, machine, role, pod, container) (
            last_over_time(ottla_partition_log_start_offset[2m]) and last_over_time(ottla_partition_replicas[2m])
          )
          unless max without (instance, machine, role, pod, container) (ottla_controller_offline_replicas)

      # Beyond the cap on series, a group and topic has one series with the sum of its partitions.
      - record: kafka_consumergroup_lag
        expr: >-
          max without (group) (label_replace(
            max without (instance, machine, role, pod, container) (ottla_group_partition_lag_offsets)
            or max without (instance, machine, role, pod, container) (last_over_time(ottla_group_partition_lag_offsets[2m]))
            or ignoring (partition) max without (instance, machine, role, pod, container) (ottla_group_lag_offsets),
            "consumergroup", "$1", "group", "(?s)(.*)"
          ))
      - record: kafka_consumergroup_lag_sum
        expr: >-
          max without (group) (label_replace(
            max without (instance, machine, role, pod, container) (ottla_group_lag_offsets)
            or max without (instance, machine, role, pod, container) (last_over_time(ottla_group_lag_offsets[2m])),
            "consumergroup", "$1", "group", "(?s)(.*)"
          ))
