// Tests that the wait for a file server's written files always ends, because the wait is part of the downtime.
import { awaitClosedWriters } from '../../../../../agent/migration/sandbox/closed-writers';
import { encodeControl } from '../../../../../agent/platform/wire/control';

const PID = 7;

test('stops waiting if an orphan keeps a written file open', async () => {
  const reply = { payload: encodeControl('TreeWriters', { pid: PID, count: 1 }) };
  const server = { send: jest.fn(), until: () => Promise.resolve(reply) };
  await expect(awaitClosedWriters(server as never, PID)).resolves.toBeUndefined();
  expect(server.send).toHaveBeenCalled();
}, 10_000);

test('stops waiting if the server has exited', async () => {
  const server = { send: jest.fn(), until: () => Promise.reject(new Error('the connection closed')) };
  await expect(awaitClosedWriters(server as never, PID)).resolves.toBeUndefined();
  expect(server.send).toHaveBeenCalledTimes(1);
});

test('waits longer for a server that replies slowly', async () => {
  const counts = [1, 1, 1, 1, 0];
  const clock = jest.spyOn(performance, 'now').mockReturnValue(0);
  const until = (): Promise<object> => {
    clock.mockReturnValue(performance.now() + 200);
    return Promise.resolve({ payload: encodeControl('TreeWriters', { pid: PID, count: counts.shift() }) });
  };
  await awaitClosedWriters({ send: jest.fn(), until } as never, PID).finally(() => clock.mockRestore());
  expect(counts).toEqual([]);
});
