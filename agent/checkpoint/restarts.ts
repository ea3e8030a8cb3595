// Whether a saved program can be started again on this node, and the arguments for that. krg-restart does it,
// so that the program has the streams, terminal and parent of where it was typed.
import { release } from 'node:os';
import { join } from 'node:path';
import {
  homeNode,
  nativeRange,
  ok,
  legacyRefuse,
  type CheckpointList,
  type CheckpointListRequest__Output,
  type PidRange,
  type Refusal,
  type RestartReply,
  type RestartRequest__Output,
  type Result,
  type UserRights__Output,
} from '../../proto';
import { legacyRefusal } from '../../proto/errors';
import type { Machine } from '../units/machine';
import { damagedText, findDamaged } from '../criu/checksums';
import { findEntrusted } from './entrusted-files';
import { orRemoveCopy, removeCopy } from '../criu/packed-memory';
import { copyImages, highestPid } from './restart-images';
import {
  allCheckpoints,
  checkpointAt,
  findCheckpoint,
  discard,
  findOwnCheckpoints,
  isOf,
  toCheckpoint,
  type Found,
  type Manifest,
} from './store';
import { whyNotFor } from './user-rights';
import type { RunClient } from '../remote-exec/run-client';
import type { Caller } from '../native/peer-credentials';
import type { NodeProcess } from '../linux/process-table';
import { spawn } from '../linux/child-process';
import { ownDirectory } from './checkpoints';
import { criuVersion, isOlder, restoreRequest } from '../criu/criu';
import { handFiles, inheritedFiles, openingLines, type HandedFile } from '../criu/image-entrusted';
import { tracingReason } from '../criu/kernel-settings';
import { NO_SETTINGS, rankLines, userLines } from '../criu/user-images';
import { offsetsFrom } from '../linux/proc/clocks';
import { hasOwnPidMax } from '../linux/pid-cursor';
import { readStat } from '../linux/proc/proc';
import { otherUserReason } from '../linux/user-names';
import type { ClusterRequests } from '../processes/cluster-requests';
import { toMessage } from '../cluster/peer-client';

const CALLER = 3; // descriptor of the connection to whoever has asked
const FIRST_DESCRIPTOR = 200; // as the shim has it: out of the way of CRIU's own
const DOWN = new Set(['dead', 'unreachable', 'left']);

/** One restart that only has to be begun. */
export interface Prepared {
  /** The copy for it, which krg-restart removes. */
  readonly images: string;
  /** The arguments of krg-restart. */
  readonly words: readonly string[];
}

export class Restarts {
  /** Users for whom a copy is there: each has one at a time, since he can stop the CRIU that reads it. */
  private readonly starting = new Set<number>();

  constructor(
    private readonly agent: Pick<
      Machine,
      'config' | 'peers' | 'cgroups' | 'failpoints' | 'files' | 'nativeDirectory'
    >,
    private readonly processes: Pick<ClusterRequests, 'clusterProcesses' | 'nodes'>,
  ) {}

  async list(
    { directory }: CheckpointListRequest__Output,
    { uid }: Pick<Caller, 'uid'>,
  ): Promise<CheckpointList> {
    const found = await allCheckpoints(directory === '' ? ownDirectory(this.agent) : directory);
    return { checkpoints: await Promise.all(found.filter(isOf(uid)).map(toCheckpoint)) };
  }

  /** Removes what `checkpoint` has saved of a program: one version, or all for 0. */
  async remove(
    { pid, version, directory }: RestartRequest__Output,
    { uid }: Pick<Caller, 'uid'>,
  ): Promise<CheckpointList> {
    const base = directory === '' ? ownDirectory(this.agent) : directory;
    const found = await findOwnCheckpoints(base, String(pid), version, uid);
    if (!found.ok) return { refusal: toMessage(found.error) };
    const checkpoints = await Promise.all(found.value.map(toCheckpoint));
    for (const { directory: saved } of found.value) await discard(saved);
    return { checkpoints };
  }

