// The home node's side of remote exec, which starts a program directly on another node. A launch follows the
// migration protocol without a source and without CRIU: the target creates the process paused, and the home
// node commits. The calling krgrun then becomes the *deputy*, which relays the program's streams and signals.
//
// Any failure before the commit leaves krgrun unchanged. See docs/design/remote-exec.md.
import { join } from 'node:path';
import { ownerOf, type Refusal } from '../../../proto';
import { nextMigrationId, planMigration, type MigrationPlan } from '../../migration/protocol/home-record';
import type { TreeRef } from '../../migration/protocol/types';
import type { AgentContext } from '../../context';
import { describeLaunch, type LaunchDescription, type LaunchFacts } from './describe-program';
import { withDescriptors, type ProgramSpec } from './program';
import { formatChannelsVariable } from '../../migration/source/inject-deputies';
import { awaitCurrentFiles, prepareTarget } from '../../migration/home/prepare-target';
import { sendResume } from '../../migration/home/send-resume';
import type { BorrowedServer } from '../../migration/sandbox/file-servers';
import { taintAfterPlacement } from '../../migration/trees/taint';
import { deputyId } from '../../platform/native/native-sockets';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { isKrgrun, readStat } from '../../platform/linux/proc/proc';
import type { HomeRecord, NodeLocalResources } from '../../platform/daemon/record-store';
import { refusalOfResult } from '../../cluster/rpc/peer-client';
import { failure, refuse } from '../../../proto/errors';
import { encodeControl } from '../../platform/native/control';
import { encodeFrame, FRAME } from '../../platform/native/frames';
import type { RunClient } from './run-client';
import { toOwner } from '../../platform/linux/proc/credentials';
import { processRef } from '../../platform/linux/proc/process-ref';

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'failpoints'
  | 'fileServers'
  | 'files'
  | 'guests'
  | 'journal'
  | 'log'
  | 'nativeDirectory'
  | 'nativeSockets'
  | 'peers'
  | 'remoteTrees'
  | 'table'
>;

const RPC_TIMEOUT_MS = 5_000;
const AWAIT_PAUSED_TIMEOUT_MS = 30_000; // files on a network file system may open slowly
// How long to wait for krgrun to execute the deputy, which closes the connection. A niced krgrun on a busy
// node may take longer, and the agent then attaches to the deputy later.
const DEPUTY_EXEC_TIMEOUT_MS = 2_000;
// Before the commit, a `StillPaused` call checks that the target still has the paused process. The check is
// skipped if the reply to `AwaitPaused` is at most this old, because the call would take about as long.
const PAUSED_RECHECK_AFTER_MS = 5;

/** A program that krgrun has asked to start on another node. */
export interface RemoteProgram extends NodeLocalResources {
  readonly facts: LaunchFacts;
  readonly program: ProgramSpec;
  readonly locked: boolean;
  readonly limitRunnable: number;
  readonly reason: string;
}

/** A launch in progress. */
interface Launch extends RemoteProgram {
  readonly target: ClusterNode;
  readonly plan: MigrationPlan;
  /** The tree's identity after the commit. */
  readonly tree: TreeRef;
  readonly description: LaunchDescription;
  readonly client: RunClient;
}

export class RemoteExec {
  private lastMigrationId = 0;

  constructor(private readonly agent: Dependencies) {}

  /**
   * Starts the program on `target`.
   *
   * @returns undefined once the launch is committed and krgrun has been told to become the deputy; otherwise
   *   a refusal, in which case the program has not run at all
   */
  async launch(
    remoteProgram: RemoteProgram,
    target: ClusterNode,
    client: RunClient,
  ): Promise<Refusal | undefined> {
    const { pid } = remoteProgram.facts.process;
    const { remoteTrees } = this.agent;
    // A record belongs to an earlier holder of the PID, whose user may still hold the deputy's connection.
    if (remoteTrees.get(pid) !== undefined) return refuse('launch-pid-in-use', { pid }).error;
    if (!remoteTrees.lock(pid)) return refuse('migration-in-progress', { pid }).error;
    const launching = this.launchLocked(remoteProgram, target, client).finally(() => {
      remoteTrees.unlock(pid);
      remoteTrees.remoteExec.delete(pid);
    });
    remoteTrees.remoteExec.set(pid, launching);
    return launching;
  }

