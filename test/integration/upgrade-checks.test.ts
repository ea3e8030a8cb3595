// Tests the two checks that keep an upgrade from losing a process: the package's preinst, with its paths redirected
// and a recording stand-in for systemctl, and the check of the agent and `krgadm install`.
import { spawn, spawnSync, type SpawnSyncReturns } from 'node:child_process';
import { once } from 'node:events';
import fs, { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { HELPER_PROTOCOL_FILE, whyUpgradeLosesProcesses } from '../../proto/dependent-processes';
import { HELPER_PROTOCOL } from '../../proto/protocol-versions';

const RECORD = JSON.stringify({ pid: 65_602, comm: 'make' });
// The title differs from a real task's, so that the tasks of concurrent tests do not count.
const TASK_TITLE = `krgrun-${process.pid} --task `;

let root: string;
const write = (path: string, text: string): void => {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  writeFileSync(join(root, path), text, { mode: 0o755 });
};
const fakeSystemctl = (onStop = ':'): void =>
  write(
    'bin/systemctl',
    `#!/bin/sh\ncase $1 in is-active) exit ;; stop) ${onStop} ;; esac\necho $1 >>${root}/calls\n`,
  );
const systemctlCalls = (): string => readFileSync(join(root, 'calls'), 'utf8');

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'krg-preinst-'));
  for (const path of ['etc/krg/krg.toml', 'run/systemd/system/unit', 'run/krg/state/guests/.keep', 'calls'])
    write(path, '');
  fakeSystemctl();
});
afterEach(() => rmSync(root, { recursive: true, force: true }));

function preinst(action = 'upgrade'): SpawnSyncReturns<string> {
  const script = readFileSync(join(__dirname, '../../scripts/debian/preinst'), 'utf8')
    .replace('@HELPER_PROTOCOL@', String(HELPER_PROTOCOL))
    .replace('^krgrun --task ', `^${TASK_TITLE}`)
    .replace('--exact krgrun-queued', `--exact queued-${process.pid}`)
    .replaceAll(/\/(run|etc)\//g, `${root}/$1/`);
  const env = { PATH: `${root}/bin:${process.env['PATH']}` };
  return spawnSync('sh', ['-c', script, 'preinst', action], { env, encoding: 'utf8' });
}

test.each(['homes', 'guests', 'frozen', 'following', 'waiting'])(
  'refuses while %s has a record, unless the helpers have the same protocol',
  (directory) => {
    const state = join(root, 'run/krg/state');
    write(`run/krg/state/${directory}/65602.json`, RECORD);
    expect(preinst()).toMatchObject({
      status: 1,
      stderr: expect.stringMatching(/^ {2}65602 \(make\) [^]*krgadm nodes drain/m) as string,
    });
    expect(whyUpgradeLosesProcesses(fs, state)?.message).toContain('65602 (make)');
    expect(preinst('install').status).toBe(0);

    write(`run/krg/state/${HELPER_PROTOCOL_FILE}`, `${HELPER_PROTOCOL}\n`);
    expect(preinst()).toMatchObject({ status: 0, stderr: '' });
    expect(whyUpgradeLosesProcesses(fs, state)).toBeUndefined();
    expect(systemctlCalls()).toBe('');
  },
);

test('stops an idle agent of another protocol, for postinst to start the new one', () => {
  expect(preinst()).toMatchObject({ status: 0, stderr: '' });
  expect(systemctlCalls()).toBe('stop\n');
  expect(existsSync(join(root, 'run/krg/stopped-for-upgrade'))).toBe(true);
});

test('starts the agent again and refuses, if a guest has arrived just before the stop', () => {
  fakeSystemctl(`echo '${RECORD}' >${root}/run/krg/state/guests/65602.json`);
  expect(preinst()).toMatchObject({ status: 1, stderr: expect.stringContaining('65602 (make)') as string });
  expect(systemctlCalls()).toBe('stop\nstart\n');
});

test('refuses any upgrade while a task runs', async () => {
  write(`run/krg/state/${HELPER_PROTOCOL_FILE}`, `${HELPER_PROTOCOL}\n`);
  const task = spawn('sleep', ['100'], { argv0: `${TASK_TITLE}count.ts` });
  await once(task, 'spawn');
  const { status, stderr } = preinst();
  task.kill();
  expect(status).toBe(1);
  expect(stderr).toContain(`${task.pid} (sleep) is a task`);
});
