// Security test for programs that become another user, as through sudo, after the scheduler has chosen them.
// The scheduler works with cached UIDs and verdicts, so the check of the frozen tree must refuse such programs.
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { startLab, type Lab } from '../helpers/lab';
import { eventually } from '../helpers/migration';
import { refusalText } from '../helpers/refusal-matchers';

const LOOPS = 3;
const SUDO = '/var/tmp/setuid-setpriv';
const TIMEOUT_MS = 90_000;
let lab: Lab;

const onHome = (script: string): Promise<string> => lab.output('n1', ['bash', '-c', script], { cwd: '/' });

beforeAll(async () => {
  process.env['KRG_FAILPOINTS'] = '1';
  lab = await startLab({ nodes: 2 });
  // A migration that an idle node requests would bypass the failpoint.
  await onHome(`krgadm scheduler set pull=off && install -m 4755 $(which setpriv) ${SUDO}`);
}, 120_000);
afterAll(() => lab.stop());

test.each([
  ['root, under the mode `sessions`', 'sessions', ':', 0, 'it runs as root'],
  [
    "another user, under the first user's CAN_MIGRATE",
    'opt-in',
    'krgcapset --pid $$ -e +CAN_MIGRATE',
    ATTACKER + 1,
    'it lacks CAN_MIGRATE',
  ],
])(
  'does not migrate a chosen program that has become %s',
  async (_case, mode, optIn, uid, reason) => {
    const failpoint = `/proc/${lab.initPid('n1')}/root/run/krg/failpoints/migration-chosen`;
    const signal = `/var/tmp/become-${uid}`;
    const becomeUser = `${SUDO} --reuid ${uid} --regid ${uid} --clear-groups`;
    const script = `${optIn}; echo $$; until [ -e ${signal} ]; do :; done
      exec ${becomeUser} bash -c 'echo changed; while :; do :; done'`;
    const login = ['sh', '-c', `echo ${ATTACKER} >/proc/self/loginuid; exec "$@"`, 'login'];
    writeFileSync(failpoint, 'pause');
    const loops = Array.from({ length: LOOPS }, () =>
      lab.spawn('n1', [...login, ...setprivFor(ATTACKER), 'bash', '-c', script], { cwd: '/' }),
    );
    const pids = await Promise.all(loops.map(async (loop) => (await loop.waitForOutput(/^\d+$/m))[0]));
    try {
      await onHome(`krgadm scheduler automatic ${mode}; krgadm cluster start`);
      await eventually(() => Promise.resolve(existsSync(`${failpoint}.reached`)), Boolean, TIMEOUT_MS);
      await onHome(`touch ${signal}`);
      await Promise.all(loops.map((loop) => loop.waitForOutput(/^changed$/m)));
      rmSync(failpoint);
      const firstOutcome = new RegExp(`\\b(${pids.join('|')}) .*migrated.*`);
      const outcome = await eventually(
        async () => firstOutcome.exec(await onHome('krgadm log'))?.[0],
        Boolean,
        TIMEOUT_MS,
      );
      expect(outcome).toMatch(refusalText('no-longer-automatic', reason));
    } finally {
      rmSync(failpoint, { force: true });
      await onHome(`krgadm cluster stop --stay; kill -9 ${pids.join(' ')}`);
    }
  },
  3 * TIMEOUT_MS,
);
