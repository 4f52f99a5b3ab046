# Alert rules for Prometheus; see docs/operating.md. They expect a scrape job named sotto. Rules for
# a feature that a relay does not use find no metrics and stay silent.
groups:
  - name: sotto-availability
    rules:
      - alert: SottoDown
        expr: up{job="sotto"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes"
          description: Check that the relay runs, and read the end of its log.

      - alert: SottoNotScraped
        expr: absent(up{job="sotto"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus knows no relay"
          description: Name the scrape job sotto, or change the job in these rules.

      - alert: SottoRestarting
        expr: changes(process_start_time_seconds{job="sotto"}[30m]) > 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has restarted more than three times in 30 minutes"
          description: Read the relay's log, and check whether the system kills it for lack of memory.

      - alert: SottoOverloaded
        expr: avg_over_time((sotto_load_tier == bool 2)[5m:15s]) > 0.3
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is overloaded and refuses logins"
          description: Give the relay more memory (GOMEMLIMIT) or CPU, or add nodes.

      - alert: SottoDegraded
        expr: sotto_load_tier >= 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has been short of memory or CPU for 15 minutes"
          description: Give the relay more memory (GOMEMLIMIT) or CPU before it refuses logins.

      - alert: SottoFileDescriptorsLow
        expr: process_open_fds{job="sotto"} / process_max_fds{job="sotto"} > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses more than 90% of its file descriptors"
          description: Raise the hard limit (LimitNOFILE); each connection needs a descriptor.

      - alert: SottoLimitHit
        expr: rate(sotto_limit_hits_total[5m]) > 0.1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps applying the limit {{ $labels.limit }} to {{ $labels.dialect }} clients"
          description: The relay's log says how to raise the limit. If one client causes this, see sotto admin sessions.

  - name: sotto-messages
    rules:
      - alert: SottoStoreFailed
        expr: sotto_store_failed == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The store of {{ $labels.instance }} has failed"
          description: Repair the disk and restart the relay. In a cluster, check the database.

      - alert: SottoStoreFull
        expr: sotto_store_full == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The store of {{ $labels.instance }} is full, so new letters and posts are refused"
          description: Free disk space, raise --limit store-bytes or store-messages, or use sotto admin inbox purge.

      - alert: SottoStoreFilling
        expr: sotto_filling{what="store"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The store of {{ $labels.instance }} is 80% full"
          description: Nothing expires by age. Add disk space, raise --limit store-bytes or store-messages, or free room as in docs/operating.md.

      - alert: SottoStoreDamaged
        expr: increase(sotto_store_damaged_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has skipped damaged entries of its store"
          description: Check the disk. Stop the relay and run sotto inbox check.

      - alert: SottoStoredMessagesLost
        expr: increase(sotto_messages_dropped_total{reason=~"evicted|refused"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has lost accepted messages ({{ $labels.reason }})"
          description: An inbox or the store was full. Find it with sotto admin inbox list, and raise its limit.

      - alert: SottoLiveMessagesDropped
        expr: sum without (reason) (rate(sotto_messages_dropped_total{reason=~"slow|gone"}[5m])) > 1 + 0.01 * rate(sotto_messages_accepted_total[5m])
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} drops more than 1% of its messages"
          description: Recipients read too slowly or lose their connections. See sotto admin top.

      - alert: SottoPushesFailing
        expr: increase(sotto_pushes_total{result="failed"}[15m]) > ignoring (result) (10 + increase(sotto_pushes_total{result="sent"}[15m]))
        labels: { severity: warning }
        annotations:
          summary: "Most pushes of {{ $labels.instance }} fail"
          description: The messages are kept. Check --push-contact and that the relay can make https requests; its log names the hosts.

      - alert: SottoWakeupsFailing
        expr: increase(sotto_wakeups_total{result=~"failed|dropped"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} could not wake absent recipients ({{ $labels.result }})"
          description: Their mail is kept. Check the webhook of --wake-url; the relay's log has the cause.

  - name: sotto-pools
    rules:
      - alert: SottoJobsDying
        expr: increase(sotto_pool_buried_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "A pool at {{ $labels.instance }} has given up jobs"
          description: Find its key with sotto admin inbox list. With that identity, sotto dead lists and revives them.

      - alert: SottoJobHanging
        expr: sotto_pool_oldest_running_seconds > 3600
        labels: { severity: warning }
        annotations:
          summary: "A worker at {{ $labels.instance }} has had its job for over an hour"
          description: If the job should not take that long, restart the worker, and give its handler a timeout.

  - name: sotto-logs
    rules:
      - alert: SottoLogsFull
        expr: sotto_log_full == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The logs of groups at {{ $labels.instance }} cannot grow, so new posts and edits are refused"
          description: Add disk space or raise --limit store-bytes, or erase what sotto admin logs list --by owner or --by source shows.

      - alert: SottoLogsFilling
        expr: sotto_log_room_used_bytes / sotto_log_room_bytes > 0.7
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The logs of groups at {{ $labels.instance }} have filled 70% of their room"
          description: At 87.5% only small ones can grow. Add disk space or raise --limit store-bytes.

      - alert: SottoChatFilling
        expr: sotto_filling{what="chat"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A chat at {{ $labels.instance }} has reached 80% of its limits"
          description: At 100% it drops its oldest entries. Raise --limit log-entries and log-bytes; sotto admin logs list shows the largest.

      - alert: SottoLogWritesRefused
        expr: increase(sotto_log_refused_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has refused writes to the logs of groups ({{ $labels.reason }})"
          description: The store, the room for logs or the share of one source is full. See sotto admin logs list --by source.

  - name: sotto-files
    rules:
      - alert: SottoFilesFilling
        expr: sotto_file_room_used_bytes / sotto_file_room_bytes > 0.8
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Stored files at {{ $labels.instance }} have filled 80% of their room"
          description: Uploads are refused when it is full. Add disk space or raise --limit file-store-bytes, or see sotto admin files list.

      - alert: SottoFileStoreFailing
        expr: increase(sotto_file_failures_total[5m]) > 0
        for: 6m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot access stored files"
          description: Check its disk or the bucket of --files; the relay's log has the cause.

  - name: sotto-certificates
    rules:
      - alert: SottoCertificateExpiring
        expr: (sotto_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The certificate {{ $labels.certificate }} of {{ $labels.instance }} expires within 14 days"
          description: Replace its files. With ACME, the relay's log says why the renewal fails.

      - alert: SottoCertificateExpiringNow
        expr: (sotto_certificate_expiry_timestamp_seconds > 0) - time() < 2 * 86400
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The certificate {{ $labels.certificate }} of {{ $labels.instance }} has expired, or will within two days"
          description: Replace its files. With ACME, the relay's log says why the renewal fails.

      - alert: SottoCertificateMissing
        expr: sotto_certificate_expiry_timestamp_seconds == 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no certificate for {{ $labels.certificate }}"
          description: The relay asks for one when a client connects. Try sotto doctor, then read the relay's log.

  - name: sotto-cluster-and-mesh
    rules:
      - alert: SottoClusterNodeOut
        expr: sotto_cluster_joined == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is out of its cluster and serves nobody"
          description: Check the database and the network between it and the node.

      - alert: SottoClusterNodeFlapping
        expr: increase(sotto_cluster_losses_total[30m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps losing its membership, which closes its connections"
          description: Check the latency of the database, and whether the node is short of CPU.

      - alert: SottoClusterDatabaseSlow
        expr: sotto_cluster_pending_puts > 1000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "More than 1,000 messages at {{ $labels.instance }} wait for their commit"
          description: The database is the bottleneck. Check its disk and CPU.

      - alert: SottoClusterNATSDown
        expr: sotto_cluster_nats_connected == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not connected to NATS"
          description: The database carries live traffic meanwhile. Check the server of --cluster-nats.

      - alert: SottoMeshIsolated
        expr: sotto_mesh_links == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is linked with no other relay"
          description: Check the addresses and keys of --peer; the relay's log has the cause.
