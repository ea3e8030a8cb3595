// The checks of `krgadm doctor` that compare this machine with the other nodes. Pure functions of the
// facts. Nodes with the same problem share one finding, so that the output stays short in a large cluster.
import { NODE_PROTOCOL } from '../../../proto/protocol-versions';
import { formatAge, formatUtc } from '../../../cli/format/time';
import {
  CONNECTION_FAILURES,
  firewallCommands,
  isConnectionFailure,
  type ConnectionFailure,
} from '../../../proto/connection-failure';
import {
  failed,
  passed,
  skipped,
  warning,
  type Account,
  type Check,
  type Facts,
  type Outcome,
  type PeerAnswer,
  type PeerFacts,
} from './facts';
import { CLOCK_FIX } from './machine-checks';

// A migrated process reads the clock of the node that runs it, but its files get the home node's timestamps,
// so a few seconds confuse make(1). TLS fails only beyond an hour.
const SKEW_WARNING_MS = 2000;
const SKEW_FAILURE_MS = 60_000;
const MAX_NAMED_NODES = 5;
const MAX_ACCOUNT_FINDINGS = 20;
/** Stands for the names of the nodes in a message, until `mergeByProblem` knows all of them. */
const NODES = '{nodes}';

type Problem = readonly [peer: PeerFacts, outcome: Outcome];

const countNodes = (count: number): string => (count === 1 ? '1 other node' : `${count} other nodes`);

function listNames(names: readonly string[]): string {
  const rest = names.length - MAX_NAMED_NODES;
  return `${names.slice(0, MAX_NAMED_NODES).join(', ')}${rest > 0 ? ` and ${rest} more` : ''}`;
}

// Merges equal outcomes of different nodes. `label` describes a node in the message.
function mergeByProblem(
  problems: readonly Problem[],
  label = ({ name }: PeerFacts): string => name,
): Outcome[] {
  const groups = new Map<string, { readonly outcome: Outcome; readonly peers: PeerFacts[] }>();
  for (const [peer, outcome] of problems) {
    const key = JSON.stringify(outcome);
    const group = groups.get(key) ?? { outcome, peers: [] };
    group.peers.push(peer);
    groups.set(key, group);
  }
  return [...groups.values()].map(({ outcome, peers }) => {
    const nodes = peers.map(({ name }) => name);
    const message = outcome.message.replace(NODES, () => listNames(peers.map(label)));
    return { ...outcome, message, fix: (outcome.fix ?? '').replaceAll(NODES, () => listNames(nodes)), nodes };
  });
}

// Applies `decide` to every node that answered. `summary` describes the result if there is no problem.
function checkAnswers(
  facts: Facts,
  decide: (answer: PeerAnswer) => Outcome[],
  summary: (nodes: string) => string,
): Outcome[] {
  const answered = facts.peers.flatMap((peer) => (peer.answer ? [[peer, peer.answer] as const] : []));
  if (answered.length === 0) return [skipped(whyNoAnswers(facts))];
  const problems = answered.flatMap(([peer, answer]) =>
    decide(answer).map((found): Problem => [peer, found]),
  );
  return problems.length > 0 ? mergeByProblem(problems) : [passed(summary(countNodes(answered.length)))];
}

function whyNoAnswers({ config, peers, certificates }: Facts): string {
  if (config.state === 'missing') return 'not in a cluster';
  if (config.state === 'denied') return "only root can use this node's key; run `sudo krgadm doctor`";
  if (typeof certificates !== 'object') return 'needs a valid configuration and certificate';
  return peers.length === 0 ? 'there are no other nodes' : 'no other node answered';
}

function firewallFix(introduction: string, port: number): string {
  return [`${introduction} with ufw, firewalld or nftables:`, ...firewallCommands(port)].join('\n');
}

/** Checks that this machine can connect to every other node, and that both certificates are accepted. */
export const checkOutbound: Check = (facts) => {
  const { peers } = facts;
  if (peers.length === 0) return [...reportOfflineNodes(facts), skipped(whyNoAnswers(facts))];
  const problems = peers.flatMap((peer): Problem[] => {
    const outcome = explainFailure(peer) ?? explainCertificate(peer, facts.nowMs);
    return outcome === undefined ? [] : [[peer, outcome]];
  });
  const good = peers.length - problems.length;
  return [
    ...(good > 0 ? [passed(`this machine reaches ${countNodes(good)}`)] : []),
    ...mergeByProblem(problems, ({ name, address, port }) => `${name} (${address}:${port})`),
  ];
};

