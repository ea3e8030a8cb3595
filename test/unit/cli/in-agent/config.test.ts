// Tests `krgadm config show`, which prints each configuration value and its source, against a fake agent
// (krgd).
import { krgadm } from '../../../../cli/standalone/krgadm/krgadm';
import { runTool } from '../standalone/captured-terminal';
import { startFakeAgent, type FakeAgent } from '../standalone/fake-agent';

let agent: FakeAgent;
beforeAll(async () => {
  agent = await startFakeAgent({
    config: () => ({
      file: '/etc/krg/krg.toml',
      values: [
        { key: 'node.id', value: '1', source: 'file', line: 2 },
        { key: 'criu.command', value: '"/opt/criu"', source: 'default', reason: 'where it is' },
        { key: 'balance.policy', value: '"mosix"', source: 'set', reason: 'krgadm scheduler set' },
        { key: 'node.port', value: '7700', source: 'earlier', line: 5, pending: '7000' },
      ],
    }),
  });
});
afterAll(() => agent.stop());

test('prints a table of keys, values and sources', async () => {
  expect((await runTool(krgadm, ['config', 'show'])).out).toBe(
    [
      'KEY            VALUE       FROM',
      'node.id        1           /etc/krg/krg.toml:2',
      'criu.command   "/opt/criu" default: where it is',
      'balance.policy "mosix"     set: krgadm scheduler set',
      'node.port      7700        file at startup; /etc/krg/krg.toml:5 now sets 7000: restart krgd',
      '',
    ].join('\n'),
  );
});

test('prints typed values with --json', async () => {
  const { out } = await runTool(krgadm, ['config', '--json']);
  expect(JSON.parse(out)).toEqual({
    file: '/etc/krg/krg.toml',
    values: [
      { key: 'node.id', value: 1, source: 'file', line: 2 },
      { key: 'criu.command', value: '/opt/criu', source: 'default', reason: 'where it is' },
      { key: 'balance.policy', value: 'mosix', source: 'set', reason: 'krgadm scheduler set' },
      { key: 'node.port', value: 7700, source: 'earlier', line: 5, pending: 7000 },
    ],
  });
});
