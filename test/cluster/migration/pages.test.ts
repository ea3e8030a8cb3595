// Tests krg-pages, the C program that transfers memory in a post-copy migration, without any agents.
// `krg-pages serve` runs on the source (n1), and `krg-pages fetch` installs the pages in the already running
// process on the target (n2). The fetch side consists of a worker and a guard process, which kills the
// restored program if the worker dies.
//
// The tests cover memory contents, changes that the program makes to its mappings during the transfer, and
// failures.
import { join } from 'node:path';
import { decodeControl, encodeControl } from '../../../agent/platform/wire/control';
import { FRAME } from '../../../agent/platform/wire/frames';
import { preambleFor } from '../../helpers/cluster-port';
import { startLab, type Lab } from '../../helpers/lab';
import { compileFixture, eventually, scratchDirectory } from '../../helpers/migration';
import { NodeShell } from '../../helpers/node-shell';
import { OPEN_PORT, PagesEndpoint, startPages, Transfer } from '../../helpers/pages-transfer';

const TRANSFER = join(__dirname, '../../../dist/agent/migration/common/round-transfer.js');
const DISK_FULL_MESSAGE = 'not enough disk space for the images';
let lab: Lab;
let program: string;
let shells: [NodeShell, NodeShell];
const scratch = scratchDirectory();

