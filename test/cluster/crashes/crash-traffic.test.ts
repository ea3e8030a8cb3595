// Agents die again and again, and come back by themselves, while two hundred megabytes or more flow through a
// program that moved.
import { writeFileSync } from 'node:fs';
import { CrashLab } from '../../helpers/crash-lab';
import { mulberry32 } from '../../helpers/random';
import { migrateTo, pidOf, scratchDirectory } from '../../helpers/migration';

const MEGABYTES = process.env.KRG_LONG === undefined ? 200 : 1000;
// on a busy machine an agent needs seconds to come back, and nothing flows meanwhile
const TRAFFIC_TIMEOUT_MS = 600_000;

const scratch = scratchDirectory();
const crashLab = new CrashLab();

afterAll(async () => {
  await crashLab.stop();
  scratch.remove();
});

test(
  'the agents of every node are killed in the middle of heavy traffic: every byte once, in order',
  async () => {
    await crashLab.ensureReady();
    const running = crashLab.lab.exec(
      'n1',
      [
        'bash',
        '-c',
        // the shell does not wait for what tee writes to
        `(until [ -e ${scratch.path}/go ]; do sleep 0.05; done; exec head -c ${MEGABYTES}M /dev/urandom) | tee >(md5sum >${scratch.path}/sent) | cat | md5sum; echo \${PIPESTATUS[@]}; until [ -s ${scratch.path}/sent ]; do sleep 0.05; done; cat ${scratch.path}/sent`,
      ],
      { timeoutMs: TRAFFIC_TIMEOUT_MS },
    );
    const ended = running.then(() => true);
    const pid = await pidOf(crashLab.lab, 'cat');
    await migrateTo(crashLab.lab, pid, 'n2'); // nothing flows before, or it might be over by then
    writeFileSync(`${scratch.path}/go`, '');
    const random = mulberry32(MEGABYTES);
    let kills = 0;
    for (let isDone = false; !isDone; kills++) {
      const node = crashLab.nodes[Math.floor(random() * crashLab.nodes.length)] ?? 'n1';
      await crashLab.waitForAgentRestart(node, await crashLab.killAgent(node));
      isDone = await Promise.race([
        ended,
        new Promise<boolean>((resolve) => setTimeout(() => resolve(false), random() * 500)),
      ]);
    }
    const [received, statuses, sent] = (await running).stdout.split('\n');
    expect(kills).toBeGreaterThan(2);
    expect({ received, statuses }).toEqual({ received: sent, statuses: '0 0 0 0' });
    expect(await crashLab.findLeftovers()).toBe('');
  },
  TRAFFIC_TIMEOUT_MS,
);
