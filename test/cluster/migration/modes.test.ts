// Tests the choice of memory transfer mode (copy, precopy or postcopy) for a migration: from the
// configuration or from `migrate --mode`, and the refusal when a mode is unavailable.
import { join } from 'node:path';
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, pidOf } from '../../helpers/migration';
import { refusalStderr } from '../../helpers/refusal-matchers';

const PRECOPY = join(__dirname, '../../../native/build/krg-precopy');
let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 2, balance: false, mode: 'copy' });
});

afterAll(async () => {
  await lab.stop();
});

// Asks CRIU and krg-precopy directly, so that the expected result does not depend on the agent under test.
const canTrackDirtyPages = async (): Promise<boolean> => {
  const command = /^command = "(.*)"$/m.exec(await lab.output('n1', ['cat', '/run/krg/krg.toml']))?.[1] ?? '';
  const criu = await lab.exec('n1', [command, 'check', '--feature', 'mem_dirty_track']);
  return criu.code === 0 || (await lab.exec('n1', [PRECOPY, 'check'])).code === 0;
};
const log = (): Promise<string> => lab.output('n1', ['krgadm', 'log']);

test('uses the configured mode unless --mode overrides it, and reports the reason for the choice', async () => {
  const running = lab.spawn('n1', ['sleep', '1000']);
  const pid = await pidOf(lab, 'sleep');
  expect(await lab.output('n1', ['migrate', '--trace', String(pid), 'n2'])).toMatch(
    /\ncopy: set in the configuration; expected downtime: copy \d+ ms/,
  );
  expect(await lab.output('n1', ['migrate', '--trace', '--mode', 'auto', String(pid), 'n1'])).toMatch(
    /\ncopy: set in the configuration;/,
  );
  expect(await lab.output('n1', ['migrate', '--trace', '--mode', 'copy', String(pid), 'n2'])).toMatch(
    /\ncopy: requested explicitly;/,
  );
  expect(await log()).toMatch(
    new RegExp(`${pid} \\(sleep\\) migrated to n2 .*, frozen for \\d+ ms; copy: requested explicitly`),
  );
  await lab.exec('n1', ['kill', String(pid)]);
  await running.result();
});

test('logs at startup whether pre-copy is available, and refuses the mode where it is not', async () => {
  const canTrack = await canTrackDirtyPages();
  const startupLog = await eventually(log, (text) => text.match(/pre-copy/g)?.length === 2);
  expect(startupLog.includes('pre-copy is unavailable: the kernel has no dirty page tracking')).toBe(
    !canTrack,
  );
  const running = lab.spawn('n1', ['sleep', '1000']);
  const pid = await pidOf(lab, 'sleep');
  const result = await lab.exec('n1', ['migrate', '--mode', 'precopy', String(pid), 'n2']);
  if (canTrack) expect(result.code).toBe(0);
  else {
    expect(result.stderr).toMatch(
      refusalStderr('migrate', 'mode-unavailable', `${pid} (sleep)`, 'precopy', 'the kernel of the source'),
    );
    expect(result.code).toBe(1);
  }
  await lab.exec('n1', ['kill', String(pid)]);
  await running.result();
});
