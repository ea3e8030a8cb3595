// Tests that placement weighs the measured network latency.
import { startLab, type Lab } from '../../helpers/lab';
import { compileFixture, scratchDirectory } from '../../helpers/migration';
import { callAgent } from '../../helpers/node-client';

const scratch = scratchDirectory();
let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 2, balance: true, latencyMs: 25 });
  for (let count = 0; count < 2; count++) lab.spawn('n1', ['sh', '-c', 'while :; do :; done']);
}, 120_000);

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

test('keeps programs at home that would wait longer for the network than for a CPU', async () => {
  const busy = compileFixture('busy', scratch.path);
  const script = `for i in 1 2 3 4 5; do ${busy} 300 0 < /dev/null; done; echo done`;
  expect(
    await lab.exec('n1', ['krgrun', '--home', 'bash', '-c', script], { timeoutMs: 100_000 }),
  ).toMatchObject({ code: 0, stdout: 'done\n' });
  const log = await callAgent(lab, 'n1', (agent) => agent.log({ last: 0 }));
  if (!log.ok) throw new Error(log.error.message);
  expect(log.value.entries.filter(({ kind, text }) => kind === 'launch' && text.includes('(busy)'))).toEqual(
    [],
  );
}, 120_000);
