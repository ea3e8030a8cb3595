// Tests that another user's directory or descriptor gives a tree no access to a file that the tree does not hold.
import { ATTACKER, asUser, setprivFor } from '../helpers/attacker';
import { untilPaused, whilePaused } from '../helpers/failpoints';
import type { Lab } from '../helpers/lab';
import { sharedLab } from '../helpers/shared-lab';

let lab: Lab;
const onHome = (script: string): Promise<string> => lab.output('n1', ['bash', '-c', script], { cwd: '/' });

beforeAll(async () => {
  lab = await sharedLab();
  await onHome(`mkdir -p /tmp/team/job /tmp/team/keys; cd /tmp/team
    echo CANARY >keys/out; echo RESULT >job/out; chmod 700 keys; chown -R ${ATTACKER} job keys`);
});
afterAll(async () => {
  await onHome('rm -r /tmp/team');
  await lab.stop();
});

test('relays no FIFO through an O_PATH descriptor', async () => {
  const open = 'import os, sys; os.dup2(os.open("fifo", os.O_PATH), 7); os.execvp("krgrun", sys.argv[1:])';
  const launch = `cd /tmp/team/job; mkfifo -m 600 fifo; /usr/bin/python3 -c '${open}' krgrun --node n2 true`;
  expect((await asUser(lab, 'n1', launch)).stderr).toContain('[path-descriptor-relayed]');
});

test('a checkpoint copies only the held file if the working directory is exchanged with a private one', async () => {
  const script = "cd /tmp/team/job; exec krgrun --node n3 bash -c 'exec 7>>out; echo $$; read -r'";
  const run = lab.spawn('n1', [...setprivFor(ATTACKER), 'bash', '-c', script], { cwd: '/' });
  const [, pid = ''] = await run.waitForOutput(/^(\d+)$/m);
  const copies = (): Promise<string> =>
    onHome(`checkpoint ${pid} 2>&1 >/dev/null
      find /run/krg/lib/checkpoints/${pid} -name 'open-*[0-9]' -exec cat {} +`);
  expect(await copies()).toBe('RESULT');
  const [result] = await whilePaused(lab, 'n3', 'checkpoint-dumped', async () => {
    const copying = copies();
    await untilPaused(lab, 'n3', 'checkpoint-dumped');
    await onHome('cd /tmp/team; mv job old; mv keys job; mv old keys');
    return [copying];
  });
  expect(await result).toMatch(/out disappeared before it could be copied.*\nRESULT$/);
}, 90_000);
