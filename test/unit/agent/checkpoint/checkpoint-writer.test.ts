// Tests the order of a checkpoint's steps for a guest, a tree whose streams are relayed by a shim.
import { setImmediate as immediate } from 'node:timers/promises';
import { CheckpointWriter } from '../../../../agent/checkpoint/checkpoint-writer';

jest.mock('../../../../agent/migration/source/file-locks');
jest.mock('../../../../agent/migration/source/freeze-tree');
jest.mock('../../../../agent/platform/criu/warm-workers');

test("inspects the descriptors only after the shim has stopped, because an EOF would close the shim's pipe", async () => {
  let isDetached = false;
  const detachStreams = async (): Promise<void> => void (isDetached = await immediate(true));
  const agent = { peers: { self: { id: 2 } }, guests: { get: () => ({ detachStreams }) } };
  const facts = (): Promise<never> => Promise.reject(new Error(isDetached ? 'detached' : 'still relaying'));
  const writer = new CheckpointWriter(agent as never, { treeInspector: { facts } } as never);
  const memory = { notifyFrozen: () => Promise.resolve() };

  const dump = writer['dump'](
    { record: { pid: 7 } } as never,
    {} as never,
    { version: 1, userName: 'root' },
    memory as never,
    undefined,
  );

  await expect(dump).rejects.toThrow('detached');
});
