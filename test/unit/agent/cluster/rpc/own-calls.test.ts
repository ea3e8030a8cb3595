// Tests that a node's calls to itself, which bypass gRPC, keep the checks and the deadline of a real call.
import { status } from '@grpc/grpc-js';
import { unary } from '../../../../../agent/cluster/rpc/handlers';
import { createOwnCalls } from '../../../../../agent/cluster/rpc/own-calls';
import type { PeerHandlers } from '../../../../../proto';

const TREE = { pid: 65_700, generation: 1 };

function resume(handle: (request: unknown) => unknown, request: object, denial?: string, timeoutMs = 60_000) {
  const calls = createOwnCalls({ Resume: unary(handle) } as unknown as PeerHandlers, () => denial);
  return new Promise((resolve) =>
    calls.get('Resume')?.(request, { deadline: Date.now() + timeoutMs }, (error, reply) =>
      resolve(error?.code ?? reply),
    ),
  );
}

test('fills in the default values of the request and of the reply', async () => {
  const handle = jest.fn(() => ({}));
  expect(await resume(handle, TREE)).toMatchObject({ refusal: null });
  expect(handle).toHaveBeenCalledWith({ ...TREE, migrationId: 0 });
});

test('runs no handler for an invalid or unauthorized request', async () => {
  const handle = jest.fn(() => ({}));
  expect(await resume(handle, { ...TREE, pid: 2 ** 30 })).toBe(status.INVALID_ARGUMENT);
  expect(await resume(handle, TREE, 'not the home node')).toBe(status.PERMISSION_DENIED);
  expect(handle).not.toHaveBeenCalled();
});

test('fails a call whose handler fails or misses the deadline', async () => {
  expect(await resume(() => Promise.reject(new Error('broken')), TREE)).toBe(status.INTERNAL);
  expect(await resume(() => new Promise(() => undefined), TREE, undefined, 1)).toBe(status.DEADLINE_EXCEEDED);
});
