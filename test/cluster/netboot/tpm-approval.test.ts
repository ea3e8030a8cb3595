// Tests permanent approval of a diskless machine. After root has approved the machine once with --remember,
// its TPM (emulated by swtpm) lets the machine rejoin without approval, as long as the boot measurements are
// unchanged.
import { existsSync } from 'node:fs';
import { eventually } from '../../helpers/eventually';
import { startLab, type Lab } from '../../helpers/lab';
import { nodeStates } from '../../helpers/node-states';

const LIBRARIES = '/usr/lib/x86_64-linux-gnu';
const missing = [
  ...['/usr/bin/swtpm', '/usr/bin/systemd-creds'],
  ...[`${LIBRARIES}/libtss2-esys.so.0`, `${LIBRARIES}/libtss2-tcti-swtpm.so.0`],
].filter((path) => !existsSync(path));
if (missing.length > 0) console.warn(`krg-skip-ok: there is no ${missing.join(', ')}`);

// Starts the emulated TPM and records a boot measurement, as firmware and boot loader would. The script sends
// TPM2_PCR_Extend for PCR 8, with 32 copies of the hex byte $1 as the digest.
const START_TPM_SCRIPT = `mkdir -p /var/lib/tpm && swtpm socket --daemon --tpm2 --tpmstate dir=/var/lib/tpm --flags startup-clear \
  --server type=unixio,path=/run/tpm --ctrl type=unixio,path=/run/tpm.ctrl
exec node -e 'const head = "80020000004100000182000000080000000940000009000000000000000001000b";
  require("node:net").connect("/run/tpm").on("data", () => process.exit()).write(Buffer.from(head + process.argv[1].repeat(32), "hex"))' "$1"`;

let lab: Lab;
let joinCommand: readonly string[];
const krgadm = (...args: readonly string[]): Promise<string> => lab.output('n1', ['krgadm', ...args]);

const start = (measurement: string): Promise<string> =>
  lab.output('n2', ['sh', '-c', START_TPM_SCRIPT, 'sh', measurement]);

/**
 * Reboots n2 without any of krg's state, so that only the TPM persists, and records `measurement` as the
 * software that was booted.
 */
async function rebootDiskless(measurement: string): Promise<void> {
  // Remove the configuration before the reboot, or the agent would start with its old identity.
  await lab.output('n2', ['rm', '-r', '/etc/krg']);
  await lab.kill('n2');
  await lab.boot('n2');
  await lab.output('n2', ['rm', '-rf', '/var/lib/krg']);
  await start(measurement);
  await eventually(
    () => krgadm('nodes'),
    (states) => nodeStates(states).includes('2:unreachable'),
  );
}

(missing.length === 0 ? test : test['skip'])(
  'readmits a remembered machine without approval only if its boot measurement is unchanged',
  async () => {
    lab = await startLab({ nodes: 2, bare: true });
    await krgadm('init');
    const join = /krgadm join .*/.exec(await krgadm('netboot', 'allow'))?.[0].split(' ') ?? [];
    joinCommand = ['env', 'SYSTEMD_TPM2_DEVICE=swtpm:path=/run/tpm', ...join, '--tpm', '8'];
    const readApprovalCode = async (): Promise<string> => {
      const machine = lab.spawn('n2', joinCommand, { stdin: '' });
      return (await machine.waitForOutput(/netboot approve (\d{4})/))[1] ?? '';
    };

    await start('aa');
    const first = await readApprovalCode();
    expect(await krgadm('netboot', 'list')).toMatch(/, TPM$/m);
    expect(await krgadm('netboot', 'approve', first, '--remember')).toMatch(
      /^n2 \(10\.77\.0\.2\) joins as node 2\. After a reboot with the same boot chain, TPM attestation approves it automatically\.$/,
    );

    await rebootDiskless('aa');
    expect(await lab.output('n2', joinCommand)).toMatch(/^Joined the cluster: n2 .* is node 2\.$/m);
    expect(await krgadm('log')).toMatch(/n2 requested to join .* and was approved by TPM attestation$/m);

    await rebootDiskless('bb');
    const other = await readApprovalCode();
    const { stdout, stderr } = await lab.exec('n1', ['krgadm', 'netboot', 'list']);
    expect(stdout).toMatch(new RegExp(`^${other} .* 2 +n2,`, 'm'));
    expect(stderr).toMatch(
      /^Approved automatically by TPM attestation: n2\. Revoke this with `krgadm netboot forget`\.$/m,
    );
  },
  120_000,
);
afterAll(() => lab?.stop());
