// Refusals about workers, about node addresses, and about the backup, restore and move of the certificate authority (CA).
// Part of the table in table.ts.
import type { RefusalDefinitions } from './definition';

export const MEMBERSHIP_REFUSALS = {
  'worker-not-home': {
    kind: 'cannot-move',
    message: ({ source, node }: { source: string; node: string }) =>
      `${source} is a worker, and cannot send the processes that start there to ${node}`,
    summary: 'A worker, such as a netboot PC, is no home node.',
    remedy: 'Start the program on a node that is not a worker.',
  },
  'root-on-worker': {
    kind: 'cannot-move',
    message: ({ node }: { node: string }) => `${node} is a worker, and runs none of root's processes`,
    summary: "A worker, such as a netboot PC, runs none of root's processes.",
    remedy: 'Choose a node that is not a worker, or run the program as an ordinary user.',
  },
  'task-on-worker': {
    kind: 'cannot-move',
    message: ({ node }: { node: string }) =>
      `${node} is a worker, where a task would find neither its user's account nor its files`,
    summary: 'Tasks do not run on workers.',
    remedy: 'Choose a node that is not a worker, or run an ordinary program with `krgrun`.',
  },
  'untrusted-certificate': {
    kind: 'not-permitted',
    message: ({ id }: { id: number }) =>
      `node ${id} has the certificate of an untrusted node, which this version of krg does not accept`,
    summary: 'The machine joined as an untrusted node of an earlier version. No such node is promoted.',
    remedy:
      'If you trust the machine, let it join again as a worker. Reboot a netboot PC and approve it. On another machine, rename /etc/krg/krg.toml, and join with a token from `krgadm token create --worker`.',
  },
  'address-static-membership': {
    kind: 'failed',
    message: () => 'this cluster has static membership, so its addresses cannot change while it runs',
    summary: 'The nodes are listed in krg.toml and the cluster has no roster.',
    remedy: 'Edit `node.address` and `[[peers]]` in krg.toml on every node and restart the agents.',
  },
  'invalid-member-endpoint': {
    kind: 'bad-input',
    message: ({ address }: { address: string }) => `invalid address ${address}`,
    summary: 'The argument of `krgadm address` is malformed.',
    remedy: 'Use an IPv4 address or a host name.',
  },
  'address-not-local': {
    kind: 'bad-input',
    message: ({ address, local }: { address: string; local: string }) =>
      `${address} is not an address of this machine (its addresses: ${local})`,
    summary: 'A node can announce only an address that its machine has.',
    remedy: 'Choose one of those addresses. For the address of another node, use `krgadm address find`.',
  },
  'no-member-at-address': {
    kind: 'unreachable',
    message: ({ endpoint }: { endpoint: string }) => `no node of this cluster answers at ${endpoint}`,
    summary: 'The address is unreachable, or belongs to a machine that is not a member.',
    remedy: 'Run `krgadm address` on the other node to see its address, and check the firewall.',
  },
  'own-address-lost': {
    kind: 'failed',
    message: ({ address, local }: { address: string; local: string }) =>
      `this node has announced the address ${address}, which this machine no longer has (its addresses: ${local})`,
    summary: 'The address of the node is gone, and there is no replacement or more than one.',
    remedy: 'Run `krgadm address set ADDRESS` with the address that the other nodes can reach.',
  },
  'ca-key-missing': {
    kind: 'failed',
    message: ({ file }: { file: string }) =>
      `this node runs the certificate authority, but ${file} is missing`,
    summary: 'The key of the CA was deleted.',
    remedy: 'Run `krgadm ca restore FILE` with a backup.',
  },
  'ca-already-here': {
    kind: 'failed',
    message: ({ node }: { node: string }) => `${node} already runs the certificate authority`,
    summary: 'The CA already runs on the target of a move or restore.',
    remedy: 'Nothing was changed; see `krgadm ca status`.',
  },
  'ca-needs-trusted-node': {
    kind: 'not-permitted',
    message: ({ node }: { node: string }) =>
      `${node} is a worker or a rootless agent, and must not hold the key of the certificate authority`,
    summary: 'Neither a worker nor a rootless agent may run the CA.',
    remedy: 'Choose another node.',
  },
  'ca-move-unconfirmed': {
    kind: 'unreachable',
    message: ({ node }: { node: string; file: string }) =>
      `the certificate authority has moved to ${node}, but ${node} did not confirm the move`,
    advice: ({ node, file }: { node: string; file: string }) =>
      `The move completes when ${node} reconnects; delete ${file} then. To undo the move, run \`krgadm ca restore ${file}\`.`,
    summary: 'The new CA node became unreachable during the move.',
    remedy: 'Wait until that node reconnects, or restore the CA from the key that was kept.',
  },
  'ca-busy': {
    kind: 'busy',
    message: ({ node }: { node: string }) => `another \`krgadm ca\` command is in progress on ${node}`,
    summary: 'The target of a move is still running another `krgadm ca` command.',
    remedy: 'Retry after that command completes.',
  },
  'ca-successor-removed': {
    kind: 'failed',
    message: ({ node }: { node: string; file: string }) =>
      `${node} was removed from the cluster during the move of the certificate authority`,
    advice: ({ file }: { node: string; file: string }) =>
      `This node has kept the key. If \`krgadm ca\` names another node, run \`krgadm ca restore ${file}\`.`,
    summary: 'The target of a move was removed from the cluster during the move.',
    remedy: 'If the CA no longer runs on the old node, restore it from the key that was kept.',
  },
  'ca-still-running': {
    kind: 'failed',
    message: ({ node }: { node: string; self: string }) =>
      `the certificate authority is on ${node}, which is online`,
    advice: ({ node, self }: { node: string; self: string }) =>
      `Run \`krgadm ca move ${self}\` on ${node}, or add --force to take the authority over.`,
    summary: 'A restore would replace a CA node that is online.',
    remedy: 'Use `krgadm ca move`, or add `--force`.',
  },
  'ca-restore-nodes-unreachable': {
    kind: 'unreachable',
    message: ({ nodes }: { nodes: string }) =>
      `cannot reach ${nodes}, which may know of joins and removals that this node has missed`,
    summary: 'A restore first collects the rosters of all trusted nodes.',
    remedy: 'Start those nodes, or add `--force` to restore without them.',
  },
  'ca-backup-damaged': {
    kind: 'bad-input',
    message: () => 'the file is not a backup of a certificate authority, or is damaged',
    summary: 'The backup cannot be parsed, or its checksum is wrong.',
    remedy: 'Use an unmodified file from `krgadm ca backup`.',
  },
  'ca-backup-foreign': {
    kind: 'bad-input',
    message: () => 'the backup belongs to the certificate authority of another cluster',
    summary: "The key in the backup does not match this cluster's CA certificate.",
    remedy: 'Use a backup of this cluster.',
  },
  'ca-backup-exists': {
    kind: 'failed',
    message: ({ file }: { file: string }) => `${file} already exists`,
    summary: 'A backup never overwrites a file silently.',
    remedy: 'Choose another name, or add `--force` to replace the file.',
  },
  'ca-backup-file-error': {
    kind: 'bad-input',
    message: ({ verb, file, error }: { verb: string; file: string; error: string }) =>
      `cannot ${verb} ${file}: ${error}`,
    summary: 'The backup file cannot be read or written.',
    remedy: 'Check the path and its permissions.',
  },
  'ca-restore-needs-node': {
    kind: 'failed',
    message: () => 'a certificate authority can be restored only on a node of its cluster whose agent runs',
    summary: 'No agent runs on the machine.',
    remedy:
      'Start krgd, or restore on any other trusted node, join this machine, and then use `krgadm ca move`.',
  },
  'ca-key-kept': {
    kind: 'failed',
    message: ({ file }: { file: string }) =>
      `${file} may be the only key of a cluster's certificate authority, and its deletion was not confirmed`,
    advice: ({ file }: { file: string }) =>
      `Nothing was changed. Move the file to a safe place, or delete it with \`rm ${file}\`, and try again.`,
    summary: 'A new node would replace the CA key of an earlier cluster.',
    remedy: 'Move or delete the key, and try again.',
  },
} satisfies RefusalDefinitions;
