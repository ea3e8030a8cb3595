// Tests the cache of task programs on the node that runs the tasks.
import { createHash } from 'node:crypto';
import { TaskHost } from '../../../../../agent/migration/tasks/task-host';
import { TaskMemoryQuota } from '../../../../../agent/migration/tasks/task-memory';

test('gives a cached program only to the user who sent it', () => {
  const host = new TaskHost(
    { admit: () => undefined, recordArrival: () => undefined },
    new TaskMemoryQuota(),
  );
  const data = Buffer.from('const secret = 42;');
  const hash = createHash('sha256').update(data).digest('hex');
  const isCodeRequested = (uid: number): boolean => {
    const kinds: string[] = [];
    const endpoint = host.accept(({ kind }) => void kinds.push(kind));
    endpoint.receive({ kind: 'prepare', start: { uid, hash, environment: {} } as never });
    endpoint.receive({ kind: 'code', data });
    endpoint.close();
    return kinds.includes('code');
  };
  expect([1000, 1000, 1001].map(isCodeRequested)).toEqual([true, false, true]);
});
