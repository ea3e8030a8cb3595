// Ends the nodes of the cluster, the one that was asked last. All are asked first whether they can, so that
// either all go or none.
import { setTimeout as pause } from 'node:timers/promises';
import {
  legacyRefuse,
  type BalanceReply,
  type Outcome,
  type Outcome__Output,
  type PowerRequest__Output,
  type Refusal,
  type Result,
} from '../../proto';
import type { ClusterAgent } from '../membership/cluster-agent';
import type { DrainService } from './drain-service';
import { endNode, ENDINGS, findWayToEnd, type Ending } from './shutdown';
import { loadImage, whyNoImage } from './next-image';
import { refusalIn, toMessage } from '../cluster/peer-client';

const LIMIT_MS = 3000;
const ANSWER_MS = 300; // for an answer to leave the node before it ends
const TOOL_MS = 5000; // a tool that does not end, such as one that was stopped, keeps no node up

export class Power {
  constructor(
    private readonly agent: ClusterAgent,
    private readonly expulsions: DrainService,
    /** Has the jobs of this home saved once more; never rejects. */
    private readonly saveJobs: () => Promise<void>,
  ) {}

  /**
   * This node alone: whether it can be ended, or start an image, or that it shall be, which it is after the
   * answer.
   */
  own({ ending, onlyAsk, image }: PowerRequest__Output): Outcome {
    const unfit = image === '' ? undefined : whyNoImage(image, this.agent.peers.self.name);
    const obstacle = unfit ?? (onlyAsk && image !== '' ? undefined : this.obstacle(ending));
    if (obstacle === undefined && !onlyAsk) void this.end(ending as Ending, pause(ANSWER_MS), image);
    return { refusal: toMessage(obstacle) };
  }

  /** One other node, which somebody has emptied. */
  async other({ ending, node: text, image, onlyAsk }: PowerRequest__Output): Promise<BalanceReply> {
    const { peers } = this.agent;
    const node = peers.find(text);
    if (!node.ok) return { refusal: toMessage(node.error) };
    const answer = await this.ask(node.value.id, ending, onlyAsk, image);
    return answer.ok ? { refusal: answer.value.refusal } : { refusal: toMessage(answer.error) };
  }

  /**
   * All nodes; this one when whoever asked has `gone`. Answers with those that could not be asked, and hosts that
   * refuse: they are left as they are.
   */
  async cluster(ending: string, gone: Promise<void>): Promise<BalanceReply> {
    const { others } = this.agent.peers;
    const own = this.obstacle(ending);
    if (own !== undefined) return { refusal: toMessage(own) };
    const able = await Promise.all(
      others.map(async (node) => ({ node, answer: await this.ask(node.id, ending, true) })),
    );
    for (const { node, answer } of able)
      if (node.isHost !== true && answer.ok && refusalIn(answer.value) !== undefined)
        return { refusal: answer.value.refusal };
    const told = await Promise.all(
      able.map(async ({ node, answer }) => ({
        node,
        done: isWilling(answer) && isWilling(await this.ask(node.id, ending, false)),
      })),
    );
    void this.end(
      ending as Ending,
      Promise.race([gone, pause(TOOL_MS)]).then(() => pause(ANSWER_MS)),
    );
    return { unreachable: told.filter(({ done }) => !done).map(({ node }) => node.name) };
  }

  private obstacle(ending: string): Refusal | undefined {
    if (!ENDINGS.some((known) => known === ending))
      return legacyRefuse('bad-input', `${JSON.stringify(ending)} is no way to end a node`).error;
    const { name } = this.agent.peers.self;
    if (!this.expulsions.isHeld)
      return legacyRefuse(
        'busy',
        `${name} runs, but was not emptied: try again when krgadm nodes shows it online`,
      ).error;
    const way = findWayToEnd();
    return way.ok ? undefined : { ...way.error, sentence: `${name}: ${way.error.sentence}` };
  }

  private ask(node: number, ending: string, onlyAsk: boolean, image = ''): Promise<Result<Outcome__Output>> {
    const { peers } = this.agent;
    return peers.ask(node, 'Power', { ending, onlyAsk, image }, LIMIT_MS);
  }

  // What is awaited is the last that anybody hears of this node.
  private async end(ending: Ending, last: Promise<unknown>, image = ''): Promise<void> {
    const {
      journal,
      log,
      peers: { self },
    } = this.agent;
    journal.add('node', `${self.name} ends: krgadm ${ending}`);
    this.expulsions.stayEmpty(true);
    await last;
    await this.saveJobs();
    try {
      if (image !== '') await loadImage(image);
      await endNode(ending);
    } catch (error) {
      log.error({ error: String(error) }, `${ending} failed`);
      journal.add('error', `${self.name} runs on: ${String(error)}`);
      this.expulsions.stayEmpty(false);
    }
  }
}

function isWilling(answer: Result<Outcome__Output>): boolean {
  return answer.ok && refusalIn(answer.value) === undefined;
}
