// Tests the errors that the agent reports when a helper program fails to start.
import { startDaemon, spawn } from '../../../../../agent/platform/linux/child-process';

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

test('sends no signal in place of a child that has failed to start', () => {
  const child = spawn('/nonexistent', [], {}).on('error', () => undefined);
  // Replace the system call, whose target would be arbitrary.
  const kill = jest.fn(() => 0);
  Object.assign(Reflect.get(child, '_handle') as object, { kill });
  child.kill('SIGKILL');
  expect(kill).not.toHaveBeenCalled();
});
