// Tests when a job's next checkpoint is due. Stand-ins replace the checkpoint itself and the remote tree.
import { checkpointJob } from '../../../../../agent/checkpoint/jobs/checkpoint-job';
import { Jobs } from '../../../../../agent/checkpoint/jobs/jobs';
import { pickNextJob } from '../../../../../agent/checkpoint/policy/checkpoint-schedule';
import { readBootId } from '../../../../../agent/platform/linux/proc/machine';
import { readStat } from '../../../../../agent/platform/linux/proc/proc';
import { ok } from '../../../../../proto';
import { scratchDirectory } from '../../../../helpers/scratch';

jest.mock('../../../../../agent/checkpoint/jobs/checkpoint-job');

const PID = process.pid;
const ROOT = { pid: PID, bootId: readBootId(), startTicks: readStat(PID)?.startTicks ?? 0 };
const RECORD = { ...ROOT, id: 'job', comm: 'cat', uid: 0, costMs: 1 };

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

test.each([true, false])(
  'another checkpoint is due if the replay buffer has filled while the last one was being recorded: %p',
  async (isFull) => {
    const tree = { record: { pid: PID, pids: [PID], node: 2 }, isReplayBufferFull: false };
    const agent = {
      config: { paths: { lib: scratch.path, run: scratch.path }, survive: { interval: '1h' } },
      departureImages: {},
      fileServers: {},
      journal: { add: () => undefined },
      log: { error: () => undefined },
      remoteTrees: { get: () => tree, findByProcess: () => tree },
      peers: { name: String, self: { id: 1 } },
    };
    const jobs = new Jobs(
      agent as never,
      { restarts: {}, frozenTrees: { isInFreezer: () => true } } as never,
    );
    jobs['add'](RECORD);
    jest.mocked(checkpointJob).mockImplementation(() => {
      tree.isReplayBufferFull = isFull;
      if (isFull) jobs['checkpointSoon'](PID);
      return Promise.resolve(ok({ record: RECORD, downtimeMs: 1, note: '' }));
    });

    for (const job of jobs['jobs'].values()) await jobs['takeCheckpoint'](job);

    expect(pickNextJob(jobs['jobs'].values(), performance.now(), new Map()) !== undefined).toBe(isFull);
  },
);
