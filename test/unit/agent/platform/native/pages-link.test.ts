// Tests that the agent does not signal a process that has taken over the PID of a killed krg-pages.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { Socket } from 'node:net';
import { NativeLink } from '../../../../../agent/platform/native/native-link';
import { PagesLink } from '../../../../../agent/platform/native/pages-link';

test('does not terminate another program that has the PID of the listener', async () => {
  const bystander = spawn('cat', [], { stdio: ['pipe', 'ignore', 'ignore'] });
  const link = new NativeLink(new Socket().destroy(), bystander.pid);
  const pages = await PagesLink.find({ nativeSockets: { find: () => link } as never }, 'serve', '');
  pages?.end();
  bystander.stdin.end();
  expect(await once(bystander, 'exit')).toEqual([0, null]);
});
