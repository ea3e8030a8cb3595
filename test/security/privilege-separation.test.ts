// Tests that the programs which parse bytes from another node run without root and under a seccomp allowlist,
// and that the shim's privileged monitor acts only on its own guest. See docs/design/privilege-separation.md.
import { execFile, execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  chmodSync,
  closeSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  openSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  rmdirSync,
  writeFileSync,
} from 'node:fs';
import { uptime } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { PrecopyHelper } from '../../agent/platform/criu/precopy-helper';
import { attempt } from '../../agent/platform/linux/proc/proc';
import { decodeControl, encodeControl } from '../../agent/platform/wire/control';
import { encodeDeputyPlan } from '../../agent/platform/native/deputy-plan';
import { restartArguments } from '../../agent/platform/native/restart-arguments';
import { FRAME } from '../../agent/platform/wire/frames';
import { NativeSockets } from '../../agent/platform/native/native-sockets';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import type { Lab } from '../helpers/lab';
import {
  BYSTANDER_PID,
  GUEST_PID,
  LoneShim,
  NATIVE_DIRECTORY,
  REPLY_TIMEOUT_MS,
  parseStatus,
  statusOf,
} from '../helpers/lone-shim';
import { eventually, migrateTo, scratchDirectory, shimPidOf } from '../helpers/migration';
import { compileWithNative } from '../helpers/native-fixture';
import { sharedLab } from '../helpers/shared-lab';

const NO_CAPABILITIES = '0000000000000000';
const FILTERED = { NoNewPrivs: '1', Seccomp: '2' };
const RELAY_STATUS = {
  ...FILTERED,
  Uid: '65529 65529 65529 65529',
  Gid: '65529 65529 65529 65529',
  Groups: '',
  CapPrm: NO_CAPABILITIES,
  CapEff: NO_CAPABILITIES,
  CapAmb: NO_CAPABILITIES,
};
// CAP_DAC_READ_SEARCH, CAP_KILL, CAP_SETUID, CAP_SYS_PTRACE and CAP_CHECKPOINT_RESTORE
const MONITOR_STATUS = { ...FILTERED, CapPrm: '00000100000800a4', CapEff: '00000100000800a4' };
const ROOT_DEPUTY_CAPABILITIES = (1n << 1n) | (1n << 24n); // CAP_DAC_OVERRIDE and CAP_SYS_RESOURCE
const [SIGKILL, SIGSTOP] = [9, 19];

const scratch = scratchDirectory();
const sockets = new NativeSockets(NATIVE_DIRECTORY, scratch.path);

afterAll(() => {
  sockets.close();
  scratch.remove();
});

/** Encodes little-endian fields, each given as its size in bytes and its value. */
function pack(...fields: readonly (readonly [number, number])[]): Buffer {
  return Buffer.concat(
    fields.map(([size, value]) => {
      const bytes = Buffer.alloc(8);
      bytes.writeBigUInt64LE(BigInt(value));
      return bytes.subarray(0, size);
    }),
  );
}

function cgroupRoot(): string {
  return /^\S+ (\S+) cgroup2 /m.exec(readFileSync('/proc/mounts', 'utf8'))?.[1] ?? '/sys/fs/cgroup';
}

function encodeSignal(
  sequence: number,
  pid: number,
  signal: number,
  senderPid = 0,
  senderUid = ATTACKER,
): Buffer {
  const value = { low: 0, high: 0 };
  return encodeControl('RelayedSignal', { pid, sequence, signal, code: 0, senderPid, senderUid, value });
}

test('a compromised deputy cannot reach files, sockets, programs or the memory of other processes', () => {
  const file = join(scratch.path, 'canary');
  writeFileSync(file, 'intact');
  const deputy = compileWithNative(scratch.path, 'confined-deputy', [
    'guests/deputy/confinement.o',
    'shared.a',
  ]);
  const denied = ['read', 'write', 'truncate', 'unlink', 'memory', 'ptrace', 'socket', 'type', 'exec'];
  expect(execFileSync(deputy, [file], { encoding: 'utf8' }).trimEnd().split('\n')).toEqual([
    'comm allowed',
    ...denied.map((operation) => `${operation} denied`),
  ]);
});

