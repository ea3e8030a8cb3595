// Endurance test that migrates one program back and forth as fast as possible. `npm run test:long` runs the
// long version, which also checks the agents for memory leaks.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../helpers/lab';
import { pidOf, scratchDirectory } from '../helpers/migration';
import { agentRssKib, connectTo } from '../helpers/node-client';
import { sharedLab } from '../helpers/shared-lab';

const LONG = process.env['KRG_LONG'] !== undefined;
const MIGRATION_COUNT = LONG ? 1000 : 20;
// Migrations to run before measuring memory. An agent that has never migrated a process has not yet loaded
// and compiled the migration code.
const WARM_UP = LONG ? 100 : 10;
// Migrations per memory measurement. An agent's RSS fluctuates with garbage collection, so the minimum over a
// window of migrations is taken as the agent's real memory use.
const WINDOW = MIGRATION_COUNT / 10;
const NODES = ['n1', 'n2'] as const;
let lab: Lab;
const scratch = scratchDirectory();

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

test(
  `survives ${MIGRATION_COUNT} consecutive migrations without harming the program or growing the agents`,
  async () => {
    const stop = join(scratch.path, 'stop');
    const script = `python3 ${join(__dirname, '../fixtures/steady.py')} ${stop} | { n=0; while read -r a b; do case $a in end) echo "end $b";; *) n=$((n + 100)); [ $a = $n ] || echo "$a instead of $n";; esac; done; }; echo status \${PIPESTATUS[0]}`;
    const running = lab.spawn('n1', ['bash', '-c', script], { stdin: '' });
    const pid = await pidOf(lab, 'python3');
    const agent = connectTo(lab, 'n1');
    const downtimes: number[] = [];
    const before = [Infinity, Infinity];
    const after = [Infinity, Infinity];
    try {
      for (let done = 0; done < MIGRATION_COUNT; done++) {
        if (done >= WARM_UP && done < WARM_UP + WINDOW) await updateMinRss(before);
        if (done >= MIGRATION_COUNT - WINDOW) await updateMinRss(after);
        const reply = await agent.migrate({
          pid,
          target: NODES[(done + 1) % 2] ?? '',
          reason: 'endurance',
          automatic: false,
        });
        if (!reply.ok) throw new Error(`move ${done + 1}: ${reply.error.message}`);
        downtimes.push(reply.value.downtimeMs);
      }
    } finally {
      agent.close();
      writeFileSync(stop, '');
    }
    const ended = await running.result(60_000);
    expect(ended.stdout).toMatch(/^end \d+ True\nstatus 0\n$/);
    expect(ended.stderr).toBe('');
    const median = [...downtimes].sort((left, right) => left - right)[MIGRATION_COUNT / 2] ?? 0;
    console.log(
      `${MIGRATION_COUNT} moves, frozen for ${median.toFixed(0)} ms each (median); agents' least RSS in KiB in the first ${WINDOW} moves after ${WARM_UP}: ${before.join(' ')}, in the last ${WINDOW}: ${after.join(' ')}`,
    );
    if (LONG) after.forEach((size, index) => expect(size).toBeLessThan(1.1 * (before[index] ?? 0)));
  },
  LONG ? 1_800_000 : 120_000,
);

async function updateMinRss(minRssKib: number[]): Promise<void> {
  for (const [index, node] of NODES.entries())
    minRssKib[index] = Math.min(minRssKib[index] ?? Infinity, await agentRssKib(lab, node));
}
