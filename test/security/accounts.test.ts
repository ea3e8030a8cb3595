// Security tests for accounts. A node runs a process from another node, or from a checkpoint, only if its own
// `access.users` and PAM accept the user, and if the process's group IDs denote the same groups on both nodes.
import { readFileSync } from 'node:fs';
import { eventually } from '../helpers/eventually';
import { startLab, type Lab } from '../helpers/lab';
import type { CommandResult } from '../helpers/running';
import { fileRequest } from '../helpers/view-requests';

const USERS = { anna: 2101, bob: 2102, carl: 2103, dora: 2104, emil: 2105 };
const TASK = '/srv/task.mjs';

let lab: Lab;

const asRoot = (node: string, line: string): Promise<string> => lab.output(node, ['bash', '-ec', line]);
const login = (name: string, line: string): string[] => [
  'setpriv',
  '--reuid',
  name,
  '--regid',
  name,
  '--init-groups',
  'bash',
  '-c',
  line,
];
const asUser = (name: string, line: string): Promise<CommandResult> =>
  lab.exec('n1', login(name, line), { cwd: '/' });
const refusedWith = (text: string): object => ({ code: 1, stderr: expect.stringContaining(text) as string });

async function startSleeper(name: string): Promise<number> {
  const run = lab.spawn('n1', login(name, 'echo $$; exec sleep 600 &>/dev/null </dev/null'), { cwd: '/' });
  return Number((await run.waitForOutput(/^(\d+)\n/))[1]);
}

/** Expects n2 to refuse a remote exec, a task and a migration of the user. */
async function expectRefusedOnN2(name: string, text: string): Promise<void> {
  const commands = [
    'krgrun --node n2 id',
    `krgrun --node n2 --task ${TASK}`,
    `migrate ${await startSleeper(name)} n2`,
  ];
  for (const command of commands) expect(await asUser(name, command)).toMatchObject(refusedWith(text));
}

async function setUsers(node: string, users: string[]): Promise<void> {
  const value = JSON.stringify(users);
  await asRoot(
    node,
    `sed -i '/^\\[access\\]/{n;s/.*/users = ${value}/}' /run/krg/krg.toml; pkill -HUP -f '^krgd '`,
  );
  await eventually(
    () => asRoot(node, 'krgadm config show'),
    (text) => text.includes(value),
  );
}

beforeAll(async () => {
  lab = await startLab({ nodes: 3, disks: 'own' });
  const accounts = Object.entries(USERS).map(
    ([name, id]) => `groupadd -g ${id} ${name}; useradd -u ${id} -g ${id} ${name}`,
  );
  for (const node of ['n1', 'n2'])
    await asRoot(node, `${accounts.join('; ')}; groupadd -g 2980 team -U anna`);
  const task = `import { defineTask } from 'krg/task'; export default defineTask({ init: () => 0, run: () => 'task ran' });`;
  await lab.output('n1', ['tee', TASK], { stdin: task });
});

test('refuses a process whose group ID denotes another group on the target', async () => {
  await asRoot('n1', 'groupadd -g 2990 krg-scanner -U bob');
  await asRoot('n2', 'groupadd -g 2990 krg-docker');
  await expectRefusedOnN2('bob', 'GID 2990 is krg-docker on this node but krg-scanner on the home node');
});

test('refuses a process whose account has expired on the target', async () => {
  await asRoot('n2', 'usermod --expiredate 1 carl');
  await expectRefusedOnN2('carl', 'Your account has expired');
});

test('keeps a process at home if its account has expired there, although the target has no such account', async () => {
  await asRoot('n1', 'useradd -U -u 2190 --expiredate 1970-01-02 gone');
  await expectRefusedOnN2('gone', 'PAM on n1 rejects the account gone');
});

test('asks the PAM service krg, also before a restart', async () => {
  const pid = await startSleeper('dora');
  expect(await asUser('dora', `checkpoint ${pid} && kill -9 ${pid}`)).toMatchObject({ code: 0 });
  await asRoot('n1', "echo 'account required pam_succeed_if.so user != dora' >/etc/pam.d/krg");
  expect(await asUser('dora', `timeout 10 restart ${pid}`)).toMatchObject(refusedWith('[account-denied]'));
});