test.each([
  ['bytes that the shim has replaced', 'XXX', 'defrest'],
  ['more bytes than the shim has received', 'X'.repeat(100), 'abcdefrest'],
])('a deputy returns only the original input to a shared pipe, instead of %s', (_name, unread, expected) => {
  const args = [
    join(__dirname, '../fixtures/return-input.py'),
    NATIVE_DIRECTORY,
    JSON.stringify(FRAME),
    unread,
    encodeDeputyPlan({ pid: 1, channels: [{ id: 0, kind: 'pipe', direction: 'in', fd: 0, isShared: true }] }),
  ];
  expect(execFileSync('python3', args, { encoding: 'utf8', timeout: 30_000 })).toBe(expected);
});

describe('krg-precopy', () => {
  const directory = join(scratch.path, 'images');
  let precopy: PrecopyHelper;

  beforeEach(async () => {
    mkdirSync(directory, { recursive: true });
    const output = { directory, skipFile: join(directory, 'skip') };
    precopy = await PrecopyHelper.start({ nativeDirectory: NATIVE_DIRECTORY }, [], output);
  });
  afterEach(() => precopy.stop());

  test("is limited to the image directory when it reads CRIU's images", async () => {
    await precopy.notifyFrozen({ wipes: false });
    await precopy.linkToRounds();
    const pid = Number(execFileSync('pgrep', ['-f', `krg-precopy ${directory} `], { encoding: 'utf8' }));
    expect(statusOf(pid)).toMatchObject({ ...FILTERED, CapPrm: '0000000000000002' }); // CAP_DAC_OVERRIDE
    expect(readlinkSync(`/proc/${pid}/root`)).toBe(directory);
  });

  test("refuses to read CRIU's images while it is not confined", () =>
    expect(precopy.complete({ allowSeparateBase: false })).rejects.toThrow(
      'before the processes are frozen',
    ));
});

test("krg-precopy parses the previous checkpoint's page map in a confined process", async () => {
  const directory = join(scratch.path, 'incremental');
  const pagemap = join(directory, '1/pagemap-7.img');
  mkdirSync(join(directory, '1'), { recursive: true });
  writeFileSync(join(directory, '1/hashes-7'), Buffer.alloc(4096 + 16)); // the key and one hash
  execFileSync('mkfifo', [pagemap]); // keeps the parser waiting
  const writer = openSync(pagemap, 'r+');
  const starting = PrecopyHelper.start(
    { nativeDirectory: NATIVE_DIRECTORY },
    [{ pid: 7, outerPid: process.pid, startTicks: 0, uid: 0 }],
    { directory, skipFile: join(directory, 'skip'), previousCheckpoint: 1 },
  );
  const filesOf = (pid: string): string[] =>
    attempt(() => readdirSync(`/proc/${pid}/fd`).map((fd) => readlinkSync(`/proc/${pid}/fd/${fd}`))) ?? [];
  const findReaders = async (): Promise<string[]> => {
    const { stdout } = await promisify(execFile)('pgrep', ['-f', `krg-precopy ${directory} `]).catch(() => ({
      stdout: '',
    }));
    return stdout.split('\n').filter((pid) => filesOf(pid).includes(pagemap));
  };
  try {
    const isConfined = (pid: string): boolean => statusOf(Number(pid))['Seccomp'] === FILTERED.Seccomp;
    const [pid = ''] = await eventually(findReaders, (pids) => pids.length === 1 && pids.every(isConfined));
    expect(statusOf(Number(pid))).toMatchObject(RELAY_STATUS);
    expect(filesOf(pid).sort()).toEqual([pagemap, expect.stringMatching(/^pipe:/)]);
  } finally {
    closeSync(writer);
    await (await starting).stop();
  }
});

