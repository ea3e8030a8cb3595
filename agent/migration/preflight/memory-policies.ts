// Detects the settings of a process's memory that CRIU silently drops: protection keys and the NUMA policy. The
// kernel walks the process's memory to report them, so the check runs only once per migration, before the
// freeze. `migrate --force` overrides the check, as for a safe point (safe-points.ts).
import { refusal, type Refusal } from '../../../proto/errors';
import { readCpuFeatures } from '../../platform/linux/proc/machine';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { MemoryFile } from '../../platform/native/proc-memory-reader';
import type { UserFiles } from '../../platform/native/user-files';

const MAX_BYTES = 64; // enough for the address and the policy in the first line of numa_maps

let hasProtectionKeys: boolean | undefined;

/** Returns a refusal if a process uses protection keys, or has another NUMA policy than the agent. */
export async function memoryPolicyReason(
  files: Pick<UserFiles, 'procMemory'>,
  processes: readonly NodeProcess[],
): Promise<Refusal | undefined> {
  const read = async (file: MemoryFile, from: readonly Pick<NodeProcess, 'outerPid' | 'uid'>[]) =>
    (await files.procMemory.read(file, from, MAX_BYTES)).map((text) => text?.toString());
  hasProtectionKeys ??= readCpuFeatures().includes('ospke');
  const keys = hasProtectionKeys ? await read('protection-keys', processes) : [];
  // A mapping without a policy of its own shows the process's policy. Guests inherit the agent's policy.
  const [own, ...policies] = (await read('numa_maps', [{ outerPid: process.pid, uid: 0 }, ...processes])).map(
    (line) => line?.split(/\s/)[1],
  );
  for (const [index, { pid }] of processes.entries()) {
    const policy = policies[index] ?? 'default';
    if (hasProtectionKeys && keys[index] === undefined) return refusal('memory-maps-unreadable', { pid });
    if (hasProtectionKeys && keys[index] !== '') return refusal('uses-protection-keys', { pid });
    if (policy !== 'default' && policy !== own) return refusal('uses-numa-policy', { pid, policy });
  }
  return undefined;
}
