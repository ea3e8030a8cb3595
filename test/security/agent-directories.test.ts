// Tests that users cannot list the agent's directories. A listing into a page that never arrives holds the
// directory's kernel lock, and the agent's main thread would wait for that lock.
import type { Lab } from '../helpers/lab';
import { sharedLab } from '../helpers/shared-lab';

let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});
afterAll(() => lab.stop());

test('lets a user reach the agent, but list none of its directories', async () => {
  const script = `krgrun --node n2 readlink /run/krg/node
for directory in /run/krg /run/krg/state /run/krg/jobs /run/krg/images; do [ ! -r $directory ] || echo $directory; done`;
  const user = ['setpriv', '--reuid', '1000', '--regid', '1000', '--clear-groups'];
  const { stdout, stderr } = await lab.exec('n1', [...user, 'bash', '-c', script], { cwd: '/' });
  expect(stdout + stderr).toBe('n2\n');
});
