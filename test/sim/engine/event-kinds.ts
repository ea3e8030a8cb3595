// The kinds of events in the simulator's queue. Each event also has the fields `node`, `arg` and `payload`,
// whose meaning depends on the kind. engine.ts dispatches the events.

export const PROCESS_START = 1;
/**
 * A process on the machine exits or goes to sleep. `arg` is the machine's `finishVersion` when the event was
 * queued, which reveals an outdated event.
 */
export const FINISH = 2;
/** A sleeping or remotely launched process starts to run. `arg` is the PID. */
export const WAKE = 3;
/**
 * Agent timers (this kind and the next three; ROTATE reviews the choice of gossip peers). `arg` is the
 * agent's restart count, `Agent.generation`.
 */
export const SAMPLE = 4;
export const GOSSIP_DUE = 5;
export const MEMBERSHIP_DUE = 6;
export const ROTATE = 7;
/** Messages between agents (this kind and the next three). `node` is the receiver, and `arg` the sender. */
export const GOSSIP = 8;
export const MEMBERSHIP = 9;
export const CALL = 10;
export const PROTOCOL_MESSAGE = 11;
/** The timeout of a scheduler RPC. `arg` is the call ID. */
export const CALL_TIMEOUT = 12;
/** The migration protocol's timer. `arg` is the agent's restart count, `Agent.generation`. */
export const PROTOCOL_DUE = 20;
/**
 * A memory transfer is complete. `payload` is the Flow, and `arg` the flow's version when the event was
 * queued, which reveals an outdated event.
 */
export const FLOW = 13;
/** A timed migration operation ends. `payload` is the Operation; `arg` is 1 if the connection was lost. */
export const WORK = 14;
/** An injected fault is due. `payload` is the Fault. */
export const FAULT = 15;
/** A crashed agent restarts. `arg` is 1 if the machine reboots too. */
export const REVIVE = 16;
/** The next call of the `watch` option's observer is due. */
export const WATCH = 17;
/** The connection to the node in `arg` was reset. */
export const RESET = 18;

/** The agent of the node in `arg` opens, refuses or closes a gossip stream. */
export const STREAM = 19;

/** The keepalive check of a connection is due. `payload` is the key of the request that awaits a reply. */
export const KEEPALIVE = 21;

/** A connection retries a message that did not get through. `payload` is the PendingSend. */
export const RESEND = 22;

/** Whether an agent handles this kind of event. Such events are postponed while the agent is stalled. */
export function isForAgent(kind: number): boolean {
  return (
    (kind >= SAMPLE && kind <= CALL_TIMEOUT) || kind === RESET || kind === STREAM || kind === PROTOCOL_DUE
  );
}
