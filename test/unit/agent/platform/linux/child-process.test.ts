// What the agent hears of the helper programs that it starts.
import { startDaemon } from '../../../../../agent/platform/linux/child-process';

test('a helper that does not come up is an error with its own words, or its status', async () => {
  await expect(startDaemon('krg-x', ['/bin/sh', '-c', 'exit 0'])).resolves.toBeUndefined();
  await expect(startDaemon('krg-x', ['/bin/sh', '-c', 'echo no room >&2; exit 1'])).rejects.toThrow(
    /^no room$/,
  );
  await expect(startDaemon('krg-x', ['/bin/sh', '-c', 'exit 3'])).rejects.toThrow(
    /^krg-x exited with status 3$/,
  );
  await expect(startDaemon('krg-x', ['/nowhere'])).rejects.toThrow('ENOENT');
});