function restartAsRoot(images: string, command: readonly string[], cgroup?: string): Promise<unknown> {
  const criu = { isRoot: true, images, preload: `${NATIVE_DIRECTORY}/krg-ctty.so` };
  const args = restartArguments({ pid: 4_000_000, criu, criuRequest: Buffer.of(8, 2), cgroup, command });
  return promisify(execFile)(join(NATIVE_DIRECTORY, 'krg-restart'), args);
}

test("krg-restart parses CRIU's messages and log in a confined process", async () => {
  const images = join(scratch.path, 'restart/images');
  const statusFile = join(scratch.path, 'reader-status');
  mkdirSync(images, { recursive: true });
  // This stand-in for CRIU records the status of its sibling, sends a malformed message, and logs an error.
  const criu = `status() { cat /proc/$(pgrep -P $PPID -x krg-criu-reader)/status; }
    for _ in $(seq 300); do status | grep -q '^Seccomp:.2' && break; sleep 0.1; done; status > ${statusFile}
    printf '\\052\\377\\377' >&$1; printf 'Error (x.c:1): \\033[2Jforged\\n' > ${images}/restore.log`;
  const restart = restartAsRoot(images, ['bash', '-c', criu]);
  await expect(restart).rejects.toMatchObject({
    stderr: 'restart: cannot restart process 4000000: ?[2Jforged\n',
  });
  expect(parseStatus(readFileSync(statusFile, 'utf8'))).toMatchObject(RELAY_STATUS);
});

test("does not restart a job outside the job's cgroup", async () => {
  const images = join(scratch.path, 'unjoinable');
  mkdirSync(images);
  const restart = restartAsRoot(images, ['sh', '-c', `touch ${images}.started`], `${images}/missing`);
  await expect(restart).rejects.toMatchObject({ code: 1 });
  expect(existsSync(`${images}.started`)).toBe(false);
});

