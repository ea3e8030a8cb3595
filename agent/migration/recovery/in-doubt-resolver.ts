// Resolves in-doubt migrations on the source node. A frozen process tree is in doubt when this node has not
// heard whether the home node committed the migration. The resolver polls the home node, and then thaws the
// tree or ends the local copy. This includes trees that a previous agent left frozen.
import { findTreesBeingDumped } from '../../platform/criu/warm-workers';
import { decideFrozen } from '../protocol/in-doubt';
import type { HomeAnswer } from '../protocol/types';
import { homeNode } from '../../../proto';
import type { AgentContext } from '../../context';
import type { SourceOutcome } from '../source/source-outcome';
import type { PostcopyServer } from '../source/postcopy-server';
import { queryLocation } from '../common/query-location';
import { markInDoubt, type FrozenTree, type FrozenTrees } from '../source/frozen-trees';
import { killUnreachablePages } from './leftovers';
import { PagesLink } from '../../platform/native/pages-link';
import { needsSenderRestart, restartSender } from '../source/send-images';
import { checkUnsupervisedDump } from '../source/supervise-dump';

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'failpoints'
  | 'fileServers'
  | 'files'
  | 'guests'
  | 'identity'
  | 'journal'
  | 'log'
  | 'nativeDirectory'
  | 'nativeSockets'
  | 'peers'
  | 'remoteTrees'
  | 'sandboxes'
  | 'table'
>;

const RPC_TIMEOUT_MS = 2000;
const DUMP_RUNNING_MESSAGE = 'frozen until the CRIU dump exits';
const SENDER_RESTART_DELAY_MS = 10_000; // longer than krg-pages takes to start

/** Polls the home nodes of in-doubt trees and applies their decisions. */
export class InDoubtResolver {
  constructor(
    private readonly agent: Dependencies,
    private readonly frozen: FrozenTrees,
    private readonly sourceOutcome: SourceOutcome,
    private readonly postcopyServer: PostcopyServer,
  ) {}

  /**
   * Reconnects to the krg-pages senders of the trees that a previous agent left frozen. Call at agent
   * startup, after adopting the guests and before serving requests. `check` then resolves those trees.
   */
  async adopt(): Promise<void> {
    for (const tree of this.frozen.all()) {
      const { pid, data } = tree.record;
      // The post-copy server already owns the connection.
      if (this.postcopyServer.get(pid)?.data.id === data.id) continue;
      tree.pages = await PagesLink.find(this.agent, 'serve', data.id);
      if (tree.pages === undefined) await killUnreachablePages(this.agent, data.id);
    }
  }

  /**
   * Starts resolving every in-doubt tree whose query is due. Called periodically. The trees are resolved
   * concurrently, so a slow tree does not delay the others.
   */
  check(nowMs: number): void {
    const due = [...this.frozen.all()].filter(
      ({ phase, nextQueryMs }) => phase === 'in-doubt' && nextQueryMs <= nowMs,
    );
    const dumped = findTreesBeingDumped(
      this.agent.config.paths.run,
      due.map(({ record }) => record.pid),
    );
    for (const tree of due) {
      this.resolve(tree, dumped.has(tree.record.pid)).catch((error: unknown) =>
        this.agent.log.error(
          { pid: tree.record.pid, error: String(error) },
          'cannot resolve an in-doubt process tree',
        ),
      );
    }
  }

  private async resolve(tree: FrozenTree, isBeingDumped: boolean): Promise<void> {
    markInDoubt(tree);
    const { pid, generation, isOriginal } = tree.record;
    // Wait for a CRIU that outlived the previous agent, because CRIU freezes the tree again when the dump
    // ends.
    if (isBeingDumped) return void (tree.problem = DUMP_RUNNING_MESSAGE);
    if (tree.problem === DUMP_RUNNING_MESSAGE) tree.problem = undefined;
    if (!isOriginal && this.agent.guests.get(pid)?.record.generation !== generation)
      return this.frozen.forget(tree); // The guest was killed in the meantime.
    const answer = await queryLocation(this.agent, tree.record, RPC_TIMEOUT_MS);
    // The home node's decision arrived during the query.
    if (this.frozen.get(pid) !== tree || tree.phase !== 'in-doubt') return;
    await this.applyAnswer(tree, answer);
  }

  private async applyAnswer(tree: FrozenTree, answer: HomeAnswer | undefined): Promise<void> {
    const { peers } = this.agent;
    const { pid, generation, isOriginal, target } = tree.record;
    const verdict = decideFrozen({ node: peers.self.id, generation }, answer);
    if (answer === undefined)
      tree.problem = `frozen until home node ${peers.name(homeNode(pid) ?? peers.self.id)} reports whether the migration to ${peers.name(target)} was committed`;
    if (verdict === 'thaw') {
      await this.thaw(tree);
    } else if (verdict === 'end' && isOriginal) {
      await this.sourceOutcome.becomeDeputiesAndConnect(pid);
    } else if (verdict === 'end') {
      await this.sourceOutcome.discard(pid, generation);
    } else if (verdict === 'wait' && needsSenderRestart(tree)) {
      markInDoubt(tree, SENDER_RESTART_DELAY_MS);
      await restartSender(this.agent, this.frozen, tree);
    }
  }

  private async thaw(tree: FrozenTree): Promise<void> {
    const { peers, journal } = this.agent;
    const { pid, comm, target } = tree.record;
    if (tree.isAdopted === true) {
      tree.phase = 'ending';
      await checkUnsupervisedDump(this.agent, tree).finally(() => markInDoubt(tree));
    }
    journal.add(
      'note',
      `${pid} (${comm}) resumed on ${peers.self.name}: the migration to ${peers.name(target)} was not committed`,
      tree.record,
    );
    await this.sourceOutcome.rollBack(tree);
  }
}
