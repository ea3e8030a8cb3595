// Tests `krgadm jobs` and the checkpoint age column of krgps against a fake agent (krgd). A job is a process
// tree that krg checkpoints periodically and restarts after a failure.
import type { Job } from '../../../../proto';
import { krgps } from '../../../../cli/in-agent/krgps';
import { krgadmInAgent } from '../../../../cli/in-agent/krgadm/query-verbs';
import { formatAge, parseDuration } from '../../../../cli/format/time';
import { startFakeAgent, type FakeAgent } from '../standalone/fake-agent';
import { runTool } from '../standalone/captured-terminal';
import { sampleNode, sampleProcess } from '../standalone/samples';

const JOB: Job = {
  ...{
    pid: 65_614,
    uid: 0,
    command: './simulate 7',
    node: 1,
    checkpointAgeMs: 180_000,
    sizeBytes: 43_000_000,
  },
  ...{ nextCheckpointMs: 360_000, state: 'running', reason: '', treePids: [65_614, 65_615] },
};
let agent: FakeAgent;

beforeAll(async () => {
  agent = await startFakeAgent({
    jobs: () => ({
      jobs: [
        { ...JOB, pid: 65_700, node: 0, treePids: [65_616], state: 'pending', reason: 'why' },
        JOB,
        { ...JOB, pid: 65_701, checkpointAgeMs: 0, treePids: [] },
      ],
    }),
    nodes: () => ({ nodes: [sampleNode({ id: 1, name: 'n1' })] }),
    listProcesses: () => ({
      processes: [65_614, 65_615, 65_616].map((pid) => sampleProcess({ pid, comm: 'sim' })),
    }),
  });
});
afterAll(() => agent.stop());

test('prints one line per job, sorted by PID', async () => {
  expect(await runTool(krgadmInAgent, ['jobs'])).toEqual({
    status: 0,
    err: '',
    out: [
      '  PID USER NODE CKPT SIZE NEXT COMMAND      STATE   REASON',
      '65614 root n1   3min  41M 6min ./simulate 7 running',
      '65700 root -    3min  41M 6min ./simulate 7 pending why',
      '65701 root n1      -  41M 6min ./simulate 7 running',
      '',
    ].join('\n'),
  });
});

test('krgps shows the checkpoint age for every process of a job, but not for the PIDs of a pending job', async () => {
  expect((await runTool(krgps, ['--no-headers', '-o', 'pid,ckpt,comm'])).out).toBe(
    '65614 3min sim\n65615 3min sim\n65616    - sim\n',
  );
});

test.each([
  ['10', 10_000, '10s'],
  ['500ms', 500, '1s'],
  ['30min', 1_800_000, '30min'],
  ['1.5h', 5_400_000, '1.5h'],
  ['2d', 172_800_000, '2d'],
])('parses and formats the duration %s', (text, ms, formatted) => {
  expect(parseDuration(text)).toBe(ms);
  expect(formatAge(ms)).toBe(formatted);
});
