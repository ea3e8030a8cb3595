// Tests how krg-criu-worker (which runs CRIU for a dump) and krg-shim (which runs CRIU for a restore, and
// then is the parent of the restored process) speak CRIU's RPC protocol. A shell script stands in for CRIU.
//
// The script sends with the external printf, because bash's builtin flushes at every newline and would split
// a packet.
import { execFileSync } from 'node:child_process';
import { chmodSync, existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PrecopyHelper } from '../../agent/platform/criu/precopy-helper';
import { CriuWorker } from '../../agent/platform/criu/worker';
import {
  decodeControl,
  encodeControl,
  type CriuPlan,
  type ShimPlan,
} from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import type { NativeLink } from '../../agent/platform/native/native-link';
import { NativeSockets } from '../../agent/platform/native/native-sockets';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { UserFiles } from '../../agent/platform/native/user-files';
import { eventually, scratchDirectory } from '../helpers/migration';

const nativeDirectory = join(__dirname, '../../native/build');
const scratch = scratchDirectory();
const sockets = new NativeSockets(nativeDirectory, scratch.path);
const NOTIFY_ACK_HEX = '08061801';

const shims: NativeLink[] = [];

afterAll(() => {
  shims.forEach((shim) => shim.send(FRAME.abort)); // stops shims that a failed test left running
  sockets.close();
  scratch.remove();
});

/**
 * Writes a shell script that imitates `criu swrk`, and returns the script's path. `script` can call three
 * shell functions:
 * - `hear` receives one packet and prints the packet in hex.
 * - `say` sends one packet, given in octal escapes.
 * - `stage` sends CRIU's notification for the named stage of a restore, such as `post-restore`.
 */
function writeFakeCriu(name: string, script: string): string {
  const path = join(scratch.path, name);
  writeFileSync(
    path,
    `#!/bin/bash\n[ "$1" = swrk ] || exit 99\nhear() { dd bs=65536 count=1 <&$fd 2>/dev/null | od -An -v -tx1 | tr -d ' \\n'; echo; }\nsay() { env printf "$1" >&$fd; }\n` +
      `stage() { say "\\\\010\\\\006\\\\020\\\\001\\\\052\\\\$(printf %03o $((\${#1} + 2)))\\\\012\\\\$(printf %03o \${#1})$1"; }\nfd=\${KRG_CRIU_SOCKET:-$2}\ncd ${scratch.path}\n${script}\n`,
  );
  chmodSync(path, 0o755);
  return path;
}

function read(name: string): string {
  return existsSync(join(scratch.path, name)) ? readFileSync(join(scratch.path, name), 'latin1').trim() : '';
}

function startWorker(name: string, script: string): CriuWorker {
  return new CriuWorker({
    owner: { kind: 'root' },
    nativeDirectory,
    commandPrefix: [],
    command: [writeFakeCriu(name, script)],
    environment: ['KRG_TEST=a b'],
  });
}

const TIMEOUT_MS = 60_000;

test('CRIU dies with krg-criu-worker, so that it cannot freeze a tree that the agent has thawed', async () => {
  const criuWorker = startWorker(
    'orphan',
    'hear > /dev/null; echo $$ > orphan.pid; kill -9 $PPID; exec sleep 60',
  );
  expect(await criuWorker.request(Buffer.from('0801', 'hex'), TIMEOUT_MS)).toBeNull();
  expect(criuWorker.hasDiedDuringRequest).toBe(true);
  await eventually(
    () => Promise.resolve(readStat(Number(read('orphan.pid')))?.state ?? 'Z'),
    (state) => state === 'Z',
  );
});

// The subshell outlives the kill, like a helper whose SIGKILL is still on its way.
test('removes a skip file that krg-precopy writes just before it is killed', async () => {
  const skipFile = join(scratch.path, 'late.skip');
  const script = '#!/bin/sh\n(: > "$2.started"; sleep 0.2; : > "$2"; : > "$2.written") & wait\n';
  writeFileSync(join(scratch.path, 'krg-precopy'), script, { mode: 0o755 });
  const helper = await PrecopyHelper.start({ nativeDirectory: scratch.path }, [], {
    directory: scratch.path,
    skipFile,
  });
  await eventually(() => Promise.resolve(existsSync(`${skipFile}.started`)), Boolean);
  const request = helper.notifyFrozen({ wipes: false }).catch(() => undefined);
  await Promise.all([helper.stop(), request]);
  expect([existsSync(`${skipFile}.written`), existsSync(skipFile)]).toEqual([true, false]);
});

