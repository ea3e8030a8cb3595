// Tests the Prometheus text format, the migration metrics, and that the alert rules use only documented
// metrics.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Histogram, renderMetrics } from '../../../../../agent/platform/daemon/prometheus-text';
import { alreadyThereResult } from '../../../../../agent/migration/trees/migration-metrics';
import { MigrationMetrics } from '../../../../../agent/migration/trees/migration-metrics';

test('escapes labels, formats numbers for Prometheus, and makes histograms cumulative', () => {
  const histogram = new Histogram([0.1, 1]);
  for (const value of [0.1, 0.5, 3]) histogram.observe(value);
  expect(
    renderMetrics([
      {
        name: 'a',
        help: 'x\ny',
        type: 'gauge',
        samples: [{ labels: { node: 'n"\\\n' }, value: Infinity }, { value: 0.5 }],
      },
      { name: 'h', help: 'H', type: 'histogram', samples: histogram.samples },
    ]),
  ).toBe(
    [
      '# HELP a x\\ny',
      '# TYPE a gauge',
      'a{node="n\\"\\\\\\n"} +Inf',
      'a 0.5',
      '# HELP h H',
      '# TYPE h histogram',
      'h_bucket{le="0.1"} 1',
      'h_bucket{le="1"} 2',
      'h_bucket{le="+Inf"} 3',
      'h_sum 3.6',
      'h_count 3',
      '',
    ].join('\n'),
  );
});

test('counts migrations by result, and does not count a process that was already on the target', () => {
  const migrationMetrics = new MigrationMetrics();
  migrationMetrics.record({ ok: true, value: alreadyThereResult(1) });
  migrationMetrics.record({ ok: true, value: { ...alreadyThereResult(2), downtimeMs: 40, totalMs: 300 } });
  migrationMetrics.record({ ok: false, error: { kind: 'no-room', message: 'n2 is full' } });
  const text = renderMetrics(migrationMetrics.metrics);
  expect(text).toContain(
    'krg_migrations_total{result="moved"} 1\nkrg_migrations_total{result="no-room"} 1\n',
  );
  expect(text).toContain(
    'krg_migration_seconds_bucket{le="0.2"} 0\nkrg_migration_seconds_bucket{le="0.5"} 1\n',
  );
  expect(text).toContain('krg_downtime_seconds_sum 0.04\n');
});

test('documents every metric that an alert uses', () => {
  const read = (path: string): string => readFileSync(join(__dirname, '../../../../..', path), 'utf8');
  const alertMetrics =
    read('systemd/krg-alerts.yml')
      .match(/expr:.*/g)
      ?.flatMap((line) => line.match(/\b(krg|process)_\w+/g) ?? []) ?? [];
  const documented = read('docs/admin/operations.md');
  expect(alertMetrics.length).toBeGreaterThan(5);
  expect(
    alertMetrics
      .map((name) => name.replace(/_bucket$/, ''))
      .filter((name) => !documented.includes(`\`${name}`)),
  ).toEqual([]);
});