  private async launchLocked(
    remoteProgram: RemoteProgram,
    target: ClusterNode,
    client: RunClient,
  ): Promise<Refusal | undefined> {
    const { pid } = remoteProgram.facts.process;
    const appendReleases: (() => void)[] = [];
    try {
      this.lastMigrationId = nextMigrationId(this.lastMigrationId, Date.now(), Math.random());
      const plan = planMigration(this.agent.peers.self.id, undefined, {
        pid,
        target: target.id,
        migrationId: this.lastMigrationId,
      });
      const tree = plan.after;
      const description = await describeLaunch(this.agent, remoteProgram.facts, remoteProgram.program, {
        migrationId: this.lastMigrationId,
        locked: remoteProgram.locked,
        nodeFiles: remoteProgram.nodeFiles,
      });
      await this.agent.failpoints.trigger('launch-described');
      return await this.commitOrAbort(
        { ...remoteProgram, target, plan, tree, description, client },
        appendReleases,
      );
    } catch (error) {
      return failure(`starting ${remoteProgram.program.comm} on ${target.name} failed`, error);
    } finally {
      appendReleases.forEach((release) => release());
    }
  }

  private async commitOrAbort(launch: Launch, appendReleases: (() => void)[]): Promise<Refusal | undefined> {
    const refusal = await this.prepareAndCommit(launch, appendReleases).catch((error: unknown) =>
      failure(`starting ${launch.program.comm} on ${launch.target.name} failed`, error),
    );
    if (refusal === undefined) await this.finish(launch);
    else await this.abort(launch);
    return refusal;
  }

  private async prepareAndCommit(
    launch: Launch,
    appendReleases: (() => void)[],
  ): Promise<Refusal | undefined> {
    if (!launch.client.isConnected) return clientGoneRefusal(launch);
    const files = await this.prepare(launch);
    try {
      return await this.awaitPausedAndCommit(launch, appendReleases, files);
    } finally {
      files?.release();
    }
  }

  private async awaitPausedAndCommit(
    launch: Launch,
    appendReleases: (() => void)[],
    fileServer: BorrowedServer | undefined,
  ): Promise<Refusal | undefined> {
    const { process, user, channels } = launch.facts;
    await this.agent.failpoints.trigger('launch-prepared');
    const { remoteTrees, nativeDirectory } = this.agent;
    const launcher = { ...processRef(process, toOwner(user)), pid: process.pid };
    await remoteTrees.appended.acquire(nativeDirectory, { processes: [launcher], channels }, appendReleases);
    const subject = { filesHome: filesHomeOf(launch), uid: user === 'root' ? 0 : user.uid };
    const [refusal] = await Promise.all([
      this.callTarget(launch, 'AwaitPaused', AWAIT_PAUSED_TIMEOUT_MS),
      awaitCurrentFiles(this.agent, launch.target, fileServer, subject),
    ]);
    const pausedAtMs = performance.now();
    if (refusal !== undefined) return refusal;
    await this.agent.failpoints.trigger('launch-paused');
    if (!(await launch.client.send(this.buildReadyMessage(launch)))) return clientGoneRefusal(launch);
    if ((await launch.client.readFrame(AWAIT_PAUSED_TIMEOUT_MS))?.type !== FRAME.runWaiting)
      return clientGoneRefusal(launch);
    await this.agent.failpoints.trigger('launch-ready');
    const recheckRefusal =
      performance.now() - pausedAtMs < PAUSED_RECHECK_AFTER_MS
        ? undefined
        : await this.callTarget(launch, 'StillPaused', RPC_TIMEOUT_MS);
    if (recheckRefusal !== undefined) return recheckRefusal;
    if (!launch.client.isConnected || readStat(process.outerPid)?.startTicks !== process.stat.startTicks)
      return clientGoneRefusal(launch);
    // If the process is no longer krgrun, then krgrun has timed out and started the program locally.
    if (!isKrgrun(process.outerPid)) return clientGoneRefusal(launch);
    this.agent.remoteTrees.commitMigration(launch.plan, {
      ...this.buildHomeRecord(launch, fileServer),
      filesHome: subject.filesHome,
    });
    return undefined;
  }

