// Connects this home node's queue to the queues of the other home nodes, for fair share between their users.
// The homes exchange reports, and offer each other CPUs. scheduler/queue/other-homes.ts makes the decisions.
import type { QueueExchangeReply, QueueExchangeRequest__Output } from '../../../proto';
import type { JobQueue } from '../../../scheduler/queue/job-queue';
import type { CpuOffer, QueueNode } from '../../../scheduler/queue/types';
import type { Peers } from '../../cluster/rpc/peers';
import type { Balancer } from '../balancing/balancer';

const RPC_TIMEOUT_MS = 2000;
/** Limits the rounds that users can trigger. */
const MIN_ANNOUNCEMENT_INTERVAL_MS = 250;

export class QueueExchange {
  private announcedAtMs = -Infinity;

  constructor(
    private readonly peers: Peers,
    private readonly balancer: Pick<Balancer, 'nodes'>,
    private readonly queue: JobQueue,
    private readonly listNodes: () => readonly QueueNode[],
  ) {}

  /** Exchanges reports with some other homes, if jobs wait here. Never rejects. */
  async exchangeReports(): Promise<void> {
    const { peers, queue } = this;
    if (queue.waitingCount === 0 || peers.self.isWorker === true) return;
    const homes = this.balancer
      .nodes()
      .filter(
        ({ id = 0, state }) =>
          state === 'online' && peers.otherNodes.some((node) => node.id === id && node.isWorker !== true),
      )
      .map(({ id = 0, queuedJobs = 0 }) => ({ id, hasWaitingJobs: queuedJobs > 0 }));
    await Promise.all(queue.otherHomes.choosePartners(homes, performance.now()).map((id) => this.call(id)));
  }

  /** Exchanges reports ahead of the periodic round, because another user has started to wait. */
  announce(): void {
    if (performance.now() - this.announcedAtMs < MIN_ANNOUNCEMENT_INTERVAL_MS) return;
    this.announcedAtMs = performance.now();
    void this.exchangeReports();
  }

  /** Offers a CPU to each of `homes` in turn. Returns true if a home takes the CPU. Never rejects. */
  async offer({ homes, ...offer }: CpuOffer & { readonly homes: readonly number[] }): Promise<boolean> {
    for (const home of homes) {
      if (!(await this.call(home, offer))) continue;
      this.queue.yieldNode(offer.node, performance.now());
      return true;
    }
    return false;
  }

  /** Handles another home's call. If the reply accepts an offer, the caller must start the next job. */
  serve(home: number, { report, offer }: QueueExchangeRequest__Output): QueueExchangeReply {
    const { queue } = this;
    if (report !== null) queue.otherHomes.receive(home, report, performance.now());
    const isAccepted = offer !== null && queue.accept(offer, this.listNodes(), performance.now());
    return { report: queue.report(performance.now()), isAccepted };
  }

  private async call(home: number, offer: CpuOffer | null = null): Promise<boolean> {
    const { peers, queue } = this;
    const request = { report: queue.report(performance.now()), offer };
    const reply = await peers.call(home, 'ExchangeQueues', request, RPC_TIMEOUT_MS).catch(() => undefined);
    const { report, isAccepted = false } = reply?.ok === true ? reply.value : {};
    if (report) queue.otherHomes.receive(home, report, performance.now());
    else queue.otherHomes.markSilent(home);
    return isAccepted;
  }
}