test('ignores what a PAM module writes to standard output', async () => {
  const print = 'account required pam_exec.so /bin/sh -c [echo noise >/proc/$PPID/fd/1]';
  for (const node of ['n1', 'n2']) await asRoot(node, 'useradd -U -u 2191 noisy');
  await asRoot('n2', `echo '${print}' >/etc/pam.d/krg`);
  const result = await asUser('noisy', 'krgrun --node n2 true');
  await asRoot('n2', 'rm /etc/pam.d/krg');
  expect(result).toMatchObject({ code: 0, stderr: '' });
});

test('accepts only the users and groups in access.users, after a reload', async () => {
  await setUsers('n2', ['@team']);
  await expectRefusedOnN2('emil', 'user emil may not use krg on n2');
  expect(await asUser('anna', `krgrun --node n2 id -Gn; krgrun --node n2 --task ${TASK}`)).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^anna team\n.*task ran/) as string,
  });
  await setUsers('n2', ['*']);
  await setUsers('n1', ['anna']);
  for (const command of ['krgrun true', 'krgadm nodes', 'krgps aux'])
    expect(await asUser('emil', command)).toMatchObject(refusedWith('user emil may not use krg on n1'));
  // The scheduler and root's requests share the preflight.
  const migrated = await lab.exec('n1', ['migrate', String(await startSleeper('emil')), 'n2']);
  expect(migrated).toMatchObject(refusedWith('[user-not-listed]'));
  expect(await asUser('anna', 'krgrun --node n2 true')).toMatchObject({ code: 0 });
});

describe('a UID that belongs to different users on two nodes', () => {
  const UID = 2110;
  const SLEEPER = 'SECRET=canary exec sh -c "echo \\$\\$; exec sleep 600"';

  const start = async (node: string, name: string, line: string): Promise<number> =>
    Number((await lab.spawn(node, login(name, line), { cwd: '/' }).waitForOutput(/^(\d+)\n/))[1]);

  beforeAll(async () => {
    await setUsers('n1', ['*']);
    await asRoot('n1', `groupadd -g ${UID} eve; useradd -u ${UID} -g ${UID} eve`);
    await asRoot('n2', `groupadd -g ${UID} carol; useradd -u ${UID} -g ${UID} carol`);
  });

  test("gives neither user control over the other's processes, nor their private data", async () => {
    const pid = await start('n2', 'carol', SLEEPER);
    const commands = ['krgkill -CONT', 'krgrenice -n 5 -p', 'krgcapset -l -k', 'checkpoint', 'krgwait'];
    for (const command of [...commands.map((each) => `${each} ${pid}`), `migrate ${pid} n3`]) {
      const { code, stderr } = await asUser('eve', `timeout 20 ${command}`);
      expect([command, code, stderr]).toEqual([command, 1, expect.stringContaining('[uid-mismatch]')]);
    }
    const client = `
import socket
agent = socket.socket(socket.AF_UNIX); agent.connect("/run/krg/view.sock")
agent.sendall(${fileRequest(2, pid, 'environ')})
print(agent.recv(int.from_bytes(agent.recv(4, socket.MSG_WAITALL), "little"), socket.MSG_WAITALL))`;
    const readers = `krgps -p ${pid} eww; cat /run/krg/proc/${pid}/environ; python3 -c '${client}'`;
    // n1 waits only 1 s for n2's files, so repeat each reading until n2 has answered.
    await eventually(
      () => lab.exec('n1', ['bash', '-c', readers]),
      ({ stdout }) => stdout.split('SECRET=canary').length === 4,
    );
    const readAsEve = async (): Promise<string> => {
      const { stdout } = await asUser('eve', readers);
      expect(stdout).not.toContain('canary');
      return stdout;
    };
    const denied = String.raw`\x08\r`; // the field `error` of the client's reply is EACCES
    await eventually(readAsEve, (stdout) => stdout.includes('sleep 600') && stdout.includes(denied));
  });

  test('is used by only one of them on a node without the account', async () => {
    const pid = await start('n2', 'carol', `krgrun --node n3 bash -c '${SLEEPER}'`);
    for (const command of ['id', `--task ${TASK}`])
      expect(await asUser('eve', `krgrun --node n3 ${command}`)).toMatchObject(refusedWith('uid-mismatch]'));
    expect(await asUser('eve', `krgcapset -l -k ${pid}`)).toMatchObject(refusedWith('[uid-mismatch]'));
    // The owner keeps all rights, also from inside a guest on that node.
    const asOwner = (line: string): Promise<CommandResult> =>
      lab.exec('n2', login('carol', line), { cwd: '/' });
    // n2 waits only 1 s for n3's files, so repeat the reading until n3 has answered.
    await eventually(
      () => asOwner(`grep -ao SECRET=canary /run/krg/proc/${pid}/environ`),
      ({ stdout }) => stdout === 'SECRET=canary\n',
    );
    expect(await asOwner(`krgrun --node n3 krgkill ${pid}`)).toMatchObject({ code: 0, stdout: '' });
  });

  test("stays the first visitor's after a reboot, because checkpoints and the job history stay", async () => {
    const asCarol = (line: string): Promise<CommandResult> =>
      lab.exec('n2', login('carol', `krgrun --node n3 ${line}`), { cwd: '/' });
    expect(await asCarol('true')).toMatchObject({ code: 0 });
    await lab.kill('n3');
    await lab.boot('n3');
    for (const node of ['n1', 'n2'])
      await eventually(
        () => lab.exec(node, ['krgrun', '--node', 'n3', 'true'], { cwd: '/' }),
        ({ code }) => code === 0,
      );
    for (const command of ['id', `--task ${TASK}`])
      expect(await asUser('eve', `krgrun --node n3 ${command}`)).toMatchObject(refusedWith('uid-mismatch]'));
    expect(await asCarol('true')).toMatchObject({ code: 0 });
    await asRoot('n3', `rm /run/krg/lib/visitors/${UID}`);
    expect(await asUser('eve', 'krgrun --node n3 true')).toMatchObject({ code: 0 });
  });
});

