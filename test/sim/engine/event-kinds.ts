// The kinds of events in the queue; engine.ts says who handles which.

export const PROCESS_START = 1;
/** A process of this machine ends or falls asleep; arg: the machine's finish version. */
export const FINISH = 2;
/** arg: PID of a process that wakes. */
export const WAKE = 3;
/** The agent's timers; arg: its generation. */
export const SAMPLE = 4;
export const GOSSIP_DUE = 5;
export const MEMBERSHIP_DUE = 6;
export const ROTATE = 7;
/** Messages between agents; node: the receiver, arg: the sender. */
export const GOSSIP = 8;
export const MEMBERSHIP = 9;
export const CALL = 10;
export const PROTOCOL_MESSAGE = 11;
/** A call that was not answered in time; arg: its number. */
export const CALL_TIMEOUT = 12;
/** arg: the agent's generation. */
export const PROTOCOL_DUE = 20;
/** Memory has come across; payload: the flow, arg: its version. */
export const FLOW = 13;
/** Work of a hand-off is done; arg 1: it was cut off; payload: the job. */
export const WORK = 14;
/** payload: the fault. */
export const FAULT = 15;
export const REVIVE = 16;
export const WATCH = 17;
/** The connection to node arg was reset. */
export const RESET = 18;

/** An agent opens, refuses or closes a stream; arg: who. */
export const STREAM = 19;

/** A connection has been silent; payload: the request that waits on it. */
export const KEEPALIVE = 21;

/** What a connection could not send is tried again; payload: the sending. */
export const RESEND = 22;

/** Kinds that an agent handles: they wait while it is stalled. */
export function isForAgent(kind: number): boolean {
  return (
    (kind >= SAMPLE && kind <= CALL_TIMEOUT) || kind === RESET || kind === STREAM || kind === PROTOCOL_DUE
  );
}
