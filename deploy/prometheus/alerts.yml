# What wakes somebody (critical) and what can wait for the morning (warning).
# The files beside it test each: promtool test rules alerts_test.yml alerts_days_test.yml
#
# An ordinary rolling restart sets off none of them. What grew is counted as `x - min_over_time(x[…])`
# since increase() extrapolates (4 events can be reported as 5) and counts a restart's first events.
# That difference misses what a counter has at its first scrape. So where one burst matters, the whole
# value counts if the node has started in the window, or if the series has appeared in it.
# No rule depends on the name of the scrape job. The labels job, namespace and cluster identify a
# cluster, so every aggregation keeps them. Otherwise a healthy cluster would hide a broken one.
# `procedure` is the section of the manual to follow, as a path in Ottla's repository.
groups:
  - name: ottla
    rules:
      - alert: OttlaNodeDown
        # Targets of a job with this name in its own, and those of any job that were nodes within a day.
        expr: >-
          up == 0
          and on (job, namespace, cluster, instance) (up{job=~".*ottla.*"} or last_over_time(ottla_node_ready[1d]))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          remedy: "Look at its process and its log; 'ottla doctor' says what its clients see. If the node left for good, remove it from the targets."
          procedure: "docs/operate/recovery.md#a-node-is-down"

      # A pod without an address is no target, so its `up` ends instead of becoming 0. These two
      # rules rest on what the surviving controllers report. They leave a pod time to be rescheduled.
      - alert: OttlaControllerAbsent
        expr: max by (job, namespace, cluster, voter) (ottla_quorum_voter_absent) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Controller {{ $labels.voter }} does not respond to the other controllers"
          remedy: "Start it, or repair its network. If it is gone for good, run 'ottla quorum remove-voter {{ $labels.voter }}' and add a new controller."
          procedure: "docs/operate/recovery.md#a-node-is-down"

      - alert: OttlaBrokerAbsent
        expr: max by (job, namespace, cluster, broker) (ottla_controller_broker_absent) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Broker {{ $labels.broker }} is not part of the cluster"
          remedy: "Start it, or repair its network. If it is gone for good, run 'ottla broker remove {{ $labels.broker }}'."
          procedure: "docs/operate/recovery.md#a-node-is-down"

      - alert: OttlaPartitionOffline
        expr: max by (job, namespace, cluster) (ottla_controller_partitions_offline) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader: nothing can be written to or read from them"
          remedy: "Start the brokers that hold their replicas; 'ottla doctor' names them."
          procedure: "docs/operate/recovery.md#a-partition-has-no-leader"

      - alert: OttlaPartitionUnderMinIsr
        expr: sum by (job, namespace, cluster, instance) (ottla_partitions_under_min_isr) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} refuse acks=all: fewer replicas in sync than min.insync.replicas"
          remedy: "Bring the missing replicas back: a broker is down, slow, or has a full disk."
          procedure: "docs/operate/recovery.md#replicas-are-not-in-sync"

      - alert: OttlaPartitionUnderReplicated
        expr: sum by (job, namespace, cluster, instance) (ottla_partitions_under_replicated) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} have replicas that are not in sync"
          remedy: "A follower is down, cut off, slow, or has a bad disk: run 'ottla doctor'."
          procedure: "docs/operate/recovery.md#replicas-are-not-in-sync"

      - alert: OttlaNoActiveController
        # Before the first controller of a new cluster responds, there is nothing to report.
        expr: >-
          (
            sum by (job, namespace, cluster) (ottla_controller_active)
            or 0 * count by (job, namespace, cluster) (last_over_time(ottla_controller_active[1d]))
          ) < 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No controller is active: leaders cannot move, topics cannot be made"
          remedy: "A majority of the controllers must be up and reach each other; 'ottla quorum describe'."
          procedure: "docs/operate/recovery.md#no-controller-is-active"

      - alert: OttlaBrokerFenced
        expr: max by (job, namespace, cluster) (ottla_controller_brokers{state="fenced"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} brokers are fenced: the controller does not hear them"
          remedy: "Start them again, or remove those that are gone for good."
          procedure: "docs/operate/recovery.md#a-node-is-down"

      - alert: OttlaIsrFlapping
        # Shrinks for each replica: a restart of every broker is one. Flapping outlasts a first scrape.
        expr: >-
          sum by (job, namespace, cluster, topic) (
            ottla_topic_isr_shrinks_total - min_over_time(ottla_topic_isr_shrinks_total[15m])
          )
          / (sum by (job, namespace, cluster, topic) (last_over_time(ottla_topic_replicas[15m])) > 0)
          > 2
        labels: {severity: warning}
        annotations:
          summary: "Replicas of {{ $labels.topic }} leave the in-sync replicas and come back, again and again"
          remedy: "A broker or the network between brokers is overloaded: see event loop lag, lag of followers, disks."
          procedure: "docs/operate/recovery.md#replicas-are-not-in-sync"

      - alert: OttlaLogDirectoryOffline
        expr: ottla_log_directory_online == 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.directory }} on {{ $labels.instance }} has failed"
          remedy: "Replace it and restart the broker; its replicas are made again."
          procedure: "docs/operate/recovery.md#a-disk-has-failed"

      - alert: OttlaLogDirectoryFull
        expr: ottla_log_directory_full == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.directory }} on {{ $labels.instance }} accepts no appends: its disk is full"
          remedy: "Enlarge the disk or remove other files from it. 'ottla doctor' says whether moving or deleting records would help. Appends continue by themselves."
          procedure: "docs/operate/recovery.md#a-disk-is-full"

      - alert: OttlaLogDirectoryMissing
        expr: ottla_node_problem{kind="directory_missing"} == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports that a broker started with an unmounted, empty, replaced or old log directory"
          remedy: "Stop that broker, mount its disk and start it. If the disk is lost for good, follow 'ottla doctor'."
          procedure: "docs/operate/recovery.md#partitions-have-no-leader-after-a-restart"

      - alert: OttlaLogDamaged
        expr: ottla_node_problem{kind="log_damaged"} == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Partitions have no leader: their logs on {{ $labels.instance }} are damaged or were removed"
          remedy: "Follow 'ottla doctor'. A restart may keep all records, which an unclean election would lose."
          procedure: "docs/operate/recovery.md#the-only-copy-of-a-partition-is-damaged"

      - alert: OttlaUnknownQuorum
        expr: ottla_node_problem{kind="unknown_quorum"} == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports controllers that do not know a broker's data: their metadata is new or old"
          remedy: "Start the controllers with their old metadata folders. If those are lost, run 'ottla recover brokers'."
          procedure: "docs/operate/recovery.md#brokers-do-not-join-new-controllers"

      - alert: OttlaNoQuorum
        expr: ottla_node_problem{kind="no_quorum"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} finds no active controller"
          remedy: "Start a majority of the controllers. If their disks are lost for good, run 'ottla recover controller' or 'ottla recover brokers'."
          procedure: "docs/operate/recovery.md#no-controller-is-active"

      - alert: OttlaControllerStuck
        expr: ottla_node_problem{kind="controller_stuck"} == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The metadata disk or the quorum thread of {{ $labels.instance }} makes no progress"
          remedy: "Check the disk of metadata.log.dir. If it is lost, run 'ottla quorum remove-voter' and add a new controller."
          procedure: "docs/operate/recovery.md#a-controller-is-stuck"

      - alert: OttlaOutOfDescriptors
        expr: ottla_node_problem{kind="out_of_descriptors"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no file descriptors left for logs or connections"
          remedy: "Raise its limit (ulimit -n), or stop the client that leaks connections; 'ottla doctor' names the numbers."
          procedure: "docs/operate/recovery.md#too-many-open-files"

      - alert: OttlaNotAVoter
        expr: ottla_node_problem{kind="not_a_voter"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The controller {{ $labels.instance }} runs, but is no voter of the quorum"
          remedy: "Start it with --join, and run the 'ottla quorum add-voter' command that its /health/ready shows."
          procedure: "docs/operate/recovery.md#a-controller-is-not-a-voter"

      - alert: OttlaCertificateRefused
        expr: ottla_node_problem{kind="certificate_refused"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} does not cover a name that it advertises"
          remedy: "Replace the certificate, or correct advertised.listeners; /health/ready names the host."
          procedure: "docs/operate/recovery.md#clients-refuse-a-brokers-certificate"

      - alert: OttlaMetadataRemoved
        expr: ottla_node_problem{kind="metadata_removed"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The metadata folder of {{ $labels.instance }} was removed while it runs"
          remedy: "Replace the controller; if a majority has lost its folder, run 'ottla recover brokers'."
          procedure: "docs/operate/recovery.md#the-folder-of-a-running-controller-is-gone"

      - alert: OttlaDuplicateNodeId
        expr: ottla_node_problem{kind="duplicate_node_id"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports two processes with the same node.id"
          remedy: "Stop one of them, and give it a node.id and folders of its own; 'ottla doctor' names their addresses."
          procedure: "docs/operate/recovery.md#a-new-node-is-refused-the-same-nodeid"

      - alert: OttlaForeignController
        expr: ottla_node_problem{kind="foreign_controller"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A controller address of {{ $labels.instance }} leads to another cluster"
          remedy: "Correct controller.quorum.bootstrap.servers, or stop that controller; 'ottla doctor' names the address."
          procedure: "docs/operate/recovery.md#a-controller-address-leads-to-another-cluster"

      - alert: OttlaBrokerUnreachable
        expr: ottla_node_problem{kind="broker_unreachable"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot replicate with a broker that is alive"
          remedy: "Check the network and the firewall between their internal listeners; 'ottla doctor' names the address."
          procedure: "docs/operate/recovery.md#two-brokers-cannot-reach-each-other"

      - alert: OttlaBrokerIsolated
        expr: ottla_node_problem{kind="broker_isolated"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is cut off from its cluster"
          remedy: "Repair the network to the other nodes, or start them. If they stay down, 'ottla broker serve-reads ID' lets clients read."
          procedure: "docs/operate/recovery.md#a-broker-is-isolated"

      - alert: OttlaDiskSlow
        expr: ottla_node_problem{kind="disk_slow"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a slow disk"
          remedy: "Look for its fault or its load with 'dmesg' and 'iostat -x 1'; 'ottla doctor' names the directory."
          procedure: "docs/operate/recovery.md#a-disk-is-slow"

      - alert: OttlaNoSpaceForJournal
        expr: ottla_node_problem{kind="no_space_for_journal"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a disk without space for a journal, which slows writes"
          remedy: "Enlarge the disk or remove other files from it. 'ottla doctor' names the directory, and the space that it needs."
          procedure: "docs/operate/recovery.md#a-disk-has-no-space-for-a-journal"

      - alert: OttlaRecordsDamaged
        expr: ottla_node_problem{kind="records_damaged"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has damaged records that it cannot repair"
          remedy: "Start the brokers of the other replicas; 'ottla doctor' names the offsets, and the command that gives them up."
          procedure: "docs/operate/damage.md#records-have-no-intact-copy"

      - alert: OttlaDiskDamagesData
        expr: ottla_node_problem{kind="disk_damages_data"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a disk that keeps damaging data"
          remedy: "Run 'ottla scrub', and replace the disk; 'ottla doctor' names the directory."
          procedure: "docs/operate/damage.md#a-disk-keeps-damaging-data"

      - alert: OttlaScrubOverdue
        expr: ottla_node_problem{kind="scrub_overdue"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has data that no scrub has checked in time"
          remedy: "'ottla doctor' names the cause, and 'ottla scrub status' shows the progress."
          procedure: "docs/operate/damage.md#a-scrub-is-overdue"

      - alert: OttlaBytesSetAside
        expr: ottla_node_problem{kind="bytes_set_aside"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps damaged bytes, or an old copy of a log, outside its logs"
          remedy: "Check that the partition had another in-sync replica; then delete the files that 'ottla doctor' names."
          procedure: "docs/operate/damage.md#a-start-has-set-bytes-aside"

      - alert: OttlaCompactionWaits
        expr: ottla_node_problem{kind="compaction_waits"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps deleted keys for a replica that is absent or does not compact"
          remedy: "Start the broker that 'ottla doctor' names, or move its replicas."
          procedure: "docs/operate/recovery.md#compaction-waits-for-a-replica"

      - alert: OttlaRecordsLost
        expr: ottla_node_problem{kind="records_lost"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A replica on {{ $labels.instance }} has continued without some records"
          remedy: "'ottla doctor' names the partitions and the offsets; tell their consumers' owners."
          procedure: "docs/operate/damage.md#a-broker-has-lost-records"

      - alert: OttlaBackgroundWorkFails
        expr: ottla_node_problem{kind="background_work_fails"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Background work, such as compaction or the audit log, keeps failing on {{ $labels.instance }}"
          remedy: "Mend the cause before the disk fills; 'ottla doctor' names the work, the partitions and the error."
          procedure: "docs/operate/recovery.md#background-work-keeps-failing"

      - alert: OttlaHealingBlocked
        expr: ottla_node_problem{kind="healing_blocked"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The controller {{ $labels.instance }} cannot replace a dead broker's replicas, or fill a new broker"
          remedy: "Run 'ottla healing status', which names the cause and the remedy."
          procedure: "docs/operate/healing.md#healing-is-blocked"

      - alert: OttlaMoveBlocked
        expr: ottla_node_problem{kind="move_blocked"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The controller {{ $labels.instance }} cannot finish a reassignment, a drain or another goal"
          remedy: "Run 'ottla reassign status', which names the cause and the remedy."
          procedure: "docs/operate/moving.md#why-a-move-waits"

      - alert: OttlaMovePaused
        expr: ottla_node_problem{kind="move_paused"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} copies no replicas, because a throttle is 0 or a target disk lacks space"
          remedy: "Run 'ottla doctor', which names the throttle or the disk."
          procedure: "docs/operate/moving.md#a-move-is-paused"

      - alert: OttlaClockDiffers
        expr: ottla_node_problem{kind="clock_differs"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} or of a controller differs from the cluster's time"
          remedy: "Synchronize the clock of the node that 'ottla doctor' names."
          procedure: "docs/operate/recovery.md#a-clock-is-wrong-or-has-jumped"

      - alert: OttlaClockUnconfirmed
        expr: ottla_node_problem{kind="clock_unconfirmed"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The time has jumped, and {{ $labels.instance }} will delete by the new time within a day"
          remedy: "If the controller's clock is wrong, correct it. Otherwise run 'ottla clock confirm'."
          procedure: "docs/operate/recovery.md#a-clock-is-wrong-or-has-jumped"

      - alert: OttlaLogSetAside
        expr: ottla_node_problem{kind="log_set_aside"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a folder ending in -diverged, which may have records that its partition lacks"
          remedy: "Compare it with a replica ('ottla log verify --compare'). 'ottla log replay' writes missing records to a topic; then delete the folder."
          procedure: "docs/operate/recovery.md#a-folder-ends-in--diverged"

      - alert: OttlaUnknownLogs
        expr: ottla_node_problem{kind="unknown_logs"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has logs of topics that the metadata does not know"
          remedy: "'ottla recover brokers' adopts them; delete the folders only if the records are not needed."
          procedure: "docs/operate/recovery.md#a-broker-reports-unknown-logs"

      - alert: OttlaUndeletedLogMissing
        expr: ottla_node_problem{kind="undeleted_log_missing"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An undeleted topic has partitions without a leader, and {{ $labels.instance }} lacks their folders"
          remedy: "Start the brokers that are down. If all run, 'ottla leader elect --unclean' accepts the loss."
          procedure: "docs/operate/recovery.md#a-topic-was-deleted-by-mistake"

      - alert: OttlaMemoryShort
        expr: ottla_node_problem{kind="memory_short"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is near its memory limit, and slows or refuses clients"
          remedy: "Raise the memory limit, or add brokers; 'ottla doctor' shows the use."
          procedure: "docs/operate/recovery.md#memory-is-short"

      - alert: OttlaFilesReplaced
        expr: ottla_node_problem{kind="files_replaced"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The program of {{ $labels.instance }} was replaced or removed while it runs"
          remedy: "Let the installation finish, and restart the node."
          procedure: "docs/operate/upgrading.md#the-files-of-a-running-node-were-replaced"

      - alert: OttlaTooManyProducers
        expr: ottla_node_problem{kind="too_many_producers"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} remembers so many producers that it is near its limit"
          remedy: "Reuse producers, or shorten producer.id.expiration.ms with 'ottla config set'; 'ottla doctor' names the topics."
          procedure: "docs/operate/recovery.md#too-many-producers"

      - alert: OttlaTooManyIdleGroups
        expr: ottla_node_problem{kind="too_many_idle_groups"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps so many unused groups that it may soon delete some"
          remedy: "Delete the groups that nobody needs, or raise ottla.offsets.idle.max.entries."
          procedure: "docs/operate/topics-and-groups.md#too-many-idle-groups"

      # Partitions without a leader or with too few replicas refuse too. Their own alerts name that cause.
      - alert: OttlaRequestsRefused
        expr: ottla_node_problem{kind="requests_refused"} == 1
          unless on (job, namespace, cluster) (ottla_partitions_under_min_isr > 0 or ottla_controller_partitions_offline > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps refusing the requests for a partition or a coordinator"
          remedy: "Resolve the other alerts first; 'ottla doctor' names the partitions and the error."
          procedure: "docs/operate/recovery.md#a-broker-keeps-refusing-requests"

      - alert: OttlaInternalTopicMissing
        expr: ottla_node_problem{kind="internal_topic_missing"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot create an internal topic that clients need"
          remedy: "Start more brokers, or lower the topic's replication factor; 'ottla doctor' names the setting."
          procedure: "docs/operate/recovery.md#an-internal-topic-cannot-be-created"

      - alert: OttlaArchiveBehind
        expr: ottla_node_problem{kind="archive_behind"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot bring the archive up to date, so retention keeps records"
          remedy: "'ottla backup status' names the cause. Mend it before the disks are full."
          procedure: "docs/operate/recovery.md#the-archive-is-behind"

      - alert: OttlaArchiveForeign
        expr: ottla_node_problem{kind="archive_foreign"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The archive of {{ $labels.instance }} belongs to another cluster: nothing is backed up"
          remedy: "Give each cluster its own ottla.archive.url, or run 'ottla restore'."
          procedure: "docs/operate/recovery.md#the-archive-belongs-to-another-cluster"

      - alert: OttlaRestoreStalled
        expr: ottla_node_problem{kind="restore_stalled"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot build the log of a restored partition"
          remedy: "'ottla doctor' names the partition and the cause. Mend it, and the restore continues."
          procedure: "docs/operate/recovery.md#a-restore-is-stalled"

      - alert: OttlaArchiveDamaged
        expr: ottla_node_problem{kind="archive_damaged"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} found a missing or damaged object in the archive"
          remedy: "Check that all brokers see the same archive, and run 'ottla backup verify'."
          procedure: "docs/operate/recovery.md#the-archive-is-damaged"

      # One broker reports for all links, and another one takes over when it stops.
      - alert: OttlaMirrorStopped
        expr: max by (job, namespace, cluster, kind) (ottla_node_problem{kind="mirror_stopped"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A mirrored topic has stopped following its source"
          remedy: "'ottla mirror status' names the topic, the reason and the remedy."
          procedure: "docs/operate/recovery.md#a-mirror-does-not-follow-its-source"

      - alert: OttlaMirrorBehind
        expr: max by (job, namespace, cluster, kind) (ottla_node_problem{kind="mirror_behind"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A mirror link fails, is paused or lags: a failover would lose records"
          remedy: "'ottla mirror status' names the cause. Mend it before the source's retention removes records."
          procedure: "docs/operate/recovery.md#a-mirror-does-not-follow-its-source"

      - alert: OttlaMirrorSourceWritten
        expr: max by (job, namespace, cluster, kind) (ottla_node_problem{kind="mirror_source_written"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The source of a promoted topic has records that this cluster lacks"
          remedy: "Stop the producers that 'ottla mirror status' names, and copy their records."
          procedure: "docs/operate/recovery.md#a-mirror-does-not-follow-its-source"

      - alert: OttlaRestorePointOld
        expr: >-
          time() - max by (job, namespace, cluster) (ottla_archive_restore_point_timestamp_seconds)
          > max by (job, namespace, cluster) (ottla_archive_lag_max_seconds) + 900
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The latest restore point is {{ $value | humanizeDuration }} old"
          remedy: "A restore would lose all later records. 'ottla backup status' names the cause."
          procedure: "docs/operate/recovery.md#the-archive-is-behind"

      - alert: OttlaArchiveErrors
        expr: >-
          (
            ottla_archive_errors_total
              and on (job, namespace, cluster, instance) abs(time() - process_start_time_seconds) < 600
            or ottla_archive_errors_total
              unless ottla_archive_errors_total offset 10m
              and count_over_time(ottla_archive_errors_total[10m])
                < on (job, namespace, cluster, instance) group_left count_over_time(ottla_node_ready[10m])
            or ottla_archive_errors_total
              - min_over_time(ottla_archive_errors_total[10m])
          ) > 20
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} requests of {{ $labels.instance }} to the archive failed in 10 minutes"
          remedy: "Check the store, its rate limits and the broker's credentials. The broker's log has the errors."
          procedure: "docs/operate/recovery.md#the-archive-is-behind"

      - alert: OttlaDiskLow
        expr: ottla_node_problem{kind="disk_low"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports a disk with few bytes or inodes left"
          remedy: "Enlarge the disk or remove other files from it. 'ottla doctor' names the disk, and what uses it."
          procedure: "docs/operate/recovery.md#a-disk-is-filling-up"

      - alert: OttlaDiskFillsUp
        # The trend of the last hour, and of the last ten minutes, so that the alert ends with a burst.
        # A move lowers the headroom once, by its accepted bytes. That is no trend.
        expr: >-
          ottla_disk_headroom_bytes
            + 4 * (delta(ottla_disk_headroom_bytes[1h]) + increase(ottla_disk_accepted_bytes_total[1h])) < 0
          and ottla_disk_headroom_bytes
            + 24 * (delta(ottla_disk_headroom_bytes[10m]) + increase(ottla_disk_accepted_bytes_total[10m])) < 0
          or ottla_disk_headroom_inodes + 4 * delta(ottla_disk_headroom_inodes[1h]) < 0
          and ottla_disk_headroom_inodes + 24 * delta(ottla_disk_headroom_inodes[10m]) < 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "At the present rate, the disk of {{ $labels.directory }} on {{ $labels.instance }} runs out of bytes or inodes within four hours"
          remedy: "Enlarge the disk, or slow the producers of the topics that grow."
          procedure: "docs/operate/recovery.md#a-disk-is-filling-up"

      - alert: OttlaDiskFillsSlowly
        # The trend of each of the last two days. Whole days hide the daily cycle of the traffic.
        expr: >-
          ottla_disk_headroom_bytes
            + 3 * (delta(ottla_disk_headroom_bytes[1d]) + increase(ottla_disk_accepted_bytes_total[1d])) < 0
          and ottla_disk_headroom_bytes
            + 3 * (delta(ottla_disk_headroom_bytes[1d] offset 1d) + increase(ottla_disk_accepted_bytes_total[1d] offset 1d)) < 0
          or ottla_disk_headroom_inodes + 3 * delta(ottla_disk_headroom_inodes[1d]) < 0
          and ottla_disk_headroom_inodes + 3 * delta(ottla_disk_headroom_inodes[1d] offset 1d) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "At the present rate, the disk of {{ $labels.directory }} on {{ $labels.instance }} runs out of bytes or inodes within three days"
          remedy: "Enlarge the disk, add a broker, or set a retention for the topics that grow."
          procedure: "docs/operate/recovery.md#a-disk-is-filling-up"

      - alert: OttlaFollowerLags
        # A follower that is fenced, silent or out of space has no series.
        expr: max by (job, namespace, cluster, follower) (ottla_follower_lag_max_records) > 100000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.follower }} is {{ $value }} records behind a leader"
          remedy: "Its disk, CPU or network is too slow, or a catch-up is throttled."
          procedure: "docs/operate/recovery.md#replicas-are-not-in-sync"

      - alert: OttlaGroupLags
        # One step of the lag looks like growth for 10 minutes, so `for` must be longer.
        expr: >-
          max by (job, namespace, cluster, group, topic) (ottla_group_lag_records) > 10000
          and max by (job, namespace, cluster, group, topic) (ottla_group_lag_records)
          > max by (job, namespace, cluster, group, topic) (ottla_group_lag_records offset 10m)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} is {{ $value }} records behind on {{ $labels.topic }}, and falls behind further"
          remedy: "Add consumers (up to the number of partitions) or make them faster; 'ottla group describe'."
          procedure: "docs/operate/troubleshooting.md#why-does-a-group-lag"

      - alert: OttlaGroupStalls
        # A group that reads old records again is catching up if their age falls. The step at its
        # start looks like growth for 10 minutes, so `for` must be longer. A new coordinator may
        # not know the age for 15 minutes: the last value then counts, as long as records wait.
        # An ottla-dlt group only marks retried dead letters, and must not be deleted as unused.
        expr: >-
          (
            max by (job, namespace, cluster, group, topic) (ottla_group_oldest_unread_seconds{group!~"ottla-dlt[.].*"})
            or max by (job, namespace, cluster, group, topic) (last_over_time(ottla_group_oldest_unread_seconds{group!~"ottla-dlt[.].*"}[20m]))
              and max by (job, namespace, cluster, group, topic) (max_over_time(ottla_group_lag_records[2m])) > 0
          ) > 300
          unless max by (job, namespace, cluster, group, topic) (ottla_group_oldest_unread_seconds)
            < max by (job, namespace, cluster, group, topic) (ottla_group_oldest_unread_seconds offset 10m)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A record of {{ $labels.topic }} has waited {{ $value | humanizeDuration }} for group {{ $labels.group }}"
          remedy: "Its consumers are down, hang or are too slow; 'ottla group describe' shows the cause. Delete the group if it is not used."
          procedure: "docs/operate/troubleshooting.md#records-wait-for-a-group"

      - alert: OttlaShareGroupLags
        # Each broker reports the lag in some of the partitions.
        expr: >-
          sum by (job, namespace, cluster, group, topic) (ottla_share_lag_records) > 10000
          and sum by (job, namespace, cluster, group, topic) (ottla_share_lag_records)
          > sum by (job, namespace, cluster, group, topic) (ottla_share_lag_records offset 10m)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Share group {{ $labels.group }} has {{ $value }} unfinished records in {{ $labels.topic }}, and their number grows"
          remedy: "Add workers or make them faster; 'ottla group describe'."
          procedure: "docs/operate/troubleshooting.md#a-queue-grows"

      - alert: OttlaShareGroupStalls
        # The counter is absent if no worker has fetched since the broker started, hence `unless`.
        # max_over_time bridges the moment in which a coordinator moves.
        expr: >-
          sum by (job, namespace, cluster, group, topic) (max_over_time(ottla_share_lag_records[2m])) > 0
          unless sum by (job, namespace, cluster, group, topic) (rate(ottla_share_acknowledged_records_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Records wait in {{ $labels.topic }}, and share group {{ $labels.group }} accepts none"
          remedy: "Its workers are down, hang or fail; 'ottla group describe' shows them. Delete the group if it is not used."
          procedure: "docs/operate/troubleshooting.md#a-queue-grows"

      - alert: OttlaShareDeliveryLimitReached
        expr: >-
          sum by (job, namespace, cluster, group, topic) (
            ottla_share_delivery_limit_records_total
              and on (job, namespace, cluster, instance) abs(time() - process_start_time_seconds) < 600
            or ottla_share_delivery_limit_records_total
              unless ottla_share_delivery_limit_records_total offset 10m
              and count_over_time(ottla_share_delivery_limit_records_total[10m])
                < on (job, namespace, cluster, instance) group_left count_over_time(ottla_node_ready[10m])
            or ottla_share_delivery_limit_records_total
              - min_over_time(ottla_share_delivery_limit_records_total[10m])
          ) > 0
        labels: {severity: warning}
        annotations:
          summary: "Share group {{ $labels.group }} gave up {{ $value }} records of {{ $labels.topic }} at the delivery limit"
          remedy: "Workers fail on these records, or need longer than share.record.lock.duration.ms. The group's dead letter topic names the records: 'ottla dlt list'."
          procedure: "docs/operate/troubleshooting.md#a-queue-gives-records-up"

      - alert: OttlaDeadLettersSkipped
        expr: >-
          (
            ottla_share_dead_letter_skipped_records_total
              and on (job, namespace, cluster, instance) abs(time() - process_start_time_seconds) < 600
            or ottla_share_dead_letter_skipped_records_total
              unless ottla_share_dead_letter_skipped_records_total offset 10m
              and count_over_time(ottla_share_dead_letter_skipped_records_total[10m])
                < on (job, namespace, cluster, instance) group_left count_over_time(ottla_node_ready[10m])
            or ottla_share_dead_letter_skipped_records_total
              - min_over_time(ottla_share_dead_letter_skipped_records_total[10m])
          ) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gave up {{ $value }} records without writing their dead letters"
          remedy: "The group reads its own dead letter topic, or has turned its letters off while they waited. The broker's log names the group."
          procedure: "docs/operate/troubleshooting.md#a-queue-gives-records-up"

      - alert: OttlaBrokerSaturated
        # A busy broker serves more in larger batches. It needs help once requests also wait.
        expr: >-
          ottla_broker_utilization_ratio > 0.9
          and rate(ottla_event_loop_lag_seconds_sum[5m]) / rate(ottla_event_loop_lag_seconds_count[5m]) > 0.01
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value | humanizePercentage }} busy, and delays requests"
          remedy: "'ottla doctor' names the busiest clients, and whether CPU is lacking. Raise linger.ms of producers, set a quota, or add brokers."
          procedure: "docs/operate/recovery.md#a-broker-is-overloaded"

      - alert: OttlaEventLoopStalls
        # A node may stall while it starts: its first five minutes do not count.
        expr: >-
          ottla_event_loop_stalls_total - min_over_time(ottla_event_loop_stalls_total[5m]) > 0
          unless on (job, namespace, cluster, instance) time() - process_start_time_seconds < 600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} stood still for half a second or longer"
          remedy: "Its machine is overloaded, pauses it, or swaps; its log has the times."
          procedure: "docs/operate/recovery.md#a-broker-is-overloaded"

      - alert: OttlaNodeNotReady
        expr: ottla_node_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is up, and not ready"
          remedy: "/health/ready on it names the reasons."
          procedure: "docs/operate/recovery.md#a-node-is-not-ready"

      - alert: OttlaTransactionHangs
        # Coordinators end a transaction after transaction.max.timeout.ms at the latest: 900 s, unless
        # it is set. The second metric also sees those that no coordinator knows of.
        expr: >-
          max by (job, namespace, cluster) (ottla_transactions_oldest_open_seconds) > 960
          or max by (job, namespace, cluster) (ottla_partitions_open_transaction_silent_seconds) > 960
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A transaction is open for {{ $value | humanizeDuration }}: readers of committed records wait for it"
          remedy: "'ottla txn find-hanging' and 'ottla txn list' name it."
          procedure: "docs/develop/clients.md#a-transaction-that-stays-open"

      - alert: OttlaUnexpectedErrors
        expr: >-
          (
            ottla_request_unexpected_errors_total
              and on (job, namespace, cluster, instance) abs(time() - process_start_time_seconds) < 600
            or ottla_request_unexpected_errors_total
              unless ottla_request_unexpected_errors_total offset 10m
              and count_over_time(ottla_request_unexpected_errors_total[10m])
                < on (job, namespace, cluster, instance) group_left count_over_time(ottla_node_ready[10m])
            or ottla_request_unexpected_errors_total
              - min_over_time(ottla_request_unexpected_errors_total[10m])
          ) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} met faults of its own while it served requests"
          remedy: "Its log has the tracebacks: please report them."
          procedure: "docs/operate/recovery.md#a-node-reports-unexpected-errors"

      - alert: OttlaCertificateExpires
        expr: ottla_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} for {{ $labels.purpose }} expires in less than 14 days"
          remedy: "Replace its files. The node reads them within seconds, without a restart."
          procedure: "docs/operate/recovery.md#a-certificate-expires"

      - alert: OttlaAuthenticationsFail
        # A program that keeps trying with a wrong password fails twice a second on each broker.
        expr: >-
          sum by (job, namespace, cluster, instance) (rate(ottla_authentications_total{result="failure"}[5m])) > 20
          or sum by (job, namespace, cluster, instance) (
            ottla_authentications_total{result="failure"}
              and on (job, namespace, cluster, instance) abs(time() - process_start_time_seconds) < 300
            or ottla_authentications_total{result="failure"}
              unless ottla_authentications_total offset 5m
              and count_over_time(ottla_authentications_total[5m])
                < on (job, namespace, cluster, instance) group_left count_over_time(ottla_node_ready[5m])
          ) / 300 > 20
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} clients per second fail to authenticate on {{ $labels.instance }}"
          remedy: "Many programs have a wrong password, or somebody guesses passwords: the log of the node has their addresses."
          procedure: "docs/operate/troubleshooting.md#many-logins-fail"
