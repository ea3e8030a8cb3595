// Tests how the netboot service resumes after an agent restart when a prerequisite is missing.
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { PendingJoinsReply } from '../../../../../proto';
import type { ClusterContext } from '../../../../../agent/cluster/membership/cluster-context';
import { IMAGE_FILES } from '../../../../../agent/cluster/netboot/boot-files';
import { Netboot } from '../../../../../agent/cluster/netboot/netboot';
import { refusal } from '../../../../../proto/errors';

const PORT_REFUSAL = { kind: 'failed', message: 'cannot listen on join port 7701' };

test.each<[string, PendingJoinsReply, string]>([
  ['the join port cannot be opened', { refusal: PORT_REFUSAL }, PORT_REFUSAL.message],
  ['a power loss has left empty image files', {}, refusal('boot-image-missing').message],
])('serves nothing and logs the reason when %s', async (_label, joinReply, problem) => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-netboot-'));
  writeFileSync(join(directory, 'netboot-interface'), 'eth0');
  mkdirSync(join(directory, 'netboot/boot'), { recursive: true });
  for (const name of IMAGE_FILES) writeFileSync(join(directory, 'netboot', name), '');
  let resolveLine: (text: string) => void = () => undefined;
  const journalLine = new Promise<string>((resolve) => (resolveLine = resolve));
  const journal = { add: (_kind: string, text: string) => resolveLine(text) };
  const run = join(directory, 'run');
  const agent = { config: { paths: { lib: directory, run } }, journal } as unknown as ClusterContext;
  const netboot = new Netboot(agent, () => Promise.resolve(joinReply));
  netboot.resume();
  const line = await journalLine;
  const status = await netboot.handleRequest({ action: '', interface: '', dhcp: false, dhcpRange: '' });
  const isWritten = existsSync(run);
  await netboot.close();
  rmSync(directory, { recursive: true });
  expect(line).toBe(`network boot failed on eth0: ${problem}`);
  expect(status).toMatchObject({ on: true, refusal: null, problem });
  expect(isWritten).toBe(false);
});