  /**
   * The arguments of krg-restart, or why this program cannot be started again here and now. That of a user has the
   * agent do it (`serve`).
   */
  async plan(request: RestartRequest__Output, { uid }: Pick<Caller, 'uid'>): Promise<RestartReply> {
    const found = await this.find(request, uid);
    if (!found.ok) return { refusal: toMessage(found.error) };
    const { pid, version } = found.value.manifest;
    if (uid !== 0) return { arguments: ['ask', String(pid), String(version)] };
    const prepared = await this.prepare(found.value);
    return prepared.ok ? { arguments: [...prepared.value.words] } : { refusal: toMessage(prepared.error) };
  }

  /** Answers the krg-restart of a user: by one of root's that has the connection from then on. */
  async serve(
    client: RunClient,
    { hostPid }: NodeProcess,
    caller: Caller,
    request: Pick<RestartRequest__Output, 'pid' | 'version'>,
  ): Promise<Refusal | undefined> {
    const { uid } = caller;
    if (this.starting.has(uid))
      return legacyRefusal('busy', 'another program of yours is just being started again');
    this.starting.add(uid);
    try {
      const found = await this.find({ ...request, directory: '' }, uid);
      if (!found.ok) return found.error;
      const sentence = whyNotFor(found.value.manifest, hostPid);
      if (sentence !== undefined) return legacyRefusal('not-permitted', sentence);
      const from = this.agent.cgroups.tellablePathOf(hostPid);
      const prepared = await this.prepare(found.value, hostPid);
      if (!prepared.ok) return prepared.error;
      const { images, words } = prepared.value;
      await this.begin(client, [`from=${from ?? ''}`, ...words]).finally(() => removeCopy(images));
      return undefined;
    } finally {
      this.starting.delete(uid);
    }
  }

  // Resolves when krg-restart has removed the images, or was killed, as a user can who has the cgroup. Rejects when
  // there is none.
  private async begin(client: RunClient, words: readonly string[]): Promise<void> {
    const program = join(this.agent.nativeDirectory, 'krg-restart');
    const caller = client.leave();
    const child = spawn(program, [`caller=${CALLER}`, ...words], {
      stdio: ['ignore', 'pipe', 'ignore', caller],
      detached: true,
    });
    caller.destroy(); // before this process reads anything of it
    child.unref();
    await new Promise<void>((resolve, reject) => {
      child.once('error', reject);
      child.stdout?.resume().once('close', () => resolve());
    });
  }

  private async find(
    { pid, version, directory }: RestartRequest__Output,
    uid: number,
  ): Promise<Result<Found>> {
    const base = directory === '' ? ownDirectory(this.agent) : directory;
    if (uid !== 0) {
      const own = await findOwnCheckpoints(base, String(pid), version, uid);
      return own.ok ? ok(own.value.at(-1) as Found) : own;
    }
    return pid === 0 ? checkpointAt(directory, version) : findCheckpoint(base, String(pid), version);
  }

  /** `asker`: below whose cgroup it is to be; undefined: it is root's, or nobody has asked. */
  async prepare({ manifest, directory }: Found, asker?: number): Promise<Result<Prepared>> {
    const obstacle = this.whyNotHere(manifest) ?? (await this.whoIsThere(manifest));
    if (obstacle !== undefined) return { ok: false, error: obstacle };
    const damaged = await findDamaged(directory);
    if (damaged !== undefined) return legacyRefuse('failed', damagedText(directory, damaged));
    const entrusted = await findEntrusted(this.agent.files, manifest.entrusted ?? []);
    if (!entrusted.ok) return entrusted;
    const copy = await copyImages(directory, manifest.user);
    if (!copy.ok) return copy;
    const images = copy.value;
    const words = await orRemoveCopy(images, () =>
      this.argumentsFor(manifest, images, handFiles(images, entrusted.value), asker),
    );
    return ok({ images, words });
  }