describe('a shim without an agent', () => {
  let shim: LoneShim;

  beforeEach(async () => {
    shim = await LoneShim.start(sockets);
  });
  afterEach(() => shim.stop());

  async function sendSignal(sequence: number, pid: number, signal: number): Promise<void> {
    const acknowledged = shim.link.expect([FRAME.signalAck], REPLY_TIMEOUT_MS);
    shim.link.send(FRAME.signal, encodeSignal(sequence, pid, signal));
    await acknowledged;
  }

  // A signal that has been sent is either still pending, or has changed the state.
  function expectUnsignaled(pid: number): void {
    expect(statusOf(pid)).toMatchObject({ State: 'S (sleeping)', ShdPnd: NO_CAPABILITIES });
  }

  test('confines the relay, and gives a launched process only its own descriptors and credentials', async () => {
    expect((await shim.launch(['/bin/cat'])).type).toBe(FRAME.paused);
    const relay = shim.outerPidOf('krg-shim-relay');
    expect(statusOf(relay)).toMatchObject(RELAY_STATUS);
    expect(readdirSync(`/proc/${relay}/root`)).toEqual([]);
    expect(statusOf(shim.outerPidOf('krg-shim'))).toMatchObject(MONITOR_STATUS);
    const child = shim.outerPidOf('krg-launching');
    expect(statusOf(child)).toMatchObject({ Uid: '1000 1000 1000 1000', CapPrm: NO_CAPABILITIES });
    const socketsOf = (pid: number): string[] =>
      readdirSync(`/proc/${pid}/fd`)
        .map((fd) => readlinkSync(`/proc/${pid}/fd/${fd}`))
        .filter((target) => target.startsWith('socket:'));
    expect(new Set(socketsOf(child)).size).toBe(1); // the socket on which the child waits for its release
    expect(socketsOf(shim.outerPidOf('krg-shim'))).toHaveLength(1); // the socket to the relay
  });

  const EMPTY = { offset: 0, data: Buffer.alloc(0), isWriterClosed: false, isReaderClosed: false };
  const stateOf = (channel: number): Buffer =>
    encodeControl('ChannelState', { channel, input: EMPTY, output: EMPTY });
  const MALFORMED = 'the ChannelState message is malformed or lacks a required field';
  const counts = Array.from({ length: 5000 }, () => ({ pid: 1, lastSequence: 0 }));

  test.each([
    ['a truncated message', FRAME.state, [stateOf(0).subarray(0, -1)], MALFORMED],
    ['a length beyond the frame', FRAME.state, [Buffer.from('080012ffffffff0f', 'hex')], MALFORMED],
    [
      'too many processes',
      FRAME.stateEnd,
      [encodeControl('SignalCounts', { counts })],
      'STATE has too many processes',
    ],
    [
      'too many channels',
      FRAME.state,
      Array.from({ length: 100 }, (_, id) => stateOf(id)),
      'STATE has too many channels',
    ],
    ['a channel number beyond 16 bits', FRAME.state, [stateOf(65_536)], 'STATE has too many channels'],
  ])('rejects a STATE with %s, in the confined relay', async (_flaw, frameType, payloads, message) => {
    for (const state of payloads) shim.link.send(frameType, state);
    const { type, payload } = await shim.launch(['/bin/cat']);
    expect([type, decodeControl('ShimFailure', payload).reason]).toEqual([FRAME.failed, message]);
    expect(statusOf(shim.outerPidOf('krg-shim-relay'))).toMatchObject(RELAY_STATUS);
  });

  test("ignores the home node's frames while the shim is still root", async () => {
    shim.link.send(FRAME.data, Buffer.concat([pack([2, 0], [8, 0]), Buffer.from('early')]));
    await shim.run(['/bin/cat']);
    expect(await receivedInputBytes()).toBe(0);
  });

  // Returns the offset of channel 0 in the shim's HELLO, which follows the signal sequence numbers.
  async function receivedInputBytes(): Promise<number> {
    const hello = shim.link.expect([FRAME.hello], REPLY_TIMEOUT_MS);
    shim.link.send(FRAME.link);
    const { payload } = await hello;
    return decodeControl('StreamHello', payload).streams[0]?.receivedBytes ?? NaN;
  }

  test('survives malformed frames of every type that a home node can send', async () => {
    await shim.run(['/bin/sleep', '999']);
    for (let type = 1; type < FRAME.link; type++)
      for (const size of [0, 1, 3, 9, 11, 31, 33, 64, 70_000]) {
        const noise = createHash('shake128', { outputLength: size }).update(`${type}.${size}`).digest();
        for (const payload of [Buffer.alloc(size), Buffer.alloc(size, 0xff), noise])
          shim.link.send(type, payload);
      }
    const status = shim.link.expect([FRAME.status], REPLY_TIMEOUT_MS);
    shim.link.send(FRAME.signal, encodeSignal(1, GUEST_PID, SIGKILL));
    expect(decodeControl('ProcessStatus', (await status).payload)).toMatchObject({
      pid: GUEST_PID,
      waitStatus: SIGKILL,
    });
  });

  test('bounds the input of a deputy that ignores the flow control window', async () => {
    const chunk = Buffer.alloc(512 << 10);
    await shim.run(['/bin/sleep', '999']);
    for (let offset = 0; offset < 16 << 20; offset += chunk.length)
      shim.link.send(FRAME.data, Buffer.concat([pack([2, 0], [8, offset]), chunk]));
    const received = await receivedInputBytes();
    expect(received).toBeGreaterThan(1 << 20);
    expect(received).toBeLessThan(6 << 20);
  });

  test('does not signal a process that the source node falsely lists in the tree', async () => {
    await shim.run(['/bin/cat'], [GUEST_PID, BYSTANDER_PID]);
    const bystander = shim.outerPidOf('sleep');
    shim.link.send(FRAME.stop, encodeControl('DeputyStop', { pid: BYSTANDER_PID, stopId: 1 }));
    await sendSignal(1, BYSTANDER_PID, SIGSTOP);
    expectUnsignaled(bystander);
  });

  test('does not signal a guest that has become root through a setuid program', async () => {
    const python = join(scratch.path, 'setuid-python');
    copyFileSync('/usr/bin/python3', python);
    chmodSync(scratch.path, 0o755);
    chmodSync(python, 0o4755);
    await shim.run([python, '-c', 'import os; os.setresuid(0, 0, 0); os.execv("/bin/cat", ["cat"])']);
    const guest = await eventually(() => Promise.resolve(shim.outerPidOf('cat')), Boolean);
    await eventually(
      () => Promise.resolve(statusOf(guest)['State']),
      (state) => state === 'S (sleeping)',
    );
    shim.link.send(FRAME.stop, encodeControl('DeputyStop', { pid: GUEST_PID, stopId: 1 }));
    await sendSignal(1, GUEST_PID, SIGSTOP);
    expectUnsignaled(guest);
  });

  test.each([ATTACKER, 0])(
    'sends no delayed signal from UID %i to a guest that has become root since',
    async (uid) => {
      const [PARENT_PID, SIGUSR1] = [300, 10];
      const python = join(scratch.path, `setuid-python-${uid}`);
      copyFileSync('/usr/bin/python3', python);
      chmodSync(scratch.path, 0o755);
      chmodSync(python, 0o4755);
      shim.stop();
      shim = await LoneShim.start(
        sockets,
        undefined,
        undefined,
        `0 ${PARENT_PID} ${ATTACKER} ${scratch.path}/stand-in`,
      );
      const waitsForRoot = `import ctypes, os, signal, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1, signal.SIGUSR2]); ctypes.CDLL(None).prctl(15, b"ready")
signal.sigwait([signal.SIGUSR2]); os.execv(sys.argv[1], sys.argv[1:])`;
      const becomesRoot = 'import os; os.setresuid(0, 0, 0); os.execv("/bin/cat", ["cat"])';
      await shim.run(['/usr/bin/python3', '-c', waitsForRoot, python, '-c', becomesRoot]);
      const find = (name: string): Promise<number> =>
        eventually(() => Promise.resolve(shim.outerPidOf(name)), Boolean);
      const awaitState = (pid: number, wanted: string): Promise<unknown> =>
        eventually(
          () => Promise.resolve(statusOf(pid)['State']),
          (state) => state === wanted,
        );
      const [guest, standIn] = [await find('ready'), await find('krg-stand-in')];
      process.kill(standIn, 'SIGSTOP');
      await awaitState(standIn, 'T (stopped)');
      const acknowledged = shim.link.expect([FRAME.signalAck], REPLY_TIMEOUT_MS);
      shim.link.send(FRAME.signal, encodeSignal(1, GUEST_PID, SIGUSR1, PARENT_PID, uid));
      await acknowledged;
      expect(statusOf(guest)['ShdPnd']).toBe(NO_CAPABILITIES); // the signal waits in the stand-in
      process.kill(guest, 'SIGUSR2');
      await awaitState(await find('cat'), 'S (sleeping)');
      process.kill(standIn, 'SIGCONT');
      await awaitState(standIn, 'S (sleeping)');
      expectUnsignaled(guest);
    },
  );

  test('freezes the guest when the lease has expired, and thaws the guest on a renewal', async () => {
    const tree = join(cgroupRoot(), `krg-test-lease-${process.pid}`);
    const cgroup = join(tree, 'none');
    const leased = await LoneShim.start(sockets, cgroup);
    mkdirSync(cgroup, { recursive: true });
    const renewAndExpect = async (ageMs: number, frozen: string): Promise<void> => {
      leased.link.send(
        FRAME.lease,
        encodeControl('LeaseRenewal', {
          requestedMs: Math.floor(uptime() * 1000) - ageMs,
          durationMs: 20_000,
          renewIntervalMs: 5000,
        }),
      );
      await eventually(
        () => Promise.resolve(readFileSync(join(cgroup, 'cgroup.events'), 'utf8')),
        (events) => events.includes(`frozen ${frozen}`),
      );
    };
    try {
      await leased.run(['/bin/cat']);
      await renewAndExpect(30_000, '1');
      await renewAndExpect(1000, '0');
    } finally {
      leased.stop();
      await eventually(
        () => Promise.resolve(readFileSync(join(cgroup, 'cgroup.events'), 'utf8')),
        (events) => events.includes('populated 0'),
      );
      for (const path of [cgroup, tree]) rmdirSync(path);
    }
  });

  test('limits a compromised relay to its own guest', async () => {
    const forger = compileWithNative(scratch.path, 'forge-monitor-requests');
    await shim.run(['/bin/cat']);
    await sendSignal(1, 1, 0); // afterwards, the relay has no request in progress
    const [relay, bystander] = [shim.outerPidOf('krg-shim-relay'), shim.outerPidOf('sleep')];
    process.kill(relay, 'SIGSTOP');
    await eventually(
      () => Promise.resolve(statusOf(relay)['State']),
      (state) => state === 'T (stopped)',
    );
    const expected = {
      [`inspect:${GUEST_PID}`]: 'ok',
      [`inspect:${BYSTANDER_PID}`]: 'refused',
      [`signal:${BYSTANDER_PID}:${SIGSTOP}`]: 'refused',
      [`signal:0:${SIGSTOP}`]: 'refused',
      [`signal:1:${SIGSTOP}`]: 'refused',
      [`signal:${2 ** 32 - 1}:${SIGSTOP}`]: 'refused', // kill(-1)
      [`signal:${GUEST_PID}:65`]: 'refused',
      [`group:0:${SIGSTOP}`]: 'ok', // without recipients; 0 is the bystander's group in the namespace
      [`signal:${GUEST_PID}:${SIGSTOP}`]: 'ok',
      'open:0': 'descriptor',
      'open:1': 'refused',
      'open:64': 'refused',
      'operation:1000': 'refused',
      short: 'closed',
    };
    const answers = execFileSync(forger, [String(relay), ...Object.keys(expected)], { encoding: 'utf8' });
    expect(answers.trimEnd().split('\n')).toEqual(Object.values(expected));
    expectUnsignaled(bystander);
  });

  test.each(['krg-shim', 'krg-shim-relay'])(
    'leaves no half of the shim behind when %s is killed',
    async (name) => {
      await shim.run(['/bin/cat']);
      const halves = [shim.outerPidOf('krg-shim'), shim.outerPidOf('krg-shim-relay')];
      expect(halves).not.toContain(0);
      process.kill(shim.outerPidOf(name), 'SIGKILL');
      await eventually(
        () => Promise.resolve(halves.filter((pid) => existsSync(`/proc/${pid}`))),
        (remaining) => remaining.length === 0,
      );
    },
  );
});

