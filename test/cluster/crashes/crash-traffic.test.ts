// Crash test that repeatedly kills random agents, which restart automatically, while at least 200 MB flow
// through the pipes of a migrated program.
import { writeFileSync } from 'node:fs';
import { CrashLab } from '../../helpers/crash-lab';
import { mulberry32 } from '../../helpers/random';
import { migrateTo, pidOf, scratchDirectory } from '../../helpers/migration';

const MEGABYTES = process.env.KRG_LONG === undefined ? 200 : 1000;
// Generous, because on a busy machine an agent takes seconds to restart, and no data flows in the meantime.
const TRAFFIC_TIMEOUT_MS = 600_000;

const scratch = scratchDirectory();
const crashLab = new CrashLab();

afterAll(async () => {
  await crashLab.stop();
  scratch.remove();
});

test(
  'delivers every byte once and in order while agents on all nodes are killed during heavy traffic',
  async () => {
    await crashLab.ensureReady();
    const running = crashLab.lab.exec(
      'n1',
      [
        'bash',
        '-c',
        // The script polls for the file "sent", because bash does not wait for tee's process substitution.
        `(until [ -e ${scratch.path}/go ]; do sleep 0.05; done; head -c ${MEGABYTES}M /dev/urandom; until [ -e ${scratch.path}/enough ]; do head -c 1M /dev/urandom; done) | tee >(md5sum >${scratch.path}/sent) | cat | md5sum; echo \${PIPESTATUS[@]}; until [ -s ${scratch.path}/sent ]; do sleep 0.05; done; cat ${scratch.path}/sent`,
      ],
      { timeoutMs: TRAFFIC_TIMEOUT_MS },
    );
    const ended = running.then(() => true);
    const pid = await pidOf(crashLab.lab, 'cat');
    // The data starts to flow only after the migration; otherwise the transfer might finish first.
    await migrateTo(crashLab.lab, pid, 'n2');
    writeFileSync(`${scratch.path}/go`, '');
    const random = mulberry32(MEGABYTES);
    let kills = 0;
    for (let isDone = false; !isDone; kills++) {
      const node = crashLab.nodes[Math.floor(random() * crashLab.nodes.length)] ?? 'n1';
      await crashLab.waitForAgentRestart(node, await crashLab.killAgent(node));
      // The data flows for at least three kills, however fast the transfer is.
      if (kills === 2) writeFileSync(`${scratch.path}/enough`, '');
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
