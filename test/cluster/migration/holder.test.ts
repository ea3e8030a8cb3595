// krg-inject --holder: the memory of a program outlives its exec, to the byte, and nobody but the agent
// notices.
import { chmodSync } from 'node:fs';
import { join } from 'node:path';
import { startLab, type Lab } from '../../helpers/lab';
import { compileFixture, scratchDirectory } from '../../helpers/migration';

const INJECT = join(__dirname, '../../../native/build/krg-inject');
const DRIVER = join(__dirname, '../../fixtures/holder.py');
const scratch = scratchDirectory();
let lab: Lab;
let fixture: string;

beforeAll(async () => {
  fixture = compileFixture('robust', scratch.path);
  chmodSync(scratch.path, 0o755); // one case runs it as another user
  lab = await startLab({ nodes: 1, agent: false });
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

async function inject(scenario: string): Promise<unknown> {
  return JSON.parse(
    await lab.output('n1', ['/usr/bin/python3', DRIVER, INJECT, fixture, scenario]),
  ) as unknown;
}

test('the holder of a program with threads has its memory, no descriptors, and init for parent; the parent of the program hears nothing', async () => {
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

test('where no process can be made the program is as it was', async () => {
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
