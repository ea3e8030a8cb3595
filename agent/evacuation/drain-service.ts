// Answers who asks for a node to be emptied, or for its processes to be brought home: this one, or another
// one whose agent is asked. Both happen once at a time.
import type { ServerDuplexStream, ServiceError } from '@grpc/grpc-js';
import type { ExpelEvent, ExpelEvent__Output, ExpelRequest__Output, Refusal } from '../../proto';
import { bringHome, gatherHome } from './bring-home';
import { Drain, type ExpulsionParts } from './drain';
import type { ClusterNode } from '../cluster/member-names';
import { refusalIn, sentenceOf, toMessage } from '../cluster/peer-client';
import { legacyRefusal, failure } from '../../proto/errors';

const HOST_LIMIT_MS = 600_000; // as long as a move may take
const HOME_LIMIT_MS = 60_000; // nothing that is at home on a host is elsewhere

type ExpelStream = ServerDuplexStream<ExpelRequest__Output, ExpelEvent>;

export class DrainService {
  private busy = false;
  private isEnding = false;
  private isBringing = false;

  constructor(private readonly parts: ExpulsionParts) {}

  /** Serves one call of the tools or of another agent. */
  serve(stream: ExpelStream): void {
    stream.on('error', () => undefined); // its end is what counts
    stream.once('data', (request: ExpelRequest__Output) => this.begin(request, stream));
  }

  /** Whether somebody empties this node now, or has done so and holds it. */
  get isHeld(): boolean {
    return this.busy;
  }

  /** For a node that is about to end: it takes nobody in, also when who emptied it has gone. */
  stayEmpty(isEnding: boolean): void {
    this.isEnding = isEnding;
    this.parts.balancer.setAdmission(isEnding ? 'draining' : 'open');
  }

  private begin(request: ExpelRequest__Output, stream: ExpelStream): void {
    const { peers } = this.parts.agent;
    const node = peers.find(request.node === '' ? String(peers.self.id) : request.node);
    if (!node.ok) return finish(stream, node.error);
    if (node.value.id !== peers.self.id) return this.forward(node.value, request, stream);
    const act = request.bring ? this.bring(stream) : this.expel(request, stream);
    act.then(
      () => stream.end(),
      (error: unknown) =>
        finish(
          stream,
          failure(
            `${request.bring ? 'bringing home what is away from' : 'emptying'} ${peers.self.name} failed`,
            error,
          ),
        ),
    );
  }

  private async bring(stream: ExpelStream): Promise<void> {
    const { name } = this.parts.agent.peers.self;
    if (this.isBringing)
      return finish(stream, legacyRefusal('busy', `${name} is bringing its processes home already`));
    this.isBringing = true;
    try {
      stream.write({ nodeName: name });
      await bringHome(
        this.parts,
        `${name} brings its processes home`,
        (event) => void stream.write(event),
        stopOf(stream),
      );
    } finally {
      this.isBringing = false;
    }
  }

  private async expel(request: ExpelRequest__Output, stream: ExpelStream): Promise<void> {
    const { leave, home, hold } = request;
    const { agent, balancer } = this.parts;
    const { name } = agent.peers.self;
    if (this.busy) return finish(stream, legacyRefusal('busy', `${name} is being emptied already`));
    this.busy = true;
    const stop = stopOf(stream);
    balancer.setAdmission('draining');
    agent.journal.add('note', `${name} is being emptied; it takes no processes meanwhile`);
    try {
      stream.write({ nodeName: name });
      const report = (event: ExpelEvent): void => void stream.write(event);
      if (home) await gatherHome(this.parts, report, stop);
      if (leave) await bringHome(this.parts, 'its home leaves the cluster', report, stop);
      if (!home) await new Drain(this.parts, whoLeaves(request), report, stop).run();
      if ((leave || home || hold) && !stop.aborted) {
        stream.write({ done: true });
        await new Promise((resolve) => stop.addEventListener('abort', resolve, { once: true }));
      }
    } finally {
      this.busy = false;
      if (!this.isEnding) {
        balancer.setAdmission('open');
        agent.journal.add(
          'note',
          `${name} ${balancer.admits(agent.peers.self.id) ? 'takes processes again' : 'is no longer being emptied'}`,
        );
      }
    }
  }

  // What the tool says goes there, what the node says comes back. A host has no say: nobody waits for it without end, and
  // when all processes go home the others fetch theirs from it, and all goes on without its answer.
  private forward(
    { id, name, isHost }: ClusterNode,
    request: ExpelRequest__Output,
    stream: ExpelStream,
  ): void {
    const { peers, journal } = this.parts.agent;
    const there = peers.client(id).expel();
    const limitMs = request.home ? HOME_LIMIT_MS : HOST_LIMIT_MS;
    let isLate = false;
    const giveUp = (): void => {
      isLate = true;
      there.cancel();
    };
    let limit = isHost === true ? setTimeout(giveUp, limitMs) : undefined;
    const settle = (): void => {
      clearTimeout(limit);
      limit = undefined;
    };
    const fail = (refusal: Refusal): void => {
      const isDispensable = limit !== undefined && request.home;
      settle();
      if (!isDispensable) return finish(stream, refusal);
      journal.add('note', `the others do not wait for ${name}: ${refusal.sentence}`);
      stream.write({ done: true });
      stream.end();
    };
    stream.on('end', () => there.end());
    stream.on('cancelled', () => {
      settle();
      there.cancel();
    });
    there.on('data', (event: ExpelEvent__Output) => {
      if (event.done) settle();
      const refusal = refusalIn(event);
      if (refusal === undefined) stream.write(event);
      else fail(refusal);
    });
    there.on('error', (error: ServiceError) => {
      const sentence = isLate
        ? `${name} has not finished within ${limitMs / 60_000} min`
        : sentenceOf(error, name, 0);
      fail(legacyRefusal('unreachable', sentence));
    });
    there.on('end', () => {
      if (limit !== undefined && request.home)
        return fail(legacyRefusal('failed', `${name} has not finished`));
      settle();
      stream.end();
    });
    there.write({ ...request, node: '' });
  }
}

function whoLeaves({ all, leave, guests }: ExpelRequest__Output): 'guests' | 'movable' | 'all' {
  if (leave || guests) return 'guests';
  return all ? 'all' : 'movable';
}

// Whoever asks ends his stream to say that no more is to begin.
function stopOf(stream: ExpelStream): AbortSignal {
  const stop = new AbortController();
  stream.on('end', () => stop.abort()).on('cancelled', () => stop.abort());
  return stop.signal;
}

function finish(stream: ExpelStream, refusal: Refusal): void {
  stream.write({ refusal: toMessage(refusal) });
  stream.end();
}