  // Sends `Prepare` to the target. Rejects with the reason if the target refuses.
  private async prepare({
    description,
    program,
    facts,
    nodeFiles,
    nodeNetwork,
    limitRunnable,
    target,
    tree,
  }: Launch): Promise<BorrowedServer | undefined> {
    const request = {
      description,
      generation: tree.generation,
      nmigs: 0,
      limitRunnable,
      source: this.agent.peers.self.id,
      program: withDescriptors(program, facts.descriptors, nodeFiles),
    };
    const subject = { pid: tree.pid, user: facts.user, nodeFiles, nodeNetwork, taint: undefined };
    return (await prepareTarget(this.agent, target, subject, request)).files;
  }

  private async callTarget(
    { target, tree }: Launch,
    method: 'AwaitPaused' | 'StillPaused',
    timeoutMs: number,
  ): Promise<Refusal | undefined> {
    return refusalOfResult(await this.agent.peers.call(target.id, method, tree, timeoutMs));
  }

  // Sent before the commit. The message gives krgrun everything needed to learn the outcome and become the
  // deputy, even if an agent dies after the commit.
  private buildReadyMessage({ tree, facts: { process, channels, keptFds } }: Launch): Buffer {
    const { config, nativeDirectory, nativeSockets } = this.agent;
    const record = join(config.paths.state, 'homes', `${process.pid}.json`);
    const address = nativeSockets.address('deputy', deputyId(process.pid, tree.migrationId));
    return encodeFrame(
      FRAME.runReady,
      encodeControl('DeputyConfig', {
        record,
        deputy: join(nativeDirectory, 'krg-deputy'),
        address,
        channels: formatChannelsVariable(channels, process.pid),
        keptFds: keptFds.join(','),
      }),
    );
  }

  private buildHomeRecord(
    { tree, program, description, target, nodeFiles, nodeNetwork, facts: { process, channels } }: Launch,
    fileServer: BorrowedServer | undefined,
  ): HomeRecord {
    const { pid, generation, migrationId } = tree;
    const taint = taintAfterPlacement(undefined, target, description.processes ?? [], fileServer);
    return {
      ...(fileServer === undefined ? {} : { fileServer: fileServer.number }),
      ...(taint === undefined ? {} : { taint }),
      nodeFiles,
      nodeNetwork,
      pid,
      comm: program.comm,
      generation,
      migrationId,
      node: target.id,
      nmigs: 0,
      ppid: description.ppid ?? 0,
      limits: description.limits,
      owner: ownerOf(description),
      hardLimits: description.hardLimits,
      pids: [pid],
      unreportedKills: [],
      visited: [this.agent.peers.self.id, target.id],
      channels: channels.map(({ id, kind, direction, fd, restoreKey: key, path, shared }) => ({
        id,
        kind,
        direction,
        fd,
        pid: process.pid,
        key,
        path,
        shared,
      })),
    };
  }

  // Runs after the commit, so failures are only logged and cannot undo the launch.
  private async finish({ client, facts, program, target, tree, reason }: Launch): Promise<void> {
    const { agent } = this;
    try {
      await agent.failpoints.trigger('launch-committed');
      await client.send(encodeFrame(FRAME.runAway));
      agent.table.invalidate(facts.process.outerPid);
      agent.journal.add(
        'launch',
        `${tree.pid} (${program.comm}) was launched on ${target.name}: ${reason}`,
        tree,
      );
      const remoteTree = agent.remoteTrees.get(tree.pid);
      await Promise.all([
        sendResume(agent, target, tree),
        client
          .waitUntilClosed(DEPUTY_EXEC_TIMEOUT_MS)
          .then(() => (remoteTree === undefined ? undefined : agent.remoteTrees.join(remoteTree))),
      ]);
      await agent.failpoints.trigger('launch-done');
    } catch (error) {
      agent.log.error({ pid: tree.pid, error: String(error) }, 'launch failed after the commit');
    }
  }

  // Best effort: a target that misses the call queries the home node and gets the same outcome.
  private async abort({ target, tree }: Launch): Promise<void> {
    await this.agent.peers.call(target.id, 'Abort', tree, RPC_TIMEOUT_MS);
  }
}

function clientGoneRefusal({ tree }: Launch): Refusal {
  return refuse('launch-canceled', { pid: tree.pid }).error;
}

function filesHomeOf({ description, nodeFiles }: Launch): number | undefined {
  return nodeFiles ? undefined : description.sandbox?.home;
}
