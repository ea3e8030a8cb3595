# Sample alerts for Prometheus on krg's metrics (docs/operations.md): adjust what counts as long and as often.
groups:
  - name: krg
    rules:
      - alert: KrgNodeSilent
        expr: min by (node) (krg_peer_up) == 0
        for: 2m
        annotations:
          summary: '{{ $labels.node }} is not online for some node; what runs there is given up after remote_timeout_s'
      - alert: KrgOldNews
        expr: krg_gossip_age_seconds > 30
        for: 1m
        annotations:
          summary: '{{ $labels.instance }} has heard nothing of {{ $labels.node }} for half a minute and decides without it'
      - alert: KrgUnitsStandStill
        expr: min_over_time(krg_frozen_trees[5m]) > 0
        annotations:
          summary: 'something on {{ $labels.instance }} has been frozen for minutes: krgps shows it with state F, krgadm log says what it waits for'
      - alert: KrgMovesFail
        expr: sum by (instance) (rate(krg_migrations_total{result!~"moved|no-room|busy|cannot-move"}[15m])) > 0.01
        for: 15m
        annotations:
          summary: 'moves from {{ $labels.instance }} fail again and again: krgadm log'
      - alert: KrgLongFreezes
        expr: histogram_quantile(0.95, sum by (instance, le) (rate(krg_downtime_seconds_bucket[1h]))) > 1
        for: 1h
        annotations:
          summary: 'programs of {{ $labels.instance }} stand still for more than a second when they move'
      - alert: KrgCertificateExpires
        expr: krg_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        annotations:
          summary: 'the certificate of {{ $labels.instance }} expires within a month and was not renewed: is the first node there? krgadm log says more'
      - alert: KrgAuthorityExpires
        expr: krg_authority_expiry_timestamp_seconds - time() < 180 * 86400
        annotations:
          summary: 'the authority of the cluster expires within half a year: docs/operations.md, Certificates'
      - alert: KrgAgentRestarts
        expr: changes(process_start_time_seconds{job="krg"}[15m]) > 2
        annotations:
          summary: 'the agent of {{ $labels.instance }} is started again and again: journalctl -u krgd'
