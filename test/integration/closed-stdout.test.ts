// Tests how a command-line tool, running as a real process, reacts when the reader of its standard output
// closes the pipe.
import { join } from 'node:path';
import { TestProcess } from '../helpers/running';

const DIST_DIR = join(__dirname, '../../dist');

test('lets a command roll back its work when stdout is closed', async () => {
  const script = `const { interruptible } = require('${DIST_DIR}/lab/interruption');
    require('${DIST_DIR}/cli/standalone/tool').run('test', (argv, terminal) => interruptible(async (signal) => {
      const timer = setInterval(() => terminal.print('on\\n'), 10);
      await new Promise((resolve) => signal.addEventListener('abort', resolve));
      clearInterval(timer);
      await new Promise((resolve) => setTimeout(resolve, 50));
      terminal.warn('taken back');
      return 0;
    }));`;
  const command = new TestProcess(process.execPath, ['-e', script]);
  command.child.stdout?.destroy();
  expect((await command.result()).stderr).toBe('taken back');
});
