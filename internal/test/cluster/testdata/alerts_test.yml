# Cases for `promtool test rules`. Each lists all alerts that fire at a time.
rule_files: [../../../../deploy/alerts.yml]
evaluation_interval: 1m
tests:
  - name: a healthy relay with routine drops, one restart and a short overload
    interval: 1m
    input_series:
      - { series: 'up{job="sotto",instance="a"}', values: 1x30 0 1x40 }
      - { series: 'sotto_load_tier{instance="a"}', values: 0x67 2 0x3 }
      - { series: 'sotto_messages_accepted_total{instance="a"}', values: 0+60000x70 }
      - { series: 'sotto_messages_dropped_total{instance="a",reason="slow"}', values: 0+300x70 }
      - { series: 'sotto_messages_dropped_total{instance="a",reason="repeat"}', values: 0+9000x70 }
      - { series: 'sotto_wakeups_total{instance="a",result="reported"}', values: 0+10x70 }
      - { series: 'sotto_pushes_total{instance="a",result="sent"}', values: 0+10x70 }
      - { series: 'sotto_pushes_total{instance="a",result="failed"}', values: 0+5x70 }
      - { series: 'sotto_file_room_used_bytes{instance="a"}', values: 70x70 }
      - { series: 'sotto_file_room_bytes{instance="a"}', values: 100x70 }
      - { series: 'sotto_file_failures_total{instance="a"}', values: 0x50 3x19 }
      - { series: 'sotto_pool_buried_total{instance="a"}', values: 5x70 }
      - { series: 'sotto_pool_oldest_running_seconds{instance="a"}', values: 0+60x30 0x39 }
      - { series: 'sotto_certificate_expiry_timestamp_seconds{instance="a",certificate="c"}', values: 2592000x70 }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[70m])', eval_time: 70m, exp_samples: [] }

  - name: a relay in trouble
    interval: 1m
    input_series:
      - { series: 'up{job="sotto",instance="a"}', values: 0x70 }
      - { series: 'sotto_load_tier{instance="a"}', values: 1x65 2 1 2 1 2 }
      - { series: 'sotto_store_full{instance="a"}', values: 1x70 }
      - { series: 'sotto_messages_accepted_total{instance="a"}', values: 0+60000x70 }
      - { series: 'sotto_messages_dropped_total{instance="a",reason="slow"}', values: 0+3000x70 }
      - { series: 'sotto_messages_dropped_total{instance="a",reason="evicted"}', values: 0x65 1x5 }
      - { series: 'sotto_limit_hits_total{instance="a",dialect="brep",limit="brep-rate"}', values: 0+60x70 }
      - { series: 'sotto_wakeups_total{instance="a",result="failed"}', values: 0x65 1x5 }
      - { series: 'sotto_pushes_total{instance="a",result="sent"}', values: 0x70 }
      - { series: 'sotto_pushes_total{instance="a",result="failed"}', values: 0+5x70 }
      - { series: 'sotto_log_full{instance="a"}', values: 1x70 }
      - { series: 'sotto_log_room_used_bytes{instance="a"}', values: 90x70 }
      - { series: 'sotto_log_room_bytes{instance="a"}', values: 100x70 }
      - { series: 'sotto_log_refused_total{instance="a",reason="source"}', values: 0x65 1x5 }
      - { series: 'sotto_file_room_used_bytes{instance="a"}', values: 90x70 }
      - { series: 'sotto_file_room_bytes{instance="a"}', values: 100x70 }
      - { series: 'sotto_file_failures_total{instance="a"}', values: 0+1x70 }
      - { series: 'sotto_pool_buried_total{instance="a"}', values: 0x65 1x5 }
      - { series: 'sotto_pool_oldest_running_seconds{instance="a"}', values: 0+60x70 }
      - { series: 'sotto_cluster_joined{instance="a"}', values: 0x70 }
      - { series: 'sotto_mesh_links{instance="a"}', values: 0x70 }
      - { series: 'sotto_certificate_expiry_timestamp_seconds{instance="a",certificate="next week"}', values: 604800x70 }
      - { series: 'sotto_certificate_expiry_timestamp_seconds{instance="a",certificate="expired"}', values: 1x70 }
      - { series: 'sotto_certificate_expiry_timestamp_seconds{instance="a",certificate="none"}', values: 0x70 }
    promql_expr_test:
      - expr: count by (alertname, certificate) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - { labels: '{alertname="SottoDown"}', value: 1 }
          - { labels: '{alertname="SottoOverloaded"}', value: 1 }
          - { labels: '{alertname="SottoDegraded"}', value: 1 }
          - { labels: '{alertname="SottoStoreFull"}', value: 1 }
          - { labels: '{alertname="SottoLiveMessagesDropped"}', value: 1 }
          - { labels: '{alertname="SottoStoredMessagesLost"}', value: 1 }
          - { labels: '{alertname="SottoLimitHit"}', value: 1 }
          - { labels: '{alertname="SottoPushesFailing"}', value: 1 }
          - { labels: '{alertname="SottoWakeupsFailing"}', value: 1 }
          - { labels: '{alertname="SottoJobsDying"}', value: 1 }
          - { labels: '{alertname="SottoJobHanging"}', value: 1 }
          - { labels: '{alertname="SottoLogsFull"}', value: 1 }
          - { labels: '{alertname="SottoLogsFilling"}', value: 1 }
          - { labels: '{alertname="SottoLogWritesRefused"}', value: 1 }
          - { labels: '{alertname="SottoFilesFilling"}', value: 1 }
          - { labels: '{alertname="SottoFileStoreFailing"}', value: 1 }
          - { labels: '{alertname="SottoClusterNodeOut"}', value: 1 }
          - { labels: '{alertname="SottoMeshIsolated"}', value: 1 }
          - { labels: '{alertname="SottoCertificateExpiring",certificate="next week"}', value: 1 }
          - { labels: '{alertname="SottoCertificateExpiring",certificate="expired"}', value: 1 }
          - { labels: '{alertname="SottoCertificateExpiringNow",certificate="expired"}', value: 1 }
          - { labels: '{alertname="SottoCertificateMissing",certificate="none"}', value: 1 }

  - name: a scrape job with another name
    interval: 1m
    input_series:
      - { series: 'up{job="relay",instance="a"}', values: 1x10 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="SottoNotScraped"}', value: 1 }
