// Tests the limits on the time that a local user can take from the agent through view.sock,
// deputies, task runners and removed cgroups. The tests call the modules directly, and need no lab.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { Duplex } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { MAX_RUNNING_REQUESTS } from '../../agent/api/procfs/request-slots';
import { ViewServer } from '../../agent/api/procfs/server';
import { budgetOfUser, type PeerBudget } from '../../agent/cluster/rpc/peer-budget';
import { HostedTask } from '../../agent/migration/tasks/hosted-task';
import { RemoteTree } from '../../agent/migration/trees/remote-tree';
import { Cgroups } from '../../agent/platform/linux/cgroups';
import { encodeControl } from '../../agent/platform/wire/control';
import { encodeFrame, FRAME } from '../../agent/platform/wire/frames';
import { NativeLink } from '../../agent/platform/native/native-link';
import { Throttle } from '../../agent/platform/daemon/throttle';
import { FramedSocket } from '../../agent/platform/native/framed-socket';
import { uncheckedCaller } from '../../agent/platform/native/peer-credentials';
import { eventually } from '../helpers/eventually';
import { scratchDirectory } from '../helpers/scratch';

jest.setTimeout(60_000);

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

/** Makes a user's budget overdrawn until the returned function is called. */
function overdraw(uid: number): () => void {
  const spy = jest.spyOn(budgetOfUser(uid) as PeerBudget, 'delayMs').mockReturnValue(20);
  return () => spy.mockRestore();
}

function fakeSocket(written: Buffer[] = []): Duplex {
  return new Duplex({
    read: () => undefined,
    write: (chunk: Buffer, _encoding, done) => (written.push(chunk), done()),
  });
}

const until = (condition: () => boolean): Promise<boolean> =>
  eventually(() => Promise.resolve(condition()), Boolean);

describe('view.sock', () => {
  const COST_MS = 30;
  const snapshot = async (): Promise<Buffer> => {
    await nextTurn();
    const start = process.cpuUsage();
    while (process.cpuUsage(start).user < 1000 * COST_MS);
    return Buffer.alloc(0);
  };
  function request(uid: number): Buffer[] {
    const replies: Buffer[] = [];
    const socket = fakeSocket(replies);
    const caller = uncheckedCaller({ uid, gid: uid, pid: 0 });
    new ViewServer({ snapshot } as never, {} as never).serve(socket as never, caller);
    socket.push(encodeFrame(FRAME.view, encodeControl('ViewRequest', { kinds: ['stat'] })));
    return replies;
  }

  test('charges the asynchronous steps of a request to the user', async () => {
    const charge = jest.spyOn(budgetOfUser(51_201) as PeerBudget, 'charge');
    const replies = request(51_201);
    await until(() => replies.length > 0);
    expect(charge.mock.calls.reduce((sum, [ms]) => sum + ms, 0)).toBeGreaterThanOrEqual(COST_MS);
  });

  test('delays only the requests of a user whose budget is overdrawn', async () => {
    const refill = overdraw(51_202);
    const [delayed, other] = [request(51_202), request(51_203)];
    await until(() => other.length > 0);
    expect(delayed).toEqual([]);
    refill();
    await until(() => delayed.length > 0);
  });

  test("works on only a few of a user's requests, and drops the waiting ones whose clients have gone", async () => {
    const finishers: (() => void)[] = [];
    const slowSnapshot = (): Promise<Buffer> =>
      new Promise((resolve) => finishers.push(() => resolve(Buffer.alloc(0))));
    const server = new ViewServer({ snapshot: slowSnapshot } as never, {} as never);
    const send = async (uid: number, replies?: Buffer[]): Promise<Duplex> => {
      const socket = fakeSocket(replies).on('error', () => undefined);
      server.serve(socket as never, uncheckedCaller({ uid, gid: uid, pid: 0 }));
      socket.push(encodeFrame(FRAME.view, encodeControl('ViewRequest', { kinds: ['stat'] })));
      await nextTurn();
      return socket;
    };
    for (let count = 0; count < 50; count++) (await send(51_206)).destroy();
    const replies: Buffer[] = [];
    await send(51_206, replies);
    await send(51_207);
    expect(finishers).toHaveLength(MAX_RUNNING_REQUESTS + 1);
    for (const finish of finishers.splice(0)) finish();
    await until(() => finishers.length > 0);
    expect(finishers).toHaveLength(1);
    finishers[0]?.();
    await until(() => replies.length > 0);
  });
});

