// Tests how the home node answers a file server that needs a process tree to return home.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { serveRecalls } from '../../../../../agent/migration/home/recalls';
import { encodeControl } from '../../../../../agent/platform/wire/control';
import { cannotMigrate, refusal } from '../../../../../proto/errors';

// A report of the refusal makes the program's held call fail with EREMOTE.
test.each([
  ['keeps a call waiting during a TCP connect', refusal('connect-in-progress', { pid: 1, fd: 3 }), 0],
  ['fails the call of a tree that cannot return', refusal('locked-by-user', { pid: 1 }), 1],
])('%s', async (_, cause, reports) => {
  const fileServers = { onRecall: (_server: object, _payload: Buffer): void => undefined };
  const remoteTrees = { get: () => ({ record: { fileServer: 7 } }) };
  const migrate = jest.fn(() => Promise.resolve(cannotMigrate(1, 'program', cause)));
  const link = { send: jest.fn() };
  serveRecalls({ fileServers, remoteTrees, log: { info: jest.fn() } } as never, migrate);
  fileServers.onRecall({ number: 7, link }, encodeControl('Recall', { pids: [1], usesSpecialFile: true }));
  await nextTurn();
  expect(migrate).toHaveBeenCalledTimes(1);
  expect(link.send).toHaveBeenCalledTimes(reports);
});
