// Wires up cluster membership when an agent starts: the roster (the signed list of members), roster exchange,
// this node's address, certificate renewal, and the certificate authority (CA) if this node runs it.
import { X509Certificate } from 'node:crypto';
import { setClusterSize } from '../../../proto/pid';
import type { ClusterContext } from './cluster-context';
import { AuthorityHost, type AuthorityServices } from './authority-host';
import type { Config } from '../../platform/config/config';
import { Identity } from '../rpc/identity';
import { clusterSizeIn, tenureOf, type NamedMember } from '../rpc/member-names';
import { Peers } from '../rpc/peers';
import { nextEpoch } from '../../platform/daemon/epoch';
import { Failpoints } from '../../platform/daemon/failpoints';
import { createLogger, Journal } from '../../platform/daemon/log';
import { Gossip } from '../gossip/gossip';
import { readBootId } from '../../platform/linux/proc/machine';
import { OwnAddress } from './own-address';
import { AdminRequests } from './admin-requests';
import { every } from '../../platform/daemon/ticker';
import { Roster } from '../rpc/roster';
import { RosterExchange } from './roster-exchange';
import { CertificateRenewal } from './renewal';

type Dependencies = Pick<
  ClusterContext,
  'config' | 'gossip' | 'identity' | 'journal' | 'log' | 'peers' | 'roster'
>;

// Periodic roster exchange repairs missed broadcasts. An exchange usually carries only a 32-byte digest.
const EXCHANGE_INTERVAL_MS = 30_000;
const TOKEN_INTERVAL_MS = 10_000; // Bounds how long the join port stays open after the last token expires.

// Renewal is retried at this interval; the CA's node may be down for months.
const RENEWAL_INTERVAL_MS = 600_000;
const CHECK_INTERVAL_MS = 1000; // Bounds how long a new address or this node's removal goes unnoticed.
const SELF_REMOVED_MESSAGE =
  'this node was removed from the cluster; its agent will exit after the processes that returned home have exited';

/** Builds the context that root agents and rootless agents share. Does not contact any peer. */
export function createClusterContext(config: Config): ClusterContext {
  const log = createLogger(config.node.name);
  const journal = new Journal(config.node.id, log);
  // A removed node still accepts connections from itself, until its agent exits.
  const isRejected = (member: NamedMember): boolean =>
    member.id === config.node.id ? tenureOf(member) !== identity.tenure : roster?.isCurrent(member) === false;
  const identity: Identity = new Identity(config, isRejected);
  setClusterSize(clusterSizeIn(new X509Certificate(identity.ca).subject));
  const roster: Roster | undefined = openRoster(config, identity);
  const peers = new Peers(config, identity, roster);
  const epoch = nextEpoch(config.paths.state, Date.now() / 1000);
  const gossip = new Gossip({ peers, journal, log }, { epoch, bootId: readBootId() });
  const failpoints = new Failpoints(config.paths.run);
  return { config, log, journal, identity, roster, peers, gossip, epoch, failpoints };
}

/** The services that `startMembership` has started. Each function in `loops` stops one periodic task. */
export interface Membership {
  readonly exchange: RosterExchange;
  readonly requests: AdminRequests;
  readonly loops: readonly (() => void)[];
  close(): void;
}

/**
 * Opens the roster. Returns undefined if this node's certificate is not a roster entry (a certificate that
 * states the node's address), which means that the configuration lists all nodes statically.
 */
function openRoster({ paths }: Pick<Config, 'paths'>, identity: Identity): Roster | undefined {
  const certPem = identity.cert.toString();
  if (!Roster.isEntry(certPem, identity.ca)) return undefined;
  const roster = new Roster(paths.lib, identity.ca);
  roster.addCertificate(certPem);
  return roster;
}

/**
 * Starts roster exchange, certificate renewal and, on the node with the CA key, the join server.
 *
 * @param isIdle returns true when no process needs this agent any longer
 * @param onRemoved called when this node has been removed from the cluster and is idle
 */
export async function startMembership(
  agent: Dependencies,
  isIdle: () => boolean,
  onRemoved: () => void,
): Promise<Membership> {
  const { roster, peers, log } = agent;
  logMemberChanges(agent);
  const exchange = new RosterExchange(agent);
  const ownAddress = new OwnAddress(agent, exchange);
  ownAddress.check();
  const host = roster && new AuthorityHost(agent, roster, exchange);
  const localServices = (): AuthorityServices | undefined => {
    const services = host?.services;
    return services?.ok === true ? services.value : undefined;
  };
  const syncJoinPort = async (): Promise<void> =>
    localServices()
      ?.joinServer.syncPort()
      .catch((error: unknown) => log.error({ error: String(error) }, 'cannot open the join port'));
  await syncJoinPort();
  peers.on('moved', ({ id }) => id === peers.self.id && void syncJoinPort());
  const renewal = new CertificateRenewal(agent, () => localServices()?.authority);
  // Check at startup, because the machine may have been off for months.
  renewal
    .renewIfDue(Date.now())
    .catch((error: unknown) => log.error({ error: String(error) }, 'certificate renewal check failed'));
  const loops = [every(RENEWAL_INTERVAL_MS, log, () => renewal.renewIfDue(Date.now()))];
  if (roster !== undefined)
    loops.push(
      every(EXCHANGE_INTERVAL_MS, log, () => exchange.syncWithRandomPeer()),
      every(CHECK_INTERVAL_MS, log, () => exchange.repair()),
      every(CHECK_INTERVAL_MS, log, () => {
        ownAddress.check();
        if (peers.isSelfRemoved && isIdle()) onRemoved();
      }),
      every(TOKEN_INTERVAL_MS, log, syncJoinPort),
      every(TOKEN_INTERVAL_MS, log, () => localServices()?.joinRequests.approvePending()),
    );
  return {
    exchange,
    requests: new AdminRequests(agent, exchange, host, ownAddress),
    loops,
    close: () => host?.close(),
  };
}

function logMemberChanges({ roster, peers, journal }: Dependencies): void {
  roster?.on('removed', (id) => id === peers.self.id && journal.add('node', SELF_REMOVED_MESSAGE));
  peers.on('removed', ({ id, name }) =>
    journal.add('node', `${name} (node ${id}) is no longer a member of the cluster`),
  );
  peers.on('moved', ({ name, address }) => journal.add('node', `${name} now has the address ${address}`));
}
