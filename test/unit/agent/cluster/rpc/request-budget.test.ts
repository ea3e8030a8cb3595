// How much a user may ask at once.
import type { ServiceBinding } from '../../../../../agent/cluster/rpc/handlers';
import { RequestBudget } from '../../../../../agent/cluster/rpc/request-budget';

test('who asks much waits until he may ask more, and nobody else does', () => {
  const budget = new RequestBudget();
  const largeBytes = 1 << 20;
  const countAllowed = (uid: number, count: number, nowMs: number): number =>
    Array.from({ length: count }, () => budget.trySpend(uid, largeBytes, nowMs)).filter(
      (isAllowed) => isAllowed,
    ).length;
  expect([countAllowed(1000, 10, 0), countAllowed(1001, 10, 0), countAllowed(0, 100, 0)]).toEqual([
    4, 4, 100,
  ]);
  expect([
    countAllowed(1000, 10, 1000),
    countAllowed(1000, 10, 1500),
    countAllowed(1000, 10, 60_000),
  ]).toEqual([1, 0, 4]);
});

test('a question that is too much is refused whether it is answered once or by a stream', () => {
  const method = { requestStream: false, requestDeserialize: () => ({}) };
  const offer = {
    service: { Watch: method },
    createPeerHandlers: { Watch: () => undefined },
  } as unknown as ServiceBinding;
  const { service, createPeerHandlers } = new RequestBudget().withRateLimit(offer, 1000);
  const request = service['Watch']?.requestDeserialize(Buffer.alloc(5 << 20)) as unknown;
  const handle = createPeerHandlers['Watch'] as unknown as (
    call: object,
    callback?: (error: object) => void,
  ) => void;
  const errors: unknown[] = [];
  const recordError = (error: object): void => void errors.push(error);
  handle({ request }, recordError);
  handle({ request, emit: (_event: string, error: object) => recordError(error) });
  expect(errors).toMatchObject(
    Array(2).fill({ details: 'user 1000 has exceeded the request rate limit; try again later' }),
  );
});