  private whyNotHere({ criuVersion: written, uid, userName = '', user }: Manifest): Refusal | undefined {
    const { config, peers } = this.agent;
    const own = criuVersion(config.criu.command);
    if (own === undefined)
      return legacyRefusal(
        'failed',
        `CRIU is not installed on ${peers.self.name} or does not run (${config.criu.command})`,
      );
    const forbidden = tracingReason(user !== null)?.sentence;
    if (forbidden !== undefined)
      return legacyRefusal('failed', `${peers.self.name} cannot start it again: ${forbidden}`);
    const other = otherUserReason(uid, userName)?.sentence;
    if (other !== undefined) return legacyRefusal('not-permitted', other);
    return isOlder(own, written)
      ? legacyRefusal(
          'failed',
          `it was saved by CRIU ${written}, and ${peers.self.name} has ${own}, which is older`,
        )
      : undefined;
  }

  // A PID belongs to one program in the whole cluster, and its home gives it out again.
  private async whoIsThere({ pid, comm, members }: Manifest): Promise<Refusal | undefined> {
    const { peers } = this.agent;
    const taken = members.find((member) => readStat(member) !== undefined);
    if (taken !== undefined)
      return legacyRefusal(
        'busy',
        `${pid} (${comm}) cannot have its PIDs back: ${taken} is ${readStat(taken)?.comm ?? 'another process'} now; end that first`,
      );
    const { processes = [] } = await this.processes.clusterProcesses({
      pids: [...members],
      withReasons: false,
      withRelatives: false,
      node: 0,
    });
    const [other] = processes;
    if (other !== undefined)
      return legacyRefusal(
        'busy',
        `${pid} (${comm}) cannot have its PIDs back: ${other.pid} is ${other.comm} on ${peers.name(other.node ?? 0)}; end that first`,
      );
    const home = this.processes.nodes().nodes?.find(({ id }) => id === homeNode(pid));
    if (home === undefined || home.id === peers.self.id || DOWN.has(home.state ?? '')) return undefined;
    return legacyRefusal(
      'not-permitted',
      `the PIDs of ${pid} (${comm}) are ${home.name}'s to give, and that is ${home.state}: restart it there`,
    );
  }

  private argumentsFor(
    manifest: Manifest,
    directory: string,
    handed: readonly HandedFile[],
    asker?: number,
  ): string[] {
    const { pid, capabilities, channels, lost = [], user } = manifest;
    const { agent } = this;
    const open = channels.filter(({ kind, fd }) => kind !== 'file' && fd >= 0);
    const inherit = [
      ...open.map(({ id, kind, restoreKey }) => ({ fd: FIRST_DESCRIPTOR + id, kind, key: restoreKey })),
      ...inheritedFiles(handed),
    ];
    const cgroup = capabilities === '' ? [] : [`cgroup=${agent.cgroups.makeRecord(capabilities, asker)}`];
    return [
      `pid=${pid}`,
      `images=${directory}`,
      ...foreignPids(directory, nativeRange(agent.config.node.id)),
      ...cgroup,
      `preload=${join(agent.nativeDirectory, 'krg-ctty.so')}`,
      ...(user === null ? [] : [...userArguments(user, manifest), ...rankLines(directory)]),
      ...open.map(
        ({ id, kind, direction, fd }) => `stream=${FIRST_DESCRIPTOR + id}:${kind}:${direction}:${fd}`,
      ),
      ...lost.map((socket) => `lost=${socket.pid}:${socket.fd}`),
      ...openingLines(handed),
      `request=${restoreRequest({ directory: user === null ? directory : '.', inherit, isLazy: false, isUsers: user !== null }).toString('hex')}`,
      '--',
      ...agent.failpoints.command('criu-restore', agent.config.criu.command),
      ...(user === null ? [] : [NO_SETTINGS]),
    ];
  }
}

function userArguments(user: UserRights__Output, { clocks, ledTerminal, capabilities }: Manifest): string[] {
  return [...userLines(user, offsetsFrom(clocks), capabilities), ...(ledTerminal ? ['leader=1'] : [])];
}

// Those of other nodes lie behind the fence of this one, which is where its own end.
function foreignPids(images: string, { high }: PidRange): string[] {
  const highest = highestPid(images);
  return highest > high && hasOwnPidMax(release()) ? [`pids=${highest}:${high + 1}`] : [];
}