beforeAll(async () => {
  program = compileFixture('lazy', scratch.path);
  lab = await startLab({ nodes: 2, agent: false, scratch: 'everywhere' });
  shells = [new NodeShell(lab, 'n1'), new NodeShell(lab, 'n2')];
  await shells[1].run(OPEN_PORT);
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

/**
 * Starts the fixture test/fixtures/lazy.c on n1 and restores it on n2, where the fixture runs while its
 * memory is still being transferred. `mode`, `mib` and `contents` are the fixture's arguments.
 */
async function startPostCopy(
  mode: string,
  mib: number,
  contents: string,
  environment = '',
): Promise<Transfer> {
  const transfer = new Transfer(lab, shells, scratch.path);
  transfer.environment = environment;
  await transfer.startFixture(program, mode, mib, contents);
  await transfer.connect();
  await transfer.serve.waitForFrame(FRAME.connected);
  await transfer.restore(await transfer.dump());
  return transfer;
}

test.each(['check', 'random'])(
  'transfers all memory regardless of the order of access (fixture mode %s)',
  async (mode) => {
    const transfer = await startPostCopy(mode, 96, 'random');
    expect(transfer.imageBytes).toBeLessThan(2 << 20);
    await transfer.sendSignal('USR1');
    await transfer.waitForOutput(/^right 0$/m);
    expect(await transfer.waitForCompletion()).toMatchObject({ isAbandoned: false, literalPages: 24_576 });
    await transfer.finish();
  },
);

test('works on a kernel without PAGEMAP_SCAN', async () => {
  const transfer = await startPostCopy('check', 32, 'sparse', 'KRG_NO_PAGEMAP_SCAN=1 CRIU_FAULT=135');
  expect(transfer.imageBytes).toBeLessThan(2 << 20);
  await transfer.sendSignal('USR1');
  await transfer.waitForOutput(/^right 0$/m);
  expect(await transfer.waitForCompletion()).toMatchObject({ isAbandoned: false, literalPages: 128 });
  await transfer.finish();
});

test('can transfer all memory before the program resumes', async () => {
  const transfer = new Transfer(lab, shells, scratch.path);
  const release = `${transfer.directory}/release`;
  await transfer.startFixture(program, 'check', 64, 'random');
  await transfer.connect();
  await shells[0].run(`mkfifo ${release}`);
  const restored = transfer.restore(await transfer.dump(), release);
  await transfer.waitUntilPaused();
  transfer.fetch.send(FRAME.beginFill);
  expect(await transfer.waitForCompletion()).toMatchObject({ isAbandoned: false, literalPages: 16_384 });
  transfer.fetch.send(FRAME.shutdown); // must not disturb the waiting CRIU
  await shells[0].run(`echo >${release}`);
  await restored;
  await transfer.fetch.waitForClose();
  await transfer.sendSignal('USR1');
  await transfer.waitForOutput(/^right 0$/m);
  transfer.serve.send(FRAME.shutdown);
  await transfer.serve.waitForClose();
  await transfer.clear();
});

/**
 * Limits n1's outgoing bandwidth to `mbit` Mbit/s while `body` runs, so that a test can act during the memory
 * transfer.
 */
async function withSlowLink<T>(mbit: number, body: () => Promise<T>): Promise<T> {
  await shells[0].run(`tc qdisc add dev eth0 root tbf rate ${mbit}mbit burst 256k latency 100ms`);
  try {
    return await body();
  } finally {
    await shells[0].run('tc qdisc del dev eth0 root');
  }
}

test('skips zero pages and sends identical pages only once', async () => {
  const sparse = await startPostCopy('check', 256, 'sparse');
  await sparse.sendSignal('USR1');
  await sparse.waitForOutput(/^right 0$/m);
  const served = await sparse.waitForCompletion();
  expect(served.servedBytes).toBeGreaterThanOrEqual(256 << 20);
  expect(served.sentBytes / served.servedBytes).toBeLessThan(0.05);
  await sparse.finish();

  const duplicates = await startPostCopy('check', 64, 'alike');
  await duplicates.sendSignal('USR1');
  await duplicates.waitForOutput(/^right 0$/m);
  const copies = await duplicates.waitForCompletion();
  expect(copies.duplicatePages + copies.literalPages).toBe(16384);
  expect(copies.literalPages).toBeLessThan(100);
  expect(copies.sentBytes).toBeLessThan(2 << 20);
  await duplicates.finish();
});

test.each([1, 2, 3])(
  'preserves the changes that a program makes to its mappings during the transfer (run %i)',
  async () => {
    const transfer = await withSlowLink(100, async () => {
      const modified = await startPostCopy('surgery', 128, 'random');
      await modified.sendSignal('USR1');
      // The changes do overlap with the transfer. On a busy machine, only the last changes may come later.
      await modified.waitForOutput(/^operating$/m);
      expect(modified.serve.hasReceived(FRAME.complete)).toBe(false);
      await modified.waitForOutput(/^operated$/m);
      return modified;
    });
    await transfer.waitForOutput(/^(right|wrong) \d+$/m);
    expect(transfer.output).toMatch(/^right 0$/m);
    await transfer.waitForCompletion();
    await transfer.finish();
  },
);

test('stops receiving images before the disk is full, both in pre-copy rounds and through krg-pages', async () => {
  const transfer = new Transfer(lab, shells, scratch.path);
  const [source, target] = ['source', 'target'].map((name) => `${transfer.directory}/${name}`);
  await transfer.target.run(`mount -t tmpfs -o size=32m none ${target}`);
  await transfer.source.run(`head -c 64M /dev/zero >${source}/pages-1.img`);
  const freeKib = async (): Promise<number> =>
    Number(await transfer.target.run(`df --output=avail ${target} | tail -n 1`));
  const rounds = `(async function* () {
    yield { tree: {}, round: 1, file: "" };
    for (;;) yield { tree: null, file: "pages-1.img", data: Buffer.alloc(1 << 20) };
  })()`;
  const script = `require("${TRANSFER}").receiveRound(${rounds}, () => "${target}").catch(({ message }) => console.log(message))`;
  expect(await transfer.target.run(`node -e '${script.replaceAll('\n', ' ')}'`)).toBe(DISK_FULL_MESSAGE);
  expect(await freeKib()).toBeGreaterThan(900);
  await transfer.target.run(`rm -r ${target}/1`);
  await transfer.connect();
  transfer.serve.send(
    FRAME.images,
    encodeControl('PagesImages', { directory: String(source), isFinal: true }),
  );
  await expect(transfer.fetch.waitForFrame(FRAME.imagesReceived)).rejects.toThrow(DISK_FULL_MESSAGE);
  expect(await freeKib()).toBeGreaterThan(900);
  transfer.serve.send(FRAME.shutdown);
  await transfer.serve.waitForClose();
  await transfer.target.run(`umount ${target}`);
});

test('stops receiving images before the inodes run out, both in pre-copy rounds and through krg-pages', async () => {
  const transfer = new Transfer(lab, shells, scratch.path);
  const [source, target] = ['source', 'target'].map((name) => `${transfer.directory}/${name}`);
  await transfer.target.run(`mount -t tmpfs -o size=32m,nr_inodes=160 none ${target}`);
  await transfer.source.run(`for i in $(seq 200); do echo >${source}/core-$i.img; done`);
  const freeInodes = async (): Promise<number> =>
    Number(await transfer.target.run(`df --output=iavail ${target} | tail -n 1`));
  const rounds = `(async function* () {
    yield { tree: {}, round: 1, file: "" };
    for (let i = 0; ; i++) yield { tree: null, file: "pages-" + i + ".img", data: Buffer.alloc(0) };
  })()`;
  const script = `require("${TRANSFER}").receiveRound(${rounds}, () => "${target}").catch(({ message }) => console.log(message))`;
  expect(await transfer.target.run(`node -e '${script.replaceAll('\n', ' ')}'`)).toBe(DISK_FULL_MESSAGE);
  expect(await freeInodes()).toBeGreaterThan(5);
  await transfer.target.run(`rm -r ${target}/1`);
  await transfer.connect();
  transfer.serve.send(
    FRAME.images,
    encodeControl('PagesImages', { directory: String(source), isFinal: true }),
  );
  await expect(transfer.fetch.waitForFrame(FRAME.imagesReceived)).rejects.toThrow(DISK_FULL_MESSAGE);
  expect(await freeInodes()).toBeGreaterThan(5);
  transfer.serve.send(FRAME.shutdown);
  await transfer.serve.waitForClose();
  await transfer.target.run(`umount ${target}`);
});

test('ends the transfer when the program exits before its memory has arrived', async () => {
  await withSlowLink(50, async () => {
    const transfer = await startPostCopy('end', 64, 'random');
    await transfer.sendSignal('USR1');
    const served = await transfer.waitForCompletion();
    expect(served.isAbandoned).toBe(true);
    expect(served.sentBytes).toBeLessThan(64 << 20);
    await transfer.finish();
  });
});

test('completes the transfer intact after a temporary network partition', async () => {
  const transfer = await withSlowLink(50, async () => {
    const started = await startPostCopy('check', 96, 'random');
    await lab.partition('n1', 'n2');
    return started;
  });
  await transfer.sendSignal('USR1');
  await Promise.all([
    transfer.serve.waitForFrame(FRAME.disconnected),
    transfer.fetch.waitForFrame(FRAME.disconnected),
  ]);
  const missing = transfer.fetch.waitForFrame(FRAME.progress, { fresh: true });
  transfer.fetch.send(FRAME.progress);
  expect(decodeControl('PagesProgress', await missing).missingBytes).toBeGreaterThan(0);
  const linked = transfer.fetch.waitForFrame(FRAME.connected, { fresh: true });
  await lab.heal();
  await linked;
  await transfer.waitForOutput(/^right 0$/m);
  await transfer.waitForCompletion();
  await transfer.finish();
});

test('kills the program when the worker is killed, before the program can read a missing page', async () => {
  await withSlowLink(50, async () => {
    const transfer = await startPostCopy('watch', 64, 'random');
    await transfer.sendSignal('USR1');
    const guardian = await transfer.target.run(
      'for p in $(pgrep -x krg-pages); do read -r _ _ _ parent _ </proc/$p/stat; [ $parent = 1 ] || echo $p; done',
    );
    expect(guardian).toMatch(/^\d+$/);
    await transfer.target.run(`kill -KILL ${guardian}`);
    await transfer.fetch.waitForClose();
    expect(await transfer.isAlive()).toBe(false);
    expect(transfer.output).not.toContain('zero');
    transfer.serve.send(FRAME.shutdown);
    await transfer.serve.waitForClose();
    await transfer.clear();
  });
});

test('kills the program before exiting when told to shut down while memory is missing', async () => {
  await withSlowLink(50, async () => {
    const transfer = await startPostCopy('watch', 64, 'random');
    await transfer.sendSignal('USR1');
    transfer.fetch.send(FRAME.shutdown);
    await transfer.fetch.waitForClose();
    expect(await transfer.isAlive()).toBe(false);
    expect(transfer.output).not.toContain('zero');
    transfer.serve.send(FRAME.shutdown);
    await transfer.serve.waitForClose();
    await transfer.clear();
  });
});

test('does not let a delayed guard kill processes in a new cgroup of the same name', async () => {
  await withSlowLink(50, async () => {
    const transfer = await startPostCopy('watch', 64, 'random');
    await transfer.sendSignal('USR1');
    const group = transfer.cgroup('target');
    const guardian = await transfer.target.run(
      'for p in $(pgrep -x krg-pages); do read -r _ _ _ parent _ </proc/$p/stat; [ $parent != 1 ] || echo $p; done',
    );
    expect(guardian).toMatch(/^\d+$/);
    await transfer.target.run(`kill -STOP ${guardian}`);
    transfer.fetch.send(FRAME.shutdown);
    await transfer.target.run(
      `echo 1 >${group}/cgroup.kill; until rmdir ${group}; do sleep 0.01; done; mkdir ${group}; sleep 60 & echo $! >${group}/cgroup.procs`,
    );
    await transfer.target.run(`kill -CONT ${guardian}`);
    await transfer.fetch.waitForClose();
    expect(await transfer.target.run(`cat ${group}/cgroup.procs`)).not.toBe('');
    await transfer.target.run(`echo 1 >${group}/cgroup.kill`);
    transfer.serve.send(FRAME.shutdown);
    await transfer.serve.waitForClose();
    await transfer.clear();
  });
});

test('reports the current state to an agent that reconnects', async () => {
  const transfer = await startPostCopy('check', 16, 'random');
  await transfer.waitForCompletion();
  transfer.serve.disconnect();
  transfer.fetch.disconnect();
  await transfer.reconnect();
  await Promise.all([
    transfer.fetch.waitForFrame(FRAME.listening),
    transfer.fetch.waitForFrame(FRAME.imagesReceived),
  ]);
  expect((await transfer.waitForCompletion()).literalPages).toBe(4096);
  await transfer.finish();
});

test('exits when its controller disconnects before sending a command', async () => {
  await Promise.all(
    [
      ['serve', 0],
      ['fetch', 1],
    ].map(async ([role, node]) => {
      const shell = shells[node as number] as NodeShell;
      await shell.run(startPages(role as string, 'left'));
      const end = await PagesEndpoint.connect(lab, `n${(node as number) + 1}`, role as string, 'left');
      end.disconnect();
      await end.waitForClose();
      expect(
        await eventually(
          () => shell.run(`pgrep -f '^[^ ]*krg-pages ${role} left'`),
          (pids) => pids === '',
          5000,
        ),
      ).toBe('');
    }),
  );
});

test('does not let idle unauthenticated connections delay the real peer', async () => {
  const transfer = new Transfer(lab, shells, scratch.path);
  // Half of the connections wait in krg-dispatch, and half send the preamble and wait in krg-pages.
  const connectScript = `for i in $(seq 40); do for sent in '' "$0"; do
    exec {fd}<>/dev/tcp/10.77.0.2/7700; printf "$sent" >&$fd; done; done; echo in; read -r line`;
  await transfer.connect(async (token) => {
    const escaped = preambleFor('pages', token).toString('hex').replaceAll(/../g, '\\x$&');
    const unauthenticatedPeers = lab.spawn('n1', ['bash', '-c', connectScript, escaped]);
    await unauthenticatedPeers.waitForOutput(/^in$/m);
  });
  await transfer.serve.waitForFrame(FRAME.connected, { timeoutMs: 3000 });
  await transfer.clear();
});
