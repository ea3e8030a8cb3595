// Refusals about membership, calls between nodes and network boot. Part of the table in table.ts.
import { firewallCommands } from '../connection-failure';
import type { RefusalDefinitions } from './definition';

export const CLUSTER_REFUSALS = {
  'agent-not-running': {
    kind: 'unreachable',
    message: ({ socketPath }: { socketPath: string; start?: string }) =>
      `krgd is not running: nothing listens on ${socketPath}`,
    advice: ({ start }: { socketPath: string; start?: string }) =>
      start === undefined
        ? 'Start that agent, or check KRG_SOCKET.'
        : `Start it with \`${start}\`; if that fails, run \`krgadm doctor\`.`,
    summary: 'No agent listens on the local socket.',
    remedy: 'Run `systemctl start krgd`, or `krgd --user` for a rootless agent.',
  },
  'not-in-cluster': {
    kind: 'unreachable',
    message: () => 'this machine is not in a cluster yet',
    summary: 'The machine has no krg.toml, and no agent is running.',
    remedy:
      'Run `krgadm init` to create a cluster, or `krgadm join` to join one; without root, add `--user`.',
  },
  'doctor-failed': {
    kind: 'failed',
    message: ({ error }: { error: string }) => `cannot run the checks of krgadm doctor: ${error}`,
    summary: 'The helper program of `krgadm doctor` crashed or timed out.',
    remedy: 'Fix the cause and run `krgadm doctor` again.',
  },
  'agent-socket-denied': {
    kind: 'unreachable',
    message: ({ socketPath }: { socketPath: string }) =>
      `cannot reach the agent at ${socketPath}: permission denied`,
    summary: 'The user may not open the socket of the agent.',
    remedy: 'Check the permissions of the socket and its directory.',
  },
  'agent-disconnected': {
    kind: 'unreachable',
    message: ({ socketPath }: { socketPath: string }) => `lost the connection to the agent at ${socketPath}`,
    summary: 'The local agent closed the connection before it replied.',
    remedy: 'Check `krgadm log` for the outcome of the request.',
  },
  'agent-timeout': {
    kind: 'unreachable',
    message: ({ socketPath, seconds }: { socketPath: string; seconds: number }) =>
      `the agent at ${socketPath} did not respond within ${seconds} s`,
    summary: 'The local agent did not reply in time.',
    remedy: 'Check whether krgd is stopped or overloaded.',
  },
  'agent-call-unsupported': {
    kind: 'failed',
    message: ({ socketPath }: { socketPath: string }) =>
      `the agent at ${socketPath} has a different version and does not support this request`,
    summary: 'The command and the local agent have different versions.',
    remedy: 'Restart krgd.',
  },
  'agent-limit-reached': {
    kind: 'busy',
    message: ({ error }: { error: string }) => `${error}`,
    summary: 'The request exceeds a limit of the local agent.',
    remedy: 'Try again later.',
  },
  'agent-rejected-request': {
    kind: 'bad-input',
    message: ({ error }: { error: string }) => `${error}`,
    summary: 'The local agent rejected the request as invalid.',
    remedy: 'Check the arguments of the command.',
  },
  'agent-call-failed': {
    kind: 'failed',
    message: ({ socketPath, error }: { socketPath: string; error: string }) =>
      `the agent at ${socketPath} failed: ${error}`,
    summary: 'The local agent returned an unexpected error.',
    remedy: 'Check the log of the agent.',
  },
  'wait-helper-killed': {
    kind: 'failed',
    message: ({ pid }: { pid: number }) => `the helper that waited for process ${pid} was terminated`,
    summary: 'The helper behind `krgwait` exited before the process did.',
    remedy: 'Run krgwait again.',
  },
  'wait-lost-track': {
    kind: 'failed',
    message: ({ pid }: { pid: number }) =>
      `lost track of process ${pid} during a migration: the process has exited or is suspended, and its exit status is available only to its parent`,
    summary: 'A process that was forked on a remote node was not found again after its tree had migrated.',
    remedy: 'Wait for the root of the process tree instead.',
  },
  'wait-connection-lost': {
    kind: 'unreachable',
    message: ({ pid, error }: { pid: number; error: string }) =>
      `stopped waiting for process ${pid}: ${error}`,
    summary: 'The connection to the home node of the process was lost.',
    remedy: 'Run krgwait again when the node is back.',
  },
  'token-option-in-rootless-cluster': {
    kind: 'bad-input',
    message: ({ option }: { option: string }) =>
      `${option} does not apply to a rootless cluster, in which all agents belong to you`,
    summary: 'A token for a rootless cluster was requested with `--user` or `--worker`.',
    remedy: 'Create the token without that option.',
  },
  'invalid-token-owner': {
    kind: 'bad-input',
    message: ({ uid, gid }: { uid: number; gid: number }) =>
      `UID ${uid} with GID ${gid} cannot own a rootless agent`,
    summary: 'The UID or GID for a rootless agent is 0 or invalid, or the names are too long.',
    remedy:
      'Choose a user whose UID and primary GID are not 0, and whose user and group names together have at most 95 bytes.',
  },
  'remove-own-node': {
    kind: 'bad-input',
    message: () => 'Unable to suppress current node',
    summary: 'An agent was asked to remove its own node.',
    remedy: 'A node cannot remove itself; choose another node.',
  },
  'node-statically-configured': {
    kind: 'bad-input',
    message: ({ node }: { node: string }) =>
      `${node} did not join the cluster, but is listed under [[peers]] in krg.toml`,
    summary: 'The node to remove is a statically configured peer.',
    remedy: 'Remove its entry from krg.toml on every node.',
  },
  'static-membership': {
    kind: 'failed',
    message: () => 'this cluster has static membership, so nodes cannot join or be removed while it runs',
    summary: 'The nodes are listed in krg.toml and the cluster has no roster.',
    remedy: 'Edit `[[peers]]` in krg.toml on every node and restart the agents.',
  },
  'not-first-node': {
    kind: 'failed',
    message: ({ node }: { node: string }) =>
      `this command needs the cluster's certificate authority, which is on ${node}`,
    advice: ({ node }: { node: string }) => `Run the command on ${node}.`,
    summary: 'A membership command was run on a node that does not run the certificate authority.',
    remedy: 'Run the command on the node that `krgadm ca status` names.',
  },
  'token-rejected': {
    kind: 'not-permitted',
    message: () => 'the CA node does not know this join token, which is mistyped, expired or revoked',
    summary: 'The CA node does not accept the join token.',
    remedy: 'Run `krgadm token create` on the CA node to get a new token.',
  },
  'token-expired': {
    kind: 'not-permitted',
    message: () => 'the join token has expired',
    summary: 'The lifetime of the join token has ended.',
    remedy: 'Run `krgadm token create` on the CA node to get a new token.',
  },
  'token-revoked': {
    kind: 'not-permitted',
    message: () => 'the join token was revoked',
    summary: 'An administrator revoked the join token.',
    remedy: 'Run `krgadm token create` on the CA node to get a new token.',
  },
  'token-used': {
    kind: 'not-permitted',
    message: () => 'the join token is used up',
    summary: 'The join token has already admitted as many machines as it may.',
    remedy: 'Run `krgadm token create --uses COUNT` on the CA node to get a new token.',
  },
  'renewal-not-member': {
    kind: 'not-permitted',
    message: ({ node }: { node: number }) => `node ${node} is not a member of the cluster`,
    summary: 'A node outside the roster asked to renew its certificate.',
    remedy: 'Join the cluster again with `krgadm join`.',
  },
  'renewal-superseded': {
    kind: 'not-permitted',
    message: ({ node }: { node: string }) =>
      `the CA has issued a newer certificate for ${node}, so the key has leaked or comes from an old backup`,
    summary: "The request was not signed with the key of the node's latest certificate.",
    remedy: 'Remove the node with `krgadm nodes del`, and join it again.',
  },
  'renewal-too-soon': {
    kind: 'not-permitted',
    message: ({ node }: { node: string }) => `the certificate of ${node} was renewed less than an hour ago`,
    summary: 'The CA renews the certificate of a node at most once an hour.',
    remedy: "Check the node's clock. The node retries automatically.",
  },
  'renewal-owner-without-account': {
    kind: 'not-permitted',
    message: ({ node, name, uid }: { node: string; name: string; uid: number }) =>
      `the CA node has no account ${name} with UID ${uid}, the owner of ${node}`,
    summary: "The CA renews a rootless agent's certificate only while the CA node has the owner's account.",
    remedy: 'Create the account on the CA node, or remove the agent with `krgadm nodes del`.',
  },
  'certificate-not-newer': {
    kind: 'failed',
    message: ({ id }: { id: number }) =>
      `a new certificate for node ${id} would not be newer than its latest`,
    summary: "The node got a certificate within the same second, or the CA node's clock was set back.",
    remedy: 'Try again. If the refusal persists, check the clock of the CA node.',
  },
  'invalid-signing-request': {
    kind: 'bad-input',
    message: () => 'invalid certificate signing request',
    summary: 'The CA node cannot parse or verify the signing request.',
    remedy: 'Check that both nodes run the same version of krg.',
  },
  'node-ids-exhausted': {
    kind: 'no-room',
    message: ({ max }: { max: number }) => `all ${max} node IDs of this cluster are in use`,
    summary: 'Every node ID belongs to a member.',
    remedy:
      'Remove a node with `krgadm nodes del`, or create a larger cluster with `krgadm init --max-nodes`.',
  },
  'node-name-in-use': {
    kind: 'bad-input',
    message: ({ name }: { name: string }) => `the cluster already has a node named ${name}`,
    summary: 'Another member has the same name.',
    remedy: 'Choose another name with `--name`, or remove that node with `krgadm nodes del`.',
  },
  'node-name-confusable': {
    kind: 'bad-input',
    message: ({ name, node, address }: { name: string; node: string; address: string }) =>
      `cannot join as ${name}: users could confuse this machine with node ${node} (${address}), and one of the two is a worker or a rootless agent`,
    summary:
      "The name of a worker or rootless agent would differ from another member's name or address only in case or domain.",
    remedy: 'Choose another name with `--name`, or remove that node with `krgadm nodes del`.',
  },
  'node-name-reserved': {
    kind: 'bad-input',
    message: ({ name }: { name: string }) =>
      `a worker or rootless agent cannot join as ${name}, because users mean their own machine or a keyword by that name`,
    summary: 'The name is a loopback name such as `localhost`, or a keyword such as `Home`.',
    remedy: 'Choose another name with `--name`.',
  },
  'node-address-in-use': {
    kind: 'bad-input',
    message: ({ address, port, node }: { address: string; port: number; node: string }) =>
      `${address}:${port} is already used by node ${node}`,
    summary: 'Another member has the same address and port.',
    remedy: 'Choose another `--address` or `--port`, or remove that node with `krgadm nodes del`.',
  },
  'invalid-node-name': {
    kind: 'bad-input',
    message: ({ name }: { name: string }) => `invalid node name ${name}`,
    summary: 'The node name is not valid.',
    remedy:
      'Set `--name` to at most 63 letters, digits, hyphens, periods and underscores, with at least one letter; `all`, `balance`, `best`, `home` and `none` are reserved.',
  },
  'invalid-node-endpoint': {
    kind: 'bad-input',
    message: ({ address, port }: { address: string; port: number }) =>
      `invalid node address ${address}, port ${port}`,
    summary: 'A joining machine sent an invalid address or port.',
    remedy: 'Use a host name or an IPv4 address, and a port from 1 to 65534.',
  },
  'token-not-for-rootless': {
    kind: 'bad-input',
    message: () => 'this token is for root agents and cannot admit a rootless agent',
    summary: '`krgadm join --user` was given a token for root agents.',
    remedy: 'Run `krgadm token create --user NAME` on the CA node.',
  },
  'token-for-rootless': {
    kind: 'bad-input',
    message: ({ uid }: { uid: number }) => `this token admits only rootless agents of user ${uid}`,
    summary: 'A token for rootless agents was used without `--user`.',
    remedy: 'Run `krgadm join --user` as that user.',
  },
  'invalid-node-address': {
    kind: 'bad-input',
    message: ({ address }: { address: string }) => `invalid node address ${address}`,
    summary: 'The address of the new node is not valid.',
    remedy: 'Set `--address` to a host name or an IPv4 address that the other nodes can reach.',
  },
  'invalid-agent-port': {
    kind: 'bad-input',
    message: ({ port }: { port: string }) => `invalid --port ${port}`,
    summary: 'The port of the agent is not valid.',
    remedy: 'Use a number from 1 to 65534.',
  },
  'malformed-token': {
    kind: 'bad-input',
    message: () => 'the join token is malformed',
    summary: 'The input of `krgadm join` is not a join token.',
    remedy:
      'Copy the whole token, which starts with `krg1.`, from the output of `krgadm init` or `krgadm token create`.',
  },
  'cluster-is-rootless': {
    kind: 'bad-input',
    message: () => 'this is a rootless cluster, which root agents cannot join',
    summary: 'A root agent tried to join a cluster of rootless agents.',
    remedy: 'Join with `krgadm join --user`.',
  },
  'wrong-cluster': {
    kind: 'not-permitted',
    message: ({ host, port, source }: { host: string; port: number; source: string }) =>
      `${host}:${port} does not belong to the cluster that ${source} identifies, so no credentials were sent`,
    summary: "The server's certificate authority does not match the expected fingerprint.",
    remedy: 'Check that the address and the token or fingerprint come from the same cluster.',
  },
  'join-host-unknown': {
    kind: 'not-found',
    message: ({ host }: { host: string }) => `cannot resolve the host name ${host}`,
    summary: 'The host name of the CA node is unknown, or DNS does not answer.',
    remedy: 'Check the spelling and the DNS settings, or use the IP address of the CA node.',
  },
  'join-port-unreachable': {
    kind: 'unreachable',
    message: ({ host, port, error }: { host: string; port: number; error: string }) =>
      `cannot connect to ${host}:${port}: ${error}`,
    summary: 'Nothing listens on the given address and port.',
    remedy:
      'Compare the address and port with the output of `krgadm token create` on the CA node, and run `krgadm doctor` there.',
  },
  'join-port-blocked': {
    kind: 'unreachable',
    message: ({ host, port, error }: { host: string; port: number; error: string; isUp: boolean }) =>
      `cannot connect to ${host}:${port}: ${error}`,
    advice: ({ port, isUp }: { port: number; isUp: boolean }) =>
      `${isUp ? 'The node is up, so a firewall blocks the port. Open it' : 'Check that the CA node is up at that address. If so, open the port'} there with one of: ${firewallCommands(
        port,
      )
        .map((command) => `\`${command}\``)
        .join(', ')}. Every node also needs port ${port - 1}.`,
    summary: 'A firewall drops the connection, or the CA node is down.',
    remedy: 'Open TCP ports 7700 and 7701 on the CA node.',
  },
  'join-port-closed': {
    kind: 'unreachable',
    message: ({ node, host, port }: { node: string; host: string; port: number }) =>
      `${node} is running but refuses connections to its join port ${host}:${port}, which is open only on the CA node, and only until all tokens have expired or been revoked`,
    summary: 'The node belongs to the cluster but does not admit machines now.',
    remedy:
      'Run `krgadm token create` (or `krgadm netboot allow`) on the CA node, and use the command that it prints. If this error remains, a firewall rejects the port.',
  },
  'join-agent-port': {
    kind: 'bad-input',
    message: ({ node, host, port }: { node: string; host: string; port: number }) =>
      `${host}:${port} is the agent port of ${node}, not the join port`,
    advice: ({ host, port }: { host: string; port: number }) => `Use ${host}:${port + 1}.`,
    summary: '`krgadm join` was given the agent port.',
    remedy: 'Use the next higher port, by default 7701.',
  },
  'join-wrong-service': {
    kind: 'unreachable',
    message: ({ host, port, error }: { host: string; port: number; error: string }) =>
      `${host}:${port} does not answer as a krg join port: ${error}`,
    summary: 'Another program listens on the given port, or the agent hangs.',
    remedy: 'Use the address and port, by default 7701, that `krgadm token create` prints on the CA node.',
  },
  'join-clock-skew': {
    kind: 'failed',
    message: ({ difference, host }: { difference: string; host: string }) =>
      `this machine's clock is ${difference} the clock of ${host}`,
    summary: 'The clocks of the joining machine and the CA node differ by more than an hour.',
    remedy:
      'Compare `date -u` on both machines, run `timedatectl set-ntp true` on the one that is wrong, and join again.',
  },
  'join-server-expired': {
    kind: 'failed',
    message: ({ host, expiry, now }: { host: string; expiry: string; now: string }) =>
      `this machine's clock reads ${now}, but the certificate of ${host} is valid only until ${expiry}`,
    summary: "The joining machine's clock is far ahead, or the CA node's certificate has expired.",
    remedy:
      'If this clock is ahead, run `timedatectl set-ntp true` and join again. Otherwise run `krgadm doctor` on the CA node.',
  },
  'join-version-mismatch': {
    kind: 'failed',
    message: ({ ours, theirs }: { ours: string; theirs: string }) =>
      `this machine has krg ${ours}, but the CA node runs ${theirs}`,
    summary: 'The two machines differ in the major or minor version of krg.',
    remedy: 'Install the same version of krg on both machines, restart krgd on the CA node, and join again.',
  },
  'join-handshake-failed': {
    kind: 'unreachable',
    message: ({ endpoint, error }: { endpoint: string; error: string }) =>
      `cannot establish a verified connection to ${endpoint}: ${error}`,
    summary: 'The verified connection to the CA node failed.',
    remedy: 'Check the address, and run `krgadm doctor` on the CA node.',
  },
  'port-in-use': {
    kind: 'busy',
    message: ({ port, program }: { port: number; program: string }) =>
      `the agent cannot use port ${port}, which is taken by ${program}`,
    summary: 'Another program listens on the port of the new agent.',
    remedy: 'Stop that program, or choose another port with `--port`.',
  },
  'join-certificate-invalid': {
    kind: 'failed',
    message: () => 'the CA node returned a certificate that is not valid for this machine',
    summary: "The issued certificate does not match the machine's key, ID or kind.",
    remedy: 'Check that both machines run the same version of krg, then try again.',
  },
  'machine-already-online': {
    kind: 'failed',
    message: ({ name, node }: { name: string; node: string; code: string }) =>
      `${name} claims to be the same machine as ${node}, which is online`,
    advice: ({ node, code }: { name: string; node: string; code: string }) =>
      `Wait until ${node} is down, or run \`krgadm netboot deny ${code}\`.`,
    summary: 'A join request claims the hardware identity of a running node.',
    remedy: 'Wait until that node is down, or reject the request with `krgadm netboot deny`.',
  },
  'join-request-withdrawn': {
    kind: 'unreachable',
    message: ({ name }: { name: string; id: number }) => `${name} disconnected during the approval`,
    advice: ({ id }: { name: string; id: number }) =>
      `Approve its next request, and it will join as node ${id}.`,
    summary: 'The machine disconnected before it received its certificate.',
    remedy: 'Approve the machine when it sends a new request.',
  },
  'approval-window-out-of-range': {
    kind: 'bad-input',
    message: ({ max }: { max: number }) =>
      `automatic approval is limited to between 1 and ${max} machines and to 24 hours`,
    summary: 'The count or duration of `krgadm netboot approve --all` is out of range.',
    remedy: 'Adjust `--all` or `--for`.',
  },
  'join-approval-failed': {
    kind: 'failed',
    message: ({ error }: { error: string }) => `automatic approval failed: ${error}`,
    summary: 'An unexpected error interrupted the approval of a join request.',
    remedy: 'Retry with `krgadm netboot approve`.',
  },
  'join-requests-disabled': {
    kind: 'not-permitted',
    message: () => 'this cluster does not accept join requests now',
    summary: 'Join requests without a token are disabled.',
    remedy: 'Run `krgadm netboot allow` as root on the CA node.',
  },
  'join-queue-full': {
    kind: 'busy',
    message: () => 'too many join requests are pending or have just ended',
    summary: 'The queue of join requests is full, or no approval code is free.',
    remedy: 'Approve or deny some requests, or try again in 15 minutes.',
  },
  'too-many-join-requests': {
    kind: 'busy',
    message: () => "too many join requests are pending from this machine's address",
    summary: 'A newer request from the same address replaced this request.',
    remedy: 'Try again.',
  },
  'join-request-denied': {
    kind: 'not-permitted',
    message: () => 'the join request was denied',
    summary: 'The administrator denied the join request.',
    remedy: 'Contact the administrator of the cluster.',
  },
  'unknown-approval-code': {
    kind: 'not-found',
    message: ({ code }: { code: string }) => `no pending join request has the approval code ${code}`,
    summary: 'The approval code matches no pending join request.',
    remedy: 'Run `krgadm netboot list` to see the pending requests.',
  },
  'token-lifetime-out-of-range': {
    kind: 'bad-input',
    message: ({ hours }: { hours: number; max: number }) => `invalid token lifetime of ${hours} hours`,
    advice: ({ max }: { hours: number; max: number }) => `Set \`--hours\` to more than 0 and at most ${max}.`,
    summary: 'The lifetime of the token is out of range.',
    remedy: 'Set `--hours` to more than 0 and at most one year.',
  },
  'too-many-tokens': {
    kind: 'busy',
    message: ({ max }: { max: number }) => `the limit of ${max} valid tokens has been reached`,
    summary: 'The CA node holds the maximum number of join tokens.',
    remedy: 'Revoke unused tokens with `krgadm token revoke`.',
  },
  'token-not-found': {
    kind: 'not-found',
    message: ({ id }: { id: string }) => `no valid token has the ID ${id}`,
    summary: 'The token does not exist, has expired or was revoked.',
    remedy: 'Run `krgadm token list` to see the valid tokens.',
  },
  'node-setup-needs-root': {
    kind: 'not-permitted',
    message: () => 'only root can set up this machine as a node',
    summary: '`krgadm init` or `krgadm join` was run without root privileges.',
    remedy: 'Run the command as root, or add `--user` to set up a rootless agent, which migrates only tasks.',
  },
  'already-a-node': {
    kind: 'failed',
    message: ({ config }: { config: string }) => `this machine is already a node: ${config} exists`,
    summary: 'The machine already has a krg.toml.',
    remedy:
      'Check the node with `krgadm cluster status`, or start its agent with `systemctl enable --now krgd`.',
  },
  'renewed-certificate-invalid': {
    kind: 'failed',
    message: () => 'the CA node returned a certificate that is not newer or not valid for this node',
    summary: 'The renewed certificate cannot be installed.',
    remedy: 'Check the clock of the CA node.',
  },
  'clock-outside-certificate': {
    kind: 'failed',
    message: ({ now, host }: { now: string; host: string }) =>
      `this machine's clock reads ${now}, which is outside the validity period of the certificate of ${host}`,
    summary: 'The clock of the joining machine is far off.',
    remedy: 'Set the clock, or add `--set-clock`.',
  },
  'join-request-disconnected': {
    kind: 'unreachable',
    message: ({ host }: { host: string }) =>
      `the CA node at ${host} disconnected before the join request was answered`,
    summary: 'The connection broke while the join request was pending.',
    remedy: 'Run the command again.',
  },
  'join-request-not-sent': {
    kind: 'unreachable',
    message: ({ host, port, error }: { host: string; port: number; error: string }) =>
      `cannot send the join request to ${host}:${port}: ${error}`,
    summary: 'The verified connection for a join request failed.',
    remedy: 'Check the address and the fingerprint, then try again.',
  },
  'netboot-already-running': {
    kind: 'busy',
    message: ({ name }: { name: string }) => `network boot is already running on ${name}`,
    summary: 'Network boot is running with other settings.',
    remedy: 'Run `krgadm netboot stop` first.',
  },
  'netboot-start-failed': {
    kind: 'failed',
    message: ({ error }: { error: string }) => `cannot start network boot: ${error}`,
    summary: 'dnsmasq or the boot file server did not start.',
    remedy: 'Fix the cause and run `krgadm netboot start` again.',
  },
  'no-interface-with-address': {
    kind: 'bad-input',
    message: ({ address, available }: { address: string; available: string }) =>
      `no network interface has this node's address ${address} (available: ${available})`,
    summary: 'The default interface for network boot cannot be determined.',
    remedy: 'Choose an interface with `--interface`.',
  },
  'interface-not-found': {
    kind: 'bad-input',
    message: ({ name, available }: { name: string; available: string }) =>
      `there is no network interface ${name} with an IPv4 address (available: ${available})`,
    summary: 'The interface does not exist or has no IPv4 address.',
    remedy: 'Give the interface a static address, or choose another interface with `--interface`.',
  },
  'boot-image-missing': {
    kind: 'failed',
    message: () => 'there is no boot image to serve',
    summary: 'Network boot needs a boot image.',
    remedy: 'Build one with `krgadm image`, which takes a few minutes.',
  },
  'dnsmasq-missing': {
    kind: 'failed',
    message: () => 'network boot needs dnsmasq, which is not installed',
    summary: 'dnsmasq is not installed.',
    remedy: 'Run `apt-get install dnsmasq-base`.',
  },
  'netboot-port-in-use': {
    kind: 'failed',
    message: ({ port, program }: { port: number; program: string }) =>
      `network boot needs port ${port}, which is in use by ${program}`,
    summary: 'Another program listens on the DHCP, TFTP or PXE port.',
    remedy: 'Stop that program, or choose another interface with `--interface`.',
  },
  'other-boot-server': {
    kind: 'failed',
    message: ({ server, name }: { server: string; name: string }) =>
      `another boot server, ${server}, already answers PXE requests on ${name}`,
    summary: 'The network already has a PXE boot server.',
    remedy: 'Stop that server, or choose another interface with `--interface`.',
  },
  'no-dhcp-server': {
    kind: 'failed',
    message: ({ name }: { name: string }) => `no DHCP server answers on ${name}`,
    summary: 'Booting machines get their addresses from a DHCP server.',
    remedy: 'If this network has no DHCP server, add `--dhcp`, so that krg assigns the addresses itself.',
  },
  'other-dhcp-server': {
    kind: 'failed',
    message: ({ server, name }: { server: string; name: string }) =>
      `another DHCP server, ${server}, already assigns addresses on ${name}`,
    summary: 'A second DHCP server would disrupt the other machines on the network.',
    remedy: 'Start network boot without `--dhcp`, or choose another interface with `--interface`.',
  },
  'invalid-dhcp-range': {
    kind: 'bad-input',
    message: ({ range, reason }: { range: string; reason: string }) =>
      `cannot assign the addresses ${range}: ${reason}`,
    summary: 'The DHCP range does not fit the interface.',
    remedy: 'Choose unused addresses of the subnet with `--dhcp-range FIRST-LAST`.',
  },
  'peer-timeout': {
    kind: 'unreachable',
    message: ({
      node,
      endpoint,
      seconds,
    }: {
      node: string;
      from: string;
      endpoint: string;
      seconds: number;
    }) => `${node} (${endpoint}) did not answer within ${seconds} s`,
    advice: ({ from }: { from: string }) => `Try again, or run \`krgadm doctor\` on ${from}.`,
    summary: 'A call to another node timed out.',
    remedy: 'Try again, or run `krgadm doctor`.',
  },
  'peer-unreachable': {
    kind: 'unreachable',
    message: ({
      node,
      from,
      endpoint,
      cause,
    }: {
      node: string;
      from: string;
      endpoint: string;
      cause: string;
    }) => `${node} cannot be reached from ${from} at ${endpoint}: ${cause}`,
    advice: ({ from }: { from: string }) => `Run \`krgadm doctor\` on ${from} to find the fix.`,
    summary: 'The connection to another node failed.',
    remedy: 'Run `krgadm doctor` on the node that made the call.',
  },
  'peer-call-failed': {
    kind: 'unreachable',
    message: ({ node, error }: { node: string; error: string }) => `the call to ${node} failed: ${error}`,
    summary: 'Another node answered a call with a gRPC error.',
    remedy: 'See the log of krgd on that node.',
  },
  'rootless-node': {
    kind: 'cannot-move',
    message: ({ node }: { node: string }) => `${node} has a rootless agent, which runs only tasks`,
    summary: 'The operation needs a root agent on the node.',
    remedy: 'Choose a node with a root agent.',
  },
  'removal-interrupted': {
    kind: 'failed',
    message: ({ node }: { node: string }) =>
      `interrupted: ${node} remains in the cluster and accepts processes again`,
    summary: '`krgadm nodes del` was interrupted while it drained the node.',
    remedy: 'Run the command again to remove the node.',
  },
  'removal-drain-incomplete': {
    kind: 'failed',
    message: ({ node, obstacle }: { node: string; obstacle: string }) =>
      `${node} remains in the cluster and accepts processes again, because it was not drained: ${obstacle}`,
    summary: 'The node to remove could not be drained.',
    remedy: 'Add `--force` to remove the node anyway.',
  },
  'conflicting-node-selection': {
    kind: 'failed',
    message: () => 'Only one of --all, --count, --total or --nodes option is supported',
    summary: 'More than one option selects nodes.',
    remedy: 'Aborting.',
  },
  'missing-node-selection': {
    kind: 'failed',
    message: () => 'One and only one of the options --nodes, --count, --total and --all must be used',
    summary: 'No option selects nodes.',
    remedy: 'See `krgadm nodes add --help` or `krgadm nodes del --help`.',
  },
  'invalid-node-count': {
    kind: 'failed',
    message: ({ count }: { count: string }) => `${count} is not a number of nodes`,
    summary: 'The value of `--count` or `--total` is not a number.',
    remedy: 'Use a non-negative integer.',
  },
  'invalid-await-count': {
    kind: 'bad-input',
    message: ({ count }: { count: string }) => `--await ${count} is not a number of nodes`,
    summary: 'The value of `--await` is not a number.',
    remedy: 'Use a non-negative integer.',
  },
  'nodes-and-await': {
    kind: 'bad-input',
    message: () => '--nodes and --await cannot be combined',
    summary: '`krgadm cluster start` was given both `--nodes` and `--await`.',
    remedy: 'Use only one of the two options.',
  },
  'remove-first-node': {
    kind: 'failed',
    message: () => 'Unable to suppress current node',
    summary: 'The selection includes the node that runs the certificate authority.',
    remedy:
      'This node runs the certificate authority. Run `krgadm ca move NODE`, and remove this node from there.',
  },
  'remove-offline-node': {
    kind: 'failed',
    message: ({ name }: { name: string }) => `Unable to suppress node ${name} (must be 'online')`,
    summary: 'The node to remove is not online, so it cannot be drained.',
    remedy: 'Add `--force` to remove the node anyway.',
  },
  'no-node-to-remove': {
    kind: 'failed',
    message: () => 'No online node to remove',
    summary: 'No node other than the first is online.',
    remedy: 'Remove offline nodes with `--nodes` and `--force`.',
  },
  'too-few-nodes-to-remove': {
    kind: 'failed',
    message: () => 'Not enough nodes to remove',
    summary: '`--count` or `--total` does not fit the number of online nodes.',
    remedy: 'Aborting.',
  },
  'invalid-node-id-list': {
    kind: 'bad-input',
    message: ({ list }: { list: string }) => `${list} is not a list of node IDs`,
    summary: 'Nodes that have not joined yet can be selected only by ID.',
    remedy: 'Use IDs and ranges, such as 1,3-5.',
  },
  'node-setup-failed': {
    kind: 'failed',
    message: ({ error }: { error: string }) => `cannot set up this machine as a node: ${error}`,
    summary: 'The setup program of `krgadm init` or `krgadm join` crashed.',
    remedy: 'Fix the cause and run the command again.',
  },
  'no-cluster-discovered': {
    kind: 'not-found',
    message: ({ details }: { details: string }) => `no cluster found on the local network${details}`,
    summary: 'No cluster answered the mDNS query.',
    remedy:
      'A cluster is visible only while machines can join: run `krgadm token create` on its CA node, or create a cluster here with `krgadm init`.',
  },
  'drain-ended-early': {
    kind: 'failed',
    message: ({ node }: { node: string }) => `the drain of ${node} ended before it was complete`,
    summary: 'The agent closed a drain without reporting its completion.',
    remedy: 'Run the command again.',
  },
  'no-update-image': {
    kind: 'not-found',
    message: () => 'there is no boot image on this node',
    summary: '`krgadm netboot update` needs a boot image.',
    remedy: 'Build one with `krgadm image`.',
  },
  'netboot-not-running': {
    kind: 'failed',
    message: () => 'the nodes cannot download the image, because network boot is not running',
    summary: '`krgadm netboot update` needs the boot file server.',
    remedy: 'Run `krgadm netboot start` first.',
  },
  'image-needs-root': {
    kind: 'not-permitted',
    message: () => 'only root can build a boot image',
    summary: '`krgadm image` was run without root privileges.',
    remedy: 'Run the command as root.',
  },
  'install-manifest-damaged': {
    kind: 'failed',
    message: ({ path }: { path: string }) => `the installation manifest ${path} is damaged`,
    summary: 'The list of installed files cannot be parsed.',
    remedy: 'Delete the manifest and the files that krgadm(1) lists.',
  },
  'install-file-exists': {
    kind: 'failed',
    message: ({ path }: { path: string }) => `${path} already exists and was not created by krgadm install`,
    summary: 'The installation would overwrite a file that it does not own.',
    remedy: 'Move the file away and run the command again.',
  },
  'install-needs-root': {
    kind: 'failed',
    message: () => 'only root can install or uninstall krg',
    summary: '`krgadm install` or `uninstall` was run without root privileges.',
    remedy: 'Run the command as root.',
  },
  'not-installed': {
    kind: 'failed',
    message: ({ root }: { root: string }) => `krgadm install has installed nothing under ${root}`,
    summary: 'There is no installation manifest.',
    remedy: 'Check the value of `--root`.',
  },
  'installed-by-apt': {
    kind: 'failed',
    message: () => 'krg was installed by a package manager',
    summary: '`krgadm uninstall` does not remove the .deb or .rpm package.',
    remedy:
      'Run `apt remove krg`, or `apt purge krg` to delete the configuration and keys too. With rpm, run `dnf remove krg`.',
  },
  'uninstall-processes-remain': {
    kind: 'failed',
    message: ({ processes }: { processes: string }) =>
      `processes still depend on krg on this node: ${processes}`,
    summary: 'Guests or migrated processes need the agent.',
    remedy:
      "Migrate guests away with `krgadm nodes expel`, and bring this node's processes back with `migrate PID home`.",
  },
  'uninstall-agent-running': {
    kind: 'failed',
    message: () => 'krgd is running and is not managed by systemd',
    summary: '`krgadm uninstall` cannot stop the agent without systemd.',
    remedy: 'Stop krgd and run the command again.',
  },
  'criu-install-failed': {
    kind: 'failed',
    message: (_: { directory: string }) => 'CRIU could not be installed',
    advice: ({ directory }: { directory: string }) =>
      `Copy ${directory} from another node and run \`krgadm install --criu-from DIRECTORY\`.`,
    summary: 'The download or build of CRIU failed.',
    remedy: 'Copy CRIU from another node and run `krgadm install --criu-from DIRECTORY`.',
  },
  'criu-source-missing': {
    kind: 'failed',
    message: ({ path }: { path: string }) => `cannot copy CRIU: ${path} does not exist`,
    summary: 'The directory given to `--criu-from` contains no CRIU.',
    remedy: 'Set `--criu-from` to a copy of /opt/krg/criu from another node.',
  },
  'forget-needs-node': {
    kind: 'bad-input',
    message: () => 'expected either a node or --all',
    summary: '`krgadm netboot forget` was given neither or both.',
    remedy: 'For example, run `krgadm netboot forget krg-990002`.',
  },
  'approval-code-required': {
    kind: 'bad-input',
    message: (_: { action: string }) => "expected either the approval code on the machine's screen or --all",
    advice: ({ action }: { action: string }) => `For example, run \`krgadm netboot ${action} 4816\`.`,
    summary: '`krgadm netboot approve` or `deny` was given neither or both.',
    remedy: 'For example, run `krgadm netboot approve 4816`.',
  },
  'approval-window-required': {
    kind: 'bad-input',
    message: () => '--all needs a number of machines, and --for a duration',
    summary: '`krgadm netboot approve --all` lacks a valid count or duration.',
    remedy: 'For example, run `krgadm netboot approve --all 30 --for 10m`.',
  },
  'no-local-address': {
    kind: 'bad-input',
    message: () => 'this machine has no IPv4 address other than loopback',
    summary: "`krgadm init` cannot determine the node's address.",
    remedy: 'Set `--address` to the address at which the other nodes can reach this machine.',
  },
  'option-needs-request': {
    kind: 'bad-input',
    message: () => '--authority, --set-clock and --tpm require --request',
    summary: 'An option for join requests was used without `--request`.',
    remedy: 'Add `--request`, or omit these options.',
  },
  'token-required': {
    kind: 'bad-input',
    message: () => '`--token -` is missing',
    summary: '`krgadm join` needs a token or `--request`.',
    remedy:
      'Get a token from `krgadm token create` on the CA node and pass it on stdin with `--token -`, or join without one using `--request`.',
  },
  'token-in-arguments': {
    kind: 'bad-input',
    message: ({ id }: { id: string }) =>
      `join token ${id} is among the arguments of a command, which every user can read`,
    summary: 'A join token was an argument of `krgadm join`, or of a command that started `krgadm join`.',
    remedy:
      'On the CA node, run `krgadm token revoke ID` and `krgadm token create`. Paste the printed line into bash without quotes, or run `krgadm join ADDRESS --token -` and give the token on stdin.',
  },
  'request-with-token': {
    kind: 'bad-input',
    message: () => '--request cannot be combined with --token or --user',
    summary: 'A join request is for a root agent without a token.',
    remedy: 'Omit either `--request` or the other options.',
  },
  'authority-required': {
    kind: 'bad-input',
    message: () => "--request requires --authority with the cluster's 43-character fingerprint",
    summary: 'The fingerprint of the certificate authority is missing or malformed.',
    remedy: 'Copy the fingerprint from the output of `krgadm netboot allow` or `krgadm discover`.',
  },
  'invalid-tpm-registers': {
    kind: 'bad-input',
    message: ({ registers }: { registers: string }) => `invalid --tpm ${registers}`,
    summary: 'The value of `--tpm` is not a list of PCR numbers.',
    remedy: 'Use PCR numbers joined by plus signs, such as 4+8+9.',
  },
  'invalid-join-address': {
    kind: 'bad-input',
    message: ({ address }: { address: string }) => `invalid address ${address}, expected HOST:PORT`,
    summary: 'The address of the CA node is malformed.',
    remedy: 'Copy the address from the output of `krgadm init` or `krgadm token create`.',
  },
  'agent-start-timeout': {
    kind: 'failed',
    message: ({ seconds }: { seconds: number; log: string }) => `krgd was not ready within ${seconds} s`,
    advice: ({ log }: { seconds: number; log: string }) => `See \`${log}\` for the cause.`,
    summary: 'The agent did not answer after it was started.',
    remedy: 'See the log of krgd for the cause.',
  },
  'agent-service-failed': {
    kind: 'failed',
    message: ({ error }: { error: string }) => `systemctl enable --now krgd.service failed: ${error}`,
    summary: 'systemd could not enable or start the agent.',
    remedy: 'See `journalctl -u krgd` for the cause.',
  },
  'upgrade-needs-command': {
    kind: 'bad-input',
    message: () => '--command is missing',
    summary: '`krgadm cluster upgrade` needs a command.',
    remedy: "Give the command to run on each node, such as `--command 'apt-get -y upgrade'`.",
  },
  'invalid-reboot-wait': {
    kind: 'bad-input',
    message: ({ value }: { value: string }) => `invalid --wait ${value}`,
    summary: 'The value of `--wait` is not a positive integer.',
    remedy: 'Use a whole number of seconds.',
  },
  'guest-return-interrupted': {
    kind: 'failed',
    message: ({ node }: { node: string }) => `interrupted while migrating guests back to ${node}`,
    summary: 'Maintenance was interrupted after the work on the node had finished.',
    remedy: 'The remaining guests keep running on their current nodes.',
  },
  'maintenance-node-offline': {
    kind: 'unreachable',
    message: ({ node, state }: { node: string; state: string }) => `${node} is ${state}`,
    summary: 'The node to reboot or upgrade is not online.',
    remedy: 'Run the command again when the node is online.',
  },
  'maintenance-interrupted': {
    kind: 'failed',
    message: ({ node }: { node: string }) => `interrupted: ${node} keeps running and accepts processes again`,
    summary: 'Maintenance was interrupted while the node was being drained.',
    remedy: 'Run the command again to retry.',
  },
  'maintenance-drain-incomplete': {
    kind: 'failed',
    message: ({ node, obstacle }: { node: string; obstacle: string }) =>
      `${node} keeps running and accepts processes again, because it was not drained: ${obstacle}`,
    summary: 'The node to reboot or upgrade could not be drained.',
    remedy: 'Add `--force` to continue anyway.',
  },
  'upgrade-command-killed': {
    kind: 'failed',
    message: ({ signal, node }: { signal: string; node: string }) =>
      `the command was killed by ${signal} on ${node}`,
    summary: 'A signal ended the upgrade command.',
    remedy: 'Check the state of the node, then run the upgrade again.',
  },
  'upgrade-command-failed': {
    kind: 'failed',
    message: ({ status, node }: { status: number; node: string }) =>
      `the command exited with status ${status} on ${node}`,
    summary: 'The upgrade command failed.',
    remedy: 'Fix the cause, then run the upgrade again.',
  },
  'upgrade-interrupted': {
    kind: 'failed',
    message: ({ node }: { node: string }) => `interrupted after the command finished on ${node}`,
    summary: 'The upgrade was interrupted before the check for a required reboot.',
    remedy: 'Check whether the node needs a reboot.',
  },
  'reboot-check-failed': {
    kind: 'failed',
    message: ({ node }: { node: string }) => `cannot determine whether ${node} needs a reboot`,
    summary: 'The check for /run/reboot-required failed.',
    remedy: 'Check for /run/reboot-required on that node.',
  },
  'reboot-interrupted': {
    kind: 'failed',
    message: ({ node }: { node: string }) => `interrupted: ${node} was not rebooted`,
    summary: 'Maintenance was interrupted before the reboot.',
    remedy: 'Reboot the node with `krgadm nodes reboot`.',
  },
  'reboot-own-node': {
    kind: 'failed',
    message: ({ node }: { node: string }) =>
      `${node} was not rebooted, because this command runs on it and could not wait for it to return`,
    advice: ({ node }: { node: string }) => `Run \`krgadm nodes reboot ${node}\` on another node.`,
    summary: 'A node cannot supervise its own reboot.',
    remedy: 'Run `krgadm nodes reboot` on another node.',
  },
  'reboot-processes-unknown': {
    kind: 'failed',
    message: ({ node, silentNodes }: { node: string; silentNodes: string }) =>
      `${node} was not rebooted, because ${silentNodes} did not answer in time, so the processes that the reboot would kill are unknown`,
    summary: 'A node that is up did not list its processes before a reboot.',
    remedy: 'Try again, or add `--force` to reboot without the check.',
  },
  'reboot-would-kill': {
    kind: 'failed',
    message: ({ node, processes }: { node: string; processes: string }) =>
      `${node} was not rebooted, because it is the home node of ${processes}, which the reboot would kill`,
    summary: 'Processes die when their home node reboots.',
    remedy: 'Wait for the processes to exit, checkpoint them, or add `--force` to kill them.',
  },
  'reboot-wait-interrupted': {
    kind: 'unreachable',
    message: ({ node }: { node: string }) => `interrupted while ${node} is rebooting`,
    summary: 'The wait for a rebooting node was interrupted.',
    remedy: 'Its former guests keep running on their current nodes.',
  },
  'reboot-not-started': {
    kind: 'unreachable',
    message: ({ node, seconds }: { node: string; seconds: number }) =>
      `${node} has not started to reboot after ${seconds} s`,
    summary: 'The node accepted the reboot request but is still running.',
    remedy: 'See the system journal on that node.',
  },
  'reboot-timeout': {
    kind: 'unreachable',
    message: ({ node, seconds }: { node: string; seconds: number }) =>
      `${node} has not come back within ${seconds} s`,
    summary: 'The node did not come online after its reboot.',
    remedy: 'Check the console of the node. Its former guests keep running on their current nodes.',
  },
  'node-load-hidden': {
    kind: 'failed',
    message: ({ node }: { node: string }) => `${node} is in quiet mode and does not report its load`,
    summary: 'The node hides its load from other nodes.',
    remedy: 'Run the command on that node.',
  },
  'node-load-unavailable': {
    kind: 'failed',
    message: ({ node, state }: { node: string; state: string }) => `${node} is ${state}`,
    summary: 'A node that is not online has no current metrics.',
    remedy: 'Try again when the node is online.',
  },
  'shutdown-drain-incomplete': {
    kind: 'failed',
    message: ({ obstacle }: { obstacle: string }) =>
      `the cluster keeps running and accepts processes again, because not all processes returned home: ${obstacle}`,
    summary: 'Some processes could not return home before a poweroff or reboot.',
    remedy: 'Add `--force` to continue anyway.',
  },
  'shutdown-interrupted': {
    kind: 'failed',
    message: () => 'interrupted: the cluster keeps running and accepts processes again',
    summary: 'The command was interrupted while processes were returning home.',
    remedy: 'Run the command again to retry.',
  },
  'invalid-token-hours': {
    kind: 'bad-input',
    message: ({ hours }: { hours: string }) => `invalid --hours ${hours}`,
    summary: 'The value of `--hours` is not a positive number.',
    remedy: 'Use a number above 0.',
  },
  'invalid-token-uses': {
    kind: 'bad-input',
    message: ({ uses }: { uses: string }) => `invalid --uses ${uses}`,
    summary: 'The value of `--uses` is out of range or contradicts `--once`.',
    remedy: 'Use a whole number from 1 to 9999, without `--once`.',
  },
  'worker-and-user': {
    kind: 'bad-input',
    message: () => '--worker and --user cannot be combined',
    summary: 'A token admits either workers or rootless agents.',
    remedy: 'Use only one of the two options.',
  },
  'invalid-token-user': {
    kind: 'bad-input',
    message: ({ user }: { user: string }) => `invalid --user ${user}`,
    summary: 'The value of `--user` is root or a list of users.',
    remedy: 'Name exactly one user other than root.',
  },
  'token-user-not-found': {
    kind: 'bad-input',
    message: ({ user }: { user: string }) => `there is no user ${user} on this machine`,
    summary: 'The user for the token has no account on the CA node.',
    remedy: 'Check the name, or create the account on this machine.',
  },
  'wake-needs-node': {
    kind: 'bad-input',
    message: () => 'no node specified',
    summary: '`krgadm nodes wake` needs a node.',
    remedy: 'For example, run `krgadm nodes wake node7`.',
  },
} satisfies RefusalDefinitions;