describe('a migrated process', () => {
  let lab: Lab;

  beforeAll(async () => {
    lab = await sharedLab();
  });
  afterAll(() => lab.stop());

  const statusIn = async (node: string, pid: number | string): Promise<Record<string, string>> =>
    parseStatus(await lab.output(node, ['sh', '-c', `cat /proc/${pid}/status`]));

  test.each([
    ['a user', ATTACKER],
    ['root', 0],
  ])('of %s has confined relays on both nodes', async (_owner, uid) => {
    const run = lab.spawn('n1', [...setprivFor(uid), 'sh', '-c', 'echo $$; exec cat'], { cwd: '/' });
    const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
    await migrateTo(lab, pid, 'n2');
    run.stdin.write('relayed\n');
    await run.waitForOutput(/^relayed$/m);
    expect(await statusIn('n2', shimPidOf(pid, 'relay'))).toMatchObject(RELAY_STATUS);
    expect(await statusIn('n2', shimPidOf(pid, 'monitor'))).toMatchObject(MONITOR_STATUS);
    const deputy = await statusIn('n1', pid);
    expect(deputy).toMatchObject({ ...FILTERED, Uid: `${uid} ${uid} ${uid} ${uid}` });
    expect(BigInt(`0x${deputy['CapEff']}`) & ~ROOT_DEPUTY_CAPABILITIES).toBe(0n);
    run.stdin.end();
    expect((await run.result()).code).toBe(0);
  });
});
