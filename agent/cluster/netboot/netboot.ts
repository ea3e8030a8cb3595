// Implements `krgadm netboot start` and `stop` on the CA node. While netboot is on, PXE clients receive a
// diskless system image that requests to join the cluster. The setting persists across agent restarts.
import { chmodSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import {
  type PendingJoinsReply,
  type NetbootReply,
  type NetbootRequest__Output,
  type Refusal,
} from '../../../proto';
import { RefusalError, refuse } from '../../../proto/errors';
import { resolveAddress } from '../rpc/numeric-address';
import { refusalIn, toRefusalMessage } from '../rpc/peer-client';
import { KeyedMutex } from '../../platform/daemon/keyed-mutex';
import { removePrivateDirectory } from '../../platform/daemon/private-directory';
import { tryReadFile, replaceFile } from '../../platform/daemon/replace-file';
import type { ClusterContext } from '../membership/cluster-context';
import { FILE_PORT, writeBootFiles, type BootInterface } from './boot-files';
import { BootServers, type BootSetup, type DhcpSetup } from './boot-servers';
import { probeDhcp } from './dhcp-probe';
import { chooseDhcpRange, formatDhcpRange } from './dhcp-range';
import {
  checkPrerequisites,
  dhcpProblemReason,
  findBootInterface,
  missingFilesReason,
} from './prerequisites';

type Dependencies = Pick<ClusterContext, 'config' | 'journal' | 'peers'>;

/**
 * Allows or forbids join requests without a token; the empty action only queries the state and the join
 * address. Calls `AdminRequests.manageJoinRequests`, which refuses on any node but the CA node.
 */
type JoinRequestControl = (act: 'allow' | 'forbid' | '') => Promise<PendingJoinsReply>;

interface NetbootSettings {
  readonly interfaceName: string;
  /** FIRST-LAST, or empty if another DHCP server assigns the addresses. */
  readonly dhcpRange: string;
}

export class Netboot {
  private servers: BootServers | undefined;
  private readonly mutex = new KeyedMutex();
  private readonly imageDirectory: string;
  private readonly bootDirectory: string;
  // Holds the interface name and the DHCP range, if any, on one line. The file exists only while netboot is on.
  private readonly interfaceFile: string;

  constructor(
    private readonly agent: Dependencies,
    private readonly controlJoinRequests: JoinRequestControl,
  ) {
    const { lib, run } = agent.config.paths;
    this.imageDirectory = join(lib, 'netboot');
    this.bootDirectory = join(run, 'netboot');
    this.interfaceFile = join(lib, 'netboot-interface');
  }

  async handleRequest(request: NetbootRequest__Output): Promise<NetbootReply> {
    const { action } = request;
    // Skip the CA node check if the servers were started, so that the status and stop actions work even
    // when the join service fails.
    const notAuthority =
      this.servers === undefined ? refusalIn(await this.controlJoinRequests('')) : undefined;
    if (notAuthority !== undefined) return { refusal: toRefusalMessage(notAuthority) };
    return this.mutex.runExclusive(0, async () => {
      const refusal =
        action === 'start' ? await this.start(request) : action === 'stop' ? await this.stop() : undefined;
      return { ...this.status(), refusal: toRefusalMessage(refusal) };
    });
  }

  private status(): NetbootReply {
    const { interfaceName = '', dhcpRange = '' } = this.settings ?? {};
    const bootInterface = findBootInterface(interfaceName, '');
    const isServed = this.servers?.failureReason === '' && bootInterface.ok;
    return {
      on: this.servers !== undefined,
      filesAddress: isServed ? `${bootInterface.value.address}:${FILE_PORT}` : '',
      interface: interfaceName,
      dhcpRange,
      problem: this.servers?.failureReason ?? '',
      version: tryReadFile(join(this.imageDirectory, 'version'))?.trim() ?? '',
    };
  }

  private get settings(): NetbootSettings | undefined {
    const [interfaceName, dhcpRange = ''] = tryReadFile(this.interfaceFile)?.split(' ') ?? [];
    return interfaceName === undefined ? undefined : { interfaceName, dhcpRange };
  }

  private async start({
    interface: wanted,
    dhcp,
    dhcpRange: wantedRange,
  }: NetbootRequest__Output): Promise<Refusal | undefined> {
    const bootInterface = findBootInterface(wanted, await this.ownAddress());
    if (!bootInterface.ok) return bootInterface.error;
    const { interface: name } = bootInterface.value;
    const range = dhcp ? chooseDhcpRange(bootInterface.value.cidr, wantedRange) : undefined;
    if (range?.ok === false) return range.error;
    const dhcpRange = range === undefined ? '' : formatDhcpRange(range.value);
    const running = this.settings;
    if (running !== undefined)
      return running.interfaceName === name && running.dhcpRange === dhcpRange
        ? undefined
        : refuse('netboot-already-running', { name: running.interfaceName }).error;
    const problem = await checkPrerequisites(bootInterface.value, this.imageDirectory, dhcp);
    return problem ?? this.enable({ interfaceName: name, dhcpRange });
  }

  private async enable(settings: NetbootSettings): Promise<Refusal | undefined> {
    const { interfaceName: name, dhcpRange } = settings;
    replaceFile(this.interfaceFile, `${name} ${dhcpRange}`.trim(), { sync: true });
    const servers = this.startServers(settings, { isProbed: true });
    await servers.firstAttempt;
    const refusal =
      servers.failureReason === ''
        ? refusalIn(await this.controlJoinRequests('allow'))
        : refuse('netboot-start-failed', { error: servers.failureReason }).error;
    if (refusal !== undefined) await this.disable();
    else this.agent.journal.add('node', `network boot started on ${name}; join requests are allowed`);
    return refusal;
  }

  private async stop(): Promise<Refusal | undefined> {
    const servedInterface = this.settings?.interfaceName;
    await this.disable();
    if (servedInterface !== undefined)
      this.agent.journal.add('node', `network boot stopped on ${servedInterface}`);
    return refusalIn(await this.controlJoinRequests('forbid'));
  }

  private async disable(): Promise<void> {
    rmSync(this.interfaceFile, { force: true });
    await this.close();
    removePrivateDirectory(this.bootDirectory);
  }

  /** Starts the servers if netboot was on when the previous agent exited. */
  resume(): void {
    const { settings } = this;
    if (settings !== undefined) this.startServers(settings, { isProbed: false });
  }

  /**
   * Stops the servers without changing the setting, so that the next agent resumes them after a shutdown.
   */
  async close(): Promise<void> {
    await this.servers?.stop();
    this.servers = undefined;
  }

  /** @param isProbed whether the caller has just checked the network for other DHCP servers */
  private startServers(settings: NetbootSettings, { isProbed }: { isProbed: boolean }): BootServers {
    let needsProbe = !isProbed;
    return (this.servers = new BootServers(
      async () => {
        const setup = await this.prepare(settings);
        const conflict = needsProbe ? await setup.dhcp?.findConflict() : undefined;
        if (conflict !== undefined) throw new Error(conflict);
        needsProbe = true;
        return setup;
      },
      (reason) =>
        this.agent.journal.add('error', `network boot failed on ${settings.interfaceName}: ${reason}`),
    ));
  }

  private async prepare({ interfaceName, dhcpRange }: NetbootSettings): Promise<BootSetup> {
    const { imageDirectory, bootDirectory } = this;
    const reply = await this.controlJoinRequests('');
    const refusal = refusalIn(reply);
    // Without the join service and its address, booted machines could not join.
    if (refusal !== undefined) throw new RefusalError(refusal);
    const { address = '', authority = '' } = reply;
    const missing = missingFilesReason(imageDirectory);
    if (missing !== undefined) throw new RefusalError(missing);
    const bootInterface = findBootInterface(interfaceName, '');
    if (!bootInterface.ok) throw new RefusalError(bootInterface.error);
    const files = `${bootInterface.value.address}:${FILE_PORT}`;
    writeBootFiles(bootDirectory, imageDirectory, files, { address, authority });
    chmodSync(imageDirectory, 0o755);
    const dhcp = dhcpRange === '' ? undefined : this.prepareDhcp(bootInterface.value, dhcpRange);
    return { bootInterface: bootInterface.value, imageDirectory, bootDirectory, dhcp };
  }

  // Validates the range again, because the interface's address may have changed.
  private prepareDhcp(bootInterface: BootInterface, dhcpRange: string): DhcpSetup {
    const range = chooseDhcpRange(bootInterface.cidr, dhcpRange);
    if (!range.ok) throw new RefusalError(range.error);
    return {
      range: range.value,
      leaseDirectory: join(this.agent.config.paths.lib, 'netboot-leases'),
      findConflict: async () =>
        dhcpProblemReason(await probeDhcp(bootInterface), bootInterface, true)?.message,
    };
  }

  private ownAddress(): Promise<string> {
    return resolveAddress(this.agent.peers.self.address);
  }
}
