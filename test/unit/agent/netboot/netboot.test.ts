// Machines that boot from the network, when the agent that served them is started anew.
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { AskingReply } from '../../../../proto';
import type { ClusterAgent } from '../../../../agent/membership/cluster-agent';
import { IMAGE_FILES } from '../../../../agent/netboot/boot-files';
import { Netboot } from '../../../../agent/netboot/netboot';

const CLOSED = { kind: 'failed', sentence: 'cannot listen on port 7701, where machines join' };

test.each<[string, AskingReply, string]>([
  ['they could not ask to join', { refusal: CLOSED }, CLOSED.sentence],
  [
    'a loss of power has left an empty system',
    {},
    'there is no system yet that machines could boot: krgadm image makes it, in some minutes',
  ],
])('they are given nothing while %s, and it is said why', async (_what, asked, trouble) => {
  const folder = mkdtempSync(join(tmpdir(), 'krg-netboot-'));
  writeFileSync(join(folder, 'netboot-interface'), 'eth0');
  mkdirSync(join(folder, 'netboot/boot'), { recursive: true });
  for (const name of IMAGE_FILES) writeFileSync(join(folder, 'netboot', name), '');
  let say: (text: string) => void = () => undefined;
  const said = new Promise<string>((resolve) => (say = resolve));
  const journal = { add: (_kind: string, text: string) => say(text) };
  const run = join(folder, 'run');
  const agent = { config: { paths: { lib: folder, run } }, journal } as unknown as ClusterAgent;
  const netboot = new Netboot(agent, () => Promise.resolve(asked));
  netboot.resume();
  const heard = await said;
  const status = await netboot.answer({ act: '', interface: '' });
  const isWritten = existsSync(run);
  await netboot.close();
  rmSync(folder, { recursive: true });
  expect(heard).toBe(`machines on eth0 cannot boot from here: ${trouble}`);
  expect(status).toMatchObject({ on: true, refusal: null, trouble });
  expect(isWritten).toBe(false);
});
