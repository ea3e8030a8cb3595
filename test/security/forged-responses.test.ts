// Security tests in which the agent of an untrusted node lies in its responses, or floods its peers.
import { HostileAgent } from '../helpers/hostile-agent';
import { startLab, type Lab } from '../helpers/lab';

let lab: Lab;
let hostile: HostileAgent;

beforeAll(async () => {
  lab = await startLab({ nodes: 2, bare: true });
  await lab.output('n1', ['krgadm', 'init']);
  hostile = await HostileAgent.join(lab, 'n2');
  await lab.output('n1', ['krgadm', 'cluster', 'stop', '--stay']);
}, 120_000);
afterEach(() => hostile.stopForging());
afterAll(() => lab.stop());

test("attributes an untrusted node's log entries to that node", async () => {
  await hostile.forge('Log', "() => ({ entries: [{ timeMs: Date.now(), node: 1, text: 'forged' }] })");
  expect(await lab.output('n1', ['krgadm', 'log'])).toMatch(/ n2 .*forged/);
  expect(await hostile.call(1, 'Locate', { pid: 70_000 })).toMatchObject({ reply: { node: 0 } });
  expect(await hostile.call(1, 'Power', { action: 'poweroff', dryRun: true })).toMatchObject({
    error: { details: expect.stringContaining('untrusted') as string },
  });
});
