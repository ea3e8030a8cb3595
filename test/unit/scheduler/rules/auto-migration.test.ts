// Tests which programs may migrate automatically although they lack krg's CAN_MIGRATE capability. The
// decision depends on the configured mode (`everything`, `sessions` or `opt-in`) and on traits such as the
// program's user, cgroup and terminal.
import { classifyProgram, type ProgramTraits } from '../../../../scheduler/rules/auto-migration';

const SESSION = '/user.slice/user-1000.slice/session-3.scope';
const DESKTOP = '/user.slice/user-1000.slice/user@1000.service/app.slice';

/**
 * A CPU-bound program that a user started over ssh a minute ago, on a node with three other busy processes.
 */
const LOOP: ProgramTraits = {
  comm: 'simulate',
  uid: 1000,
  cgroup: SESSION,
  hasLoginUid: true,
  hasTerminal: true,
  isSessionLeader: false,
  isNonDumpable: false,
  descendants: [],
  cpuMs: 15_000,
  busyMs: 59_000,
  ageMs: 60_000,
};
const AWK = { comm: 'awk', isSessionLeader: false, isNonDumpable: false };
const CRON = { ...LOOP, cgroup: '/system.slice/cron.service', hasTerminal: false };

test.each<[string, Partial<ProgramTraits>]>([
  ['started in a login session', {}],
  ['in the background after logout', { hasTerminal: false }],
  ['in a session, on a kernel without login UIDs', { hasLoginUid: false }],
  ['after a login without systemd', { cgroup: '/' }],
  ['in a desktop terminal window', { cgroup: `${DESKTOP}/vte-spawn-1.scope` }],
  ['as the session leader (tmux new -d ./simulate)', { isSessionLeader: true }],
  ['a script as the session leader (tmux new -d ./job.sh)', { isSessionLeader: true, comm: 'job.sh' }],
  ["a user's cron or at job", CRON],
  ['with child processes', { descendants: [AWK] }],
])('mode sessions migrates a program: %s', (_, facts) => {
  expect(classifyProgram({ ...LOOP, ...facts }, 'sessions')).toEqual({
    mayMigrate: true,
    reason: 'processes that non-root users start from a login session, cron or at migrate automatically',
  });
});

test.each<[string, Partial<ProgramTraits>]>([
  [
    'it belongs to the system service slurmd.service',
    { ...CRON, hasLoginUid: false, cgroup: '/system.slice/slurmd.service/job_1' },
  ],
  ['it belongs to the system service openrc.nginx', { ...CRON, hasLoginUid: false, cgroup: '/openrc.nginx' }],
  ['it runs as system user 105', { uid: 105 }],
  ['it runs as root without a terminal, like a system service', { ...CRON, uid: 0 }],
  ['it is an interactive shell', { isSessionLeader: true, comm: 'bash' }],
  ['it is non-dumpable and may hold keys or passwords', { isNonDumpable: true }],
  [
    'its descendant (ssh-agent) is non-dumpable and may hold keys or passwords',
    { descendants: [AWK, { ...AWK, comm: 'ssh-agent', isNonDumpable: true }] },
  ],
  [
    'its descendant (zsh) is an interactive shell',
    { descendants: [{ ...AWK, comm: 'zsh', isSessionLeader: true }] },
  ],
  ['it has used only 900 ms of CPU so far', { cpuMs: 900, busyMs: 950 }],
  ['it is mostly idle, like an interactive program', { comm: 'emacs', busyMs: 20_000 }],
])('no mode migrates the program: %s', (reason, facts) => {
  for (const mode of ['sessions', 'everything'] as const)
    expect(classifyProgram({ ...LOOP, ...facts }, mode)).toEqual({ mayMigrate: false, reason });
});

test.each<[string, Partial<ProgramTraits>]>([
  [
    'it belongs to a desktop session or a user service',
    { cgroup: `${DESKTOP}/render.service`, hasTerminal: false },
  ],
  [
    'it was not started by a login session, `cron` or `at`',
    { cgroup: '/system.slice/slurmstepd.scope/job_1', hasLoginUid: false },
  ],
  ['it runs as root and may be administering this machine', { uid: 0, comm: 'dpkg' }],
])('only mode everything migrates the program: %s', (reason, facts) => {
  expect(classifyProgram({ ...LOOP, ...facts }, 'sessions')).toEqual({ mayMigrate: false, reason });
  expect(classifyProgram({ ...LOOP, ...facts }, 'everything').mayMigrate).toBe(true);
});

test('mode opt-in migrates no program without CAN_MIGRATE', () => {
  expect(classifyProgram(LOOP, 'opt-in')).toEqual({ mayMigrate: false, reason: 'it lacks CAN_MIGRATE' });
});

test('time spent waiting for a CPU makes a program on an overloaded node eligible', () => {
  expect(classifyProgram({ ...LOOP, cpuMs: 20, busyMs: 1200, ageMs: 1200 }, 'sessions').mayMigrate).toBe(
    true,
  );
});