// Without the node's key, the agent's view of the cluster is the only evidence.
function reportOfflineNodes({ agent }: Facts): Outcome[] {
  const nodes = (agent.ok ? agent.value : [])
    .filter(({ state }) => state !== 'online')
    .map(({ name }) => name);
  const fix = 'Run `sudo krgadm doctor` to find the cause.';
  return nodes.length === 0 ? [] : [{ ...failed(`not online: ${listNames(nodes)}`, fix), nodes }];
}

function explainFailure({ failure, port }: PeerFacts): Outcome | undefined {
  if (failure === undefined) return undefined;
  const doctorThere = `Run \`krgadm doctor\` on ${NODES}.`;
  const callFailures = {
    rejected: failed(
      `this node's certificate is rejected by ${NODES}: a clock is wrong, the certificate has expired, or this node was removed from the cluster`,
      `Run \`krgadm doctor\` on ${NODES}, which measures the clock skew from that side.`,
    ),
    'no-answer': failed(`the agent on ${NODES} accepted the connection but did not answer`, doctorThere),
    'invalid-answer': failed(`the agent on ${NODES} sent an invalid answer`, doctorThere),
  };
  if (!isConnectionFailure(failure)) return callFailures[failure];
  const blocked = firewallFix(`Check that ${NODES} is up at that address. If so, open the port there`, port);
  const fixes: Partial<Record<ConnectionFailure, string>> = {
    dns: 'Add the host name to DNS or to /etc/hosts on this machine.',
    refused: firewallFix(
      `Run \`systemctl start krgd\` on ${NODES}. If the agent is running, open the port there`,
      port,
    ),
    timeout: blocked,
    unreachable: blocked,
    'wrong-certificate': `Check whether another machine has taken that address. ${doctorThere}`,
  };
  return failed(`cannot connect to ${NODES}: ${CONNECTION_FAILURES[failure]}`, fixes[failure] ?? doctorThere);
}

// The agent rejects a certificate that is not valid by this machine's clock, although the probe accepts it.
function explainCertificate({ certificate }: PeerFacts, nowMs: number): Outcome | undefined {
  if (certificate === undefined) return undefined;
  const clock = `this machine's clock reads ${formatUtc(nowMs)}`;
  if (nowMs < certificate.fromMs)
    return failed(`the certificate of ${NODES} is not valid yet, and ${clock}`, CLOCK_FIX);
  return nowMs > certificate.toMs
    ? failed(
        `the certificate of ${NODES} has expired, and ${clock}`,
        `If the clock is right, run \`krgadm doctor\` on ${NODES}.`,
      )
    : undefined;
}

/** Checks that every other node can connect to this machine. Gossip alone does not show that. */
export const checkInbound: Check = (facts) => {
  const { config, agent } = facts;
  if (config.state !== 'valid') return [skipped(whyNoAnswers(facts))];
  const { address, port } = config.value.node;
  return checkAnswers(
    facts,
    ({ returnFailure: failure }) => {
      // Without an agent, a refused connection shows that packets get through.
      if (failure === undefined || (failure === 'refused' && !agent.ok)) return [];
      const fix = ['refused', 'timeout', 'unreachable'].includes(failure)
        ? firewallFix('Open the port on this machine', port)
        : `Check that ${address} leads to this machine from ${NODES}, and that only krgd uses port ${port}.`;
      const cause = CONNECTION_FAILURES[failure];
      return [failed(`${NODES} cannot connect to this machine (${address}:${port}): ${cause}`, fix)];
    },
    (nodes) => `this machine is reached by ${nodes}`,
  );
};

/** Checks the clock of every other node against this machine's clock. */
export const checkClocks: Check = (facts) =>
  checkAnswers(
    facts,
    ({ skewMs, uncertaintyMs }) => {
      const certainMs = Math.abs(skewMs) - uncertaintyMs;
      if (certainMs <= SKEW_WARNING_MS) return [];
      const difference = `${formatAge(Math.abs(skewMs))} ${skewMs > 0 ? 'behind' : 'ahead of'}`;
      const report = certainMs > SKEW_FAILURE_MS ? failed : warning;
      return [report(`this machine's clock is ${difference} the clock of ${NODES}`, CLOCK_FIX)];
    },
    (nodes) => `agrees with ${nodes}`,
  );

