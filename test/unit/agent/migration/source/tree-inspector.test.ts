// Tests how the source node answers Describe when the preflight throws.
import { TreeInspector } from '../../../../../agent/migration/source/tree-inspector';
import type { TreeRef__Output } from '../../../../../proto';
import { refusal, RefusalError } from '../../../../../proto/errors';

test('returns a refusal that the preflight throws, so that the caller gets its code', async () => {
  const tooLarge = refusal('tree-too-large', { limit: '12 s' });
  const root = { pid: 70_000, outerPid: 70_000, kind: 'local', stat: { comm: 'large' } };
  const inspector = Object.assign(Object.create(TreeInspector.prototype) as object, {
    agent: {
      criuHealth: { check: () => Promise.resolve({}) },
      table: { refreshChanged: () => undefined, byPid: () => root },
    },
    whyStillArriving: () => undefined,
    whyFrozenOrInJob: () => undefined,
    facts: () => Promise.reject(new RefusalError(tooLarge)),
  }) as unknown as TreeInspector;
  expect(await inspector.describe({ pid: root.pid } as TreeRef__Output)).toEqual({
    ok: false,
    error: tooLarge,
  });
});