test('passes the request and environment to CRIU unchanged, and returns the response before CRIU exits', async () => {
  const criuWorker = startWorker(
    'good',
    'hear > request; echo "$KRG_TEST" > variable; say "\\010\\001\\020\\001"; hear > /dev/null',
  );
  expect(criuWorker.isUsable).toBe(true);
  expect(await criuWorker.request(Buffer.from('0801120208ff', 'hex'), TIMEOUT_MS)).toBe(0);
  expect([read('request'), read('variable')]).toEqual(['0801120208ff', 'a b']);
  criuWorker.stop();
});

test.each([
  ['responds with a failure', 'hear > /dev/null; say "\\010\\001\\020\\000"; exit 3', 1],
  ['exits with an error without responding', 'hear > /dev/null; exit 5', 5],
  ['exits with 0 without responding', 'hear > /dev/null', null],
  ['is killed by a signal', 'kill -9 $$', 137],
])('reports the status of a CRIU that %s', async (_what, script, status) => {
  expect(await startWorker('bad', script).request(Buffer.from([8, 1]), TIMEOUT_MS)).toBe(status);
});

test('kills a CRIU that exceeds the timeout', async () => {
  expect(
    await startWorker('stuck', 'hear > /dev/null; exec sleep 1000').request(Buffer.from([8, 1]), 100),
  ).toBe(137);
});

test('stops an idle worker, which is unusable afterwards', async () => {
  const criuWorker = startWorker('idle', 'exec sleep 1000');
  criuWorker.stop();
  expect(await criuWorker.request(Buffer.from([8, 1]), TIMEOUT_MS)).toBe(137);
  expect(criuWorker.isUsable).toBe(false);
});

const SHIM_PID = 4_194_300; // higher than any PID in use on the test machine
const RESTORE_SCRIPT =
  'hear > request; stage pre-restore; hear > first; stage post-restore; hear > second; stage post-resume; hear > third; exit 0';

async function startShim(
  generation: number,
  script: string,
  plan: Omit<ShimPlan, 'criu'> = {},
  criu: Partial<CriuPlan> = {},
): Promise<NativeLink> {
  for (const name of ['request', 'first', 'second', 'third']) writeFileSync(join(scratch.path, name), '');
  const id = String(generation);
  const env = { ...process.env, KRG_ADDRESS: sockets.address('shim', id) };
  execFileSync(join(nativeDirectory, 'krg-shim'), [String(SHIM_PID), id], { env });
  const shim = await sockets.open('shim', id);
  shims.push(shim);
  shim.send(
    FRAME.plan,
    encodeControl('ShimPlan', {
      ...plan,
      criu: {
        log: join(scratch.path, 'log'),
        args: [writeFakeCriu(`shim-${generation}`, script)],
        isRoot: true,
        ...criu,
      },
    }),
  );
  return shim;
}

const START = encodeControl('ShimStart', { root: SHIM_PID, pids: [SHIM_PID], criuRequest: Buffer.of(8, 2) });

test('krg-shim withholds its acknowledgment of post-restore, the last reversible stage, until released', async () => {
  const shim = await startShim(1, RESTORE_SCRIPT);
  const paused = shim.expect([FRAME.paused, FRAME.failed], TIMEOUT_MS);
  shim.send(FRAME.start, START);
  expect((await paused).type).toBe(FRAME.paused);
  expect([read('request'), read('first'), read('second')]).toEqual(['0802', NOTIFY_ACK_HEX, '']);
  const stillPaused = shim.expect([FRAME.paused, FRAME.failed], TIMEOUT_MS);
  shim.send(FRAME.paused);
  expect((await stillPaused).type).toBe(FRAME.paused);
  const running = shim.expect([FRAME.running, FRAME.failed], TIMEOUT_MS);
  shim.send(FRAME.release);
  expect((await running).type).toBe(FRAME.running);
  await eventually(
    () => Promise.resolve(read('third')),
    (text) => text === NOTIFY_ACK_HEX,
  );
  expect(read('second')).toBe(NOTIFY_ACK_HEX);
  const closed = shim.until(() => false, TIMEOUT_MS);
  shim.send(FRAME.quit);
  await expect(closed).rejects.toThrow('closed');
});