test.each([
  ['UID', 'gina', 2112, '/etc/subuid'],
  ['GID', 'hugo', 2113, '/etc/subgid'],
])('refuses a %s that is a subordinate ID on the target', async (kind, name, id, file) => {
  await asRoot('n1', `groupadd -g ${id} ${name}; useradd -u ${id} -g ${id} ${name}`);
  await asRoot('n2', `echo anna:${id}:1 >>${file}`);
  await expectRefusedOnN2(name, `${kind} ${id} is a subordinate ID`);
});

test('applies access.users to the owner of a subordinate UID, without a lookup of that UID', async () => {
  await asRoot('n1', 'echo bob:7000000:65536 >>/etc/subuid');
  const listNodes = (): Promise<CommandResult> =>
    lab.exec('n1', ['setpriv', '--reuid=7000007', '--regid=7000007', '--clear-groups', 'krgadm', 'nodes'], {
      cwd: '/',
    });
  try {
    await setUsers('n1', ['anna']);
    expect(await listNodes()).toMatchObject(refusedWith('bob'));
    await setUsers('n1', ['bob']);
    expect(await listNodes()).toMatchObject({ code: 0 });
  } finally {
    await setUsers('n1', ['*']);
  }
});

test("does not let a visitor's task pass for a user without an account", async () => {
  const UID = 2111;
  const asUnnamed = ['setpriv', `--reuid=${UID}`, `--regid=${UID}`, '--clear-groups'];
  await lab.output('n3', [...asUnnamed, 'krgrun', '--node', 'n2', 'true'], { cwd: '/' });
  await asRoot('n1', `groupadd -g ${UID} frank; useradd -u ${UID} -g ${UID} frank`);
  const script = `krgrun --node n2 --files node id; krgrun --node n2 --task ${TASK}
    sleep 600 </dev/null >/dev/null 2>&1 & migrate $! n2; kill $!; krgrun --node n1 --files node id -un`;
  const task = `import { execSync } from 'node:child_process'; import { defineTask } from 'krg/task';
    export default defineTask({ init: () => 0, run: () => String(execSync('sh /srv/visit.sh 2>&1; true')) });`;
  await lab.output('n1', ['tee', '/srv/visit.mjs'], { stdin: task });
  await lab.output('n3', ['tee', '/srv/visit.sh'], { stdin: script });
  await lab.output('n3', ['tee', TASK], { stdin: await asRoot('n1', `cat ${TASK}`) });
  const { stdout } = await asUser('frank', 'krgrun --node n3 --task /srv/visit.mjs');
  expect(stdout).toMatch(/^(.*uid-mismatch\]\n){3}frank\n/);
});

