// The home node's side of remote exec, which starts a program directly on another node. A launch is a
// transaction of two-phase-commit.ts without a dump: the target creates the process paused, and the home node
// commits. The calling krgrun then becomes the *deputy*, which relays the program's streams and signals.
//
// Any failure before the commit leaves krgrun unchanged. See docs/design/remote-exec.md.
import { join } from 'node:path';
import { ownerOf, type Refusal } from '../../../proto';
import { nextMigrationId, planMigration, type MigrationPlan } from '../../migration/protocol/home-record';
import type { AgentContext } from '../../context';
import { describeLaunch, type LaunchDescription, type LaunchFacts } from './describe-program';
import { withDescriptors, type ProgramSpec } from './program';
import { awaitCurrentFiles, prepareTarget } from '../../migration/home/prepare-target';
import { drawFirstGeneration } from '../../migration/home/first-generation';
import { TwoPhaseCommit, type Participant } from '../../migration/home/two-phase-commit';
import { movedFileReason } from '../../migration/preflight/replaced-files';
import type { BorrowedServer } from '../../migration/sandbox/file-servers';
import { deputyId } from '../../platform/native/native-sockets';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { isKrgrun, readStat } from '../../platform/linux/proc/proc';
import type { HomeRecord, NodeLocalResources } from '../../platform/daemon/record-store';
import { failure, refusal, RefusalError } from '../../../proto/errors';
import { deputyChannels } from '../../platform/native/deputy-plan';
import { encodeControl } from '../../platform/wire/control';
import { encodeFrame, FRAME } from '../../platform/wire/frames';
import type { RunClient } from './run-client';
import { asDeputy, toAttributes } from '../../migration/trees/process-attributes';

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

const AWAIT_PAUSED_TIMEOUT_MS = 30_000; // files on a network file system may open slowly
// How long to wait for krgrun to execute the deputy, which closes the connection. A niced krgrun on a busy
// node may take longer, and the agent then attaches to the deputy later.
const DEPUTY_EXEC_TIMEOUT_MS = 2_000;

/** A program that krgrun has asked to start on another node. */
export interface RemoteProgram extends NodeLocalResources {
  readonly facts: LaunchFacts;
  readonly program: ProgramSpec;
  readonly locked: boolean;
  /** The number of GPUs that the target must allocate. The program is then pinned to the target. */
  readonly gpus?: number | undefined;
  readonly limitRunnable: number;
  readonly reason: string;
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
    const { remoteTrees, peers } = this.agent;
    // A record belongs to an earlier holder of the PID, whose user may still hold the deputy's connection.
    if (remoteTrees.get(pid) !== undefined) return refusal('launch-pid-in-use', { pid });
    if (remoteTrees.isLeavingCluster && target.id !== peers.self.id)
      return refusal('home-leaving-cluster', { node: peers.self.name });
    if (!remoteTrees.lock(pid)) return refusal('migration-in-progress', { pid });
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
    this.lastMigrationId = nextMigrationId(this.lastMigrationId, Date.now(), Math.random());
    const attempt = { pid, target: target.id, migrationId: this.lastMigrationId };
    const plan = planMigration(this.agent.peers.self.id, undefined, attempt, drawFirstGeneration());
    try {
      await new Launch(this.agent, remoteProgram, target, plan, client).run();
      return undefined;
    } catch (error) {
      return failure(`starting ${remoteProgram.program.comm} on ${target.name} failed`, error);
    }
  }
}

/** The steps and the participants of one attempt to start a program on `target`. */
class Launch {
  /** The result of the step `describe`. Only later steps read the result. */
  private description!: LaunchDescription;
  private fileServer: BorrowedServer | undefined;

  constructor(
    private readonly agent: Dependencies,
    private readonly request: RemoteProgram,
    private readonly target: ClusterNode,
    private readonly plan: MigrationPlan,
    private readonly client: RunClient,
  ) {}

  /** Resolves after the commit. Rejects, with the reason, only if the program has not run at all. */
  async run(): Promise<void> {
    const { agent, plan, target } = this;
    await new TwoPhaseCommit(agent, {
      plan,
      target,
      sourceNode: plan.source,
      restoreTimeoutMs: AWAIT_PAUSED_TIMEOUT_MS,
      participants: [this.failpoints(), this.files(), this.krgrun()],
      describe: () => this.describe(),
      prepare: () => this.prepare(),
      // A launch has nothing to dump, because `Prepare` has described the whole program.
      dump: () => agent.failpoints.trigger('launch-prepared'),
      writeRecord: () => this.writeRecord(),
      endSource: () => this.joinDeputy(),
      thawSource: () => Promise.resolve(), // krgrun receives the refusal from the caller
    }).run();
  }

  private async describe(): Promise<void> {
    const { facts, program, locked, nodeFiles, gpus } = this.request;
    const { migrationId } = this.plan.after;
    const pinnedTo = gpus === undefined ? undefined : this.target.id;
    this.description = await describeLaunch(this.agent, facts, program, {
      migrationId,
      locked,
      pinnedTo,
      nodeFiles,
    });
    await this.agent.failpoints.trigger('launch-described');
    if (!this.client.isConnected) throw this.canceled();
  }