test('krg-shim aborts a restore by closing the connection to CRIU, and exits after CRIU', async () => {
  const shim = await startShim(
    2,
    `${RESTORE_SCRIPT.replace('hear > second;', 'hear > second; echo undone > third; exit 1;')}`,
  );
  const paused = shim.expect([FRAME.paused, FRAME.failed], TIMEOUT_MS);
  shim.send(FRAME.start, START);
  expect((await paused).type).toBe(FRAME.paused);
  const closed = shim.until(() => false, TIMEOUT_MS);
  shim.send(FRAME.abort);
  await expect(closed).rejects.toThrow('closed');
  expect([read('second'), read('third')]).toEqual(['', 'undone']);
});

test('krg-shim reports failure instead of the paused state after CRIU is killed', async () => {
  const shim = await startShim(5, 'echo $$ > pid; hear > request; stage post-restore; exec sleep 1000');
  const paused = shim.expect([FRAME.paused, FRAME.failed], TIMEOUT_MS);
  shim.send(FRAME.start, START);
  expect((await paused).type).toBe(FRAME.paused);
  const frameTypes: number[] = [];
  shim.on('frame', (frame) => frameTypes.push(frame.type));
  const failed = shim.expect([FRAME.failed], TIMEOUT_MS);
  const pid = Number(read('pid'));
  process.kill(pid, 'SIGKILL');
  await eventually(
    () => Promise.resolve(readStat(pid)?.state ?? 'Z'),
    (state) => state === 'Z',
  );
  shim.send(FRAME.paused);
  await failed;
  expect(frameTypes).toEqual([FRAME.failed]);
  shim.close();
});

test.each<[string, string, RegExp]>([
  [
    'fails',
    'hear > request; echo "Error (x.c:1): no such thing" >&2; exit 1',
    /^criu failed: Error \(x\.c:1\): no such thing$/,
  ],
  [
    'exits before the post-restore stage',
    'hear > request; stage pre-restore; hear > first; exit 0',
    /^criu exited without waiting for permission to resume/,
  ],
  ['is killed', 'hear > request; kill -9 $$', /^criu was killed/],
])('krg-shim reports the failure when CRIU %s', async (_what, script, message) => {
  writeFileSync(join(scratch.path, 'log'), '');
  const shim = await startShim(3, script);
  const failed = shim.expect([FRAME.paused, FRAME.failed], TIMEOUT_MS);
  shim.send(FRAME.start, START);
  expect(decodeControl('ShimFailure', (await failed).payload).reason).toMatch(message);
  shim.close();
});

test('krg-shim exits together with CRIU when the agent disconnects before the restore starts', async () => {
  const shim = await startShim(4, 'echo $$ > planned; exec sleep 1000');
  const pid = await eventually(
    () => Promise.resolve(read('planned')),
    (text) => text !== '',
  );
  shim.close();
  await eventually(
    () => Promise.resolve(existsSync(`/proc/${pid}`)),
    (exists) => !exists,
  );
});

test('krg-shim leaves root as the owner of a root-opened file, whatever its descriptor number in CRIU', async () => {
  const log = join(scratch.path, 'roots.log');
  writeFileSync(log, '', { mode: 0o600 });
  chmodSync(scratch.path, 0o755);
  const files = new UserFiles(join(__dirname, '../../native/build'));
  const [found] = await files.follow([log]).finally(() => files.close());
  const shim = await startShim(
    6,
    'hear > /dev/null; exit 1',
    {
      channels: Array.from({ length: 20 }, (_, id) => ({ id, kind: 'pipe', direction: 'in', fd: 200 + id })),
      // With 20 pipe channels open, a pipe occupies one of these descriptor numbers in the shim.
      rootOpened: [30, 31].map((fd) => ({
        fd,
        flags: 1,
        offset: 0,
        dev: found?.dev ?? 0,
        uniqueId: found?.uniqueId ?? '',
        path: log,
      })),
    },
    {
      isRoot: false,
      user: {
        ids: { uid: 1000, gid: 1000 },
        bounding: 0,
        monotonicOffsetUs: 0,
        boottimeOffsetUs: 0,
        hardLimits: Array<number>(16).fill(-1),
      },
      images: scratch.path,
    },
  );
  const failed = shim.expect([FRAME.failed], TIMEOUT_MS);
  shim.send(FRAME.start, START);
  expect(decodeControl('ShimFailure', (await failed).payload).reason).toMatch(/^criu failed/);
  expect(statSync(log).uid).toBe(0);
  shim.close();
});