const HAS_USERDB = /^group:.*\bsystemd\b/m.test(readFileSync('/etc/nsswitch.conf', 'utf8'));
if (!HAS_USERDB) console.warn('krg-skip-ok: this machine has no nss-systemd');

(HAS_USERDB ? test : test['skip'])(
  "does not let a node without a group pass the group off as a directory service's",
  async () => {
    await asRoot('n1', 'groupadd -g 2991 krg-plotter; usermod -aG krg-plotter emil');
    await asRoot('n3', `groupadd -g ${USERS.emil} emil; useradd -u ${USERS.emil} -g emil emil`);
    const record = JSON.stringify({ groupName: 'krg-staff', gid: 2991 });
    await asRoot(
      'n2',
      `mkdir -p /etc/userdb; cd /etc/userdb; echo '${record}' >krg-staff.group; ln -s krg-staff.group 2991.group`,
    );
    await setUsers('n2', ['*']);
    const line = 'krgrun --node n2 --files node id -G';
    expect(await asUser('emil', line)).toMatchObject(refusedWith('GID 2991 is krg-staff on this node'));
    const task = `import { execSync } from 'node:child_process'; import { defineTask } from 'krg/task';
      export default defineTask({ init: () => 0, run: () => String(execSync('${line} 2>&1; true')) });`;
    await lab.output('n1', ['tee', '/srv/detour.mjs'], { stdin: task });
    const { stdout } = await asUser('emil', 'krgrun --node n3 --task /srv/detour.mjs');
    expect(stdout).toContain('GID 2991 is krg-staff on this node');
  },
);

(HAS_USERDB ? describe : describe['skip'])('accounts outside /etc/passwd', () => {
  const addAccount = (node: string, name: string, id: number): Promise<string> =>
    asRoot(
      node,
      `mkdir -p /etc/userdb; cd /etc/userdb
      echo '${JSON.stringify({ userName: name, uid: id, gid: id })}' >${name}.user
      echo '${JSON.stringify({ groupName: name, gid: id })}' >${name}.group
      for kind in user group; do ln -s ${name}.$kind ${id}.$kind; done`,
    );

  beforeAll(async () => {
    await addAccount('n1', 'ida', 2120);
    await addAccount('n2', 'jan', 2120);
    await addAccount('n3', 'ida', 2120);
  });

  test('are different users if their names differ', async () => {
    await expectRefusedOnN2('ida', 'uid-mismatch]');
    const line = `krgkill -CONT ${await startSleeper('ida')}`;
    expect(await lab.exec('n2', login('jan', line), { cwd: '/' })).toMatchObject(
      refusedWith('UID 2120 is ida on this node but jan'),
    );
  });

  test('are one user if their names are equal', async () => {
    const pid = await startSleeper('ida');
    const line = `krgrun --node n3 --task ${TASK} && checkpoint ${pid} && migrate ${pid} n3 &&
      checkpoint ${pid} && krgrun --node n3 krgkill ${pid}`;
    expect(await asUser('ida', line)).toMatchObject({ code: 0 });
    const names = await asRoot(
      'n1',
      `grep -rIhoE '"userName": ?"ida"' /run/krg/lib --include=checkpoint.json`,
    );
    expect(names.trim().split('\n')).toHaveLength(2);
  });

  test('do not match a UID without an account', async () => {
    await addAccount('n2', 'kim', 2121);
    const command = 'setpriv --reuid=2121 --regid=2121 --clear-groups krgrun --node n2 true'.split(' ');
    expect(await lab.exec('n1', command, { cwd: '/' })).toMatchObject(refusedWith('[uid-mismatch]'));
  });

  test('do not give a new group to an older checkpoint with the same GID', async () => {
    const sleeper = ['bash', '-c', 'echo $$; exec sleep 600 &>/dev/null </dev/null'];
    const run = lab.spawn('n1', ['setpriv', '--reuid=ida', '--regid=ida', '--groups=2122', ...sleeper], {
      cwd: '/',
    });
    const [, pid] = await run.waitForOutput(/^(\d+)\n/);
    await asRoot('n1', `checkpoint ${pid}; kill -9 ${pid}`);
    await addAccount('n1', 'lea', 2122);
    const restarted = await lab.exec('n1', ['timeout', '10', 'restart', `${pid}`]);
    expect(restarted).toMatchObject(refusedWith('[gid-mismatch]'));
  });
});
