// Builds the requests with which tests take krgrun's place on run.sock.
import { encodeControl, type RunOptions } from '../../agent/platform/wire/control';
import { encodeFrame, FRAME } from '../../agent/platform/wire/frames';

/** Returns the options of `krgrun --home`, with the given changes. */
export function runOptions(changes: Partial<RunOptions>): RunOptions {
  return {
    ...{ pid: 0, connection: -1, placement: 'home', node: '', allow: '', deny: '' },
    ...{ locked: false, filtered: false, survive: false, holdOutput: false },
    ...{ nodeFiles: false, nodeNetwork: false },
    ...changes,
  };
}

/** Returns an encoded RUN or RUN_LATE frame. */
export function runFrame(changes: Partial<RunOptions>, type: number = FRAME.run): Buffer {
  return encodeFrame(type, encodeControl('RunOptions', runOptions(changes)));
}

/** The reply that lets krgrun execute its command, in hexadecimal. */
export const RUN_HERE_HEX = encodeFrame(FRAME.runHere).toString('hex');