/** Checks that every other node runs the version of krg that is installed here. */
export const checkVersions: Check = (facts) =>
  checkAnswers(
    facts,
    ({ version, protocol }) => {
      const difference = `krg is ${facts.version} here and ${version} on ${NODES}`;
      const fix = 'Install the same version on all nodes and restart their agents';
      if (protocol !== NODE_PROTOCOL)
        return [
          failed(
            `${difference}, so these nodes exchange no work (protocols ${NODE_PROTOCOL} and ${protocol})`,
            `${fix}.`,
          ),
        ];
      return version === facts.version
        ? []
        : [warning(difference, `${fix}, for example with \`krgadm cluster upgrade\`.`)];
    },
    (nodes) => `krg ${facts.version} here and on ${nodes}`,
  );

/** Checks that each UID means the same person on every node. Migration requires that. */
export const checkUsers: Check = (facts) =>
  checkAccounts(facts, 'users', {
    sameId: ({ uid, name }, theirs) =>
      failed(
        `user ${uid} is ${name} here and ${theirs.name} on ${NODES}, so processes of this user cannot migrate between these nodes`,
        `Give each person one UID on all nodes. For example, on ${NODES}, with an unused UID:\nusermod -u UID ${theirs.name}`,
      ),
    sameName: ({ uid, name }, theirs) =>
      warning(
        `user ${name} has UID ${uid} here and ${theirs.uid} on ${NODES}, so krg treats them as two people`,
        `Give each person one UID on all nodes. For example, on ${NODES}:\nusermod -u ${uid} ${name}`,
      ),
  });

/** Checks that each GID means the same group on every node, as shared file systems require. */
export const checkGroups: Check = (facts) =>
  checkAccounts(facts, 'groups', {
    sameId: ({ uid, name }, theirs) =>
      warning(
        `group ${uid} is ${name} here and ${theirs.name} on ${NODES}`,
        `Give each group one GID on all nodes. For example, on ${NODES}, with an unused GID:\ngroupmod -g GID ${theirs.name}`,
      ),
    sameName: ({ uid, name }, theirs) =>
      warning(
        `group ${name} has GID ${uid} here and ${theirs.uid} on ${NODES}`,
        `Give each group one GID on all nodes. For example, on ${NODES}:\ngroupmod -g ${uid} ${name}`,
      ),
  });

type DescribeMismatch = (ours: Account, theirs: Account) => Outcome;

// An account that exists on only one side is no problem, because a guest sees the files of its home node.
function checkAccounts(
  facts: Facts,
  kind: 'users' | 'groups',
  { sameId, sameName }: { readonly sameId: DescribeMismatch; readonly sameName: DescribeMismatch },
): Outcome[] {
  if (!facts.isTrusted && facts.peers.some(({ answer }) => answer !== undefined))
    return [skipped('nodes do not show their accounts to workers or rootless agents')];
  const byId = new Map(facts.accounts[kind].map((account) => [account.uid, account]));
  const byName = new Map(facts.accounts[kind].map((account) => [account.name, account]));
  const compare = (theirs: Account): Outcome[] => {
    const [withId, withName] = [byId.get(theirs.uid), byName.get(theirs.name)];
    if (withId !== undefined) return withId.name === theirs.name ? [] : [sameId(withId, theirs)];
    return withName === undefined ? [] : [sameName(withName, theirs)];
  };
  const outcomes = checkAnswers(
    facts,
    (answer) => answer[kind].flatMap(compare),
    (nodes) => `no conflict with ${nodes}`,
  ).sort((left, right) => Number(right.level === 'failure') - Number(left.level === 'failure'));
  const rest = outcomes.length - MAX_ACCOUNT_FINDINGS;
  const more = warning(`${rest} more ${kind} differ`, 'Fix the ones above, and run `krgadm doctor` again.');
  return [...outcomes.slice(0, MAX_ACCOUNT_FINDINGS), ...(rest > 0 ? [more] : [])];
}
