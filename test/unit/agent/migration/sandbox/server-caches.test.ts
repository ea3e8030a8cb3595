// Tests that the agent reports when it cannot bound the caches of restricted file servers. A temporary directory
// stands in for cgroup v2. test/security/server-caches.test.ts covers the reclaim itself.
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

type Module = typeof import('../../../../../agent/migration/sandbox/server-caches');

let mockMount: string;
let mockPause: PromiseWithResolvers<() => void>;
const mockWriteFile = jest.fn();
const log = { warn: jest.fn() };
let caches: Module;

jest.mock('../../../../../agent/platform/linux/proc/proc', () => ({
  ...jest.requireActual<object>('../../../../../agent/platform/linux/proc/proc'),
  findCgroup2Mount: () => mockMount,
}));
jest.mock('../../../../../agent/platform/linux/idle-priority', () => ({ findV1Mount: () => undefined }));
jest.mock('node:fs/promises', () => ({
  ...jest.requireActual<object>('node:fs/promises'),
  writeFile: mockWriteFile,
}));
jest.mock('node:timers/promises', () => ({
  setTimeout: () => new Promise<void>((resolve) => mockPause.resolve(resolve)),
}));

/** Ends the module's current pause, and resolves when the following check has finished. */
async function runCheck(): Promise<void> {
  const endPause = await mockPause.promise;
  mockPause = Promise.withResolvers();
  endPause();
  await mockPause.promise;
}

beforeEach(() => {
  jest.resetModules();
  jest.clearAllMocks();
  mockPause = Promise.withResolvers();
  mockMount = mkdtempSync(join(tmpdir(), 'krg-server-caches-'));
  mkdirSync(join(mockMount, 'krg-restricted'));
  writeFileSync(join(mockMount, 'cgroup.subtree_control'), 'cpu memory\n');
  writeFileSync(join(mockMount, 'memory.reclaim'), '');
  writeFileSync(join(mockMount, 'krg-restricted/memory.stat'), `slab_reclaimable ${2 ** 30}\n`);
  writeFileSync(join(mockMount, 'krg-restricted/memory.current'), `${2 ** 30}\n`);
  caches = jest.requireActual<Module>('../../../../../agent/migration/sandbox/server-caches');
});
afterEach(() => rmSync(mockMount, { recursive: true }));

test.each([
  ['cgroup.subtree_control', /memory controller is not available/],
  ['memory.reclaim', /Linux 5\.19/],
])('logs one warning for any number of servers if %s is missing', (file, pattern) => {
  rmSync(join(mockMount, file));
  expect([caches.prepareServerCgroup(log), caches.prepareServerCgroup(log)]).toEqual([undefined, undefined]);
  expect(log.warn.mock.calls).toEqual([[expect.stringMatching(pattern)]]);
});

test.each([
  ['EIO', [[expect.stringMatching(/reclaim.*failed.*EIO/)]]],
  ['EAGAIN', []], // the normal result, because some memory always remains
])('logs at most one warning for reclaims that keep ending with %s', async (code, warnings) => {
  mockWriteFile.mockRejectedValue(Object.assign(new Error(code), { code }));
  caches.prepareServerCgroup(log);
  await runCheck();
  await runCheck();
  expect(mockWriteFile).toHaveBeenCalledTimes(2);
  expect(log.warn.mock.calls).toEqual(warnings);
});