test("stops reading a deputy's frames while the user's budget is overdrawn", async () => {
  const deputy = spawn('sleep', ['600'], { uid: 51_204 });
  try {
    await once(deputy, 'spawn');
    const socket = fakeSocket();
    const link = new NativeLink(socket as never);
    const record = { pid: deputy.pid, pids: [deputy.pid], channels: [], generation: 1, migrationId: 1 };
    const [sockets, unused] = [{ open: () => Promise.resolve(link) }, {} as never];
    await new RemoteTree(record as never, sockets as never, unused, unused, unused, unused).connectDeputies(
      () => false,
    );
    const refill = overdraw(51_204);
    const isPausedAfterFrame = new Promise((resolve) =>
      socket.once('data', () => {
        link.resume(); // the end of the relay's backpressure must not end the pause
        resolve(socket.isPaused());
      }),
    );
    socket.push(encodeFrame(FRAME.ping));
    expect(await isPausedAfterFrame).toBe(true);
    refill();
    await until(() => !socket.isPaused());
  } finally {
    deputy.kill();
  }
});

describe("a user's streams that each complete a slow message at once", () => {
  const block = (): unknown => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 25);

  test('handle one message of a task per turn, and lose none', async () => {
    const handled: string[] = [];
    for (const name of ['a', 'b', 'c']) {
      const throttle = new Throttle(budgetOfUser(51_208) as PeerBudget, () => undefined);
      throttle.run(() => (block(), handled.push(`${name} message`)));
      throttle.run(() => handled.push(`${name} exit`));
    }
    expect(handled).toEqual(['a message']);
    await until(() => handled.length === 6);
    for (const name of ['a', 'b', 'c'])
      expect(handled.filter((entry) => entry.startsWith(name))).toEqual([`${name} message`, `${name} exit`]);
  });

  test('rest after a very slow message, although the next turn has begun', async () => {
    const throttle = new Throttle(budgetOfUser(51_210) as PeerBudget, () => undefined);
    let nowMs = performance.now();
    const clock = jest.spyOn(performance, 'now').mockImplementation(() => nowMs);
    const next = jest.fn();
    try {
      throttle.run(() => (nowMs += 100));
      await nextTurn();
      throttle.run(next);
      expect(next).not.toHaveBeenCalled();
    } finally {
      clock.mockRestore();
    }
    await until(() => next.mock.calls.length > 0);
  });

  test('handle one frame of a deputy per turn, and lose none', async () => {
    let frames = 0;
    const sockets = [fakeSocket(), fakeSocket(), fakeSocket()];
    for (const socket of sockets)
      new FramedSocket(socket as never)
        .on('frame', () => (block(), frames++))
        .chargeTo(budgetOfUser(51_209) as PeerBudget);
    await nextTurn();
    for (const socket of sockets) socket.push(encodeFrame(FRAME.ping));
    await nextTurn();
    expect(frames).toBe(1);
    await until(() => frames === 3);
  });
});

test("stops reading a task's output while the user's budget is overdrawn", async () => {
  const runAsCommand = (): string[] => ['/bin/sh', '-c', 'exec yes'];
  const environment = { runAsCommand, checkAdmission: () => undefined, freeBytesFor: () => 1 << 20 };
  const task = new HostedTask({ get: () => undefined } as never, () => true, environment as never);
  const refill = overdraw(51_205);
  try {
    task.receive({ kind: 'prepare', start: { uid: 51_205, environment: { PATH: '/usr/bin' } } as never });
    const output = task['runner']?.process.stdout;
    const isPausedAfterChunk = (): Promise<unknown> =>
      new Promise((resolve) => output?.once('data', () => resolve(output.isPaused())));
    expect(await isPausedAfterChunk()).toBe(true);
    refill();
    expect(await isPausedAfterChunk()).toBe(false);
  } finally {
    task.close();
  }
});

test("forgets a capability record that a user has replaced with a cgroup of the user's", () => {
  const cgroups = Object.assign(new Cgroups(), { mount: scratch.path }) as unknown as Cgroups;
  const record = cgroups.createRecordCgroup('record', scratch.path);
  cgroups['reservedUntilMs'].clear();
  mkdirSync(join(record, 'child'));
  chownSync(record, 51_208, 51_208);
  expect(cgroups.recordPaths()).toEqual([record]);
  cgroups.removeRecordIfEmpty(record);
  expect(cgroups.recordPaths()).toEqual([]);
});

test('recreates only the outer levels of a removed cgroup', () => {
  const cgroups = Object.assign(new Cgroups(), { mount: scratch.path }) as unknown as Cgroups;
  const nested = (name: string, depth: number): string => join(scratch.path, `${name}/`.repeat(depth), '.');
  mkdirSync(nested('kept', 40), { recursive: true });
  expect(cgroups.restoreOrigin(nested('kept', 40))).toBe(nested('kept', 40));
  expect(cgroups.restoreOrigin(nested('flat', 3))).toBe(nested('flat', 3));
  expect(cgroups.restoreOrigin(nested('d', 1500))).toBe(nested('d', 16));
  expect([nested('flat', 3), nested('d', 16), nested('d', 17)].map(existsSync)).toEqual([true, true, false]);
});
