// krgadm netboot start and stop, on the first node: whether machines that boot from the network are given the system with
// which they ask to join. Stays as it was set when the agent is started anew.
import { chmodSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import {
  legacyRefuse,
  type AskingReply,
  type NetbootReply,
  type NetbootRequest__Output,
  type Refusal,
} from '../../proto';
import { RefusalError } from '../../proto/errors';
import { numeric } from '../cluster/numeric-address';
import { refusalIn, toMessage } from '../cluster/peer-client';
import { KeyedMutex } from '../daemon/keyed-mutex';
import { removeOwnDirectory } from '../daemon/own-directory';
import { readReplaced, replaceFile } from '../daemon/replace-file';
import type { ClusterAgent } from '../membership/cluster-agent';
import { FILE_PORT, writeBootFiles } from './boot-files';
import { BootServers, type Served } from './boot-servers';
import { findObstacle, findPlace, missingFiles } from './obstacles';

/** Whether machines may ask to join, and where (AdminRequests.asking); only the first node can say. */
type Asking = (act: 'allow' | 'forbid' | '') => Promise<AskingReply>;

export class Netboot {
  private servers: BootServers | undefined;
  private readonly turns = new KeyedMutex();
  private readonly imageDirectory: string;
  private readonly bootDirectory: string;
  private readonly setting: string; // a file with the interface, which is there while it is on

  constructor(
    private readonly agent: ClusterAgent,
    private readonly asking: Asking,
  ) {
    const { lib, run } = agent.config.paths;
    this.imageDirectory = join(lib, 'netboot');
    this.bootDirectory = join(run, 'netboot');
    this.setting = join(lib, 'netboot-interface');
  }

  async answer({ act, interface: wanted }: NetbootRequest__Output): Promise<NetbootReply> {
    // who serves them is the first node, and can say what its trouble is, and stop
    const elsewhere = this.servers === undefined ? refusalIn(await this.asking('')) : undefined;
    if (elsewhere !== undefined) return { refusal: toMessage(elsewhere) };
    return this.turns.runExclusive(0, async () => {
      const refusal =
        act === 'start' ? await this.start(wanted) : act === 'stop' ? await this.stop() : undefined;
      return { ...this.status(), refusal: toMessage(refusal) };
    });
  }

  private status(): NetbootReply {
    const place = findPlace(this.served ?? '', '');
    const isServed = this.servers?.trouble === '' && place.ok;
    return {
      on: this.servers !== undefined,
      files: isServed ? `${place.value.address}:${FILE_PORT}` : '',
      interface: this.served ?? '',
      trouble: this.servers?.trouble ?? '',
      version: readReplaced(join(this.imageDirectory, 'version'))?.trim() ?? '',
    };
  }

  private get served(): string | undefined {
    return readReplaced(this.setting);
  }

  private async start(wanted: string): Promise<Refusal | undefined> {
    const place = findPlace(wanted, await this.ownAddress());
    if (!place.ok) return place.error;
    const { interface: name } = place.value;
    if (this.served !== undefined)
      return this.served === name
        ? undefined
        : legacyRefuse('busy', `machines on ${this.served} are served already: krgadm netboot stop ends that`)
            .error;
    const obstacle = await findObstacle(place.value, this.imageDirectory);
    if (obstacle !== undefined) return obstacle;
    replaceFile(this.setting, name, { sync: true });
    const servers = this.begin(name);
    await servers.begun;
    const refusal =
      servers.trouble === ''
        ? refusalIn(await this.asking('allow'))
        : legacyRefuse('failed', servers.trouble).error;
    if (refusal !== undefined) await this.end();
    else this.agent.journal.add('node', `machines on ${name} that boot from the network can ask to join`);
    return refusal;
  }

  private async stop(): Promise<Refusal | undefined> {
    const { served } = this;
    await this.end();
    if (served !== undefined)
      this.agent.journal.add(
        'node',
        `machines on ${served} that boot from the network are not served any more`,
      );
    return refusalIn(await this.asking('forbid'));
  }

  private async end(): Promise<void> {
    rmSync(this.setting, { force: true });
    await this.close();
    removeOwnDirectory(this.bootDirectory);
  }

  /** Goes on as an earlier agent was told to. */
  resume(): void {
    if (this.served !== undefined) this.begin(this.served);
  }

  /** The agent goes, and with it what it has started; the next one goes on. */
  async close(): Promise<void> {
    await this.servers?.stop();
    this.servers = undefined;
  }

  private begin(interfaceName: string): BootServers {
    return (this.servers = new BootServers(
      () => this.prepare(interfaceName),
      (trouble) =>
        this.agent.journal.add('error', `machines on ${interfaceName} cannot boot from here: ${trouble}`),
    ));
  }

  private async prepare(interfaceName: string): Promise<Served> {
    const { imageDirectory, bootDirectory } = this;
    const asked = await this.asking('');
    const refusal = refusalIn(asked);
    if (refusal !== undefined) throw new RefusalError(refusal); // machines could not ask, nor know whom
    const { address = '', authority = '' } = asked;
    const missing = missingFiles(imageDirectory);
    if (missing !== undefined) throw new Error(missing);
    const place = findPlace(interfaceName, '');
    if (!place.ok) throw new RefusalError(place.error);
    const files = `${place.value.address}:${FILE_PORT}`;
    writeBootFiles(bootDirectory, imageDirectory, files, { address, authority });
    chmodSync(imageDirectory, 0o755);
    return { place: place.value, imageDirectory, bootDirectory };
  }

  private ownAddress(): Promise<string> {
    return numeric(this.agent.peers.self.address);
  }
}
