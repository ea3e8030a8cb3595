// Detects the settings of a process's memory that CRIU does not restore: protection keys, seals, mlockall(2),
// MLOCK_ONFAULT, the huge pages of a memfd, and the NUMA policy. The kernel walks the process's memory to report
// them, so the check runs only once per migration, before the freeze. `migrate --force` overrides the check, as
// for a safe point (safe-points.ts).
import { refusal, type Refusal } from '../../../proto/errors';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { MemoryFile } from '../../platform/native/proc-memory-reader';
import type { UserFiles } from '../../platform/native/user-files';

const MAX_BYTES = 64; // enough for the address and the policy in the first line of numa_maps

/** Returns a refusal if a process has such a setting, or has another NUMA policy than the agent. */
export async function memoryPolicyReason(
  files: Pick<UserFiles, 'procMemory'>,
  processes: readonly NodeProcess[],
): Promise<Refusal | undefined> {
  const read = async (file: MemoryFile, from: readonly Pick<NodeProcess, 'outerPid' | 'uid'>[]) =>
    (await files.procMemory.read(file, from, MAX_BYTES)).map((text) => text?.toString());
  const settings = await read('memory-setting', processes);
  // A mapping without a policy of its own shows the process's policy. Guests inherit the agent's policy.
  const [own, ...policies] = (await read('numa_maps', [{ outerPid: process.pid, uid: 0 }, ...processes])).map(
    (line) => line?.split(/\s/)[1],
  );
  for (const [index, proc] of processes.entries()) {
    const policy = policies[index] ?? 'default';
    const reason = settingReason(proc, settings[index]);
    if (reason !== undefined) return reason;
    if (policy !== 'default' && policy !== own) return refusal('uses-numa-policy', { pid: proc.pid, policy });
  }
  return undefined;
}

// `setting` comes from native/migration/user-files/proc-files.c, and is undefined if the read has timed out.
function settingReason({ pid, kind }: NodeProcess, setting: string | undefined): Refusal | undefined {
  switch (setting) {
    case undefined:
      return refusal('memory-maps-unreadable', { pid });
    case 'key':
      return refusal('uses-protection-keys', { pid });
    case 'seal':
      return refusal('uses-mseal', { pid });
    case 'huge-memfd':
      return refusal('unsupported-kernel-object', { pid, link: 'a mapped memfd with huge pages' });
    case 'mlockall':
      // The existing locks migrate, and must not keep a guest from leaving again.
      return kind === 'local' ? refusal('uses-mlockall', { pid }) : undefined;
    case 'mlock-onfault':
      return kind === 'local' ? refusal('uses-mlock-onfault', { pid }) : undefined;
    default:
      return undefined;
  }
}
