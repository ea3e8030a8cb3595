// Tests that the cost of reading a field of a CRIU image does not grow with the field's size. The agent's budget for
// image edits counts fields, and the agent reads some fields of a process once for each of its threads.
import { bytesIn, fieldsOf, imageOf, numberIn } from '../../agent/platform/criu/image-format';
import { withShimSession } from '../../agent/platform/criu/image-sessions';
import {
  GUARANTEED_WORK_PER_TURN,
  ImageWorkBudget,
  MAX_WORK_PER_TURN,
} from '../../agent/platform/criu/image-work';

const SECOND_FIELD = Buffer.of(2 << 3, 7);

test.each([
  ['an overlong varint', Buffer.of(1 << 3, ...Buffer.alloc(1000, 0x80), 0)],
  ['a large group', Buffer.of((1 << 3) | 3, ...Buffer.alloc(1000, 1 << 3), (1 << 3) | 4)],
  ['nested groups', Buffer.from('0b0b0b0c0c0c', 'hex')],
])('rejects %s instead of skipping it for free', (_name, field) => {
  const message = Buffer.concat([field, SECOND_FIELD]);
  expect(() => numberIn(message, 2)).toThrow('malformed field');
  expect(() => fieldsOf(message)).toThrow();
});

test('skips the longest valid varint', () => {
  expect(numberIn(Buffer.of(1 << 3, ...Buffer.alloc(9, 0xff), 1, ...SECOND_FIELD), 2)).toBe(7);
});

test('does not copy a nested message', () => {
  const message = Buffer.of((1 << 3) | 2, 1, 0);
  const nested = bytesIn(message, 1);
  message[2] = 5;
  expect(nested).toEqual(Buffer.of(5));
});

// A quadratic edit would exceed the work limit.
test("does not read the root's entry again for each process", () => {
  const raw = Buffer.alloc(0);
  const root = { message: Buffer.concat([Buffer.of(1 << 3, 1), Buffer.alloc(16_000, SECOND_FIELD)]), raw };
  const image = imageOf(Buffer.alloc(8), [
    root,
    ...Array.from({ length: 8000 }, () => ({ message: raw, raw })),
  ]);
  expect(withShimSession(image, 5)).toBe(image);
});

test('grants repeated expensive edits only the guaranteed work, until the budget has recovered', () => {
  const budget = new ImageWorkBudget();
  const exhaustTurn = (nowMs: number): number => {
    const work = budget.startTurn(nowMs);
    budget.endTurn(work);
    return work;
  };
  const [first, , , fourth, later] = [0, 0, 0, 0, 60_000].map(exhaustTurn);
  expect([first, fourth, later]).toEqual([MAX_WORK_PER_TURN, GUARANTEED_WORK_PER_TURN, MAX_WORK_PER_TURN]);
});
