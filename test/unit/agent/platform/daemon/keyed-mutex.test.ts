// Tests the mutex that serializes operations per key, such as a PID.
import { KeyedMutex } from '../../../../../agent/platform/daemon/keyed-mutex';

test('runs the operations of one key in order, even after a failure, without blocking other keys', async () => {
  const keyedMutex = new KeyedMutex();
  const order: string[] = [];
  let failFirst: () => void = () => undefined;
  const first = keyedMutex.runExclusive(
    1,
    () => new Promise<never>((_resolve, reject) => (failFirst = () => reject(new Error('no')))),
  );
  first.catch(() => order.push('first'));
  const second = keyedMutex.runExclusive(1, () => Promise.resolve(order.push('second')));
  await keyedMutex.runExclusive(2, () => Promise.resolve(order.push('other')));
  expect(order).toEqual(['other']);
  failFirst();
  await second;
  expect(order).toEqual(['other', 'first', 'second']);
  expect(await keyedMutex.runExclusive(1, () => Promise.resolve('again'))).toBe('again');
});
