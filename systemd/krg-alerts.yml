# Sample Prometheus alerting rules for krg's metrics (see docs/admin/operations.md). Adjust the durations and
# thresholds to your cluster.
groups:
  - name: krg
    rules:
      - alert: KrgNodeUnreachable
        expr: min by (node) (krg_peer_up) == 0
        for: 2m
        annotations:
          summary: '{{ $labels.node }} is unreachable from at least one node; its guests are declared lost after partition_timeout_s'
      - alert: KrgGossipStale
        expr: krg_gossip_age_seconds > 30
        for: 1m
        annotations:
          summary: '{{ $labels.instance }} has received no load report from {{ $labels.node }} for 30 s and schedules without it'
      - alert: KrgProcessesFrozen
        expr: min_over_time(krg_frozen_trees[5m]) > 0
        annotations:
          summary: 'processes on {{ $labels.instance }} have been frozen for 5 minutes; see state F in krgps, and krgadm log for the cause'
      - alert: KrgMigrationsFailing
        expr: sum by (instance) (rate(krg_migrations_total{result!~"moved|no-room|busy|cannot-move"}[15m])) > 0.01
        for: 15m
        annotations:
          summary: 'migrations from {{ $labels.instance }} fail repeatedly; see krgadm log'
      - alert: KrgHighDowntime
        expr: histogram_quantile(0.95, sum by (instance, le) (rate(krg_downtime_seconds_bucket[1h]))) > 1
        for: 1h
        annotations:
          summary: 'the 95th percentile of migration downtime on {{ $labels.instance }} exceeds 1 s'
      - alert: KrgCertificateExpires
        expr: krg_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        annotations:
          summary: 'the certificate of {{ $labels.instance }} expires within 30 days and was not renewed; check that the CA node is online, and see krgadm log'
      - alert: KrgAuthorityExpires
        expr: krg_authority_expiry_timestamp_seconds - time() < 180 * 86400
        annotations:
          summary: 'the certificate authority of the cluster expires within 180 days; see docs/admin/operations.md'
      - alert: KrgAgentRestarts
        expr: changes(process_start_time_seconds{job="krg"}[15m]) > 2
        annotations:
          summary: 'the agent on {{ $labels.instance }} restarts repeatedly; see journalctl -u krgd'
