// Tests that a node keeps the page hashes of a guest's last checkpoint only while they can be used.
import { EventEmitter } from 'node:events';
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { SentCheckpoints } from '../../../../agent/checkpoint/sent-checkpoints';
import type { AgentContext } from '../../../../agent/context';
import { scratchDirectory } from '../../../helpers/scratch';

const RUNNING_PID = 100;
const scratch = scratchDirectory();
const images = join(scratch.path, 'dump');
const guests = Object.assign(new EventEmitter(), {
  get: (pid: number) => (pid === RUNNING_PID ? {} : undefined),
});
const agent = { guests, config: { paths: { run: scratch.path } } } as unknown as AgentContext;
const isRetained = (pid: number): boolean => existsSync(join(scratch.path, 'images', `${pid}.sent.out`));

beforeAll(() => mkdirSync(images));
afterAll(() => scratch.remove());

test('keeps nothing for a guest that ended during the transfer', async () => {
  await new SentCheckpoints(agent).retainHashes(101, 'token', images);
  expect(isRetained(101)).toBe(false);
});

test('removes hashes that do not belong to the base that the home node has', async () => {
  const sent = new SentCheckpoints(agent);
  await sent.retainHashes(RUNNING_PID, 'token', images);
  expect(isRetained(RUNNING_PID)).toBe(true);
  expect(await sent.useAsBase(RUNNING_PID, 'other', images)).toBe(0);
  expect(isRetained(RUNNING_PID)).toBe(false);
});
