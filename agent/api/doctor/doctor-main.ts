// Entry point of the helper process behind `krgadm doctor`. Reads a `DoctorRequest` as JSON from stdin, and
// writes the findings to stdout as one line of JSON. Runs as the caller, so a user learns nothing that the
// user could not read anyway.
import { X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { disableCoreDumps } from '../../../proto/core-dumps';
import { disableInspectorSignal } from '../../../proto/inspector-signal';
import type { DoctorRequest, Finding } from '../../../proto/doctor-report';
import { setClusterSize } from '../../../proto/pid';
import type { Identity } from '../../cluster/rpc/identity';
import { clusterSizeIn, type ClusterNode } from '../../cluster/rpc/member-names';
import { Roster } from '../../cluster/rpc/roster';
import type { Config } from '../../platform/config/config';
import { tryLoadCertificateFilter } from '../../platform/native/certificate-filter';
import { runChecks } from './checks';
import { gatherMachine, readConfig, readIdentity } from './gather-machine';
import { gatherPeers } from './gather-peers';
import { NATIVE_DIRECTORY } from './gather-criu';

async function examine(request: DoctorRequest): Promise<Finding[]> {
  tryLoadCertificateFilter(NATIVE_DIRECTORY); // the checks report a missing build
  const config = readConfig(request);
  const identity = config.state === 'valid' ? readIdentity(config.value) : undefined;
  // First, because the synchronous programs that this step runs would distort the timing of the probes.
  const machine = await gatherMachine(request, config, identity);
  const peers =
    config.state === 'valid' && typeof identity === 'object'
      ? await gatherPeers(readOtherMembers(config.value, identity), identity)
      : [];
  return runChecks({ ...machine, peers });
}

// Merges the static peers and the stored roster, as the agent does (agent/cluster/rpc/peers.ts).
function readOtherMembers({ node, peers, paths }: Config, { ca }: Identity): ClusterNode[] {
  setClusterSize(clusterSizeIn(new X509Certificate(ca).subject));
  const roster = existsSync(join(paths.lib, 'members')) ? new Roster(paths.lib, ca) : undefined;
  const byId = new Map([...(roster?.nodes ?? []), ...peers].map((member) => [member.id, member]));
  return [...byId.values()]
    .filter(({ id }) => id !== node.id && roster?.isRemoved(id) !== true)
    .sort((left, right) => left.id - right.id);
}

disableInspectorSignal(process);
disableCoreDumps(process, NATIVE_DIRECTORY);
void json(process.stdin)
  .then((request) => examine(request as DoctorRequest))
  .then((findings) => process.stdout.write(`${JSON.stringify(findings)}\n`));