  private async prepare(): Promise<void> {
    const { program, facts, nodeFiles, nodeNetwork, limitRunnable, gpus = 0 } = this.request;
    const { pid, generation } = this.plan.after;
    const request = {
      description: this.description,
      generation,
      nmigs: 0,
      limitRunnable,
      gpus,
      source: this.agent.peers.self.id,
      program: withDescriptors(program, facts.descriptors, nodeFiles),
    };
    const subject = { pid, user: facts.user, nodeFiles, nodeNetwork };
    this.fileServer = (await prepareTarget(this.agent, this.target, subject, request)).files;
  }

  private failpoints(): Participant {
    const { failpoints } = this.agent;
    return {
      name: 'failpoints',
      prepare: () => failpoints.trigger('launch-paused'),
      commit: () => failpoints.trigger('launch-committed'),
      release: (isCommitted) => (isCommitted ? failpoints.trigger('launch-done') : undefined),
    };
  }

  // The home node's files, as the target sees them.
  private files(): Participant {
    const { user, files } = this.request.facts;
    return {
      name: 'files',
      duringRestore: () => {
        const subject = { filesHome: this.filesHome(), uid: user === 'root' ? 0 : user.uid };
        return awaitCurrentFiles(this.agent, this.target, this.fileServer, subject);
      },
      prepare: async () => {
        const reason = await movedFileReason(this.agent.files, files);
        if (reason !== undefined) throw new RefusalError(reason);
      },
      release: () => this.fileServer?.release(),
    };
  }

  // The calling krgrun, which votes by waiting for the outcome, and becomes the deputy after the commit.
  private krgrun(): Participant {
    const { agent, client, target } = this;
    const { facts, program, reason } = this.request;
    const { outerPid, stat } = facts.process;
    const tree = this.plan.after;
    return {
      name: 'krgrun',
      prepare: async () => {
        if (!(await client.send(this.buildReadyMessage()))) throw this.canceled();
        if ((await client.readFrame(AWAIT_PAUSED_TIMEOUT_MS))?.type !== FRAME.runWaiting)
          throw this.canceled();
        await agent.failpoints.trigger('launch-ready');
      },
      check: () => {
        if (!client.isConnected || readStat(outerPid)?.startTicks !== stat.startTicks) throw this.canceled();
        // If the process is no longer krgrun, then krgrun has timed out and started the program locally.
        if (!isKrgrun(outerPid)) throw this.canceled();
      },
      commit: async () => {
        await client.send(encodeFrame(FRAME.runAway));
        agent.table.invalidate(outerPid);
        agent.journal.add(
          'launch',
          `${tree.pid} (${program.comm}) was launched on ${target.name}: ${reason}`,
          tree,
        );
      },
    };
  }

  private async joinDeputy(): Promise<void> {
    const { remoteTrees } = this.agent;
    const remoteTree = remoteTrees.get(this.plan.after.pid);
    await this.client.waitUntilClosed(DEPUTY_EXEC_TIMEOUT_MS);
    if (remoteTree !== undefined) await remoteTrees.join(remoteTree);
  }

  // Sent before the commit. The message gives krgrun everything needed to learn the outcome and become the
  // deputy, even if an agent dies after the commit.
  private buildReadyMessage(): Buffer {
    const { process, channels, keptFds } = this.request.facts;
    const { config, nativeDirectory, nativeSockets } = this.agent;
    const record = join(config.paths.state, 'homes', `${process.pid}.json`);
    const address = nativeSockets.address('deputy', deputyId(process.pid, this.plan.after.migrationId));
    return encodeFrame(
      FRAME.runReady,
      encodeControl('DeputyConfig', {
        record,
        deputy: join(nativeDirectory, 'krg-deputy'),
        address,
        plan: {
          pid: process.pid,
          channels: deputyChannels(channels, process.pid),
          keptFds,
          representsGroup: true,
        },
      }),
    );
  }

  private writeRecord(): void {
    const { program, facts } = this.request;
    const attributes = asDeputy(toAttributes(program.privileged.resources), facts.keptFds.length);
    this.agent.remoteTrees.commitMigration(this.plan, this.buildHomeRecord(), {
      [this.plan.after.pid]: attributes,
    });
  }

  private buildHomeRecord(): HomeRecord {
    const { description, target, fileServer } = this;
    const { program, nodeFiles, nodeNetwork, facts } = this.request;
    const { process, channels } = facts;
    const { pid, generation, migrationId } = this.plan.after;
    return {
      ...(fileServer === undefined ? {} : { fileServer: fileServer.number }),
      filesHome: this.filesHome(),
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

  private filesHome(): number | undefined {
    return this.request.nodeFiles ? undefined : this.description.sandbox?.home;
  }

  private canceled(): RefusalError {
    return new RefusalError(refusal('launch-canceled', { pid: this.plan.after.pid }));
  }
}
