// Comparison: how much the guests on a workstation slow its owner down, under each `owner_policy`.
import { OWNER_POLICIES, type OwnerPolicy } from '../../scheduler/rules/owner';
import type { Row } from '../report/rows';
import { atMost, interleave, ratioRow, valueRow } from './rounds';
import { UserLab } from './user-lab';

const JOB_COUNT = 6;

// Starts the jobs on n1, and returns once the scheduler has had 3 s to settle. Fails unless n2 has a guest.
const START_JOBS = `for _ in $(seq ${JOB_COUNT}); do krgrun compute 600000 >/dev/null 2>&1 & echo $! >>jobs; done
  sleep 3; krgps -o node,comm | grep -E '^ *(n2|2) +compute' >/dev/null`;
const STOP_JOBS = 'kill -KILL $(cat jobs); rm jobs; sleep 3';

/** Times a job of 3 s on n2, first on the empty machine, and then while a user of n1 has six endless jobs. */
export function compareOwner(budgetMs: number): Promise<Row[]> {
  return UserLab.with({ balance: true }, async (lab) => {
    await lab.installFixture('compute');
    const timeOwner = async (): Promise<number> => {
      const script = 'echo $EPOCHREALTIME; compute 3000; echo $EPOCHREALTIME';
      const [start = NaN, end = NaN] = (await lab.shell(script, 'n2')).trim().split('\n').map(Number);
      return end - start;
    };
    const withGuests = (policy: OwnerPolicy) => async (): Promise<number> => {
      await lab.root.shell(
        'n2',
        `sed -i 's/^owner_policy = .*/owner_policy = "${policy}"/' /run/krg/krg.toml
        kill -HUP $(pgrep -of '^krgd --config')
        until krgadm config show | grep -q 'owner_policy.*"${policy}" '; do sleep 0.1; done`,
      );
      await lab.shell(START_JOBS);
      return timeOwner().finally(() => lab.shell(STOP_JOBS));
    };
    const samples = await interleave(budgetMs, {
      empty: timeOwner,
      share: withGuests('share'),
      yield: withGuests('yield'),
      leave: withGuests('leave'),
    });
    return OWNER_POLICIES.flatMap((policy) => {
      const what = `the owner's job of 3 s, owner_policy "${policy}"`;
      const ratio = ratioRow(`${what}, over an empty machine`, samples[policy], samples.empty);
      return [
        valueRow(what, 's', samples[policy], { 'empty machine': samples.empty }),
        policy === 'share' ? ratio : atMost(1.1, ratio),
      ];
    });
  });
}
