// The list of the checks of `krgadm doctor`. To add a check, add its facts to facts.ts and the gatherers,
// write a pure function of the facts, and list the function here and in docs/admin/troubleshooting.md.
import type { Finding } from '../../../proto/doctor-report';
import type { Check, Facts } from './facts';
import * as machine from './machine-checks';
import * as membership from './membership-checks';
import * as peers from './peer-checks';

/** The checks by name, in the order of the output. The names are a public interface. */
const CHECKS: Readonly<Record<string, Check>> = {
  kernel: machine.checkKernel,
  criu: machine.checkCriu,
  cgroups: machine.checkCgroups,
  disk: machine.checkDisks,
  'reserved-ids': machine.checkReservedIds,
  config: machine.checkConfig,
  agent: machine.checkAgent,
  ports: machine.checkPorts,
  certificates: machine.checkCertificates,
  address: membership.checkAddress,
  ca: membership.checkAuthority,
  backup: membership.checkBackup,
  outbound: peers.checkOutbound,
  inbound: peers.checkInbound,
  clock: peers.checkClocks,
  versions: peers.checkVersions,
  users: peers.checkUsers,
  groups: peers.checkGroups,
};

/** Runs every check on the gathered facts. */
export function runChecks(facts: Facts): Finding[] {
  return Object.entries(CHECKS).flatMap(([check, run]) =>
    run(facts).map((outcome) => ({ check, ...outcome })),
  );
}
