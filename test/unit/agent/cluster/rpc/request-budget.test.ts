// Tests the per-user rate limit on the number of request bytes that an agent accepts.
import type { ServiceBinding } from '../../../../../agent/cluster/rpc/handlers';
import { RequestBudget } from '../../../../../agent/cluster/rpc/request-budget';

test('throttles a user until the budget refills, without affecting other users or root', () => {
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

test('refuses a request over the budget for both unary and streaming methods', () => {
  const method = { requestStream: false, requestDeserialize: () => ({}) };
  const offer = {
    service: { Watch: method },
    handlers: { Watch: () => undefined },
  } as unknown as ServiceBinding;
  const { service, handlers } = new RequestBudget().withRateLimit(offer, 1000);
  const request = service['Watch']?.requestDeserialize(Buffer.alloc(5 << 20)) as unknown;
  const handle = handlers['Watch'] as unknown as (call: object, callback?: (error: object) => void) => void;
  const errors: unknown[] = [];
  const recordError = (error: object): void => void errors.push(error);
  handle({ request }, recordError);
  handle({ request, emit: (_event: string, error: object) => recordError(error) });
  expect(errors).toMatchObject(
    Array(2).fill({ details: 'user 1000 has exceeded the request rate limit; try again later' }),
  );
});
