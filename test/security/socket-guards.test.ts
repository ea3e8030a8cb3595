// Tests that a user cannot block the agent or krg-listener by passing a locked pipe, whose last close ignores
// signals. A preloaded library simulates Linux before 6.16, where a socket cannot refuse descriptors. Needs no lab.
import { fork, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, existsSync, mkdtempSync, readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { randomBytes } from 'node:crypto';
import { runAsRequestOf } from '../../agent/migration/tasks/task-credentials';
import { encodeControl } from '../../agent/platform/wire/control';
import { NativeSockets } from '../../agent/platform/native/native-sockets';
import { CONTROL_GID } from '../../agent/platform/native/peer-credentials';
import { ATTACKER } from '../helpers/attacker';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';
import { eventually } from '../helpers/eventually';
import { statusOf } from '../helpers/lone-shim';
import { compileWithNative } from '../helpers/native-fixture';
import { scratchDirectory } from '../helpers/scratch';

const TIMEOUT_MS = 240_000;
jest.setTimeout(TIMEOUT_MS);

const ATTACK = readFileSync(join(__dirname, '../fixtures/pass-locked-pipe.py'), 'utf8');
let scratch: ReturnType<typeof scratchDirectory>;
let library: string;
let directory: string;
let agent: ChildProcess;
let attackerPid: number | undefined;

beforeAll(() => {
  scratch = scratchDirectory();
  chmodSync(scratch.path, 0o755);
  library = compileWithNative(scratch.path, 'old-socket-options', [], ['-shared', '-fPIC']);
});
afterAll(() => scratch.remove());

beforeEach(async () => {
  directory = mkdtempSync(join(scratch.path, 'run-'));
  chmodSync(directory, 0o777);
  const env = { ...process.env, LD_PRELOAD: library };
  agent = fork(join(__dirname, '../helpers/socket-agent.cjs'), [NATIVE_DIRECTORY, directory], {
    env,
    execArgv: [],
  });
  await once(agent, 'message');
});
afterEach(() => {
  agent.kill('SIGKILL');
  stopAttack();
});

/** Calls a function of socket-agent.cjs. */
async function call(name: string, ...args: unknown[]): Promise<number> {
  agent.send([name, ...args]);
  return ((await once(agent, 'message')) as [number])[0];
}

function stopAttack(): void {
  if (attackerPid !== undefined) process.kill(attackerPid, 'SIGKILL');
  attackerPid = undefined;
}

/** Resolves when the agent holds `count` unread connections, each with the last reference to a locked pipe. */
async function attack(role: string, count: number): Promise<void> {
  const marker = join(directory, 'sent');
  const address =
    role === 'deputy'
      ? new NativeSockets(NATIVE_DIRECTORY, directory).address('deputy', '1')
      : join(directory, 'hold');
  const args = ['-c', ATTACK, role, address, String(count), marker];
  if (role === 'task') {
    const request = runAsRequestOf({ uid: ATTACKER, gid: ATTACKER, credentials: Buffer.alloc(0) });
    attackerPid = await call(
      'startTask',
      encodeControl('RunAs', request).toString('hex'),
      '/usr/bin/python3',
      ...args,
    );
  } else attackerPid = spawn('/usr/bin/python3', args, { uid: ATTACKER, cwd: '/', stdio: 'inherit' }).pid;
  if (role === 'deputy') await call('connectToDeputy', attackerPid);
  await eventually(
    () => call('countHeld'),
    (held) => held === count && existsSync(marker),
    TIMEOUT_MS,
  );
}

async function expectEcho(): Promise<void> {
  const bytes = randomBytes(1 << 20);
  const socket = connect(join(directory, 'echo'));
  socket.write(bytes);
  const chunks: Buffer[] = [];
  for await (const chunk of socket) {
    chunks.push(chunk as Buffer);
    if (Buffer.concat(chunks).length === bytes.length) break;
  }
  expect(Buffer.concat(chunks).equals(bytes)).toBe(true);
}

const waitForChildren = (count: number): Promise<number> =>
  eventually(
    () => call('countListenerChildren'),
    (found) => found === count,
    TIMEOUT_MS,
  );

describe.each(['read', 'close'])('keeps serving after a %s of a socket with a locked pipe', (action) => {
  test.each(['client', 'out-of-band', 'deputy', 'task'])('%s', async (role) => {
    await attack(role, role === 'task' ? 3 : 1);
    await call(action);
    await expectEcho();
  });
});

test('leaves one blocked process for many connections, and none after the attack', async () => {
  await attack('client', 50);
  await call('close');
  await waitForChildren(1);
  await expectEcho();
  stopAttack();
  await waitForChildren(0);
});

test('ends the guard of a client that does not read, without losing the output', async () => {
  const socket = connect(join(directory, 'hold')).pause();
  await eventually(
    () => call('countHeld'),
    (held) => held === 1,
    TIMEOUT_MS,
  );
  const size = await call('fill');
  await call('close');
  await waitForChildren(0);
  expect((await buffer(socket)).length).toBe(size);
});

test.each([
  ["root's helper directly, so that no request overtakes a frame", 0, 0],
  ["a user's process through a guard, even if the process has the helpers' group", ATTACKER, 1],
])('connects to %s', async (_peer, uid, guards) => {
  const script = `import signal, socket, sys
s = socket.socket(socket.AF_UNIX); s.bind(chr(0) + sys.argv[1]); s.listen(); signal.pause()`;
  const address = new NativeSockets(NATIVE_DIRECTORY, directory).address('deputy', '1');
  attackerPid = spawn('/usr/bin/python3', ['-c', script, address], { uid, gid: CONTROL_GID, cwd: '/' }).pid;
  await call('connectToDeputy', attackerPid);
  expect(await call('countConnectorChildren')).toBe(guards);
});

test('confines a guard more than krg-listener before the guard copies a byte', async () => {
  const socket = connect(join(directory, 'echo'));
  socket.write('x');
  await once(socket, 'data');
  const [guard, listener] = [statusOf(await call('guardPid')), statusOf(await call('listenerPid'))];
  socket.destroy();
  expect(guard).toMatchObject({
    CapPrm: '0000000000000000',
    Seccomp_filters: String(Number(listener['Seccomp_filters']) + 1),
  });
});
