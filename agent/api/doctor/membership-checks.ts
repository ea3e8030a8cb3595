// The checks of `krgadm doctor` that concern this node's address and the cluster's certificate authority (CA).
// Pure functions of what the local agent reports. None of the checks applies while the agent is down, and the
// CA checks do not apply to static membership.
import { formatUtc } from '../../../cli/format/time';
import { refusal } from '../../../proto/errors';
import { failedWith, passed, warning, type Check } from './facts';

/** Checks that this machine has the address that its node has announced. */
export const checkAddress: Check = ({ address: status }) => {
  if (status === undefined) return [];
  const { address, isAssigned, candidates } = status;
  return isAssigned
    ? [passed(`this node has the address ${address}`)]
    : [failedWith(refusal('own-address-lost', { address, local: candidates.join(', ') || 'none' }))];
};

/** Checks that the CA is available, and that no second copy of its key is left on this machine. */
export const checkAuthority: Check = ({ authority }) => {
  if (authority === undefined) return [];
  const { name, isLocal, isReachable, hasKey, keyFile } = authority;
  if (isLocal && !hasKey) return [failedWith(refusal('ca-key-missing', { file: keyFile }))];
  if (!isReachable)
    return [
      warning(
        `the certificate authority on ${name} is unreachable, so no node can join, be removed or renew its certificate`,
        `Start ${name}. If that node is lost, run \`krgadm ca restore FILE\` on another node.`,
      ),
    ];
  if (hasKey && !isLocal)
    return [
      warning(
        `the certificate authority runs on ${name}, but this machine still has a copy of its key`,
        `Move the copy to a safe place, or delete it:\nrm ${keyFile}`,
      ),
    ];
  return [passed(`the certificate authority runs on ${name}`)];
};

/** Checks that the CA has been backed up. */
export const checkBackup: Check = ({ authority }) => {
  if (authority === undefined) return [];
  return authority.backedUpMs > 0
    ? [passed(`the certificate authority was backed up on ${formatUtc(authority.backedUpMs)}`)]
    : [
        warning(
          'the certificate authority has never been backed up',
          `Run this on ${authority.name}, and copy the file to another machine:\nkrgadm ca backup krg-ca.json`,
        ),
      ];
};
