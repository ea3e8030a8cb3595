// Implements `krgadm netboot start` and `stop` on the first node. While netboot is on, PXE clients receive a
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
import { FILE_PORT, writeBootFiles } from './boot-files';
import { BootServers, type BootSetup } from './boot-servers';
import { checkPrerequisites, findBootInterface, missingFilesReason } from './prerequisites';

type Dependencies = Pick<ClusterContext, 'config' | 'journal' | 'peers'>;

/**
 * Allows or forbids join requests without a token; the empty action only queries the state and the join
 * address. Calls `AdminRequests.manageJoinRequests`, which refuses on any node but the first.
 */
type JoinRequestControl = (act: 'allow' | 'forbid' | '') => Promise<PendingJoinsReply>;

export class Netboot {
  private servers: BootServers | undefined;
  private readonly mutex = new KeyedMutex();
  private readonly imageDirectory: string;
  private readonly bootDirectory: string;
  // Holds the interface name. The file exists only while netboot is on.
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

  async handleRequest({ action, interface: wanted }: NetbootRequest__Output): Promise<NetbootReply> {
    // Skip the first-node check if the servers were started, so that the status and stop actions work even
    // when the join service fails.
    const notAuthority =
      this.servers === undefined ? refusalIn(await this.controlJoinRequests('')) : undefined;
    if (notAuthority !== undefined) return { refusal: toRefusalMessage(notAuthority) };
    return this.mutex.runExclusive(0, async () => {
      const refusal =
        action === 'start' ? await this.start(wanted) : action === 'stop' ? await this.stop() : undefined;
      return { ...this.status(), refusal: toRefusalMessage(refusal) };
    });
  }

  private status(): NetbootReply {
    const bootInterface = findBootInterface(this.servedInterface ?? '', '');
    const isServed = this.servers?.failureReason === '' && bootInterface.ok;
    return {
      on: this.servers !== undefined,
      filesAddress: isServed ? `${bootInterface.value.address}:${FILE_PORT}` : '',
      interface: this.servedInterface ?? '',
      problem: this.servers?.failureReason ?? '',
      version: tryReadFile(join(this.imageDirectory, 'version'))?.trim() ?? '',
    };
  }

  private get servedInterface(): string | undefined {
    return tryReadFile(this.interfaceFile);
  }

  private async start(wanted: string): Promise<Refusal | undefined> {
    const bootInterface = findBootInterface(wanted, await this.ownAddress());
    if (!bootInterface.ok) return bootInterface.error;
    const { interface: name } = bootInterface.value;
    if (this.servedInterface !== undefined)
      return this.servedInterface === name
        ? undefined
        : refuse('netboot-already-running', { name: this.servedInterface }).error;
    const problem = await checkPrerequisites(bootInterface.value, this.imageDirectory);
    if (problem !== undefined) return problem;
    replaceFile(this.interfaceFile, name, { sync: true });
    const servers = this.startServers(name);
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
    const { servedInterface } = this;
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
    if (this.servedInterface !== undefined) this.startServers(this.servedInterface);
  }

  /**
   * Stops the servers without changing the setting, so that the next agent resumes them after a shutdown.
   */
  async close(): Promise<void> {
    await this.servers?.stop();
    this.servers = undefined;
  }

  private startServers(interfaceName: string): BootServers {
    return (this.servers = new BootServers(
      () => this.prepare(interfaceName),
      (trouble) => this.agent.journal.add('error', `network boot failed on ${interfaceName}: ${trouble}`),
    ));
  }

  private async prepare(interfaceName: string): Promise<BootSetup> {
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
    return { bootInterface: bootInterface.value, imageDirectory, bootDirectory };
  }

  private ownAddress(): Promise<string> {
    return resolveAddress(this.agent.peers.self.address);
  }
}
