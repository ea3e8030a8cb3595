// Tests the errors that the agent reports when a helper program fails to start.
import { startDaemon } from '../../../../../agent/platform/linux/child-process';

test('reports the stderr output of a failed helper, or else its exit status', async () => {
  await expect(startDaemon('krg-x', ['/bin/sh', '-c', 'exit 0'])).resolves.toBeUndefined();
  await expect(startDaemon('krg-x', ['/bin/sh', '-c', 'echo no space >&2; exit 1'])).rejects.toThrow(
    /^no space$/,
  );
  await expect(startDaemon('krg-x', ['/bin/sh', '-c', 'exit 3'])).rejects.toThrow(
    /^krg-x exited with status 3$/,
  );
  await expect(startDaemon('krg-x', ['/nowhere'])).rejects.toThrow('ENOENT');
});
