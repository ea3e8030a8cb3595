// Tests that input from a local user cannot multiply the agent's work, end the agent, or
// raise a memory limit. The tests call the modules directly, and need no lab.
import { EventEmitter, once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { changeImage, readImage } from '../../agent/platform/criu/image-format';
import { Guests } from '../../agent/migration/trees/guests';
import { Cgroups } from '../../agent/platform/linux/cgroups';
import { spawn } from '../../agent/platform/linux/child-process';
import { findCgroup2Mount } from '../../agent/platform/linux/proc/proc';
import { MigratableProcesses } from '../../agent/scheduling/balancing/migratable-processes';
import { resolveExecutables } from '../../agent/scheduling/remote-exec/executable';
import { stack } from '../../web/page/stage/layout';

// A directory imitates the cgroup hierarchy, because the real hierarchy may have no memory controller.
jest.mock<object>('../../agent/platform/linux/proc/proc', () => ({
  ...jest.requireActual<object>('../../agent/platform/linux/proc/proc'),
  findCgroup2Mount: jest.fn<string, []>(),
}));

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'krg-resources-'));
  jest.mocked(findCgroup2Mount).mockReturnValue(directory);
});
afterEach(() => rmSync(directory, { recursive: true }));

test.each([
  ['command', { args: ['x'.repeat(100_000)], path: ':'.repeat(200), cwd: '/' }],
  ['working directory', { args: ['x'], path: ':'.repeat(200), cwd: `/${'x'.repeat(100_000)}` }],
  ['PATH', { args: ['x'.repeat(200)], path: ':'.repeat(100_000), cwd: '/' }],
])('bounds the search for an executable with a huge %s', async (_label, program) => {
  let bytes = 0;
  const find = (_user: unknown, _root: string, paths: readonly string[]): Promise<[]> => {
    for (const path of paths) bytes += path.length;
    return Promise.resolve([]);
  };
  await resolveExecutables({ find } as never, {} as never, program);
  expect(bytes).toBeLessThan(4 << 20);
});

test('survives a write to a helper that no longer reads', async () => {
  const child = spawn('sh', ['-c', 'exec <&-; echo closed; exec sleep 600'], { stdio: 'pipe' });
  await once(child.stdout, 'data');
  const error = await new Promise((resolve) => child.stdin.write('x', resolve));
  await new Promise(setImmediate); // an unhandled `error` event fails the test
  child.kill();
  expect(error).toMatchObject({ code: 'EPIPE' });
});

test('samples a chain of nested processes in linear time', () => {
  const chain = Array.from({ length: 2000 }, (_none, index) => ({
    kind: 'local',
    outerPid: index + 1,
    parentOuterPid: index,
    stat: { comm: 'sh' },
  }));
  const treeSizes: number[] = [];
  const treeOf = ({ outerPid }: { outerPid: number }): unknown[] => {
    treeSizes.push(chain.length - outerPid + 1);
    return chain.slice(outerPid - 1);
  };
  const agent = { table: { all: () => chain, treeOf }, tasks: { nodeOf: () => undefined } };
  const capabilities = {
    withCachedRecords: (work: () => unknown) => work(),
    on: () => undefined,
    permissions: () => ({ mayMigrate: false }),
  };
  const candidates = new MigratableProcesses(agent as never, {} as never, capabilities as never, () => []);
  candidates.samples({ usage: new Map() } as never, 0);
  expect(treeSizes).toEqual(Array.from({ length: 32 }, (_none, index) => 32 - index));
});

test('writes no edited image that exceeds the size limit', () => {
  writeFileSync(join(directory, 'files.img'), 'small');
  expect(() => changeImage(directory, 'files.img', () => Buffer.alloc(17 << 20))).toThrow('size limit');
  expect(String(readImage(join(directory, 'files.img')))).toBe('small');
});

test('lowers the memory limit again when post-copy has finished', () => {
  const [cgroups, limits] = [new Cgroups(), { memoryBytes: 1000 }];
  const limitFile = join(cgroups.make('guests/65601.1'), 'memory.max');
  cgroups.applyLimits('guests/65601.1', limits, 5000);
  expect(readFileSync(limitFile, 'latin1')).toBe('5000');
  const guests = new Guests(directory, {} as never, cgroups, {} as never, {} as never);
  const record = { pid: 65_601, generation: 1, postcopySource: 2, limits, channels: [] };
  guests.add(record as never, new EventEmitter() as never);
  guests.markMemoryComplete(65_601, 1);
  expect(readFileSync(limitFile, 'latin1')).toBe('1000');
});

test("lays out krgview's bricks for any demand that a node reports", () => {
  const positions = stack(Array<number>(1000).fill(1e12), 1);
  expect(Math.max(...positions.map(({ row, rowSpan }) => row + rowSpan))).toBeLessThanOrEqual(2048);
});
