// Tests that a failing cleanup never replaces the error that made the cleanup necessary.
import { withCleanup } from '../../../lab/cleanup';

const failWith = (message: string) => (): Promise<never> => Promise.reject(new Error(message));

test('throws the first error, and reports the failed cleanup on stderr', async () => {
  const write = jest.spyOn(process.stderr, 'write').mockReturnValue(true);
  try {
    await expect(withCleanup(failWith('first'), failWith('second'))).rejects.toThrow('first');
    expect(write.mock.calls).toEqual([['warning: the cleanup is incomplete: second\n']]);
  } finally {
    write.mockRestore();
  }
});

test('throws the error of the cleanup after successful work', async () => {
  await expect(withCleanup(() => Promise.resolve(1), failWith('second'))).rejects.toThrow('second');
});
