// Tests the server that runs simple CLI commands inside the agent, over a real Unix socket with stubbed RPC
// handlers. A letter stands for the type of each reply: `o` stdout, `e` stderr, `s` exit status, and
// `x` for "run this command as a standalone process instead".
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Duplex } from 'node:stream';
import type { ServiceDefinition } from '@grpc/grpc-js';
import { uncheckedCaller } from '../../../../../agent/platform/native/peer-credentials';
import { unary } from '../../../../../agent/cluster/rpc/handlers';
import { CommandServer } from '../../../../../agent/api/services/command-server';
import { guardRootOnly } from '../../../../../agent/api/services/local-authorization';
import { decodeControl, encodeControl } from '../../../../../agent/platform/wire/control';
import { encodeFrame, FRAME, FrameReader } from '../../../../../agent/platform/wire/frames';
import type { LocalHandlers, ProcessList } from '../../../../../proto';
import { sampleNode } from '../../../cli/standalone/samples';
import { methodsOf } from '../../../../helpers/peer-server';
import { refusalStderr } from '../../../../helpers/refusal-matchers';

const directory = mkdtempSync(join(tmpdir(), 'krg-command-'));
const path = join(directory, 'command.sock');
let uid = 1000;
let calls: string[] = [];
let processes: ProcessList['processes'] = [];
let server: Server;
let commands: CommandServer;

const handlers = {
  Nodes: unary(() => ({ nodes: [sampleNode({ id: 1, name: 'alpha' })] })),
  ListProcesses: unary(() => ({ processes })),
  Migrate: unary(() => new Promise(() => undefined)),
  Progress: unary(() => {
    calls.push('Progress');
    return { phase: '' };
  }),
  Scheduler: unary(() => void calls.push('Scheduler')),
  Control: unary(() => {
    calls.push('Control');
    return { results: [{ errno: 1 }] };
  }),
} as unknown as LocalHandlers;

beforeAll(async () => {
  commands = new CommandServer(
    ({ uid }) => [
      {
        service: methodsOf('Local') as unknown as ServiceDefinition,
        handlers: guardRootOnly(handlers, uid),
      },
    ],
    path,
  );
  server = createServer((socket) => commands.serve(socket, uncheckedCaller({ uid, gid: uid, pid: 0 })));
  await new Promise<void>((resolve) => {
    server.listen(path, resolve);
  });
});
beforeEach(() => {
  calls = [];
});
afterEach(() => jest.restoreAllMocks());
afterAll(() => {
  server.close();
  rmSync(directory, { recursive: true, force: true });
});

/** Runs a command in the agent and returns the reply messages, without the keepalives. */
async function runCommand(...[name = '', ...args]: readonly string[]): Promise<readonly string[]> {
  const socket = connect(path);
  const request = encodeControl('CommandRequest', { name, args, parentPid: 1, columns: 80, rows: 24 });
  socket.write(encodeFrame(FRAME.command, request));
  const letters: Record<number, string> = {
    [FRAME.stdout]: 'o',
    [FRAME.stderr]: 'e',
    [FRAME.runStandalone]: 'x',
  };
  return new FrameReader()
    .push(Buffer.concat(await socket.toArray()))
    .filter(({ type }) => type !== FRAME.heartbeat)
    .map(({ type, payload }) =>
      type === FRAME.commandExit
        ? `s${decodeControl('CommandExit', payload).code}`
        : `${letters[type]}${payload.toString()}`,
    );
}

test('relays the output and exit status of a command', async () => {
  expect(await runCommand('krgadm', 'nodes')).toEqual([
    expect.stringMatching(/^oNAME .*\n\S+ +online +1 .*\n$/),
    's0',
  ]);
  expect(await runCommand('krgkill', 'abc')).toEqual([
    expect.stringMatching(refusalStderr('ekrgkill', 'invalid-pid', '"abc"')) as string,
    's2',
  ]);
  expect(await runCommand('krgkill', '7')).toEqual(['ekrgkill: (7): Operation not permitted\n', 's1']);
});

test('prints a short process list in the format of ps', async () => {
  processes = [{ pid: 1 }, { pid: 2 }];
  expect(await runCommand('krgps', '-o', 'pid')).toEqual(['oPID\n  1\n  2\n', 's0']);
});

test('refuses node administration to a non-root user', async () => {
  expect(await runCommand('krgadm', 'scheduler', 'set', 'policy=none')).toEqual([
    expect.stringMatching(
      refusalStderr('ekrgadm', 'agent-call-denied', 'only root may change scheduler settings'),
    ) as string,
    's1',
  ]);
  expect(calls).toEqual([]);
});

test.each([
  ['an unsupported krgadm subcommand', ['krgadm', 'init']],
  ['an Object.prototype property name', ['constructor']],
  ['an empty command line', []],
  ['--version, because the CLI may be newer than the agent', ['migrate', '--version']],
  ['columns that only the real ps provides', ['krgps', '-o', 'pid,pcpu']],
  ['a repeated column', ['krgps', '-o', 'args,pid,cmd=OTHER']],
  ['a repeated sort key', ['krgps', '-o', 'pid', '--sort', 'args,pid,-cmd']],
  ['a user given by name', ['krgrenice', '5', '-u', 'root']],
  ['too many arguments', ['krgkill', ...Array<string>(200).fill('65601')]],
  ['PID 0 (the process group of the caller), before sending any signal', ['krgkill', '7', '0']],
])('falls back to a standalone process for %s', async (_label, args) => {
  expect(await runCommand(...args)).toEqual(['x']);
  expect(calls).toEqual([]);
});

test('falls back to a standalone process for a list that would keep the agent busy', async () => {
  uid = 1001;
  processes = Array.from({ length: 20_000 }, (_, pid) => ({
    pid: pid + 1,
    args: ['a long command line'.repeat(3)],
  }));
  expect(await runCommand('krgps', '-o', 'pid')).toEqual(['x']);
});

describe('a client that does not read', () => {
  beforeEach(() => jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate', 'performance'] }));
  afterEach(() => jest.useRealTimers());

  // No write completes, as on a socket whose buffer in the kernel is full.
  function connectDeafClient(): Duplex {
    const socket = new Duplex({ read: () => undefined, write: () => undefined });
    commands.serve(socket as Socket, uncheckedCaller({ uid: 1900, gid: 1900, pid: 0 }));
    return socket;
  }

  test('is disconnected if it sends no request', async () => {
    const socket = connectDeafClient();
    await jest.advanceTimersByTimeAsync(59_000);
    expect(socket.destroyed).toBe(false);
    await jest.advanceTimersByTimeAsync(2000);
    expect(socket.destroyed).toBe(true);
  });

  test('makes the agent queue no heartbeats or status lines during a long command', async () => {
    const socket = connectDeafClient();
    const queuedBytes = socket.writableLength;
    const request = { name: 'migrate', args: ['7', 'alpha'], parentPid: 1, columns: 80, rows: 24 };
    socket.push(encodeFrame(FRAME.command, encodeControl('CommandRequest', request)));
    for (let second = 0; second < 100; second++) {
      await new Promise(setImmediate);
      await jest.advanceTimersByTimeAsync(1000);
    }
    expect([socket.writable, socket.writableLength]).toEqual([true, queuedBytes]);
    expect(calls).toContain('Progress');
    socket.destroy();
  });
});
