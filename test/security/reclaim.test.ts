// Tests `krgadm reclaim`: only the owner of a workstation may close the node, and the owner gains no other power.
import { PRINT_NODE } from '../helpers/migration';
import { WorkstationLab } from '../helpers/workstation';

let ws: WorkstationLab;

jest.setTimeout(240_000);

beforeAll(async () => {
  ws = await WorkstationLab.start();
});
afterAll(() => ws.stop());

async function expectRefusal(
  node: string,
  user: 'anna' | 'bert',
  script: string,
  text: string,
): Promise<void> {
  expect(await ws.exec(node, user, script)).toMatchObject({
    code: 1,
    stdout: '',
    stderr: expect.stringContaining(text) as string,
  });
}

test('refuses everybody but the listed owners, on their own machine', async () => {
  await expectRefusal('n2', 'anna', 'krgadm reclaim', 'not-the-owner');
  await ws.configure({ owners: ['anna'] });
  await expectRefusal('n2', 'bert', 'USER=anna LOGNAME=anna krgadm reclaim', 'not-the-owner');
  await expectRefusal('n2', 'bert', 'unshare -r krgadm reclaim', 'caller-confined');
  await expectRefusal('n1', 'anna', 'krgadm reclaim', 'not-the-owner');
  await expectRefusal('n2', 'anna', 'krgadm nodes expel', 'only root may drain a node');
  await ws.waitForState('online');
});

test('refuses a guest, even if every user is an owner', async () => {
  await ws.configure({ owners: ['*'] });
  await expectRefusal('n1', 'bert', 'krgrun --node n2 krgadm reclaim', 'reclaim-by-guest');
  await expectRefusal('n1', 'bert', 'krgrun --node n2 --files node krgadm reclaim', 'reclaim-by-guest');
  await ws.configure({ owners: ['anna'] });
});

test('sends the guests away, reports a guest that cannot leave, and lasts until the owner cancels', async () => {
  await ws.configure({ owner_policy: 'yield', idle_time_s: 1 });
  const guest = await ws.startProgram('n1', 'bert', 'krgrun --node n2');
  const pinned = await ws.startProgram('n1', 'bert', 'krgrun --node n2 --allow n2');
  expect(await ws.exec('n2', 'anna', 'krgadm reclaim --for 1h')).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(
      /^n2 is reclaimed by its owner, and accepts guests again in \d+min/,
    ) as string,
    stderr: `krgadm: guest ${pinned.pid} could not leave; see \`krgadm why ${pinned.pid}\`\n`,
  });
  expect([await guest.ask(PRINT_NODE), await pinned.ask(PRINT_NODE)]).toEqual(['n1', 'n2']);
  await ws.waitFor(
    'n2',
    `krgadm why ${pinned.pid}`,
    'The process must leave n2, but cannot: no other node is allowed',
  );
  await Promise.all([guest.finish(), pinned.finish()]);

  await expectRefusal('n2', 'bert', 'krgadm reclaim --cancel', 'not-the-owner');
  await ws.restartAgent();
  await ws.waitForState('online,reclaimed');
  await expectRefusal('n1', 'bert', 'krgrun --node n2 true', 'target-in-use');

  expect(await ws.output('n2', 'anna', 'krgadm reclaim --cancel')).toBe('n2 is not reclaimed');
  await ws.waitForState('online');
});

test('rejects an invalid duration', async () => {
  expect((await ws.exec('n2', 'anna', 'krgadm reclaim --for soon')).code).toBe(2);
});
