// Tests `krg-inject --holder`. In a post-copy migration, the original process executes a small relay program
// before its memory has been sent, so a cloned "holder" process keeps the old address space alive. The
// holder's memory must match byte for byte, and the holder must be invisible to the program's parent.
import { chmodSync } from 'node:fs';
import { join } from 'node:path';
import { encodeDeputyPlan } from '../../../agent/platform/native/deputy-plan';
import { startLab, type Lab } from '../../helpers/lab';
import { compileFixture, scratchDirectory } from '../../helpers/migration';

const INJECT = join(__dirname, '../../../native/build/krg-inject');
const DRIVER = join(__dirname, '../../fixtures/holder.py');
const scratch = scratchDirectory();
let lab: Lab;
let fixture: string;

beforeAll(async () => {
  fixture = compileFixture('robust', scratch.path);
  chmodSync(scratch.path, 0o755); // one case runs the fixture as another user
  lab = await startLab({ nodes: 1, agent: false });
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

async function inject(scenario: string): Promise<unknown> {
  const plan = encodeDeputyPlan({ pid: 1, channels: [{ id: 0, kind: 'pipe', direction: 'in', fd: 0 }] });
  return JSON.parse(
    await lab.output('n1', ['/usr/bin/python3', DRIVER, INJECT, fixture, scenario, plan]),
  ) as unknown;
}

test("gives the holder a threaded program's memory, no descriptors and init as parent, without notifying the program's parent", async () => {
  expect(await inject('plain')).toEqual({
    status: 0,
    said: '',
    ranges: true,
    held: true,
    same: true,
    parent: 1,
    session: true,
    comm: 'krg-holder',
    exe: 'robust',
    descriptors: [],
    below: '',
    heard: 0,
    waited: 0,
    code: 7,
    still: true,
  });
});

test('leaves the program unchanged when the holder process cannot be created', async () => {
  expect(await inject('limit')).toEqual({
    status: 3,
    said: 'krg-inject: cannot create the memory holder process: Resource temporarily unavailable\n',
    ranges: true,
    frozen: true,
    same: true,
    end: 'as it was',
    code: 0,
  });
});
